//! The ReplicaSet controller: maintains the desired number of pods of one template. It adopts
//! matching pods, releases those that no longer match, creates missing and deletes surplus pods,
//! and updates the status. It does not replace pods after a template change (the Deployment does),
//! and does not delete terminated pods. Unlike in Kubernetes, it backs off while nodes refuse its pods, or while they end.
//! Source of the algorithm: Kubernetes `pkg/controller/replicaset/replica_set.go` and `pkg/controller/controller_utils.go`.

mod rank;
mod status;
#[cfg(test)]
mod tests;

use super::pod_names::PodNames;
use super::refusals::{Refusals, wait_after_ends};
use super::template::pod_of;
use crate::client::{ApiError, DeleteOptions, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::ownership::claim;
use crate::controllers::releases::gate;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::limits::pods_per_pass;
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{
    Key, Kind, Namespace, Object, ObjectMeta, OwnerReference, Pod, ReplicaSet, Resource, Str, Time, Uid,
};

/// Maximum number of pods created or deleted for one ReplicaSet per pass, as in Kubernetes; the
/// next pass continues.
const MAX_CHANGES_PER_PASS: usize = 500;

/// Minimum interval between passes per pod of a complete ReplicaSet. Every pod change triggers a
/// pass, and a pass over very many pods takes longer than most changes.
const MIN_INTERVAL_PER_POD: Duration = Duration::from_micros(2);

/// Smaller ReplicaSets are always processed at once, because a pass is cheap.
const LARGE_SET_THRESHOLD: usize = 1000;

/// State of a ReplicaSet between passes. Losing it costs a reused pod name, or a delayed status.
#[derive(Clone, Debug, Default)]
struct ReplicaSetState {
    uid: Uid,
    names: PodNames,
    /// Error of the last rejected create or delete requests.
    last_error: Option<String>,
    /// Monotonic time of the next pass, and the generation of the last one.
    next_pass: Option<(Duration, i64)>,
}

/// The ReplicaSet controller.
#[derive(Clone, Debug, Default)]
pub struct ReplicaSets {
    states: BTreeMap<Key, ReplicaSetState>,
}

impl Reconciler for ReplicaSets {
    fn name(&self) -> &'static str {
        "replicaset-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::ReplicaSet => vec![change.key().clone()],
            Kind::Pod => pod_versions(change).flat_map(|pod| affected_sets(pod, snapshot)).collect(),
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<ReplicaSet>().map(|set| set.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        self.reconcile_set(snapshot.get::<ReplicaSet>(&key.namespace, &key.name), snapshot, key, now)
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        if let Some(states) = self.states.get_mut(key) {
            states.last_error = error.map(ToString::to_string);
        }
    }
}

impl ReplicaSets {
    /// Reconciles the ReplicaSet with a key, or a view of a ReplicationController.
    pub(super) fn reconcile_set(
        &mut self,
        set: Option<&Arc<ReplicaSet>>,
        snapshot: &Snapshot,
        key: &Key,
        now: Moment,
    ) -> Outcome {
        let Some(set) = set else {
            self.states.remove(key);
            return Outcome::default();
        };
        if let Some(owner) = set.metadata.controller().filter(|_| is_owner_gone(&set.metadata, snapshot)) {
            // Further writes would be useless and would invalidate the snapshot on which the
            // garbage collection depends.
            return explained(&format!(
                "its owner {} {} no longer exists: waiting for garbage collection",
                owner.kind, owner.name
            ));
        }
        let states = self.states.entry(key.clone()).or_default();
        if states.uid != set.metadata.uid {
            *states = ReplicaSetState { uid: set.metadata.uid.clone(), ..ReplicaSetState::default() };
        }
        let mut outcome = Outcome::default();
        let next_pass = states
            .next_pass
            .filter(|(until, generation)| *until > now.monotonic && *generation == set.metadata.generation);
        if let Some((until, _)) = next_pass.filter(|_| !set.metadata.is_deleting()) {
            outcome.requeue_after(until.saturating_sub(now.monotonic));
            return outcome;
        }
        let selector = match Selector::from_labels(&set.spec.selector) {
            Ok(selector) if !selector.is_empty() => selector,
            Ok(_) => return explained("the selector is empty and would match every pod: skipping"),
            Err(error) => return explained(&format!("invalid selector: {error}")),
        };
        let mut pods = claim(&**set, &selector, snapshot, Pod::is_active, &mut outcome);
        let is_short = i32::try_from(pods.len()).is_ok_and(|count| count < set.replicas());
        let refusals =
            if is_short { Refusals::among(snapshot.controlled::<Pod>(&set.metadata.uid), now.time) } else { None };
        if !set.metadata.is_deleting() {
            let pass = ReplicaSetPass { set, key, snapshot, pods: &pods, refusals: refusals.as_ref(), now: now.time };
            let count = u32::try_from(pods.len()).unwrap_or(u32::MAX);
            if pods.len() >= LARGE_SET_THRESHOLD && pods.len() == pass.wanted() {
                states.next_pass = Some((now.monotonic + MIN_INTERVAL_PER_POD * count, set.metadata.generation));
            }
            let deleted = pass.manage(states, &mut outcome);
            // The status excludes pods that are about to be deleted, because a rollout relies on
            // it.
            pods.retain(|pod| !deleted.contains(&pod.metadata.name));
        }
        // A single refusal may come from a race for the last room on a node.
        let refusal = refusals.filter(|it| it.attempts > 1).map(|it| it.last.status.message.as_str());
        status::report(set, &pods, states.last_error.as_deref().or(refusal), now.time, &mut outcome);
        outcome
    }
}

fn explained(reason: &str) -> Outcome {
    Outcome { why: vec![reason.to_owned()], ..Outcome::default() }
}

/// Returns whether the controller of an object no longer exists. Unknown kinds count as existing.
pub(crate) fn is_owner_gone(meta: &ObjectMeta, snapshot: &Snapshot) -> bool {
    let gone = |owner: &OwnerReference| {
        owner.key(&meta.namespace).is_some() && snapshot.owner(&meta.namespace, owner).is_none()
    };
    meta.controller().is_some_and(gone)
}

/// Returns the ReplicaSets affected by a pod: its controller, or all that could adopt it.
fn affected_sets(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    if pod.metadata.controller().is_some() {
        return snapshot.manager::<ReplicaSet>(&pod.metadata).map(|set| set.key()).into_iter().collect();
    }
    snapshot
        .in_namespace::<ReplicaSet>(&pod.metadata.namespace)
        .filter(|set| matches(set, pod))
        .map(|set| set.key())
        .collect()
}

fn matches(set: &ReplicaSet, pod: &Pod) -> bool {
    Selector::from_labels(&set.spec.selector).is_ok_and(|s| !s.is_empty() && s.matches(&pod.metadata.labels))
}

/// Input of a decision about the number of pods.
struct ReplicaSetPass<'a> {
    set: &'a Arc<ReplicaSet>,
    key: &'a Key,
    snapshot: &'a Snapshot,
    pods: &'a [Arc<Pod>],
    refusals: Option<&'a Refusals<'a>>,
    now: Time,
}

