//! The layout of a description: fields, trees and tables.

use crate::out;
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Display;
use steersman_domain::views::{Condition, decode};
use steersman_domain::{Map, Str};

/// The text in place of an absent or empty value.
pub(crate) const NONE: &str = "<none>";

/// The text under construction.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) text: String,
}

impl Page {
    pub(crate) fn line(&mut self, text: impl AsRef<str>) {
        self.text.push_str(text.as_ref().trim_end());
        self.text.push('\n');
    }

    pub(crate) fn field(&mut self, name: &str, value: impl AsRef<str>) {
        self.line(format!("{:<18}{}", format!("{name}:"), value.as_ref()));
    }

    /// Writes a field whose value may be empty.
    pub(crate) fn field_or_none(&mut self, name: &str, value: &str) {
        self.field(name, or_none(value));
    }

    pub(crate) fn pairs(&mut self, name: &str, pairs: &Map<Str>) {
        if pairs.is_empty() {
            return self.field(name, NONE);
        }
        for (at, (key, value)) in pairs.iter().enumerate() {
            let text = format!("{key}={}", value.replace('\n', " "));
            if at == 0 { self.field(name, text) } else { self.line(format!("{:18}{text}", "")) }
        }
    }

    pub(crate) fn tree(&mut self, name: &str, value: &Value) {
        if is_empty(value) {
            return;
        }
        self.line(format!("{name}:"));
        self.text.push_str(&tree(value, 2));
    }

    pub(crate) fn table(&mut self, name: &str, lines: &[Vec<String>]) {
        self.line(format!("{name}:"));
        for line in out::columns(lines, false).lines() {
            self.line(format!("  {line}"));
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        Value::String(text) => text.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Formats a value on one line.
pub(crate) fn plain(value: &Value) -> String {
    match value {
        Value::Null => NONE.to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns a text, or `<none>` if it is empty.
pub(crate) fn or_none(text: &str) -> &str {
    if text.is_empty() { NONE } else { text }
}

/// Formats a value, or `<none>` if it is absent.
pub(crate) fn optional(value: Option<impl Display>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

/// Formats a list on one line, or `<none>`.
pub(crate) fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    let parts: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if parts.is_empty() { NONE.to_owned() } else { parts.join(separator) }
}

/// Formats a value as an indented tree, similar to YAML; each line ends with a line feed.
pub(crate) fn tree(value: &Value, indent: usize) -> String {
    let mut text = String::new();
    branch(value, indent, &mut text);
    text
}

fn branch(value: &Value, indent: usize, text: &mut String) {
    let margin = " ".repeat(indent);
    match value {
        Value::Object(fields) => {
            for (name, value) in fields.iter().filter(|(_, value)| !is_empty(value)) {
                match leaf(value) {
                    Some(leaf) => text.push_str(&format!("{margin}{name}: {leaf}\n")),
                    None => {
                        text.push_str(&format!("{margin}{name}:\n"));
                        branch(value, indent + 2, text);
                    }
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                match leaf(item) {
                    Some(leaf) => text.push_str(&format!("{margin}- {leaf}\n")),
                    None => {
                        let inner = tree(item, indent + 2);
                        // The first line of the item follows the dash.
                        text.push_str(&format!("{margin}- {}", inner.trim_start_matches(' ')));
                    }
                }
            }
        }
        other => {
            for line in plain(other).lines() {
                text.push_str(&format!("{margin}{line}\n"));
            }
        }
    }
}

/// Formats a value that fits on the line of its key.
fn leaf(value: &Value) -> Option<String> {
    match value {
        Value::Object(_) => None,
        Value::Array(items) => {
            let short = items.len() <= 8
                && items.iter().all(|item| matches!(item, Value::String(s) if s.len() < 40 && !s.contains('\n')));
            short.then(|| Value::Array(items.clone()).to_string())
        }
        Value::String(text) if text.contains('\n') => None,
        other => Some(plain(other)),
    }
}

/// An object of any kind, as far as it has conditions.
#[derive(Default, Deserialize)]
#[serde(default)]
struct WithConditions {
    status: Conditions,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conditions {
    conditions: Vec<Condition>,
}

/// Returns a table of an object's conditions, header first, or `None` if it has no conditions.
pub(crate) fn condition_table(object: &Value, now: i64) -> Option<Vec<Vec<String>>> {
    let conditions = decode::<WithConditions>(object).status.conditions;
    if conditions.is_empty() {
        return None;
    }
    let mut lines = vec![["TYPE", "STATUS", "SINCE", "REASON", "MESSAGE"].map(str::to_owned).to_vec()];
    for condition in &conditions {
        let since = out::age_of(condition.since(), now);
        let cells = [condition.kind.as_str(), &condition.status, &since, condition.reason(), &condition.message];
        lines.push(cells.map(|cell| cell.replace('\n', " ")).to_vec());
    }
    Some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn trees_omit_empty_values() {
        let value = json!({"a": {"b": [{"c": 1, "d": "x\ny"}, {"c": 2}], "e": {}, "f": null}, "g": ["p", "q"]});
        let want =
            "  a:\n    b:\n      - c: 1\n        d:\n          x\n          y\n      - c: 2\n  g: [\"p\",\"q\"]\n";
        assert_eq!(tree(&value, 2), want);
    }
}
