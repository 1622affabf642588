//! Variations of the valid objects in `tests/compare/fields`, each with one field of the spec removed or changed.
//! `cargo xtask suite compare` records in `NAME.accepted` those that Kubernetes accepts, and a test compares a test cluster.

use crate::exchanges::Request;
use serde_json::{Value, json};

/// Returns the dry runs for the objects of a file, each with a description.
///
/// # Panics
/// When the text is not YAML.
#[must_use]
pub fn requests(manifests: &str) -> Vec<(String, Request)> {
    let mut requests = Vec::new();
    for object in serde_saphyr::from_multiple::<Value>(manifests).expect("YAML") {
        let [version, kind] = ["apiVersion", "kind"].map(|field| object[field].as_str().unwrap_or_default());
        let root = if version == "v1" { "api" } else { "apis" };
        let uri = format!("/{root}/{version}/namespaces/default/{}s?dryRun=All", kind.to_lowercase());
        let mut open = vec!["/spec".to_owned()];
        while let Some(pointer) = open.pop() {
            let value = object.pointer(&pointer).expect("it was found there");
            open.extend(value.as_object().into_iter().flatten().map(|(name, _)| format!("{pointer}/{name}")));
            open.extend((0..value.as_array().map_or(0, Vec::len)).map(|index| format!("{pointer}/{index}")));
            let is_item = pointer.ends_with(|last: char| last.is_ascii_digit());
            for (label, other) in others(value).into_iter().chain((!is_item).then(|| ("null".into(), Value::Null))) {
                let mut changed = object.clone();
                *changed.pointer_mut(&pointer).expect("it is a copy") = other;
                let request = Request {
                    line: 0,
                    method: "POST",
                    uri: uri.clone(),
                    media_type: "application/json",
                    body: changed.to_string(),
                };
                requests.push((format!("{kind} {pointer} {label}"), request));
            }
        }
    }
    requests
}

fn others(value: &Value) -> Vec<(String, Value)> {
    let others = match value {
        Value::Bool(is_set) => vec![json!(!is_set)],
        Value::Number(_) => vec![json!(-1), json!(0), json!(100_000)],
        Value::String(_) => vec![json!(""), json!("Wrong!"), json!("../a")],
        Value::Array(items) => {
            return vec![("[]".into(), json!([])), ("doubled".into(), json!([&items[..], &items[..1]].concat()))];
        }
        Value::Object(_) | Value::Null => vec![json!({})],
    };
    others.into_iter().map(|other| (other.to_string(), other)).collect()
}
