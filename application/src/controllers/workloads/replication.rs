//! The controller of ReplicationControllers. It runs the ReplicaSet controller on a view of each,
//! and converts the writes back.

use super::replica_set::ReplicaSets;
use crate::client::{ApiError, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::REPLICATION_CONTROLLER;
use steersman_domain::dynamic::replication;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Object, Pod, ReplicaSet};

/// The controller of ReplicationControllers.
#[derive(Clone, Debug, Default)]
pub struct ReplicationControllers {
    sets: ReplicaSets,
    /// The last view of each, so that a change of a pod needs no parsing.
    views: BTreeMap<Key, Arc<ReplicaSet>>,
}

impl Reconciler for ReplicationControllers {
    fn name(&self) -> &'static str {
        "replication-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        if change.key().is_dynamic() && REPLICATION_CONTROLLER.contains(change.key()) {
            return vec![change.key().clone()];
        }
        pod_versions(change).flat_map(|pod| affected(pod, snapshot)).collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.dynamic(&REPLICATION_CONTROLLER).map(Object::key).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let object = snapshot.object(key);
        let cached = self.views.remove(key);
        let view = object.and_then(|object| {
            let current = cached.filter(|view| view.metadata.resource_version == object.meta().resource_version);
            current.or_else(|| replication::as_replica_set(object).map(Arc::new))
        });
        let mut outcome = self.sets.reconcile_set(view.as_ref(), snapshot, key, now);
        if let (Some(object), Some(view)) = (object, view) {
            outcome.writes.iter_mut().for_each(|write| convert(write, object));
            self.views.insert(key.clone(), view);
        }
        outcome
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        self.sets.answered(key, error);
    }
}

/// Returns the controller of a pod, or all that might adopt it.
fn affected(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    let namespace = &pod.metadata.namespace;
    match pod.metadata.controller() {
        Some(owner) if owner.kind == REPLICATION_CONTROLLER.kind => {
            vec![REPLICATION_CONTROLLER.key(namespace, &owner.name)]
        }
        Some(_) => Vec::new(),
        None => snapshot.dynamic_in(&REPLICATION_CONTROLLER, namespace).map(Object::key).collect(),
    }
}

/// Turns a write for the view of a ReplicationController into one for the object itself.
fn convert(write: &mut Write, controller: &Object) {
    let (Write::Create(object) | Write::Update(object, _)) = write else { return };
    if let Object::ReplicaSet(set) = object {
        *object = replication::with_status(controller, &set.status).unwrap_or_else(|| controller.clone());
        return;
    }
    for owner in object.meta_mut().owner_references.iter_mut().filter(|owner| owner.uid == controller.meta().uid) {
        (owner.api_version, owner.kind) = ("v1".into(), REPLICATION_CONTROLLER.kind.clone());
    }
}
