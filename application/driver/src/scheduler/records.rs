//! Decision records of pods: why a pod is on its node, or why it is pending. The record of a deleted pod
//! stays as long as the history has the pod.

use super::phase::{Outcome, Phase, WaitReason};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use steersman_domain::ports::{Decision, NodeVerdict, NodeVerdicts, Placement};
use steersman_domain::{Key, Resource, Time};

/// Maximum size of all records, in node verdicts of about 200 bytes each; the oldest records are
/// dropped first. This holds 10,000 pods with a hundred verdicts, or 125,000 pods of a large
/// cluster with the best four.
const MAX_VERDICTS: usize = 1_000_000;
/// Size of a record without verdicts, in the same unit.
const RECORD_OVERHEAD: usize = 4;
/// Maximum number of verdicts per record; the summary covers all nodes.
const MAX_NODES: usize = 100;
/// Maximum number of decisions in a pod's history.
const MAX_HISTORY: usize = 16;

/// The decision record of a pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Summary of the last decision.
    pub summary: String,
    /// Its verdicts by node, in name order, at most 100.
    pub verdicts: NodeVerdicts,
    /// The event that the pod waits for; `None`: nothing.
    pub waits_for: Option<&'static str>,
    /// Decisions, oldest first; consecutive equal ones are combined.
    pub history: VecDeque<(Time, String)>,
}

/// A [`Record`] with the phase of its pod and the outcomes of its decisions.
#[derive(Clone, Debug, PartialEq)]
pub struct DetailedRecord {
    /// The texts and verdicts.
    pub record: Record,
    phase: Phase,
    /// One for each decision in the history.
    outcomes: VecDeque<Outcome>,
}

/// A decision about a pod.
struct Event {
    time: Time,
    outcome: Outcome,
    reason: String,
}

