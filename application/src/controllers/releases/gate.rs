//! The readiness gate that keeps a release's new pods out of their Services until their site check passes.
//!
//! The gate is added when a pod is created, and never to its template. So it changes no revision, and pods that start
//! after the release do not have it. A gated pod is not ready, which also keeps its rollout from stopping an old pod.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::releases::{Phase, RELEASE, Reference, Release, SITE_CHECKED, WRITTEN_BY};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::{
    Condition, Key, Kind, Object, ObjectMeta, Pod, REVISION_HASH, ReplicaSet, Resource as _, StatefulSet, Time,
};

/// Returns whether a release in progress checks the new pods of a ReplicaSet.
pub(crate) fn applies_to_replica_set(set: &ReplicaSet, snapshot: &Snapshot) -> bool {
    // The newest ReplicaSet has the annotations of its Deployment, and older ones keep those of earlier releases.
    set.metadata.controller().is_some_and(|owner| is_gated(&set.metadata, Kind::Deployment, &owner.name, snapshot))
}

/// Returns whether a release in progress checks this pod of a StatefulSet.
pub(crate) fn applies_to_stateful_set(set: &StatefulSet, pod: &Pod, snapshot: &Snapshot) -> bool {
    let status = &set.status;
    let is_old = status.observed_generation >= set.metadata.generation
        && pod.metadata.labels.get(REVISION_HASH) != Some(&status.update_revision);
    !is_old && is_gated(&set.metadata, Kind::StatefulSet, &set.metadata.name, snapshot)
}

fn is_gated(owner: &ObjectMeta, kind: Kind, workload: &str, snapshot: &Snapshot) -> bool {
    let Some(mark) = owner.annotations.get(WRITTEN_BY) else { return false };
    let name = mark.split('/').next().unwrap_or_default();
    let Some(release) = snapshot.object(&RELEASE.key(&owner.namespace, name)).map(Release::of) else { return false };
    let workload = Reference { kind: kind.info().kind.to_owned(), name: workload.to_owned() };
    *mark == release.mark()
        && release.phase() == Phase::RollingOut
        && release.status.is_some_and(|status| status.gated.contains(&workload))
}

/// Adds the gate to a pod that is about to be created.
pub(crate) fn add(pod: &mut Pod) {
    pod.spec.add_readiness_gate(SITE_CHECKED);
}

/// Returns whether a pod has the gate, and has not passed it.
pub(super) fn is_closed(pod: &Pod) -> bool {
    pod.spec.has_readiness_gate(SITE_CHECKED)
        && !condition(&pod.status.conditions, SITE_CHECKED).is_some_and(Condition::is_true)
}

/// Returns the write that lets a pod receive traffic.
pub(super) fn open(pod: &Pod, now: Time) -> Option<Write> {
    write(pod, Condition::new(SITE_CHECKED, true, "", "", now.truncated()))
}

/// Returns the write that tells `steer why` what a pod's check found, unless its condition says so already.
pub(super) fn explain(pod: &Pod, message: &str, now: Time) -> Option<Write> {
    write(pod, Condition::new(SITE_CHECKED, false, "CheckFailed", message, now.truncated()))
}

fn write(pod: &Pod, condition: Condition) -> Option<Write> {
    let mut changed = pod.clone();
    let has_changed = set_condition(&mut changed.status.conditions, condition);
    has_changed.then(|| Write::Update(Object::Pod(Arc::new(changed)), Part::Status))
}

/// Opens the gates that no release will open, for example because it was deleted or the pod was restored from a backup.
/// Its keys are pods.
#[derive(Debug)]
pub(crate) struct AbandonedGates;

impl Reconciler for AbandonedGates {
    fn name(&self) -> &'static str {
        "site-gate-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if key.is_dynamic() && RELEASE.contains(key) {
            return closed(snapshot.in_namespace::<Pod>(&key.namespace));
        }
        match change {
            Change::Put { after, .. } => closed(after.typed::<Pod>()),
            Change::Delete { .. } => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        closed(snapshot.all::<Pod>())
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let pod = snapshot.get::<Pod>(&key.namespace, &key.name);
        let abandoned = pod.filter(|pod| is_closed(pod) && pod.is_active() && !is_held(pod, snapshot));
        Outcome { writes: Vec::from_iter(abandoned.and_then(|pod| open(pod, now.time))), ..Outcome::default() }
    }
}

fn closed<'a>(pods: impl IntoIterator<Item = &'a Arc<Pod>>) -> Vec<Key> {
    pods.into_iter().filter(|pod| is_closed(pod)).map(|pod| pod.key()).collect()
}

/// Returns whether a release is still going to check or to remove a pod. A pod that failed its check must stay closed
/// during the rollback.
fn is_held(pod: &Pod, snapshot: &Snapshot) -> bool {
    let workload = match snapshot.manager::<ReplicaSet>(&pod.metadata) {
        Some(set) => set.metadata.controller(),
        None => pod.metadata.controller(),
    };
    let Some(workload) = workload else { return false };
    let workload = Reference { kind: workload.kind.to_string(), name: workload.name.to_string() };
    let releases = Vec::from_iter(snapshot.dynamic_in(&RELEASE, &pod.metadata.namespace).map(Release::of));
    let gating = releases.iter().filter(|it| it.status.as_ref().is_some_and(|status| status.gated.contains(&workload)));
    gating.into_iter().any(|release| match release.phase() {
        Phase::RollingOut | Phase::Undoing => true,
        // An interrupted release ends before its pods are gone.
        Phase::Undone => releases.iter().any(|later| later.spec.rollback_to.is_some() && !later.phase().is_final()),
        Phase::Pending | Phase::Observing | Phase::Succeeded | Phase::Failed => false,
    })
}
