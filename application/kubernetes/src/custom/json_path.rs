//! The part of kubectl's JSONPath that printer columns use: members, indexes, wildcards and filters
//! such as `.status.conditions[?(@.type=="Ready")].status`.

use serde_json::Value;

/// A parsed path.
#[derive(Debug)]
pub(crate) struct JsonPath(Vec<Step>);

#[derive(Debug)]
enum Step {
    Member(String),
    /// Counted from the end if negative.
    Index(i64),
    All,
    /// The items in which a path exists, or equals or differs from a text.
    Filter {
        path: JsonPath,
        comparison: Option<(bool, String)>,
    },
}

impl JsonPath {
    /// Returns `None` if the path is malformed, or needs more than this module supports.
    pub(crate) fn parse(text: &str) -> Option<JsonPath> {
        let mut steps = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (step, after) = match rest.strip_prefix('.') {
                Some(after) if after.starts_with('[') => subscript(after)?,
                Some(after) => member(after),
                None => subscript(rest)?,
            };
            steps.push(step);
            rest = after;
        }
        Some(JsonPath(steps))
    }

    /// Returns the first value at the path.
    pub(crate) fn first<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        let mut found = vec![value];
        for step in &self.0 {
            found = found.into_iter().flat_map(|value| step.apply(value)).collect();
        }
        found.first().copied()
    }
}

/// Parses a name, in which a backslash escapes the next character.
fn member(text: &str) -> (Step, &str) {
    let mut name = String::new();
    let mut chars = text.chars();
    while !chars.as_str().starts_with(['.', '[']) {
        match chars.next() {
            Some('\\') => name.extend(chars.next()),
            Some(c) => name.push(c),
            None => break,
        }
    }
    (if name == "*" { Step::All } else { Step::Member(name) }, chars.as_str())
}

fn subscript(text: &str) -> Option<(Step, &str)> {
    if let Some(filter) = text.strip_prefix("[?(") {
        // A filter ends at the first `)]`, so filters do not nest.
        let (condition, rest) = filter.split_once(")]")?;
        let operator = [("==", true), ("!=", false)].into_iter().find_map(|(operator, is_equal)| {
            let (path, operand) = condition.split_once(operator)?;
            Some((path, Some((is_equal, unquote(operand).to_owned()))))
        });
        let (path, comparison) = operator.unwrap_or((condition, None));
        return Some((Step::Filter { path: JsonPath::parse(path.trim().strip_prefix('@')?)?, comparison }, rest));
    }
    let (inner, rest) = text.strip_prefix('[')?.split_once(']')?;
    let step = match inner.split([':', ',']).next().unwrap_or_default().trim() {
        "*" | "" => Step::All,
        _ if inner.starts_with(['\'', '"']) => Step::Member(unquote(inner).replace("\\.", ".")),
        index => Step::Index(index.parse().ok()?),
    };
    Some((step, rest))
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches(['\'', '"'])
}

impl Step {
    fn apply<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        match (self, value) {
            (Step::Member(name), _) => value.get(name).into_iter().collect(),
            (Step::Index(index), Value::Array(items)) => {
                let index = if *index < 0 { items.len() as i64 + index } else { *index };
                usize::try_from(index).ok().and_then(|index| items.get(index)).into_iter().collect()
            }
            (Step::All, Value::Array(items)) => items.iter().collect(),
            (Step::All, Value::Object(members)) => members.values().collect(),
            (Step::Filter { path, comparison }, Value::Array(items)) => {
                let holds = |found: &Value| {
                    let text = found.as_str().map_or_else(|| found.to_string(), str::to_owned);
                    comparison.as_ref().is_none_or(|(is_equal, operand)| (text == *operand) == *is_equal)
                };
                items.iter().filter(|item| path.first(item).is_some_and(holds)).collect()
            }
            _ => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_of_published_columns_find_their_value() {
        let object =
            json!({"labels": {"a.io/b": 1}, "list": [{"type": "A", "n": 2}, {"type": "B", "n": 3, "on": true}]});
        for (path, expected) in [
            (r".labels.a\.io/b", Some(1)),
            (r".labels['a\.io/b']", Some(1)),
            (".list[*].n", Some(2)),
            (".list[-1:].n", Some(3)),
            (r#".list[?(@.type=="B")].n"#, Some(3)),
            (".list[?(@.type != 'A')].n", Some(3)),
            (".list[?(@.on==true)].n", Some(3)),
            (".list[2].n", None),
            (".nothing.n", None),
        ] {
            assert_eq!(JsonPath::parse(path).expect(path).first(&object).and_then(Value::as_i64), expected, "{path}");
        }
    }
}
