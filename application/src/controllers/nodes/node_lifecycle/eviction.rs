//! Taint-based eviction. The time of each eviction depends only on the `NoExecute` taint and the
//! tolerations of the pod. Ready pods are evicted within their disruption budget, others without
//! it. Terminating pods on an unreachable node count as terminated once the node must have stopped
//! them itself.

use super::taints::is_eviction_taint;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::disruption::budgets::RemainingDisruptions;
use crate::controllers::healing::healing_event;
use crate::controllers::{Heal, Note, Outcome};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::healing::{Departure, HealingKind, HealingRule, MOVE};
use steersman_domain::meta::condition;
use steersman_domain::{Node, Object, Pod, Resource, Taint, Time};

/// State of a node whose pods must leave.
pub(super) struct NodeEviction<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) node: &'a Arc<Node>,
    /// Its `NoExecute` taints.
    pub(super) taints: Vec<Taint>,
    /// True if evictions for the node's state are suspended: the state is uncertain, or all nodes
    /// have the same one.
    pub(super) is_suspended: bool,
    /// True if no process runs there any more, so that terminating pods have terminated.
    pub(super) is_out_of_service: bool,
    /// Time for which this leader has received no heartbeat, and the lease duration; `None`:
    /// heartbeats arrive.
    pub(super) silence: Option<(Duration, Duration)>,
    pub(super) now: Time,
}

/// Maximum number of reasons shown for pods that stay.
const MAX_REASONS: usize = 5;

impl NodeEviction<'_> {
    /// Plans the evictions from a node, and the next pass when another is due.
    pub(super) fn plan(&self, outcome: &mut Outcome) {
        let taints: Vec<&Taint> =
            self.taints.iter().filter(|taint| !(self.is_suspended && is_eviction_taint(taint))).collect();
        let mut budgets = RemainingDisruptions::new(self.snapshot);
        for pod in self.snapshot.pods_on(&self.node.metadata.name) {
            if pod.metadata.is_deleting() {
                self.release_terminating(pod, outcome);
                continue;
            }
            // A terminated pod does not run again elsewhere, and only its object records the
            // result.
            if pod.is_terminal() && is_recreated(pod) {
                continue;
            }
            match eviction_time(pod, &taints, self.now) {
                None => {}
                Some(at) if at <= self.now => self.evict(pod, &mut budgets, outcome),
                Some(at) => outcome.requeue_after(at.since(self.now)),
            }
        }
    }

    fn evict(&self, pod: &Arc<Pod>, budgets: &mut RemainingDisruptions<'_>, outcome: &mut Outcome) {
        let meta = &pod.metadata;
        let node = &self.node.metadata.name;
        let write = match budgets.removal_write(pod) {
            Ok(write) => write,
            Err(reason) => {
                if outcome.why.len() < MAX_REASONS {
                    outcome.why.push(format!("{} is not evicted from node {node} yet: {reason}", pod.key()));
                }
                return;
            }
        };
        if outcome.why.len() < MAX_REASONS {
            outcome.why.push(format!("{} does not tolerate the taints of node {node}", pod.key()));
        }
        if meta.has_finalizer(MOVE) {
            // The event was recorded when the pod was marked.
            return outcome.writes.push(write);
        }
        let write = match is_recreated(pod) {
            true => self.mark(pod),
            false => write,
        };
        let problem = format!("the pod does not tolerate the taints of node {node}");
        let event = healing_event(HealingKind::PodEvacuation, pod, &problem, "it will be stopped there", self.now);
        let write_at = Some(outcome.writes.len());
        outcome.heals.push(Heal { about: pod.key(), uid: meta.uid.clone(), write: write_at, event });
        let note = Note {
            about: pod.key(),
            uid: meta.uid.clone(),
            is_warning: false,
            reason: "TaintManagerEviction",
            message: format!("Marking for deletion Pod {}/{}", meta.namespace, meta.name),
        };
        outcome.write_with_event(write, note);
    }

    /// Marks a pod that no controller would recreate, so that it is recreated elsewhere. It may
    /// only be deleted afterwards.
    fn mark(&self, pod: &Pod) -> Write {
        let at = self.now.truncated();
        let from = self.node.metadata.name.clone();
        let mut moving = pod.clone();
        moving.departs(Departure { at, from, failed: false });
        moving.metadata.finalizers.push(MOVE.into());
        Write::Update(Object::Pod(Arc::new(moving)), Part::Main)
    }

    /// Handles a terminating pod on a node that cannot report its termination. A pod whose
    /// replacement waits counts as terminated when the node must have stopped it, or at once if two
    /// instances are allowed. All others stay until the node returns or is deleted. If no process
    /// runs on the node any more, all count as terminated.
    fn release_terminating(&self, pod: &Arc<Pod>, outcome: &mut Outcome) {
        if pod.metadata.deletion_grace_period_seconds == Some(0) {
            return;
        }
        if self.is_out_of_service {
            if outcome.why.len() < MAX_REASONS {
                let node = &self.node.metadata.name;
                outcome
                    .why
                    .push(format!("{} is considered terminated, because node {node} is out of service", pod.key()));
            }
            outcome.writes.push(mark_terminated(pod));
            return;
        }
        let Some((silence, lease)) = self.silence else { return };
        let stopped_after = match pod.is_unique() {
            true => pod.is_over_after(lease),
            false => pod.metadata.has_finalizer(MOVE).then_some(Duration::ZERO),
        };
        match stopped_after.map(|stopped_after| stopped_after.saturating_sub(silence)) {
            None => {}
            Some(Duration::ZERO) => {
                let name = &self.node.metadata.name;
                outcome.why.push(format!(
                    "{} is considered terminated: node {name} has been unreachable long enough \
                    to have stopped the pod itself",
                    pod.key()
                ));
                outcome.writes.push(mark_terminated(pod));
            }
            Some(left) => outcome.requeue_after(left),
        }
    }
}

/// Returns whether an evicted pod is recreated although no controller does so.
fn is_recreated(pod: &Pod) -> bool {
    pod.healing_rule() == HealingRule::Founding && pod.metadata.controller().is_none()
}

/// Marks a pod as terminated.
fn mark_terminated(pod: &Pod) -> Write {
    let uid = Some(pod.metadata.uid.clone());
    Write::Delete(pod.key(), DeleteOptions { uid, grace_period_seconds: Some(0), ..DeleteOptions::default() })
}

/// Returns when a pod must leave because of these taints; `None`: it may stay. A taint without a
/// time counts from now.
pub fn eviction_time(pod: &Pod, taints: &[&Taint], now: Time) -> Option<Time> {
    if taints.is_empty() {
        return None;
    }
    let arrived = condition(&pod.status.conditions, "PodScheduled").and_then(|c| c.last_transition_time);
    // A time in the future dates from before the clock was set back.
    let arrived = arrived.or(pod.metadata.creation_timestamp).filter(|at| *at <= now).unwrap_or_default();
    taints.iter().filter(|t| t.effect == "NoExecute").filter_map(|t| toleration_end(pod, t, arrived, now)).min()
}

fn toleration_end(pod: &Pod, taint: &Taint, arrived: Time, now: Time) -> Option<Time> {
    // The first matching toleration decides, as in Kubernetes.
    let Some(toleration) = pod.spec.tolerations.iter().find(|t| t.tolerates(taint)) else { return Some(now) };
    let secs = toleration.toleration_seconds?;
    let tolerated = Duration::from_secs(u64::try_from(secs).unwrap_or(0));
    Some(taint.time_added.unwrap_or(now).max(arrived).after(tolerated))
}
