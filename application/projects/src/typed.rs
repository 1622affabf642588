//! Decodes the JSON of a server into the structs of the domain.
//!
//! The server may be Kubernetes of any version, so no field may fail a command. The structs keep unknown fields by
//! themselves, but they refuse a whole object for one value that they cannot hold, such as a new protocol. This module
//! leaves out only that value.

use serde_json::{Map, Value, json};
use std::sync::Arc;
use steersman_domain::{Kind, Object, ObjectMeta, Resource};

/// Decodes an object of a kind, without the values that do not fit.
pub fn object(kind: Kind, json: &Value) -> Object {
    if let Some(object) = decode(kind, json) {
        return object;
    }
    let fitting = without_misfits(json, &|part| decode(kind, &part).is_some()).unwrap_or_else(|| json!({}));
    decode(kind, &fitting).expect("an entity has no required field, and decodes each field by itself")
}

/// Like [`object`], for a kind that the caller knows.
pub fn resource<T: Resource>(json: &Value) -> Arc<T> {
    T::from_object(&object(T::KIND, json)).cloned().unwrap_or_default()
}

/// Decodes the metadata of an object of any kind.
pub fn metadata(json: &Value) -> ObjectMeta {
    // Every kind has the same metadata, so the decoder of any kind serves.
    object(Kind::ConfigMap, &json!({"metadata": json["metadata"]})).meta().clone()
}

/// Returns the version of an object or a list as text. Only a Steersman server promises that it is a number.
pub fn resource_version(json: &Value) -> &str {
    text(&json["metadata"]["resourceVersion"])
}

/// Returns the text of a field, which is empty if the field is missing or is not a string.
pub(crate) fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

fn decode(kind: Kind, json: &Value) -> Option<Object> {
    Object::decode(kind, json.to_string().as_bytes()).ok()
}

/// Returns a value without its parts that do not fit, or `None` if the value itself does not. `fits` tests a
/// replacement for the value.
fn without_misfits(value: &Value, fits: &dyn Fn(Value) -> bool) -> Option<Value> {
    if fits(value.clone()) {
        return Some(value.clone());
    }
    match value {
        Value::Object(fields) if fits(json!({})) => {
            let mut kept = Map::new();
            for (name, field) in fields {
                if let Some(field) = without_misfits(field, &|part| fits(json!({name: part}))) {
                    kept.insert(name.clone(), field);
                }
            }
            Some(Value::Object(kept))
        }
        Value::Array(items) if fits(json!([])) => {
            Some(items.iter().filter_map(|item| without_misfits(item, &|part| fits(json!([part])))).collect())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Pod;

    #[test]
    fn a_value_that_does_not_fit_leaves_the_others_intact() {
        let port = json!({"containerPort": 443, "protocol": "QUIC"});
        let pod: Arc<Pod> = resource(&json!({
            "metadata": {"name": "web", "resourceVersion": "opaque", "labels": {"a": "b", "c": 1}},
            "spec": {"fromLaterVersion": {}, "volumes": "none", "containers": [7, {"name": "c", "ports": [port]}]},
            "status": {"podIP": "10.0.0.1", "startTime": "yesterday"}
        }));
        assert_eq!(pod.metadata.name, "web");
        assert_eq!(Vec::from_iter(pod.metadata.labels.keys()), ["a"]);
        assert_eq!(pod.spec.containers.len(), 1);
        assert_eq!(pod.spec.containers[0].ports[0].container_port, 443);
        assert_eq!(pod.status.pod_ip, "10.0.0.1");
    }

    #[test]
    fn a_value_that_is_no_object_gives_an_empty_object() {
        for json in [json!(null), json!([1]), json!("text")] {
            assert_eq!(*resource::<Pod>(&json), Pod::default());
            assert_eq!(metadata(&json), ObjectMeta::default());
        }
    }
}
