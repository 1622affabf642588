//! The DaemonSet controller: runs one pod on every matching node, and replaces them one after the
//! other when the template changes. The scheduler binds the pods: each has a node affinity for
//! exactly one node. Source of the algorithm: Kubernetes `pkg/controller/daemon`.

mod node_pods;
mod pods;
mod rolling;
mod status;
#[cfg(test)]
mod tests;

use super::refusals::{has_ended_by_own_policy, wait_before_deletion};
use super::replica_set::is_owner_gone;
use super::revisions::Revisions;
use crate::client::{ApiError, DeleteOptions, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::ownership::claim;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::limits::pods_per_pass;
use crate::snapshot::Snapshot;
use node_pods::NodePods;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{
    Backoff, DaemonSet, Key, Kind, Namespace, Node, Object, Pod, REVISION_HASH, Resource, Stored, Str, Uid,
};

/// Maximum number of pods created or deleted for one DaemonSet per pass; the next pass continues.
const MAX_CHANGES_PER_PASS: usize = 250;
/// Delay before a failed pod is replaced.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15 * 60));

/// State of a DaemonSet between passes. Losing it costs a back-off, or a reused pod name.
#[derive(Clone, Debug, Default)]
struct DaemonSetState {
    uid: Uid,
    /// By node: consecutive failures, uid of the last failed pod, and when it may be replaced.
    failures: BTreeMap<Str, (u32, Uid, Duration)>,
    /// By node: number of pod names used so far, and the last name whose pod has not been observed
    /// yet.
    names: BTreeMap<Str, (u64, Option<Str>)>,
    /// Error of the last rejected create requests.
    last_error: Option<String>,
}

/// The DaemonSet controller.
#[derive(Clone, Debug, Default)]
pub struct DaemonSets {
    states: BTreeMap<Key, DaemonSetState>,
}

impl Reconciler for DaemonSets {
    fn name(&self) -> &'static str {
        "daemonset-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::DaemonSet => vec![change.key().clone()],
            Kind::Node if affects_placement(change) => self.all(snapshot),
            Kind::Pod => pod_versions(change).flat_map(|pod| affected_sets(pod, snapshot)).collect(),
            Kind::ControllerRevision => owner_of(change, snapshot).into_iter().collect(),
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<DaemonSet>().map(|set| set.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(set) = snapshot.get::<DaemonSet>(&key.namespace, &key.name) else {
            self.states.remove(key);
            return Outcome::default();
        };
        let states = self.states.entry(key.clone()).or_default();
        if states.uid != set.metadata.uid {
            *states = DaemonSetState { uid: set.metadata.uid.clone(), ..DaemonSetState::default() };
        }
        let mut outcome = Outcome::default();
        let selector = match Selector::from_labels(&set.spec.selector) {
            Ok(selector) if !selector.is_empty() => selector,
            _ => {
                outcome.why.push("the selector is empty or invalid: skipping".into());
                return outcome;
            }
        };
        let claimed = claim(&**set, &selector, snapshot, |_| true, &mut outcome);
        let revisions = Revisions::of(&**set, &set.spec.template, set.status.collision_count, snapshot, &mut outcome);
        let nodes = NodePods::all(set, snapshot, &claimed);
        let pass = DaemonSetPass { set, key, snapshot, now, revisions: &revisions };
        if !set.metadata.is_deleting() {
            pass.manage(&nodes, states, &mut outcome);
            let live = claimed.iter().filter_map(|pod| pod.metadata.labels.get(REVISION_HASH).cloned()).collect();
            revisions.prune(set.spec.revision_history_limit, &live, &mut outcome);
        }
        status::report(&pass, &nodes, &mut outcome);
        outcome
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        if let Some(states) = self.states.get_mut(key) {
            states.last_error = error.map(ToString::to_string);
        }
    }
}

/// Returns whether a change of a node can affect the placement of pods.
fn affects_placement(change: &Change) -> bool {
    let node = |stored: &Arc<Stored>| stored.typed::<Node>().cloned();
    match change {
        Change::Put { before: Some(before), after } => match (node(before), node(after)) {
            (Some(before), Some(after)) => before.spec != after.spec || before.metadata.labels != after.metadata.labels,
            _ => true,
        },
        Change::Put { before: None, .. } | Change::Delete { .. } => true,
    }
}

fn affected_sets(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    if pod.metadata.controller().is_some() {
        return snapshot.manager::<DaemonSet>(&pod.metadata).map(|set| set.key()).into_iter().collect();
    }
    let matches = |set: &&Arc<DaemonSet>| {
        Selector::from_labels(&set.spec.selector).is_ok_and(|s| !s.is_empty() && s.matches(&pod.metadata.labels))
    };
    snapshot.in_namespace::<DaemonSet>(&pod.metadata.namespace).filter(matches).map(|set| set.key()).collect()
}

/// Returns the DaemonSet that owns a revision.
fn owner_of(change: &Change, snapshot: &Snapshot) -> Option<Key> {
    let stored = match change {
        Change::Put { after, .. } => after,
        Change::Delete { last, .. } => last,
    };
    snapshot.manager::<DaemonSet>(stored.object.meta()).map(|set| set.key())
}

/// Input of a decision about a DaemonSet.
struct DaemonSetPass<'a> {
    set: &'a Arc<DaemonSet>,
    key: &'a Key,
    snapshot: &'a Snapshot,
    now: Moment,
    revisions: &'a Revisions,
}

