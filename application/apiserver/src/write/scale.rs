//! `Scale`: the number of replicas of a workload, as `kubectl scale` and autoscalers read and write
//! it.

use crate::address::Address;
use crate::status::Failure;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{LabelSelector, Object, Stored};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::custom::Scale;

pub const SCALE: Gvk<'static> = Gvk::new("autoscaling", "v1", "Scale");

/// Returns the paths of the desired replicas, the current replicas and the selector in an object.
fn paths(address: &Address) -> [&str; 3] {
    match address.wire.custom_version().and_then(|version| version.scale()) {
        Some(scale) => [&scale.spec_replicas_path, &scale.status_replicas_path, &scale.label_selector_path],
        None => [".spec.replicas", ".status.replicas", ".spec.selector"],
    }
}

/// Sets the value at a path, and creates the objects on the way.
fn set(object: &mut Value, path: &str, value: Value) {
    let place = path.split('.').skip(1).fold(object, |parent, name| {
        if !parent.is_object() {
            *parent = json!({});
        }
        &mut parent[name]
    });
    *place = value;
}

/// Returns the scale of an object: desired replicas, current replicas, selector.
fn scale_fields(address: &Address, object: &Object) -> Option<(i64, i64, String)> {
    let (desired, observed, selector) = match object {
        Object::Deployment(d) => (d.replicas(), d.status.replicas, &d.spec.selector),
        Object::ReplicaSet(r) => (r.replicas(), r.status.replicas.0, &r.spec.selector),
        Object::StatefulSet(s) => (s.replicas(), s.status.replicas.0, &s.spec.selector),
        other => {
            let value = Dynamic::of(other)?.value();
            let [desired, observed, selector] = paths(address).map(|path| Scale::value(&value, path));
            // A ReplicationController has its selector as a map.
            let labels = selector.as_object().into_iter().flatten();
            let labels: Vec<String> = labels.map(|(k, v)| format!("{k}={}", v.as_str().unwrap_or_default())).collect();
            let selector = selector.as_str().map_or_else(|| labels.join(","), str::to_owned);
            return Some((desired.as_i64().unwrap_or_default(), observed.as_i64().unwrap_or_default(), selector));
        }
    };
    Some((desired.into(), observed.into(), format_selector(selector)))
}

/// Makes an applied `Scale` a configuration of its object.
pub fn move_replicas_to_object(address: &Address, config: &mut Value) {
    let Some(fields) = config.as_object_mut() else { return };
    fields.remove("status");
    if let Some(replicas) = fields.remove("spec").and_then(|spec| spec.get("replicas").cloned()) {
        set(config, paths(address)[0], replicas);
    }
}

/// Returns the `Scale` that the JSON of an object has after an apply.
pub fn of_merged(address: &Address, object: &Value) -> Value {
    json!({"metadata": object["metadata"], "spec": {"replicas": Scale::value(object, paths(address)[0])}})
}

/// Returns the `Scale` of an object.
pub fn scale_of(address: &Address, stored: &Stored) -> Value {
    let meta = stored.object.meta();
    let Some((desired, observed, selector)) = scale_fields(address, &stored.object) else { return Value::Null };
    json!({"kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {"name": meta.name, "namespace": meta.namespace, "uid": meta.uid, "resourceVersion": stored.revision,
            "creationTimestamp": meta.creation_timestamp},
        "spec": {"replicas": desired}, "status": {"replicas": observed, "selector": selector}})
}

/// Returns a selector in its query format.
fn format_selector(selector: &LabelSelector) -> String {
    let mut parts: Vec<String> = selector.match_labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    for e in &selector.match_expressions {
        let values = e.values.iter().map(|v| v.as_str()).collect::<Vec<_>>().join(",");
        parts.push(match e.operator.as_str() {
            "In" => format!("{} in ({values})", e.key),
            "NotIn" => format!("{} notin ({values})", e.key),
            "DoesNotExist" => format!("!{}", e.key),
            _ => e.key.to_string(),
        });
    }
    parts.join(",")
}

/// Returns the object with the number of replicas of a `Scale`.
pub fn rescaled(address: &Address, stored: &Stored, scale: &Value) -> Result<Object, Failure> {
    let invalid = |value: &Value, detail: &str| {
        let error = FieldError::new(FieldErrorKind::Invalid, "spec.replicas", detail).value(format_args!("{value}"));
        Failure::from(ApiError::Invalid { key: stored.key.clone(), errors: vec![error] })
    };
    let desired = match &scale["spec"]["replicas"] {
        Value::Null => 0,
        value => match value.as_i64().and_then(|n| i32::try_from(n).ok()) {
            Some(n) if n >= 0 => n,
            _ => return Err(invalid(value, "must be greater than or equal to 0")),
        },
    };
    let mut object = stored.object.clone();
    match &mut object {
        Object::Deployment(d) => Arc::make_mut(d).spec.replicas = Some(desired),
        Object::ReplicaSet(r) => Arc::make_mut(r).spec.replicas = Some(desired),
        Object::StatefulSet(s) => Arc::make_mut(s).spec.replicas = Some(desired),
        other => {
            let mut value = Dynamic::of(other).ok_or_else(Failure::no_such_path)?.value();
            set(&mut value, paths(address)[0], desired.into());
            if let Some(version) = address.wire.custom_version() {
                version.coerce(&mut value);
            }
            *other = address.wire.object(value).map_err(|error| Failure::bad_request(error.to_string()))?;
        }
    }
    let revision = scale["metadata"]["resourceVersion"].as_str().unwrap_or_default();
    if !revision.is_empty() {
        let revision =
            revision.parse().map_err(|_| Failure::bad_request("metadata.resourceVersion is not a valid revision"))?;
        object.meta_mut().resource_version = steersman_domain::Revision(revision);
    }
    if let Some(uid) = scale["metadata"]["uid"].as_str().filter(|u| !u.is_empty()) {
        object.meta_mut().uid = uid.into();
    }
    Ok(object)
}
