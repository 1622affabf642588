//! Moving between `kubectl apply` and `kubectl apply --server-side`. The former keeps its last
//! configuration in an annotation.

use super::field_set::FieldSet;
use super::writer::Writer;
use serde_json::Value;

/// The field manager of `kubectl apply --server-side`.
pub(super) const KUBECTL: &str = "kubectl";
const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Maximum size of all annotations of an object, as validation enforces it.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

/// Returns the fields that still have the value that client-side apply gave them. kubectl takes
/// them over without a conflict.
pub(super) fn unchanged_fields(writer: &Writer<'_>, live: &Value) -> Option<FieldSet> {
    let config: Value = serde_json::from_str(live["metadata"]["annotations"][ANNOTATION].as_str()?).ok()?;
    if config["apiVersion"] != writer.gvk.api_version() {
        return None;
    }
    let mut fields = writer.layout().fields_of(&config).ok()?;
    let changes = writer.changes(&config, live);
    fields.subtract(&changes.written);
    fields.subtract(&changes.removed);
    Some(fields)
}

/// Updates the annotation if the object has one, so that client-side apply keeps working. Removes
/// it if the configuration is too large for it.
pub(super) fn update(object: &mut Value, config: &Value) {
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else { return };
    if annotations.get(ANNOTATION).is_none_or(|text| text == "") {
        return;
    }
    let mut config = config.clone();
    if let Some(Value::Object(applied)) = config.pointer_mut("/metadata/annotations") {
        applied.remove(ANNOTATION);
    }
    annotations.insert(ANNOTATION.to_owned(), format!("{config}\n").into());
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum();
    if bytes > MAX_ANNOTATION_BYTES {
        annotations.remove(ANNOTATION);
    }
}
