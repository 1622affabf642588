//! The healing controller: detects containers that failed, asks the healer what to do with the pod,
//! and executes the decision. It is triggered by status changes and never polls.
//!
//! A pod is moved in one of two ways. Pods of a ReplicaSet are replaced in one transaction. All
//! others get a finalizer and are deleted first, so that their agent stops them gracefully, and are
//! recreated afterwards: two instances never run at once. Restarting containers is the agent's
//! task, and evicting pods from lost nodes that of the node lifecycle controller.

mod failures;
#[cfg(test)]
mod tests;
mod validation;

use super::{Heal, Moment, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::controllers::disruption::budgets::RemainingDisruptions;
use crate::healing::NodeFinder;
use crate::snapshot::Snapshot;
use failures::{Failures, Observation, has_new_termination, has_terminations};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::healing::{Departure, HealingEvent, HealingKind, HealingRule, MOVE};
use steersman_domain::ports::{Change, Failure, HealDecision, HealInput, Remedy, SelfHealer};
use steersman_domain::{Key, Kind, Object, Pod, PodPhase, Resource, Str, Time};

/// Reason of a pod that failed permanently.
pub const GAVE_UP: &str = "HealingGaveUp";

/// The healing controller.
pub struct HealingController {
    healer: Arc<dyn SelfHealer>,
    finder: RefCell<NodeFinder>,
    failures: Failures,
}

impl std::fmt::Debug for HealingController {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HealingController").field("failures", &self.failures).finish_non_exhaustive()
    }
}

impl HealingController {
    /// Creates a controller with a healer and a finder for target nodes.
    pub fn new(healer: Arc<dyn SelfHealer>, finder: NodeFinder) -> Self {
        HealingController { healer, finder: RefCell::new(finder), failures: Failures::default() }
    }

    /// Returns the healer's decision for a failed pod.
    fn decide(&self, snapshot: &Snapshot, pod: &Arc<Pod>, failures: &[Failure], now: Time) -> HealDecision {
        let departures = pod.departures();
        let mut excluded = BTreeSet::from([pod.spec.node_name.clone()]);
        if pod.healing_rule() == HealingRule::Founding {
            excluded
                .extend(departures.iter().filter(|departure| departure.failed).map(|departure| departure.from.clone()));
        }
        self.healer.heal(&HealInput {
            pod,
            failures,
            departures: &departures,
            budget: &RemainingDisruptions::new(snapshot).charge(pod).map(|_| ()),
            elsewhere: &|| self.finder.borrow_mut().find(snapshot, pod, &excluded),
            now,
        })
    }

    /// Recreates a pod that is marked to move, after its agent has stopped it.
    fn recreate_moved(&self, snapshot: &Snapshot, pod: &Arc<Pod>, now: Time) -> Outcome {
        let meta = &pod.metadata;
        let mut outcome = Outcome::default();
        if meta.deletion_grace_period_seconds != Some(0) || meta.finalizers.len() > 1 {
            outcome.why.push(format!("waiting for the pod to terminate on {} before moving it", pod.spec.node_name));
            return outcome;
        }
        let failed = pod.departures().iter().filter(|d| d.failed).map(|d| d.from.clone()).collect::<BTreeSet<_>>();
        let excluded = failed.into_iter().chain([pod.spec.node_name.clone()]).collect();
        // The pod has terminated, so it can go to any node, even the same one.
        let to = self.finder.borrow_mut().find(snapshot, pod, &excluded).unwrap_or_default();
        let reason = match pod.departures().last() {
            Some(last) if last.failed => "failed repeatedly",
            Some(_) | None => "its node is lost",
        };
        replace(pod, replacement(pod, &to), reason, now, &mut outcome);
        outcome
    }
}

