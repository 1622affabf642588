//! The JSON of a write as an object, with its defaults.

use crate::address::{Address, Representation};
use crate::managed_fields;
use crate::status::Failure;
use crate::versions::{autoscaling, events};
use serde_json::Value;
use steersman_application::client::ApiError;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Kind, Object, Stored};
use steersman_kubernetes::{Gvk, apply_defaults, apply_defaults_over, unsupported_values};

/// The JSON objects within one object of a built-in kind. Each gets its defaults and becomes a struct, so the two
/// bytes of an empty one can take more than a kilobyte.
const MAX_PARTS: usize = 50_000;

fn count_parts(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(count_parts).sum(),
        Value::Object(fields) => {
            // Managed fields stay text.
            let decoded = fields.iter().filter(|(name, _)| *name != "managedFields");
            1 + decoded.map(|(_, field)| count_parts(field)).sum::<usize>()
        }
        _ => 0,
    }
}

/// Rejects an object with too many parts, unless the stored one has as many.
fn check_parts(address: &Address, value: &Value, stored: Option<&Value>) -> Result<(), Failure> {
    if address.wire.custom().is_some() || address.wire.is(&CUSTOM_RESOURCE_DEFINITION) {
        return Ok(());
    }
    let parts = count_parts(value);
    if parts <= MAX_PARTS || stored.is_some_and(|stored| parts <= count_parts(stored)) {
        return Ok(());
    }
    Err(Failure::bad_request(format!(
        "the {} contains {parts} JSON objects, but Steersman's limit is {MAX_PARTS}. Split it",
        address.gvk().kind
    )))
}

/// Rejects values that the typed objects cannot hold or do not validate, unless they are
/// already stored.
fn check_values(address: &Address, value: &Value, stored: Option<&Value>, is_put: bool) -> Result<(), Failure> {
    let existing = stored.map(|stored| unsupported_values(address.gvk(), stored)).unwrap_or_default();
    let mut errors = unsupported_values(address.gvk(), value);
    errors.retain(|error| !existing.contains(error));
    let is_unconditional = value["metadata"]["resourceVersion"].as_str().is_none_or(str::is_empty);
    let needs_revision = address.kind == Kind::PodDisruptionBudget
        || address.wire.custom().is_some()
        || address.wire.is(&CUSTOM_RESOURCE_DEFINITION);
    if needs_revision && is_put && is_unconditional {
        let detail =
            "must be specified for an update: read the object, change it, and send it back with its resourceVersion";
        errors.push(FieldError::new(FieldErrorKind::Invalid, "metadata.resourceVersion", detail).value(0));
    }
    if errors.is_empty() {
        return Ok(());
    }
    let name = value["metadata"]["name"].as_str().unwrap_or_default();
    let name = address.name.as_deref().unwrap_or(name);
    let key = address.wire.key(address.namespace.as_deref().unwrap_or_default(), name);
    Err(ApiError::Invalid { key, errors }.into())
}

/// Returns the typed object with defaults, and with the name and namespace of the address.
/// Where it replaces `stored`, equivalent values keep their stored form. `is_put`: the value replaces
/// the whole object, for which some kinds demand a revision.
pub fn decode_object(
    address: &Address,
    mut value: Value,
    stored: Option<&Stored>,
    is_put: bool,
) -> Result<Object, Failure> {
    let custom = address.wire.custom_version();
    let stored = stored.filter(|_| custom.is_none()).map(|stored| managed_fields::without(&stored.object));
    let stored: Option<Value> = stored.and_then(|stored| serde_json::from_slice(&stored.manifest()).ok());
    check_parts(address, &value, stored.as_ref())?;
    check_values(address, &value, stored.as_ref(), is_put)?;
    match (address.representation(), &stored) {
        (Representation::Stored, Some(stored)) => apply_defaults_over(address.gvk(), stored, &mut value),
        (Representation::Stored, None) => apply_defaults(address.gvk(), &mut value),
        (Representation::EventsV1, _) => {
            apply_defaults(address.gvk(), &mut value);
            value = events::to_core(value);
        }
        (Representation::AutoscalingV1, _) => {
            value = autoscaling::to_v2(value);
            apply_defaults(Gvk { version: "v2", ..address.gvk() }, &mut value);
        }
    }
    if address.wire.dynamic.is_some() {
        // A patch may have changed them, and they are stored.
        ensure_type_meta(&mut value, address.gvk())?;
    }
    if let Some(version) = custom {
        version.coerce(&mut value);
    }
    let mut object = address.wire.object(value).map_err(|e| {
        let gvk = address.gvk();
        Failure::bad_request(format!(
            "{} in version \"{}\" cannot be handled as a {}: {e}",
            gvk.kind, gvk.version, gvk.kind
        ))
    })?;
    let meta = object.meta_mut();
    let namespace = address.namespace.clone().unwrap_or_default();
    if meta.namespace.is_empty() {
        meta.namespace = namespace;
    } else if address.wire.namespaced && meta.namespace != namespace {
        return Err(Failure::bad_request(format!(
            "the namespace of the provided object does not match the namespace sent on the request: {:?} is not {namespace:?}",
            meta.namespace
        )));
    } else if !address.wire.namespaced {
        meta.namespace = Default::default();
    }
    if let Some(name) = &address.name {
        if meta.name.is_empty() {
            meta.name = name.clone();
        } else if meta.name != *name {
            return Err(Failure::bad_request(format!(
                "the name of the object ({}) does not match the name on the URL ({name})",
                meta.name
            )));
        }
    }
    Ok(object)
}

/// Sets `apiVersion` and `kind` if they are missing, and rejects a kind other than that of the
/// path.
pub fn ensure_type_meta(value: &mut Value, gvk: Gvk<'_>) -> Result<(), Failure> {
    let Value::Object(map) = value else {
        return Err(Failure::bad_request("the request body is not an object: send one with apiVersion and kind"));
    };
    for (field, expected) in [("apiVersion", gvk.api_version()), ("kind", gvk.kind.to_owned())] {
        match map.get(field).and_then(Value::as_str).unwrap_or_default() {
            "" => {
                map.insert(field.into(), expected.into());
            }
            given if given == expected => {}
            given => {
                let label = if field == "kind" { "kind" } else { "API version" };
                return Err(Failure::bad_request(format!(
                    "the {label} in the data ({given}) does not match the expected {label} ({expected})"
                )));
            }
        }
    }
    Ok(())
}
