//! The part of Go's template language that Docker's `--format` flags use. See `docs/reference/docker-command.md`.

mod functions;
mod parse;

use functions::{call, is_true, text};
use parse::{Expression, Node};
use serde_json::Value;

/// Limits the bytes that rendering one item may copy, which bounds its time, its memory and its output.
const MAX_COPIED_BYTES: usize = 32 << 20;

/// A template that is invalid, or that does not fit its data.
#[derive(Debug, thiserror::Error)]
#[error("invalid template: {0}")]
pub(crate) struct TemplateError(String);

fn invalid<T>(message: impl Into<String>) -> Result<T, TemplateError> {
    Err(TemplateError(message.into()))
}

/// A parsed template.
#[derive(Clone, Debug)]
pub(crate) struct Template {
    nodes: Vec<Node>,
    fields: Vec<String>,
}

impl Template {
    pub(crate) fn parse(source: &str) -> Result<Self, TemplateError> {
        let (nodes, fields) = parse::parse(source)?;
        Ok(Template { nodes, fields })
    }

    /// Returns the first field of each path, such as `State` for `.State.Status`.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(String::as_str)
    }

    /// `labels` is the object in which `.Label` looks names up. The field `Labels` cannot serve, because it joins the labels
    /// with commas, which a value may contain too.
    pub(crate) fn render(&self, data: &Value, labels: &Value) -> Result<String, TemplateError> {
        let variables = vec![("$".to_owned(), data.clone())];
        let mut renderer = Renderer { variables, labels, output: String::new(), copied: 0 };
        renderer.render(&self.nodes, data)?;
        Ok(renderer.output)
    }
}

struct Renderer<'a> {
    /// The variables in scope, with the innermost last.
    variables: Vec<(String, Value)>,
    labels: &'a Value,
    output: String,
    copied: usize,
}

/// Returns roughly the bytes that a value takes.
fn weight(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(weight).sum(),
            Value::Object(fields) => fields.iter().map(|(name, value)| name.len() + weight(value)).sum(),
            Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        }
}

impl Renderer<'_> {
    fn count(&mut self, bytes: usize) -> Result<(), TemplateError> {
        self.copied += bytes;
        if self.copied > MAX_COPIED_BYTES {
            return invalid(format!("it processes more than {} MiB for one item", MAX_COPIED_BYTES >> 20));
        }
        Ok(())
    }

    fn render(&mut self, nodes: &[Node], dot: &Value) -> Result<(), TemplateError> {
        let outer = self.variables.len();
        for node in nodes {
            match node {
                Node::Text(literal) => {
                    self.count(literal.len())?;
                    self.output.push_str(literal);
                }
                Node::Print(expression) => {
                    let value = self.evaluate(expression, dot)?;
                    self.output.push_str(&text(&value));
                }
                Node::Define(name, expression) => {
                    let value = self.evaluate(expression, dot)?;
                    self.variables.push((name.clone(), value));
                }
                Node::If { condition, is_with, then, otherwise } => match self.evaluate(condition, dot)? {
                    value if !is_true(&value) => self.render(otherwise, dot)?,
                    value => self.render(then, if *is_with { &value } else { dot })?,
                },
                Node::Range { names, items, body, otherwise } => {
                    let entries = entries(self.evaluate(items, dot)?)?;
                    if entries.is_empty() {
                        self.render(otherwise, dot)?;
                    }
                    let before = self.variables.len();
                    for [key, item] in entries {
                        // A single variable gets the item.
                        self.variables.extend(names.iter().rev().cloned().zip([item.clone(), key]));
                        self.render(body, &item)?;
                        self.variables.truncate(before);
                    }
                }
            }
        }
        self.variables.truncate(outer);
        Ok(())
    }

    fn evaluate(&mut self, expression: &Expression, dot: &Value) -> Result<Value, TemplateError> {
        let value = self.compute(expression, dot)?;
        self.count(weight(&value)).map(|()| value)
    }

    fn compute(&mut self, expression: &Expression, dot: &Value) -> Result<Value, TemplateError> {
        match expression {
            Expression::Literal(value) => Ok(value.clone()),
            Expression::Dot => Ok(dot.clone()),
            Expression::Labels => Ok(self.labels.clone()),
            Expression::Variable(name) => match self.variables.iter().rfind(|(known, _)| known == name) {
                Some((_, value)) => Ok(value.clone()),
                None => invalid(format!("{name} is not defined")),
            },
            Expression::Path(base, names) => names.iter().try_fold(self.evaluate(base, dot)?, field),
            // Go skips the remaining arguments, so that `and .A .A.B` is safe.
            Expression::Call(name, arguments) if name == "and" || name == "or" => {
                let mut value = Value::Null;
                for argument in arguments {
                    value = self.evaluate(argument, dot)?;
                    if is_true(&value) == (name == "or") {
                        break;
                    }
                }
                Ok(value)
            }
            Expression::Call(name, arguments) => {
                let values: Result<Vec<Value>, _> = arguments.iter().map(|it| self.evaluate(it, dot)).collect();
                call(name, &values?)
            }
        }
    }
}