/// Records by pod. Cheap to clone; shared between the driver that writes them and the explainer.
#[derive(Clone, Debug, Default)]
pub struct Records(Arc<Mutex<Inner>>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for Records {}
impl RefUnwindSafe for Records {}

#[derive(Debug, Default)]
struct Inner {
    records: BTreeMap<Key, DetailedRecord>,
    order: VecDeque<Key>,
    /// Size of all records, in verdicts.
    weight: usize,
}

impl DetailedRecord {
    /// Returns the scheduling phase of the pod.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the decisions with their outcomes, oldest first.
    pub fn decisions(&self) -> impl Iterator<Item = (Time, Outcome, &str)> {
        self.record
            .history
            .iter()
            .zip(&self.outcomes)
            .map(|((time, reason), outcome)| (*time, *outcome, reason.as_str()))
    }

    fn weight(&self) -> usize {
        RECORD_OVERHEAD + self.record.verdicts.len()
    }
}

impl Records {
    /// Returns the record of a pod.
    pub fn get(&self, pod: &Key) -> Option<Record> {
        self.detailed(pod).map(|detailed| detailed.record)
    }

    /// Returns the record of a pod with its phase and outcomes.
    pub fn detailed(&self, pod: &Key) -> Option<DetailedRecord> {
        self.0.lock().records.get(pod).cloned()
    }

    /// Drops the records of objects that are gone.
    pub fn forget(&self, keys: &BTreeSet<Key>) {
        let inner = &mut *self.0.lock();
        for key in keys {
            inner.weight -= inner.records.remove(key).map_or(0, |record| record.weight());
        }
        inner.order.retain(|key| !keys.contains(key));
    }

    pub(super) fn record_decision(&self, decision: &Decision, waits_for: Option<WaitReason>, now: Time) {
        let (outcome, reason) = match &decision.placement {
            Placement::Node(node) => (Outcome::Placed, placement_summary(node, decision)),
            Placement::Unschedulable(reason) => (Outcome::NotPlaced, reason.clone()),
            Placement::Preempt(preemption) => {
                (Outcome::NotPlaced, format!("{} {}", preemption.unschedulable, preemption.why))
            }
        };
        let verdicts = match &decision.placement {
            _ if decision.verdicts.len() <= MAX_NODES => decision.verdicts.clone(),
            placement => NodeVerdicts::each(truncate_verdicts(&decision.verdicts.list(), placement)),
        };
        self.update(&decision.pod.key(), Event { time: now, outcome, reason }, waits_for, Some(verdicts));
    }

    pub(super) fn record_failure(&self, pod: &Key, reason: String, now: Time) {
        self.update(pod, Event { time: now, outcome: Outcome::NotPlaced, reason }, Some(WaitReason::BackOff), None);
    }

    pub(super) fn record_gated(&self, pod: &Key, reason: String, now: Time) {
        self.update(
            pod,
            Event { time: now, outcome: Outcome::NotPlaced, reason },
            Some(WaitReason::SchedulingGates),
            None,
        );
    }

    pub(super) fn record_move(&self, key: &Key, reason: String, now: Time) {
        self.update(key, Event { time: now, outcome: Outcome::Moved, reason }, None, None);
    }

    pub(super) fn record_volume_wait(&self, pod: &Key, reason: String, now: Time) {
        self.update(pod, Event { time: now, outcome: Outcome::NotPlaced, reason }, Some(WaitReason::Volumes), None);
    }

    fn update(&self, pod: &Key, event: Event, waits_for: Option<WaitReason>, verdicts: Option<NodeVerdicts>) {
        let inner = &mut *self.0.lock();
        match inner.records.get(pod) {
            Some(existing) => inner.weight -= existing.weight(),
            None => inner.order.push_back(pod.clone()),
        }
        let detailed = inner.records.entry(pod.clone()).or_insert_with(|| DetailedRecord {
            record: Record {
                summary: String::new(),
                verdicts: NodeVerdicts::default(),
                waits_for: None,
                history: VecDeque::with_capacity(1),
            },
            phase: Phase::Queued,
            outcomes: VecDeque::new(),
        });
        detailed.phase = waits_for.into();
        let record = &mut detailed.record;
        record.waits_for = waits_for.map(WaitReason::as_str);
        record.verdicts = verdicts.unwrap_or_else(|| record.verdicts.clone());
        if record.summary != event.reason {
            if record.history.len() >= MAX_HISTORY {
                record.history.pop_front();
                detailed.outcomes.pop_front();
            }
            record.history.push_back((event.time, event.reason.clone()));
            detailed.outcomes.push_back(event.outcome);
            record.summary = event.reason;
        }
        inner.weight += detailed.weight();
        while inner.weight > MAX_VERDICTS
            && let Some(oldest) = inner.order.pop_front()
        {
            inner.weight -= inner.records.remove(&oldest).map_or(0, |record| record.weight());
        }
    }
}

/// Returns at most [`MAX_NODES`] verdicts, in name order, always with the selected node.
fn truncate_verdicts(verdicts: &[NodeVerdict], placement: &Placement) -> Vec<NodeVerdict> {
    let chosen = |verdict: &NodeVerdict| matches!(placement, Placement::Node(node) if *node == verdict.node);
    let first = verdicts.iter().filter(|v| chosen(v));
    let mut retained: Vec<NodeVerdict> =
        first.chain(verdicts.iter().filter(|v| !chosen(v))).take(MAX_NODES).cloned().collect();
    retained.sort_by(|a, b| a.node.cmp(&b.node));
    retained
}

fn placement_summary(node: &str, decision: &Decision) -> String {
    let verdicts = decision.verdicts.list();
    let feasible = verdicts.iter().filter(|v| v.rejected.is_none()).count();
    let total = verdicts.iter().find(|v| v.node == node).map_or(0, |v| v.total);
    let label = if verdicts.len() < decision.nodes { "scored" } else { "feasible" };
    match decision.nodes {
        1 => format!("placed on {node}: the only node, score {total}"),
        nodes => format!("placed on {node}: the best of {feasible} {label} nodes out of {nodes}, score {total}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Kind, Str};

    fn verdicts(count: usize) -> NodeVerdicts {
        let verdict = |n: usize| NodeVerdict {
            node: Str::from(format!("node-{n}")),
            rejected: Some(("NodeResourcesFit", "Insufficient cpu".into())),
            scores: Default::default(),
            total: 0,
        };
        NodeVerdicts::each((0..count).map(verdict).collect())
    }

    #[test]
    fn oldest_records_are_dropped_at_the_size_limit() {
        let records = Records::default();
        let key = |n: usize| Key::new(Kind::Pod, "default", &format!("p-{n}"));
        let update = |n: usize, verdicts: &NodeVerdicts| {
            let event = Event { time: Time::default(), outcome: Outcome::Placed, reason: "why".into() };
            records.update(&key(n), event, None, Some(verdicts.clone()));
        };
        let few = verdicts(4);
        let many = verdicts(96);
        (0..125_000).for_each(|n| update(n, &few));
        assert!(records.get(&key(0)).is_some(), "a hundred thousand of which few nodes were looked at");
        // An updated record replaces the previous one and keeps its age.
        (0..5).for_each(|_| update(124_999, &few));
        assert!(records.get(&key(0)).is_some());
        update(125_000, &many);
        let gone = (0..125_000).filter(|n| records.get(&key(*n)).is_none()).collect::<Vec<_>>();
        assert_eq!(gone, (0..13).collect::<Vec<_>>(), "as many of the oldest as it takes the room of");
        assert!(records.get(&key(125_000)).is_some_and(|record| record.verdicts.len() == 96));
    }
}
