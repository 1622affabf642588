//! Access to past states that the server retains: the changes of an object, and differences between two
//! points in time.

pub mod diff;
pub mod history;

use serde_json::Value;

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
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
fn format_difference(difference: &Value, max: usize) -> String {
    let path = text(&difference["path"]);
    let from = truncate(&difference["from"], max);
    let to = truncate(&difference["to"], max);
    format!("{path}: {from} -> {to}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn long_values_are_cut_between_characters() {
        let difference = json!({"path": "data.a", "from": null, "to": "舵舵舵舵舵"});
        assert_eq!(format_difference(&difference, 4), "data.a: none -> 舵舵舵舵…");
        assert_eq!(format_difference(&difference, 5), "data.a: none -> 舵舵舵舵舵");
        assert_eq!(truncate(&json!({"a": [1]}), 99), r#"{"a":[1]}"#);
    }
}