fn field(value: Value, name: &String) -> Result<Value, TemplateError> {
    let Value::Object(mut fields) = value else { return invalid(format!("{} has no field {name}", text(&value))) };
    // Docker's JSON has `Id` where its templates accept `ID` too.
    match fields.remove(name).or_else(|| if name == "ID" { fields.remove("Id") } else { None }) {
        Some(value) => Ok(value),
        None => invalid(format!(
            "there is no field {name}: use one of {}",
            Vec::from_iter(fields.keys().cloned()).join(", ")
        )),
    }
}

/// Returns the keys and items that `range` visits.
fn entries(value: Value) -> Result<Vec<[Value; 2]>, TemplateError> {
    match value {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => Ok(items.into_iter().enumerate().map(|(index, item)| [index.into(), item]).collect()),
        Value::Object(fields) => Ok(fields.into_iter().map(|(key, item)| [key.into(), item]).collect()),
        other => invalid(format!("cannot range over {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn render(source: &str) -> Result<String, TemplateError> {
        let data = json!({"Id": "abc", "Name": "/web", "Labels": "a=1,b=2", "Env": ["A=1", "B=2"],
            "State": {"Running": true, "ExitCode": 0, "Health": null},
            "Ports": {"80/tcp": [{"HostPort": "8080"}]}});
        Template::parse(source)?.render(&data, &json!({"a": "web,websecure", "b": "2"}))
    }

    #[test]
    fn the_templates_of_common_scripts_render_as_in_go() {
        for (source, expected) in [
            ("{{.ID}} {{ .State.Running }}", "abc true"),
            ("{{.Env}} {{json .Env}} {{join .Env \",\"}} {{len .Env}}", r#"[A=1 B=2] ["A=1","B=2"] A=1,B=2 2"#),
            ("{{(index (index .Ports \"80/tcp\") 0).HostPort}}", "8080"),
            ("{{range $p, $c := .Ports}}{{$p}} -> {{(index $c 0).HostPort}}{{end}}", "80/tcp -> 8080"),
            ("{{range .Env}}{{println .}}{{end}}", "A=1\nB=2\n"),
            ("{{if .State.Health}}{{.State.Health.Status}}{{else if eq .State.ExitCode 0}}ok{{else}}no{{end}}", "ok"),
            ("{{and .State.Health .State.Health.Status | not}}", "true"),
            ("{{with .State}}{{.ExitCode}}{{$.Name}}{{end}}", "0/web"),
            ("a {{- .Name | upper | printf \"%-6s|\" -}} b", "a/WEB  |b"),
            ("{{$n := slice .Name 1}}{{$n}} {{.Label \"b\"}}{{/* note */}} {{\"}}\"}}", "web 2 }}"),
            ("{{.Label \"a\"}}|{{.Label \"c\"}}|", "web,websecure||"),
            ("{{title \"my web-app\"}}|{{pad .Id 1 2}}|{{pad \"\" 1 2}}|", "My Web-App| abc  ||"),
            (r#"{{"\x1b[1m\033\u00e9\r\"\\"}}"#, "\x1b[1m\x1bé\r\"\\"),
        ] {
            assert_eq!(render(source).unwrap(), expected, "{source}");
        }
    }

    #[test]
    fn a_template_that_grows_without_bounds_is_stopped() {
        let doubled = |times: usize| format!("{{{{$a := .Id}}}}{}", "{{$a := print $a $a}}".repeat(times));
        let nested = format!("{}{}{}", doubled(8), "{{range split $a \"\"}}".repeat(8), "{{end}}".repeat(8));
        let joined = format!("{}{{{{join (split $a \"\") $a}}}}", doubled(15));
        for source in [&doubled(40), &nested, &joined, "{{pad .Id 99999999999 0}}", r#"{{"\q"}}"#, r#"{{"\xe9"}}"#] {
            assert!(render(source).is_err(), "{source:.40}");
        }
    }

    #[test]
    fn a_mistake_is_an_error_and_never_empty_output() {
        let deep = format!("{{{{{}.{}}}}}", "(".repeat(5000), ")".repeat(5000));
        for source in
            ["{{.Nmae}}", "{{.State.Health.Status}}", "{{if .Id}}", "{{end}}", "{{.Id", "{{nope .Id}}", "{{}}", &deep]
        {
            assert!(render(source).is_err(), "{source:.40}");
        }
    }
}
