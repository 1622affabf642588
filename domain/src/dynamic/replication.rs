//! Treats ReplicationControllers as ReplicaSets. The two kinds differ only in their selector format, so they share a
//! controller, as in Kubernetes.

use super::builtin::REPLICATION_CONTROLLER;
use crate::object::Dynamic;
use crate::object::from_value;
use crate::{Object, ReplicaSet, ReplicaSetStatus};
use serde_json::{Value, json};

fn view(object: &Object) -> Option<&Dynamic> {
    Dynamic::of(object).filter(|_| REPLICATION_CONTROLLER.contains(&object.key()))
}

/// Returns a ReplicationController as a ReplicaSet, or `None` for other objects.
pub fn as_replica_set(object: &Object) -> Option<ReplicaSet> {
    let controller = view(object)?;
    let mut content: Value = serde_json::from_str(controller.content()).ok()?;
    let selector = content.pointer_mut("/spec/selector")?;
    *selector = json!({"matchLabels": selector.take()});
    Some(ReplicaSet {
        metadata: object.meta().clone(),
        spec: from_value(&content["spec"]).ok()?,
        status: from_value(&controller.status_value()).unwrap_or_default(),
        ..ReplicaSet::default()
    })
}

/// Returns a ReplicationController with its status replaced.
pub fn with_status(object: &Object, status: &ReplicaSetStatus) -> Option<Object> {
    Some(view(object)?.with_status(&serde_json::to_value(status).ok()?))
}

/// Returns a ReplicationController with its replica count replaced.
pub fn with_replicas(object: &Object, replicas: i32) -> Option<Object> {
    let mut json = view(object)?.value();
    json.get_mut("spec")?.as_object_mut()?.insert("replicas".into(), replicas.into());
    REPLICATION_CONTROLLER.object(json).ok()
}
