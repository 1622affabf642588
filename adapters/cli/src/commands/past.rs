//! Access to past states that the server retains: the changes of an object, and differences between two
//! points in time.

pub mod diff;
pub mod history;

use serde::Deserialize;
use serde_json::Value;
use std::fmt;

/// An item in an object's history, or in the comparison of two points in time.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Change {
    #[serde(rename = "type")]
    kind: String,
    resource: String,
    object: ObjectName,
    resource_version: String,
    time: String,
    by: String,
    differences: Vec<Difference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ObjectName {
    namespace: String,
    name: String,
}

/// A changed field.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Difference {
    path: String,
    from: Value,
    to: Value,
}

/// A revision and the time at which it was written.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Point {
    resource_version: String,
    time: String,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}, of {}", self.resource_version, self.time)
    }
}

/// Formats a value on one line, shortened to `max` characters.
fn truncate(value: &Value, max: usize) -> String {
    let text = match value {
        Value::Null => "none".to_owned(),
        Value::String(text) if !text.is_empty() && !text.contains('\n') => text.clone(),
        other => other.to_string(),
    };
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Formats a changed field on one line, with values shortened to `max` characters.
fn format_difference(difference: &Difference, max: usize) -> String {
    format!("{}: {} -> {}", difference.path, truncate(&difference.from, max), truncate(&difference.to, max))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn long_values_are_cut_between_characters() {
        let difference = Difference { path: "data.a".into(), from: Value::Null, to: "舵舵舵舵舵".into() };
        assert_eq!(format_difference(&difference, 4), "data.a: none -> 舵舵舵舵…");
        assert_eq!(format_difference(&difference, 5), "data.a: none -> 舵舵舵舵舵");
        assert_eq!(truncate(&json!({"a": [1]}), 99), r#"{"a":[1]}"#);
    }
}
