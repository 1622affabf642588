//! `Scale`: the number of replicas of a workload, as `kubectl scale` and autoscalers read and write
//! it.

use crate::wire::error::Failure;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{LabelSelector, Object, Stored};
use steersman_kubernetes::Gvk;

pub(crate) const SCALE: Gvk<'static> = Gvk::new("autoscaling", "v1", "Scale");

/// Returns the scale of an object: desired replicas, current replicas, selector.
fn scale_fields(object: &Object) -> Option<(i32, i32, &LabelSelector)> {
    match object {
        Object::Deployment(d) => Some((d.replicas(), d.status.replicas, &d.spec.selector)),
        Object::ReplicaSet(r) => Some((r.replicas(), r.status.replicas.0, &r.spec.selector)),
        Object::StatefulSet(s) => Some((s.replicas(), s.status.replicas.0, &s.spec.selector)),
        _ => None,
    }
}

/// Returns the `Scale` of an object.
pub(crate) fn scale_of(stored: &Stored) -> Value {
    let meta = stored.object.meta();
    let Some((desired, observed, selector)) = scale_fields(&stored.object) else { return Value::Null };
    json!({"kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {"name": meta.name, "namespace": meta.namespace, "uid": meta.uid, "resourceVersion": stored.revision,
            "creationTimestamp": meta.creation_timestamp},
        "spec": {"replicas": desired}, "status": {"replicas": observed, "selector": format_selector(selector)}})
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
pub(crate) fn rescaled(stored: &Stored, scale: &Value) -> Result<Object, Failure> {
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
        _ => return Err(Failure::no_such_path()),
    }
    let revision = scale["metadata"]["resourceVersion"].as_str().unwrap_or_default();
    if !revision.is_empty() {
        let revision =
            revision.parse().map_err(|_| Failure::bad_request("metadata.resourceVersion is not a revision"))?;
        object.meta_mut().resource_version = steersman_domain::Revision(revision);
    }
    if let Some(uid) = scale["metadata"]["uid"].as_str().filter(|u| !u.is_empty()) {
        object.meta_mut().uid = uid.into();
    }
    Ok(object)
}
