//! The label selectors with which workloads and Services find their pods.

use crate::api::Resource;
use crate::errors::{Error, Result};
use serde_json::Value;

/// Returns the pod selector of an object as text.
///
/// # Errors
/// When the kind has no pod selector.
pub fn selector_of(resource: &Resource, object: &Value) -> Result<String> {
    let selector = &object["spec"]["selector"];
    let labels = if resource.is("", "Service") { selector } else { &selector["matchLabels"] };
    let labels = labels.as_object().into_iter().flatten();
    let mut parts: Vec<_> =
        labels.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default())).collect();
    for requirement in selector["matchExpressions"].as_array().into_iter().flatten() {
        let key = requirement["key"].as_str().unwrap_or_default();
        let values = requirement["values"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let values = values.collect::<Vec<_>>().join(",");
        parts.push(match requirement["operator"].as_str().unwrap_or_default() {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            other => return Err(Error::Invalid(format!("the selector has an unknown operator {other:?}"))),
        });
    }
    if parts.is_empty() {
        return Err(Error::Invalid(format!("{} have no pod selector", resource.qualified())));
    }
    Ok(parts.join(","))
}
