//! Canonical form of stored objects: values of equal meaning are stored identically, as after
//! Kubernetes' decoding and encoding. It has no unknown fields, no zeros that are equivalent to
//! absence, and canonical quantities. Otherwise a change of notation would count as a change of a
//! pod template and replace all its pods.

mod stored_formats;

use crate::schema::{Base, Field, Shape, TypeId, schema};
use serde_json::Value;
use steersman_domain::Quantity;
pub(crate) use stored_formats::restore;

/// Active fields whose JSON the domain stores unchanged.
const UNTYPED_FIELDS: [&str; 18] = [
    "ephemeralContainers",
    "externalName",
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "imagePullPolicy",
    "imagePullSecrets",
    "mountOptions",
    "nfs",
    "parameters",
    "pullPolicy",
    "reference",
    "seccompProfile",
    "sysctls",
    "stdin",
    "stdinOnce",
    "tty",
    "volumeDevices",
];

/// Active fields whose inner fields the domain also stores unchanged.
const UNTYPED_OBJECTS: [&str; 7] =
    ["clusterTrustBundle", "csi", "imagePullSecrets", "nfs", "podCertificate", "seccompProfile", "sysctls"];

/// Converts an object of a type to its canonical form. Values of the wrong type stay unchanged.
/// `is_typed` is true if a domain type reads the object, and drops the zeros of active fields.
pub(crate) fn canonicalize(id: TypeId, value: &mut Value, is_typed: bool) {
    let Value::Object(map) = value else { return };
    let ty = schema().get(id);
    map.retain(|name, value| ty.field(name).is_some_and(|field| !is_omittable(field, value, is_typed)));
    for (name, value) in map {
        let Some(field) = ty.field(name) else { continue };
        let convert = |value: &mut Value| match field.base {
            Base::Object(id) => canonicalize(id, value, is_typed && !UNTYPED_OBJECTS.contains(&field.name)),
            Base::Quantity => canonicalize_quantity(value),
            _ => {}
        };
        match (field.shape, value) {
            (Shape::One, value) => convert(value),
            (Shape::List(_), Value::Array(list)) => list.iter_mut().for_each(convert),
            (Shape::Map, Value::Object(map)) => map.values_mut().for_each(convert),
            _ => {}
        }
    }
}

fn canonicalize_quantity(value: &mut Value) {
    let text = match &*value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => return,
    };
    if let Ok(quantity) = Quantity::parse(&text) {
        *value = quantity.canonical().as_str().into();
    }
}

/// Returns whether a field's value is equivalent to its absence, and no domain type drops it.
fn is_omittable(field: &Field, value: &Value, is_typed: bool) -> bool {
    if !is_typed && (value.is_null() || value.as_array().is_some_and(Vec::is_empty)) {
        return true;
    }
    let is_dropped_later = field.acted && is_typed && !UNTYPED_FIELDS.contains(&field.name);
    if is_dropped_later || field.required || field.pointer || field.default.is_some() {
        return false;
    }
    match value {
        Value::Null | Value::Bool(false) => true,
        // Other numbers are zero if absent, but these are optional.
        Value::Number(_) if matches!(field.base, Base::IntOrString | Base::Quantity) && !is_typed => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        // An empty object can select an option, such as `emptyDir: {}`. An empty map has no
        // meaning.
        Value::Object(map) => map.is_empty() && field.shape == Shape::Map,
        Value::Bool(true) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn canonical(type_name: &str, mut value: Value) -> Value {
        canonicalize(schema().named(type_name).expect("a type"), &mut value, true);
        value
    }

    #[test]
    fn equivalent_values_have_one_canonical_form() {
        let written = json!({
            "hostNetwork": false, "imagePullSecrets": [], "bogus": {"deep": 1}, "automountServiceAccountToken": false,
            "securityContext": {"sysctls": [], "seccompProfile": {"type": "RuntimeDefault", "localhostProfile": ""}},
            "containers": [{"name": "a", "tty": false, "resources": {"limits": {"cpu": "0.1", "memory": "65536Ki", "x/y": 2}}}],
            "volumes": [{"name": "v", "emptyDir": {}}, {"name": "n", "nfs": {"server": "s", "path": "", "readOnly": false}}],
        });
        let expected = json!({
            "automountServiceAccountToken": false,
            "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{"name": "a", "resources": {"limits": {"cpu": "100m", "memory": "64Mi", "x/y": "2"}}}],
            "volumes": [{"name": "v", "emptyDir": {}}, {"name": "n", "nfs": {"server": "s", "path": ""}}],
        });
        assert_eq!(canonical("core.v1.PodSpec", written), expected);
        assert_eq!(canonical("core.v1.PodSpec", expected.clone()), expected);
    }

    /// Earlier releases have stored these fields without their zeros. Another form would replace the pods of a workload
    /// whose manifest is applied again, and refuse that of a volume.
    #[test]
    fn the_fields_of_drivers_lose_their_zeros() {
        let pod = json!({"containers": [{"name": "a", "volumeDevices": []}],
            "volumes": [{"name": "v", "csi": {"driver": "d", "volumeAttributes": {}}}]});
        let expected = json!({"containers": [{"name": "a"}], "volumes": [{"name": "v", "csi": {"driver": "d"}}]});
        assert_eq!(canonical("core.v1.PodSpec", pod), expected);
        let volume = json!({"csi": {"driver": "d", "volumeHandle": "h", "readOnly": false, "fsType": ""}});
        let expected = json!({"csi": {"driver": "d", "volumeHandle": "h"}});
        assert_eq!(canonical("core.v1.PersistentVolumeSpec", volume), expected);
    }

    #[test]
    fn invalid_values_are_left_for_validation() {
        let wrong = json!({"containers": 7, "overhead": {"cpu": "much"}});
        assert_eq!(canonical("core.v1.PodSpec", wrong.clone()), wrong);
    }
}
