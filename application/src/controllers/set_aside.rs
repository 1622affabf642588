//! Sets aside the objects that were stored before their [limits](crate::limits) existed.
//!
//! Their own controllers skip them, so that they cannot stop each start of a server. The garbage collector does not
//! skip them, so they can be deleted.

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::ApiError;
use crate::limits::TooLarge;
use crate::snapshot::Snapshot;
use std::time::Duration;
use steersman_domain::dynamic::builtin::REPLICATION_CONTROLLER;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Object, PodPhase};

/// The kinds whose controllers are wrapped in [`Bounded`], besides ReplicationControllers.
const KINDS: [Kind; 10] = [
    Kind::CronJob,
    Kind::DaemonSet,
    Kind::Deployment,
    Kind::HorizontalPodAutoscaler,
    Kind::Job,
    Kind::Pod,
    Kind::PodDisruptionBudget,
    Kind::ReplicaSet,
    Kind::Service,
    Kind::StatefulSet,
];
/// Events expire after an hour, so the Event is repeated.
const REMINDER_INTERVAL: Duration = Duration::from_secs(300);

/// Returns why an object is set aside. One that is being deleted is not: its controller creates nothing for it, and
/// may have to release its pods.
fn cause(object: &Object) -> Option<TooLarge> {
    let has_started = matches!(object, Object::Pod(pod) if pod.status.phase != PodPhase::Pending);
    if has_started || object.meta().is_deleting() { None } else { TooLarge::of(object) }
}

/// A controller that skips the objects that are set aside.
#[derive(Debug)]
pub(super) struct Bounded<R>(pub(super) R);

impl<R: Reconciler> Reconciler for Bounded<R> {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        self.0.triggers(change, snapshot)
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        self.0.all(snapshot)
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        match snapshot.object(key).and_then(cause) {
            Some(cause) => Outcome { why: vec![format!("ignored by controllers: {cause}")], ..Outcome::default() },
            None => self.0.reconcile(snapshot, key, now),
        }
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        self.0.answered(key, error);
    }
}

/// The controller that reports the objects that are set aside. Stateless.
#[derive(Debug)]
pub(super) struct SetAside;

impl Reconciler for SetAside {
    fn name(&self) -> &'static str {
        "object-limits-controller"
    }

    /// The API admits no such object, but a server of an earlier release in the same cluster does.
    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let Change::Put { after, .. } = change else { return Vec::new() };
        let key = &after.key;
        let is_bounded = KINDS.contains(&key.kind) || (key.is_dynamic() && REPLICATION_CONTROLLER.contains(key));
        if is_bounded && cause(&after.object).is_some() { vec![key.clone()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let typed = KINDS.into_iter().flat_map(|kind| snapshot.objects(kind));
        let objects = typed.chain(snapshot.dynamic(&REPLICATION_CONTROLLER));
        objects.filter(|object| cause(object).is_some()).map(Object::key).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let Some(object) = snapshot.object(key) else { return Outcome::default() };
        let Some(cause) = cause(object) else { return Outcome::default() };
        let note = Note {
            about: key.clone(),
            uid: object.meta().uid.clone(),
            is_warning: true,
            reason: TooLarge::REASON,
            message: format!("the object is too large, so controllers ignore it: {cause}"),
        };
        Outcome { notes: vec![note], requeue_after: Some(REMINDER_INTERVAL), ..Outcome::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::Cluster;
    use crate::controllers::workloads::replica_set::ReplicaSets;
    use serde_json::json;
    use steersman_domain::{ReplicaSet, Resource as _};

    #[test]
    fn a_stored_object_is_set_aside_until_it_is_corrected() {
        let containers = json!([{"name": "main", "args": ["a".repeat(1 << 20)]}]);
        let template = json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": containers}});
        let spec = json!({"replicas": 500, "selector": {"matchLabels": {"app": "a"}}, "template": template});
        let set = json!({"metadata": {"namespace": "d", "name": "a"}, "spec": spec});
        let mut cluster = Cluster::new();
        let key = cluster.put(serde_json::from_value::<ReplicaSet>(set).unwrap()).key();
        let mut sets = Bounded(ReplicaSets::default());

        assert!(sets.reconcile(&cluster.snapshot, &key, cluster.now).is_converged());
        assert_eq!(SetAside.all(&cluster.snapshot), std::slice::from_ref(&key));
        let notes = SetAside.reconcile(&cluster.snapshot, &key, cluster.now).notes;
        assert_eq!(notes[0].reason, "ObjectTooLarge");
        assert!(notes[0].message.contains("spec.template: it has 524"), "{}", notes[0].message);

        cluster.edit::<ReplicaSet>("d", "a", |set| set.spec.replicas = Some(2));
        assert!(!sets.reconcile(&cluster.snapshot, &key, cluster.now).is_converged());
        assert_eq!(SetAside.reconcile(&cluster.snapshot, &key, cluster.now), Outcome::default());
    }
}