impl DaemonSetPass<'_> {
    fn manage(&self, nodes: &[NodePods<'_>], state: &mut DaemonSetState, outcome: &mut Outcome) {
        let mut to_delete: Vec<Arc<Pod>> = Vec::new();
        let mut missing: Vec<Str> = Vec::new();
        for node in nodes {
            self.plan_node(node, state, &mut to_delete, &mut missing, outcome);
        }
        let known: BTreeSet<&Str> = nodes.iter().map(|node| &node.name).collect();
        state.failures.retain(|node, _| known.contains(node));
        state.names.retain(|node, _| known.contains(node));
        if self.set.spec.update_strategy.kind != "OnDelete" {
            let gone: BTreeSet<Uid> = to_delete.iter().map(|pod| pod.metadata.uid.clone()).collect();
            let step = rolling::step(self, nodes, &gone);
            to_delete.extend(step.to_delete);
            missing.extend(step.missing);
        }
        self.delete(&to_delete, outcome);
        self.create(missing, state, outcome);
    }

    /// Determines missing and surplus pods of a node.
    fn plan_node(
        &self,
        node: &NodePods<'_>,
        state: &mut DaemonSetState,
        to_delete: &mut Vec<Arc<Pod>>,
        missing: &mut Vec<Str>,
        outcome: &mut Outcome,
    ) {
        if let Some((used, offered)) = state.names.get_mut(&node.name)
            && node.pods.iter().any(|pod| Some(&pod.metadata.name) == offered.as_ref())
        {
            (*used, *offered) = (*used + 1, None);
        }
        let remaining = || node.pods.iter().copied().filter(|pod| !pod.metadata.is_deleting());
        if !node.may_stay {
            to_delete.extend(remaining().cloned());
            return;
        }
        let (ended, running): (Vec<&Arc<Pod>>, Vec<&Arc<Pod>>) = remaining().partition(|pod| pod.is_terminal());
        for pod in ended {
            if self.may_replace(pod, &node.name, state, outcome) {
                outcome.why.push(format!("pod {} on {} has terminated: replacing it", pod.metadata.name, node.name));
                to_delete.push(pod.clone());
            }
        }
        if node.pods.is_empty() && node.should_run {
            missing.push(node.name.clone());
        }
        if running.iter().any(|pod| pod.is_ready()) {
            state.failures.remove(&node.name);
        }
        // At most one pod of each template; the oldest stays.
        let update = &self.revisions.update.hash;
        let (new, old): (Vec<&Arc<Pod>>, Vec<&Arc<Pod>>) =
            running.into_iter().partition(|pod| pod.metadata.labels.get(REVISION_HASH) == Some(update));
        for mut same_revision in [new, old] {
            same_revision.sort_by_key(|pod| {
                (pod.spec.node_name.is_empty(), pod.metadata.creation_timestamp, pod.metadata.name.clone())
            });
            to_delete.extend(same_revision.into_iter().skip(1).cloned());
        }
    }

    fn may_replace(&self, pod: &Pod, node: &Str, state: &mut DaemonSetState, outcome: &mut Outcome) -> bool {
        let now = self.now.monotonic;
        let (count, last, due) = state.failures.entry(node.clone()).or_default();
        if *last != pod.metadata.uid {
            let wait = match *count {
                0 => Duration::ZERO,
                n => BACKOFF.delay(n - 1),
            };
            (*count, *last, *due) = (count.saturating_add(1), pod.metadata.uid.clone(), now + wait);
        }
        if *due > now {
            outcome.why.push(format!("pods on {node} fail repeatedly: the next one is created in {:?}", *due - now));
            outcome.requeue_after(*due - now);
            return false;
        }
        // Such a pod may be ready for a moment, which resets the count of failures.
        let wait = wait_before_deletion(pod, self.now.time);
        if has_ended_by_own_policy(pod) && !wait.is_zero() {
            let name = &pod.metadata.name;
            outcome.why.push(format!("pod {name} terminated because of a container's restartPolicy: backing off"));
            outcome.requeue_after(wait);
            return false;
        }
        true
    }

    fn delete(&self, pods: &[Arc<Pod>], outcome: &mut Outcome) {
        for pod in pods.iter().take(MAX_CHANGES_PER_PASS) {
            let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), ..DeleteOptions::default() };
            let note = self.note("SuccessfulDelete", format!("Deleted pod: {}", pod.metadata.name));
            outcome.write_with_event(Write::Delete(pod.key(), options), note);
        }
    }

    fn create(&self, nodes: Vec<Str>, state: &mut DaemonSetState, outcome: &mut Outcome) {
        if nodes.is_empty() {
            state.last_error = None;
            return;
        }
        if is_owner_gone(&self.set.metadata, self.snapshot) {
            outcome.why.push("its owner no longer exists: waiting for garbage collection".into());
            return;
        }
        if self.snapshot.get::<Namespace>("", &self.key.namespace).is_some_and(|n| n.is_terminating()) {
            outcome.why.push("the namespace is terminating: no pod is created".into());
            return;
        }
        // After a rejection, a single pod tests whether the cause is resolved.
        let max = if state.last_error.is_some() { 1 } else { MAX_CHANGES_PER_PASS };
        let max = max.min(pods_per_pass(&self.set.spec.template));
        outcome.why.push(format!("{} nodes are missing a pod: creating {}", nodes.len(), nodes.len().min(max)));
        for node in nodes.into_iter().take(max) {
            let (used, offered) = state.names.entry(node.clone()).or_default();
            let pod = pods::for_node(self.set, &self.revisions.update, &node, *used, self.snapshot);
            *offered = Some(pod.metadata.name.clone());
            let note = self.note("SuccessfulCreate", format!("Created pod: {}", pod.metadata.name));
            outcome.write_with_event(Write::Create(Object::Pod(Arc::new(pod))), note);
        }
    }

    fn note(&self, reason: &'static str, message: String) -> Note {
        Note { about: self.key.clone(), uid: self.set.metadata.uid.clone(), is_warning: false, reason, message }
    }
}
