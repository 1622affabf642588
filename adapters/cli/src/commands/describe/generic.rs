//! The description of a kind without a format of its own. Its fields are not known, so they stay JSON.

use crate::client::Resource;
use crate::page::{Page, plain};
use base64::Engine as _;
use serde_json::{Map, Value};

/// Writes all fields of a kind without its own format as trees. For Secrets it shows only the
/// sizes.
pub(super) fn describe(page: &mut Page, resource: &Resource, object: &Value) {
    const SHOWN: [&str; 4] = ["apiVersion", "kind", "metadata", "status"];
    for (name, value) in object.as_object().into_iter().flatten().filter(|(name, _)| !SHOWN.contains(&name.as_str())) {
        let mut title = name.clone();
        if let Some(first) = title.get_mut(0..1) {
            first.make_ascii_uppercase();
        }
        match value {
            Value::Object(data) if resource.is("", "Secret") => page.tree(&title, &sizes(data)),
            Value::Object(_) | Value::Array(_) => page.tree(&title, value),
            other => page.field(&title, plain(other)),
        }
    }
    page.tree("Status", &without_conditions(&object["status"]));
}

fn sizes(data: &Map<String, Value>) -> Value {
    let mut sizes = Map::new();
    for (name, value) in data {
        sizes.insert(name.clone(), format!("{} bytes", decoded_size(value.as_str().unwrap_or_default())).into());
    }
    Value::Object(sizes)
}

/// Returns the number of bytes that Base64 text encodes, or the length of any other text.
fn decoded_size(text: &str) -> usize {
    base64::engine::general_purpose::STANDARD.decode(text).map_or(text.len(), |bytes| bytes.len())
}

fn without_conditions(status: &Value) -> Value {
    let mut status = status.clone();
    if let Some(status) = status.as_object_mut() {
        status.remove("conditions");
    }
    status
}
