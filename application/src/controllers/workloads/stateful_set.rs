//! The StatefulSet controller: creates, deletes and replaces pods with stable names one after the
//! other. Two pods of one name never exist at once: a terminating or unreachable pod keeps its name
//! until it is deleted. The module `claims` manages the claims of each pod. Source of the
//! algorithm: Kubernetes `pkg/controller/statefulset/stateful_set_control.go`.

mod claims;
mod jobs;
mod pods;
mod status;
#[cfg(test)]
mod tests;

use super::awaited_jobs;
use super::refusals::{has_ended_by_own_policy, is_refused, wait_before_deletion};
use super::replica_set::is_owner_gone;
use super::revisions::{Revision, Revisions};
use crate::client::{DeleteOptions, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::ownership::claim;
use crate::controllers::releases::gate;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::limits::pods_per_pass;
use crate::snapshot::Snapshot;
use jobs::Hold;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{IntOrString, Key, Kind, Namespace, Object, Pod, REVISION_HASH, Resource, StatefulSet, Str};

/// Maximum number of pods created or deleted for one StatefulSet per pass.
const MAX_CHANGES_PER_PASS: usize = 250;

/// The StatefulSet controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct StatefulSets;

impl Reconciler for StatefulSets {
    fn name(&self) -> &'static str {
        "statefulset-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::StatefulSet => vec![change.key().clone()],
            Kind::Pod => {
                let affected = pod_versions(change).flat_map(|pod| affected_sets(pod, snapshot));
                affected.chain(set_with_freed_name(change, snapshot)).collect()
            }
            Kind::ControllerRevision => {
                let stored = match change {
                    Change::Put { after, .. } => after,
                    Change::Delete { last, .. } => last,
                };
                let set = snapshot.manager::<StatefulSet>(stored.object.meta());
                set.map(|set| set.key()).into_iter().collect()
            }
            Kind::PersistentVolumeClaim => claims::sets_of_claim(change.key(), snapshot).collect(),
            Kind::Job if awaited_jobs::is_turning_point(change) => {
                let sets = snapshot.in_namespace::<StatefulSet>(&change.key().namespace);
                sets.filter(|set| awaited_jobs::concerns(change, &set.spec.template)).map(|set| set.key()).collect()
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<StatefulSet>().map(|set| set.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(set) = snapshot.get::<StatefulSet>(&key.namespace, &key.name) else { return Outcome::default() };
        let mut outcome = Outcome::default();
        let selector = match Selector::from_labels(&set.spec.selector) {
            Ok(selector) if !selector.is_empty() => selector,
            _ => {
                outcome.why.push("the selector is empty or invalid: skipping".into());
                return outcome;
            }
        };
        let is_member = |pod: &Pod| set.ordinal_of(pod).is_some();
        let claimed = claim(&**set, &selector, snapshot, is_member, &mut outcome);
        let revisions = Revisions::of(&**set, &set.spec.template, set.status.collision_count, snapshot, &mut outcome);
        // Of two writes to one revision, the second would fail. The first starts another pass.
        let is_revision_settled = outcome.writes.is_empty();
        let current = revisions.named(&set.status.current_revision).unwrap_or_else(|| revisions.update.clone());
        let pods: BTreeMap<i32, &Arc<Pod>> =
            claimed.iter().filter_map(|pod| Some((set.ordinal_of(pod)?, pod))).collect();
        let hold = Hold::of(set, &revisions, &current.name, snapshot);
        let update = &revisions.update;
        let pass = StatefulSetPass { set, key, snapshot, now, update, current: &current, hold, pods: &pods };
        if !set.metadata.is_deleting() {
            if is_revision_settled {
                jobs::record(&pass, &mut outcome);
            }
            pass.manage(&mut outcome);
            let mut live: BTreeSet<Str> =
                claimed.iter().filter_map(|p| p.metadata.labels.get(REVISION_HASH).cloned()).collect();
            live.insert(current.name.clone());
            revisions.prune(set.spec.revision_history_limit, &live, &mut outcome);
        }
        status::report(&pass, revisions.collisions, &mut outcome);
        outcome
    }
}

fn affected_sets(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    if pod.metadata.controller().is_some() {
        return snapshot.manager::<StatefulSet>(&pod.metadata).map(|set| set.key()).into_iter().collect();
    }
    let matches = |set: &&Arc<StatefulSet>| {
        set.ordinal_of(pod).is_some()
            && Selector::from_labels(&set.spec.selector).is_ok_and(|s| !s.is_empty() && s.matches(&pod.metadata.labels))
    };
    snapshot.in_namespace::<StatefulSet>(&pod.metadata.namespace).filter(matches).map(|set| set.key()).collect()
}

/// Returns the StatefulSet that can use the name of a deleted pod. It may have waited for a pod of another owner, such as
/// an earlier StatefulSet of its own name.
fn set_with_freed_name(change: &Change, snapshot: &Snapshot) -> Option<Key> {
    let Change::Delete { .. } = change else { return None };
    let pod = change.key();
    let (set, _ordinal) = pod.name.rsplit_once('-')?;
    snapshot.get::<StatefulSet>(&pod.namespace, set).map(|set| set.key())
}

/// Input of a decision about a StatefulSet.
struct StatefulSetPass<'a> {
    set: &'a Arc<StatefulSet>,
    key: &'a Key,
    snapshot: &'a Snapshot,
    now: Moment,
    update: &'a Revision,
    current: &'a Revision,
    hold: Option<Hold<'a>>,
    /// Pods by ordinal, including terminated and terminating ones.
    pods: &'a BTreeMap<i32, &'a Arc<Pod>>,
}

impl StatefulSetPass<'_> {
    fn desired_ordinals(&self) -> std::ops::Range<i32> {
        let first = self.set.first_ordinal();
        first..first.saturating_add(self.set.replicas())
    }

    fn in_order(&self) -> bool {
        self.set.spec.pod_management_policy != "Parallel"
    }

    fn available(&self, pod: &Pod) -> bool {
        pod.is_available(self.set.spec.min_ready_seconds, self.now.time)
    }

    /// Returns the first ordinal that gets the new template.
    fn partition(&self) -> i32 {
        let update = self.set.spec.update_strategy.rolling_update.as_ref();
        self.set.first_ordinal().saturating_add(update.and_then(|u| u.partition).unwrap_or(0))
    }

    fn manage(&self, outcome: &mut Outcome) {
        let may_scale_down = self.reconcile_claims(outcome);
        if self.scale_up(outcome) || !may_scale_down || self.scale_down(outcome) {
            return;
        }
        if self.set.spec.update_strategy.kind != "OnDelete" {
            self.roll(outcome);
        }
    }

    /// Deletes a pod that has ended for a cause, but not at once: the cause would end the next pod too.
    fn replace_later(&self, pod: &Arc<Pod>, cause: &str, outcome: &mut Outcome) {
        let wait = wait_before_deletion(pod, self.now.time);
        if wait.is_zero() {
            outcome.why.push(format!("{cause} pod {}: recreating it", pod.metadata.name));
            self.delete(pod, outcome);
        } else {
            outcome.why.push(format!("{cause} pod {}: backing off", pod.metadata.name));
            outcome.requeue_after(wait);
        }
    }

    /// Creates missing pods, lowest ordinal first. Returns whether later steps must wait.
    fn scale_up(&self, outcome: &mut Outcome) -> bool {
        let max_writes = outcome.writes.len().saturating_add(pods_per_pass(&self.set.spec.template));
        for ordinal in self.desired_ordinals() {
            if outcome.writes.len() >= max_writes.min(MAX_CHANGES_PER_PASS) {
                return true;
            }
            let waits = match self.pods.get(&ordinal) {
                // No later ordinal would add a write either, so the loop would visit all of up to 2³¹ ordinals.
                None if !self.may_create(outcome) => return true,
                None => self.create(ordinal, outcome),
                Some(pod) if pod.metadata.is_deleting() => {
                    outcome.why.push(format!("pod {} is still terminating", pod.metadata.name));
                    true
                }
                Some(pod) if is_refused(pod) => {
                    self.replace_later(pod, "a node rejected", outcome);
                    true
                }
                Some(pod) if has_ended_by_own_policy(pod) => {
                    self.replace_later(pod, "a container's restartPolicy terminated", outcome);
                    true
                }
                Some(pod) if pod.is_terminal() => {
                    outcome.why.push(format!("pod {} has terminated: recreating it", pod.metadata.name));
                    self.delete(pod, outcome);
                    true
                }
                Some(pod) if !pod.is_ready() && self.is_abandoned(pod) && !self.is_held(pod, outcome) => {
                    outcome.why.push(format!(
                        "pod {} is not ready and uses a superseded template: recreating it",
                        pod.metadata.name
                    ));
                    self.delete(pod, outcome);
                    true
                }
                Some(pod) if !pod.is_ready() => {
                    outcome.why.push(format!("pod {} is not ready yet", pod.metadata.name));
                    true
                }
                Some(pod) if !self.available(pod) => {
                    outcome
                        .why
                        .push(format!("pod {} is ready, but minReadySeconds has not elapsed yet", pod.metadata.name));
                    outcome.requeue_after(Duration::from_secs(1));
                    true
                }
                Some(_) => false,
            };
            if waits && self.in_order() {
                return true;
            }
        }
        false
    }

    /// Returns whether a pod has a template between the current and the new one. If it is not
    /// ready, it can be deleted without loss. Waiting for it, as Kubernetes does, would make a
    /// faulty template irreversible.
    fn is_abandoned(&self, pod: &Pod) -> bool {
        let revision = pod.metadata.labels.get(REVISION_HASH);
        self.set.spec.update_strategy.kind != "OnDelete"
            && revision != Some(&self.update.name)
            && revision != Some(&self.current.name)
    }

    /// Returns whether a pod of an earlier revision stays until a Job is complete, and adds that reason.
    fn is_held(&self, pod: &Pod, outcome: &mut Outcome) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.keeps(pod, self.snapshot, outcome))
    }

    /// Deletes surplus pods, highest ordinal first. Returns whether later steps must wait.
    fn scale_down(&self, outcome: &mut Outcome) -> bool {
        let wanted = self.desired_ordinals();
        let surplus: Vec<_> = self.pods.iter().rev().filter(|(ordinal, _)| !wanted.contains(ordinal)).collect();
        for (_, pod) in &surplus {
            if pod.metadata.is_deleting() {
                if self.in_order() {
                    return true;
                }
                continue;
            }
            if let Some(first) = self.awaited_predecessor(pod) {
                let first = &first.metadata.name;
                let name = &pod.metadata.name;
                outcome.why.push(format!("waiting for pod {first} to become ready before deleting pod {name}"));
                return true;
            }
            self.delete(pod, outcome);
            if self.in_order() || outcome.writes.len() >= MAX_CHANGES_PER_PASS {
                return true;
            }
        }
        !surplus.is_empty() && self.in_order()
    }

    /// Returns the pod that must become ready before a surplus pod is deleted. Of several unready
    /// pods only the lowest may go, since the others may hold data that it needs to recover.
    fn awaited_predecessor(&self, surplus: &Pod) -> Option<&Pod> {
        let may_recover = |pod: &Pod| !pod.is_ready() && !pod.is_terminal() && !self.is_abandoned(pod);
        if !self.in_order() || !may_recover(surplus) {
            return None;
        }
        let first = self.pods.values().find(|pod| may_recover(pod))?;
        (first.metadata.name != surplus.metadata.name).then_some(first)
    }

    /// Replaces pods with other templates, highest ordinal first, down to the partition.
    fn roll(&self, outcome: &mut Outcome) {
        let update = self.set.spec.update_strategy.rolling_update.as_ref();
        let max = update.and_then(|u| u.max_unavailable.as_ref()).unwrap_or(&IntOrString::Int(1));
        let max = max.scaled(self.set.replicas(), true).and_then(|n| usize::try_from(n).ok()).unwrap_or(1).max(1);
        let is_missing =
            |ordinal: &i32| self.pods.get(ordinal).is_none_or(|pod| !pod.is_active() || !self.available(pod));
        let mut missing = self.desired_ordinals().filter(is_missing).count();
        for ordinal in self.desired_ordinals().rev().take_while(|ordinal| *ordinal >= self.partition()) {
            let Some(pod) = self.pods.get(&ordinal) else { continue };
            let is_old = pod.metadata.labels.get(REVISION_HASH) != Some(&self.update.name);
            if !is_old || pod.metadata.is_deleting() || self.is_held(pod, outcome) {
                continue;
            }
            // Deleting an unready pod does not reduce availability.
            let is_available = !is_missing(&ordinal);
            if is_available && missing >= max {
                outcome.why.push(format!(
                    "pod {} is not updated yet, because {missing} pods are not ready, which reaches the \
                     maxUnavailable limit",
                    pod.metadata.name
                ));
                return;
            }
            missing += usize::from(is_available);
            outcome.why.push(format!("pod {} uses an outdated template: replacing it", pod.metadata.name));
            self.delete(pod, outcome);
        }
    }

    /// Returns whether pods may be created. Adds the reason if not.
    fn may_create(&self, outcome: &mut Outcome) -> bool {
        if is_owner_gone(&self.set.metadata, self.snapshot) {
            outcome.why.push("its owner no longer exists: waiting for garbage collection".into());
            return false;
        }
        if self.snapshot.get::<Namespace>("", &self.key.namespace).is_some_and(|n| n.is_terminating()) {
            outcome.why.push("the namespace is terminating: no pod is created".into());
            return false;
        }
        true
    }

    /// Creates a pod. Returns whether the following ordinals must wait.
    fn create(&self, ordinal: i32, outcome: &mut Outcome) -> bool {
        let serving = self.hold.as_ref().and_then(|hold| hold.serving.as_ref());
        let revision = if ordinal < self.partition() { self.current } else { serving.unwrap_or(self.update) };
        let mut pod = pods::of_ordinal(self.set, revision, ordinal);
        if gate::applies_to_stateful_set(self.set, &pod, self.snapshot) {
            gate::add(&mut pod);
        }
        if let Some(other) = self.snapshot.get::<Pod>(&self.key.namespace, &pod.metadata.name) {
            outcome.why.push(format!("pod {} already exists and belongs to another owner", other.metadata.name));
            return true;
        }
        if !self.ensure_claims(ordinal, None, outcome) {
            return true;
        }
        let message = format!("create Pod {} in StatefulSet {} successful", pod.metadata.name, self.set.metadata.name);
        let note = self.note("SuccessfulCreate", message);
        outcome.write_with_event(Write::Create(Object::Pod(Arc::new(pod))), note);
        true
    }

    fn delete(&self, pod: &Pod, outcome: &mut Outcome) {
        let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), ..DeleteOptions::default() };
        let message = format!("delete Pod {} in StatefulSet {} successful", pod.metadata.name, self.set.metadata.name);
        outcome.write_with_event(Write::Delete(pod.key(), options), self.note("SuccessfulDelete", message));
    }

    fn note(&self, reason: &'static str, message: String) -> Note {
        Note { about: self.key.clone(), uid: self.set.metadata.uid.clone(), is_warning: false, reason, message }
    }
}
