//! Lists of objects, as servers send them and as files hold them.

use serde_json::Value;

/// Returns the objects of a list, with the `kind` and `apiVersion` that the server omits from each.
pub fn items(list: &Value) -> Vec<Value> {
    let kind = list["kind"].as_str().unwrap_or_default().trim_end_matches("List").to_owned();
    let version = list["apiVersion"].clone();
    let fill = |item: &Value| {
        let mut item = item.clone();
        if let Some(fields) = item.as_object_mut() {
            fields.entry("apiVersion").or_insert_with(|| version.clone());
            fields.entry("kind").or_insert_with(|| kind.clone().into());
        }
        item
    };
    list["items"].as_array().into_iter().flatten().map(fill).collect()
}