impl ReplicaSetPass<'_> {
    fn wanted(&self) -> usize {
        usize::try_from(self.set.replicas()).unwrap_or(0)
    }

    /// Creates or deletes pods. Returns the names of the deleted ones.
    fn manage(&self, state: &mut ReplicaSetState, outcome: &mut Outcome) -> BTreeSet<Str> {
        let wanted = self.wanted();
        let current = self.pods.len();
        state.names.skip_observed(self.snapshot, &self.set.metadata.namespace);
        if current == wanted {
            state.last_error = None;
            outcome.why.push(format!("{current} of {wanted} pods exist"));
        } else if current < wanted {
            self.create(wanted - current, state, outcome);
        } else {
            return self.delete(current - wanted, outcome);
        }
        BTreeSet::new()
    }

    fn create(&self, missing: usize, state: &mut ReplicaSetState, outcome: &mut Outcome) {
        let namespace = &self.set.metadata.namespace;
        if self.snapshot.get::<Namespace>("", namespace).is_some_and(|n| n.is_terminating()) {
            outcome.why.push(format!("{missing} pods are missing, but namespace {namespace} is terminating"));
            return;
        }
        if let Some(refusals) = self.refusals.filter(|refusals| !refusals.wait.is_zero()) {
            let pod = &refusals.last.metadata.name;
            outcome.why.push(format!("{missing} pods are missing, but a node rejected {pod}: backing off"));
            outcome.requeue_after(refusals.wait);
            return;
        }
        let wait = wait_after_ends(self.snapshot.controlled::<Pod>(&self.set.metadata.uid), self.now);
        if !wait.is_zero() {
            let cause = "earlier ones terminated because of a container's restartPolicy";
            outcome.why.push(format!("{missing} pods are missing, but {cause}: backing off"));
            outcome.requeue_after(wait);
            return;
        }
        // After a rejection, a single pod tests whether the cause is resolved; a burst would only
        // repeat the error.
        let is_rejected = state.last_error.is_some() || self.refusals.is_some();
        let count = if is_rejected { 1 } else { missing.min(MAX_CHANGES_PER_PASS) };
        let count = count.min(pods_per_pass(&self.set.spec.template));
        outcome.why.push(format!("{missing} pods are missing: creating {count}"));
        let is_gated = gate::applies_to_replica_set(self.set, self.snapshot);
        for name in state.names.next_names(&self.set.metadata, self.snapshot, count) {
            let note = self.note("SuccessfulCreate", format!("Created pod: {name}"));
            let mut pod = pod_of(&**self.set, &self.set.spec.template, name);
            if is_gated {
                gate::add(&mut pod);
            }
            outcome.write_with_event(Write::Create(Object::Pod(Arc::new(pod))), note);
        }
    }

    fn delete(&self, surplus: usize, outcome: &mut Outcome) -> BTreeSet<Str> {
        let mut deleted = BTreeSet::new();
        let count = surplus.min(MAX_CHANGES_PER_PASS);
        outcome.why.push(format!("{surplus} surplus pods: deleting {count}"));
        for pod in rank::to_delete(self.set, self.pods, self.snapshot).into_iter().take(count) {
            let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), ..DeleteOptions::default() };
            let note = self.note("SuccessfulDelete", format!("Deleted pod: {}", pod.metadata.name));
            outcome.write_with_event(Write::Delete(pod.key(), options), note);
            deleted.insert(pod.metadata.name.clone());
        }
        deleted
    }

    fn note(&self, reason: &'static str, message: String) -> Note {
        Note { about: self.key.clone(), uid: self.set.metadata.uid.clone(), is_warning: false, reason, message }
    }
}