impl Reconciler for HealingController {
    fn name(&self) -> &'static str {
        "healing-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let Change::Put { before, after } = change else {
            return if change.key().kind == Kind::Pod { vec![change.key().clone()] } else { Vec::new() };
        };
        let Some(pod) = after.typed::<Pod>() else { return Vec::new() };
        let before = before.as_ref().and_then(|stored| stored.typed::<Pod>());
        let is_relevant =
            pod.metadata.has_finalizer(MOVE) || before.is_some_and(|before| has_new_termination(before, pod));
        if is_relevant { vec![after.key.clone()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let is_relevant = |pod: &&Arc<Pod>| has_terminations(pod) || pod.metadata.has_finalizer(MOVE);
        snapshot.all::<Pod>().filter(is_relevant).map(|pod| pod.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(pod) = snapshot.get::<Pod>(&key.namespace, &key.name) else {
            self.failures.forget(key);
            return Outcome::default();
        };
        if pod.metadata.has_finalizer(MOVE) {
            return match pod.metadata.is_deleting() {
                true => self.recreate_moved(snapshot, pod, now.time),
                false => delete_marked(snapshot, pod),
            };
        }
        if !pod.is_active() {
            self.failures.forget(key);
            return Outcome::default();
        }
        let Observation { fresh, pending } = self.failures.record_status(snapshot, pod, now.time);
        if fresh == 0 && !pending {
            return Outcome::default();
        }
        // If the healer panics, the retry asks it again.
        self.failures.set_pending(key, true);
        let failures = self.failures.of(key);
        let mut decision = self.decide(snapshot, pod, failures, now.time);
        let objection = validation::objection(snapshot, pod, &decision.remedy);
        if let Some(objection) = &objection {
            decision = HealDecision { remedy: Remedy::Restart, reason: objection.clone() };
        }
        let mut outcome = Outcome { why: vec![decision.reason.clone()], ..Outcome::default() };
        apply_decision(pod, failures, fresh, &decision, now.time, &mut outcome);
        if decision.remedy == Remedy::Restart {
            validation::report(pod, objection, fresh > 0, now.time, &mut outcome);
        }
        // A write may fail, so the decision is repeated until it needs none.
        self.failures.set_pending(key, !outcome.is_converged());
        outcome
    }
}

/// Plans the decision.
fn apply_decision(
    pod: &Arc<Pod>,
    failures: &[Failure],
    fresh: usize,
    decision: &HealDecision,
    now: Time,
    outcome: &mut Outcome,
) {
    let node = &pod.spec.node_name;
    match &decision.remedy {
        Remedy::Restart => {
            for failure in &failures[failures.len().saturating_sub(fresh)..] {
                let action = format!("restarting on {node}: {}", decision.reason);
                let mut event = healing_event(HealingKind::PodRestart, pod, &describe_failure(failure), &action, now);
                event.metadata.insert("container".into(), failure.container.clone());
                event.metadata.insert("exit_code".into(), failure.exit_code.to_string().into());
                event.metadata.insert("restart_count".into(), failure.restart.to_string().into());
                outcome.heals.push(Heal { about: pod.key(), uid: pod.metadata.uid.clone(), write: None, event });
            }
        }
        Remedy::Move(to) => {
            let mut moving = Pod::clone(pod);
            moving.departs(Departure { at: now.truncated(), from: node.clone(), failed: true });
            if pod
                .metadata
                .controller()
                .is_some_and(|owner| matches!(&*owner.kind, "ReplicaSet" | "ReplicationController"))
            {
                replace(pod, replacement(&moving, to), &decision.reason, now, outcome);
            } else {
                moving.metadata.finalizers.push(MOVE.into());
                outcome.writes.push(Write::Update(Object::Pod(Arc::new(moving)), Part::Main));
            }
        }
        Remedy::GiveUp => {
            let mut failed = Pod::clone(pod);
            failed.status.phase = PodPhase::Failed;
            failed.status.reason = GAVE_UP.into();
            failed.status.message = decision.reason.as_str().into();
            outcome.writes.push(Write::Update(Object::Pod(Arc::new(failed)), Part::Status));
            let event = healing_event(HealingKind::PodFailure, pod, &decision.reason, "failed permanently", now);
            outcome.heals.push(Heal { about: pod.key(), uid: pod.metadata.uid.clone(), write: Some(0), event });
        }
    }
}

fn describe_failure(failure: &Failure) -> String {
    format!("container {} exited with code {}", failure.container, failure.exit_code)
}

/// Deletes a pod that is marked to be recreated elsewhere; without the mark, a deletion would be
/// final. If its disruption budget forbids the deletion of a ready pod, the mark is removed, and
/// the move can be requested again.
fn delete_marked(snapshot: &Snapshot, pod: &Arc<Pod>) -> Outcome {
    match RemainingDisruptions::new(snapshot).removal_write(pod) {
        Ok(write) => Outcome { writes: vec![write], ..Outcome::default() },
        Err(reason) => {
            let mut unmarked = Pod::clone(pod);
            unmarked.stays();
            unmarked.metadata.finalizers.retain(|finalizer| finalizer != MOVE);
            let write = Write::Update(Object::Pod(Arc::new(unmarked)), Part::Main);
            Outcome { writes: vec![write], why: vec![format!("not moved for now: {reason}")], ..Outcome::default() }
        }
    }
}

/// Returns a new pod with the original spec for a node; an empty name leaves the choice to the
/// scheduler.
fn replacement(pod: &Pod, to: &Str) -> Pod {
    let mut new = Pod::default();
    let meta = &mut new.metadata;
    let old = &pod.metadata;
    meta.name = old.name.clone();
    meta.generate_name = old.generate_name.clone();
    meta.namespace = old.namespace.clone();
    meta.labels = old.labels.clone();
    meta.annotations = old.annotations.clone();
    meta.owner_references = old.owner_references.clone();
    meta.finalizers = old.finalizers.iter().filter(|finalizer| *finalizer != MOVE).cloned().collect();
    new.spec = pod.spec.clone();
    new.spec.clear_ephemeral_containers();
    new.spec.node_name = to.clone();
    new
}

fn replace(pod: &Pod, new: Pod, reason: &str, now: Time, outcome: &mut Outcome) {
    let from = &pod.spec.node_name;
    let to = new.spec.node_name.clone();
    let action = if to.is_empty() {
        format!("recreated for rescheduling, because node {from} failed")
    } else {
        format!("recreated on {to}")
    };
    let mut event = healing_event(HealingKind::PodMove, pod, reason, &action, now);
    if !to.is_empty() {
        event.metadata.insert("to".into(), to);
    }
    outcome.why.push(action);
    let write = Some(outcome.writes.len());
    outcome.writes.push(Write::Replace(Object::Pod(Arc::new(new)), pod.metadata.uid.clone()));
    outcome.heals.push(Heal { about: pod.key(), uid: pod.metadata.uid.clone(), write, event });
}

/// Returns the healing event for a pod: the problem and the action.
pub(super) fn healing_event(kind: HealingKind, pod: &Pod, problem: &str, action: &str, now: Time) -> HealingEvent {
    let meta = &pod.metadata;
    HealingEvent {
        event_id: Str::default(),
        timestamp: now,
        event_type: kind,
        pod_id: format!("{}/{}", meta.namespace, meta.name).into(),
        node_id: pod.spec.node_name.clone(),
        description: problem.into(),
        action_taken: action.into(),
        success: true,
        metadata: [("uid".into(), meta.uid.0.clone())].into_iter().collect(),
    }
}
