//! Compares a stored object with the one that the API returns now.

use serde_json::Value;

/// Returns the path of the first value of `released` that is missing or different in `now`. New fields are allowed.
pub(crate) fn missing(released: &Value, now: &Value) -> Option<String> {
    match (released, now) {
        (Value::Object(released), Value::Object(now)) => released.iter().find_map(|(name, value)| {
            let rest = now.get(name).map_or_else(|| Some(String::new()), |now| missing(value, now))?;
            Some(format!(".{name}{rest}"))
        }),
        (Value::Array(released), Value::Array(now)) if released.len() == now.len() => {
            let mut pairs = released.iter().zip(now).enumerate();
            pairs.find_map(|(index, (released, now))| Some(format!("[{index}]{}", missing(released, now)?)))
        }
        _ => (released != now).then(String::new),
    }
}

#[test]
fn a_value_that_changed_is_named_and_one_that_was_added_is_not() {
    let released = serde_json::json!({"a": [{"b": 1, "c": 2}], "d": null});
    assert_eq!(missing(&released, &serde_json::json!({"a": [{"b": 1, "c": 2, "new": 0}], "d": null, "e": 1})), None);
    assert_eq!(missing(&released, &serde_json::json!({"a": [{"b": 1, "c": 3}], "d": null})), Some(".a[0].c".into()));
    assert_eq!(missing(&released, &serde_json::json!({"a": [], "d": null})), Some(".a".into()));
    assert_eq!(missing(&released, &serde_json::json!({"a": [{"b": 1, "c": 2}]})), Some(".d".into()));
}
