//! Turns the arguments of a call into a command line.
//!
//! A value is attached to its flag with `=`, follows `--`, or goes to standard input, so it never becomes a flag.

use anyhow::{Context as _, bail, ensure};
use rmcp::model::JsonObject;
use serde_json::{Value, json};

/// The longest value on a command line: room for a type and a name of 253 characters each.
const MAX_WORD_BYTES: usize = 1024;
/// The most values of a flag. A label selects more nodes than that.
const MAX_ITEMS: usize = 100;
/// The largest manifests, far more than a model writes.
const MAX_INPUT_BYTES: usize = 1024 * 1024;
/// The most lines or changes. More do not fit in an answer.
const MAX_COUNT: u64 = 5000;

/// An argument of a tool.
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) form: Form,
    pub(super) is_required: bool,
}

/// The values that a parameter takes, with the flag that gets them.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// `TYPE`, as the operand of the command.
    Type,
    /// `TYPE/NAME`, as the operand.
    Object,
    TypeOrObject,
    ObjectOrUrl,
    /// A name, which may become part of the path of a request.
    Name(&'static str),
    /// A text that the command checks itself, such as a time.
    Text(&'static str),
    Texts(&'static str),
    Switch(&'static str),
    Count {
        flag: &'static str,
        default: u64,
    },
    /// YAML for standard input.
    Manifests,
}

impl Parameter {
    pub(super) const fn optional(name: &'static str, form: Form, description: &'static str) -> Self {
        Parameter { name, description, form, is_required: false }
    }

    pub(super) const fn required(name: &'static str, form: Form, description: &'static str) -> Self {
        Parameter { name, description, form, is_required: true }
    }

    /// Returns the JSON Schema of its values.
    pub(super) fn schema(&self) -> Value {
        let description = self.description;
        match self.form {
            Form::Switch(_) => json!({"description": description, "type": "boolean"}),
            Form::Texts(_) => {
                json!({"description": description, "type": "array", "items": {"type": "string"}, "maxItems": MAX_ITEMS})
            }
            Form::Count { default, .. } => json!({
                "description": description, "type": "integer", "minimum": 1, "maximum": MAX_COUNT, "default": default,
            }),
            _ => json!({"description": description, "type": "string"}),
        }
    }
}

/// A run of `steer`.
#[derive(Default)]
pub(super) struct Invocation {
    /// The command and its flags.
    pub(super) words: Vec<String>,
    /// The operand.
    pub(super) subject: Option<String>,
    pub(super) input: String,
}

impl Invocation {
    /// Checks the arguments of a call, and adds them to a command.
    pub(super) fn new(command: &[&str], parameters: &[Parameter], arguments: &JsonObject) -> anyhow::Result<Self> {
        let names: Vec<&str> = parameters.iter().map(|parameter| parameter.name).collect();
        if let Some(unknown) = arguments.keys().find(|name| !names.contains(&name.as_str())) {
            bail!("unknown argument `{unknown:.60}`: the arguments are {}", names.join(", "));
        }
        let mut invocation = Invocation { words: command.iter().map(ToString::to_string).collect(), ..Self::default() };
        for Parameter { name, description, form, is_required } in parameters {
            // Models often fill the arguments that they do not need with null or an empty text.
            let value = arguments.get(*name).filter(|value| !value.is_null() && **value != "");
            match (value, *form) {
                (Some(value), _) => invocation.add(*form, value).with_context(|| format!("`{name}` is invalid"))?,
                (None, Form::Count { flag, default }) => invocation.words.push(format!("{flag}={default}")),
                (None, _) => ensure!(!is_required, "`{name}` is missing. {description}"),
            }
        }
        Ok(invocation)
    }

    pub(super) fn has(&self, switch: &str) -> bool {
        self.words.iter().any(|word| word == switch)
    }

    pub(super) fn value_of(&self, flag: &str) -> Option<&str> {
        self.words.iter().find_map(|word| word.strip_prefix(flag)?.strip_prefix('='))
    }

    fn add(&mut self, form: Form, value: &Value) -> anyhow::Result<()> {
        match form {
            Form::Type => self.set_subject(value, is_name, "a type, such as pods")?,
            Form::Object => self.set_subject(value, is_object, "TYPE/NAME, such as pod/web")?,
            Form::TypeOrObject => self.set_subject(value, |it| is_name(it) || is_object(it), "TYPE or TYPE/NAME")?,
            Form::ObjectOrUrl => self.set_subject(value, |it| is_object(it) || is_url(it), "TYPE/NAME or a URL")?,
            Form::Name(flag) => {
                let name = word(value)?;
                ensure!(is_name(name), "expected a name made of letters, digits and hyphens");
                self.words.push(format!("{flag}={name}"));
            }
            Form::Text(flag) => self.words.push(format!("{flag}={}", word(value)?)),
            Form::Texts(flag) => {
                let items = value.as_array().context("expected a list of strings")?;
                ensure!(items.len() <= MAX_ITEMS, "must not have more than {MAX_ITEMS} items");
                for item in items {
                    self.add(Form::Text(flag), item)?;
                }
            }
            Form::Switch(flag) => {
                if value.as_bool().context("expected true or false")? {
                    self.words.push(flag.to_owned());
                }
            }
            Form::Count { flag, .. } => {
                let count = value.as_u64().filter(|count| (1..=MAX_COUNT).contains(count));
                let count = count.with_context(|| format!("expected an integer from 1 to {MAX_COUNT}"))?;
                self.words.push(format!("{flag}={count}"));
            }
            Form::Manifests => {
                self.input = text(value, MAX_INPUT_BYTES)?.to_owned();
                self.words.push("--filename=-".to_owned());
            }
        }
        Ok(())
    }

    fn set_subject(&mut self, value: &Value, is_valid: fn(&str) -> bool, expected: &str) -> anyhow::Result<()> {
        let subject = word(value)?;
        ensure!(is_valid(subject), "write {expected}");
        self.subject = Some(subject.to_owned());
        Ok(())
    }
}

fn text(value: &Value, max_bytes: usize) -> anyhow::Result<&str> {
    let text = value.as_str().context("expected a string")?;
    ensure!(text.len() <= max_bytes, "must not be longer than {max_bytes} bytes");
    Ok(text)
}

fn word(value: &Value) -> anyhow::Result<&str> {
    let word = text(value, MAX_WORD_BYTES)?.trim();
    ensure!(!word.contains(char::is_control), "must not contain control characters");
    Ok(word)
}

/// Returns whether a text can only be one segment of a path. The names of roles have colons, and those of their
/// bindings may have the address of a user.
fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|char| char.is_ascii_alphanumeric() || "-._:@".contains(char))
}

fn is_object(text: &str) -> bool {
    text.split_once('/').is_some_and(|(kind, name)| is_name(kind) && is_name(name))
}

fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}
