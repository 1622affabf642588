//! Structs for the fields that the checks read and that the domain has no type for.
//!
//! The objects may come from Kubernetes, from another version, or from a dump that nothing has validated, and a custom
//! resource may use a familiar name for a field of any type. So decoding never fails. Unknown fields are ignored. A
//! field that is absent, null or of another type gets its default, and the fields beside it are still decoded.
//!
//! For that, each struct has `#[serde(default)]`, and each field is decoded with [`lenient`] or [`lenient_list`].

pub(crate) mod conventions;
pub(crate) mod embedded;
pub(crate) mod extensions;
pub(crate) mod ingress;
pub(crate) mod network_policy;
pub(crate) mod rbac;
pub(crate) mod route;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;

/// Decodes the fields of a dynamic object other than its metadata and its status.
pub(crate) fn content_of<T: DeserializeOwned + Default>(object: &Object) -> T {
    Dynamic::of(object).map(Dynamic::content).map(decode).unwrap_or_default()
}

/// Decodes the status of a dynamic object.
pub(crate) fn status_of<T: DeserializeOwned + Default>(object: &Object) -> T {
    Dynamic::of(object).and_then(Dynamic::status).map(decode).unwrap_or_default()
}

fn decode<T: DeserializeOwned + Default>(json: &str) -> T {
    serde_json::from_str(json).unwrap_or_default()
}

fn decode_list<T: DeserializeOwned + Default>(json: &str) -> Vec<T> {
    let items: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    items.into_iter().map(|item| decode(item.get())).collect()
}

/// Decodes a field, or returns its default if the value does not fit its type.
fn lenient<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(field: D) -> Result<T, D::Error> {
    Ok(decode(<&RawValue>::deserialize(field)?.get()))
}

/// Decodes a list item by item, so that an item that does not fit leaves the others intact.
fn lenient_list<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(field: D) -> Result<Vec<T>, D::Error> {
    Ok(decode_list(<&RawValue>::deserialize(field)?.get()))
}

#[cfg(test)]
mod tests {
    use super::conventions::Part;
    use super::decode;
    use super::ingress::Ingress;
    use steersman_domain::IntOrString;

    #[test]
    fn absent_null_and_unknown_fields_leave_the_others_intact() {
        let ingress: Ingress = decode(
            r#"{"spec": {"tls": null, "fromLaterVersion": {}, "rules": [null, {"http": null}, {"http": {"paths": [
                {"backend": {"resource": {"name": "bucket"}}},
                {"backend": {"service": {"name": "web", "port": {"name": null, "number": 80}}}}]}}]}}"#,
        );
        let services: Vec<_> = ingress.spec.services().map(|service| (service.name.as_str(), service.port())).collect();
        assert_eq!(services, [("web", Some(IntOrString::Int(80)))]);
        assert!(ingress.spec.tls.is_empty());
    }

    #[test]
    fn a_field_of_another_type_counts_as_absent() {
        let fields = decode(
            r#"{"phase": "Failed", "state": {"code": 3}, "message": 7, "listeners": "none", "conditions": [
                "Ready", {"type": "Synced", "status": "False", "reason": 1, "lastTransitionTime": "yesterday"}]}"#,
        );
        let Part { status, states, .. } = Part::of(&fields);
        assert_eq!(Vec::from_iter(states.iter().map(|state| &state.value)), ["Failed"]);
        assert_eq!(status.detail(), None);
        let synced = &status.conditions[1];
        assert_eq!([synced.kind.as_str(), synced.status.as_str(), synced.reason()], ["Synced", "False", ""]);
        assert_eq!(synced.last_transition_time, None);
    }
}
