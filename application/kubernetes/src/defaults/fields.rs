//! Access to the fields of an object that gets defaults.

use serde_json::{Map, Value};

pub(super) fn text<'a>(map: &'a Map<String, Value>, name: &str) -> &'a str {
    map.get(name).and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn set_if_absent(map: &mut Map<String, Value>, name: &str, value: Value) {
    if map.get(name).is_none_or(|v| v.is_null() || v == "") {
        map.insert(name.to_owned(), value);
    }
}
