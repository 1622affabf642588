//! Explanations of the current state of objects: the knowledge of the scheduler and the
//! controllers, as data.

use crate::spawner::Task;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::{Key, Pod, Stored, Str, Time};

/// Explains objects. Implemented by the scheduler driver for pods, and by the controllers for all
/// other kinds.
pub trait Explainer: Send + Sync + 'static {
    /// Returns the explanation of an object; `None`: the object was never seen. Implementations
    /// read from memory and do not block for long.
    fn explain(&self, key: &Key) -> Option<Explanation>;

    /// Returns the scheduling decisions for pods, one after the other, as if `objects` were all
    /// objects; `None`: unsupported.
    fn predict(&self, _pods: &[Arc<Pod>], _objects: &[Arc<Stored>], _now: Time) -> Option<Vec<PredictedPlacement>> {
        None
    }

    /// Returns a task that runs `dry_run`, which calls [`Explainer::predict`], on a thread that it may block.
    fn isolate(&self, dry_run: Task) -> Task {
        dry_run
    }
}

/// The predicted placement of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PredictedPlacement {
    /// The name of the pod.
    pub pod: Str,
    /// The selected node; empty: the pod would stay pending.
    pub node: Str,
    /// The reason.
    pub explanation: Explanation,
}

/// The explanation of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Explanation {
    /// Scheduling phase of a pod: `Queued`, `BackingOff`, `Unschedulable`, `Binding` or `Bound`.
    /// Other objects are `Reconciled`.
    pub phase: String,
    /// One sentence: `0/3 nodes are available: 2 Insufficient cpu, …`.
    pub summary: String,
    /// Every evaluated node, in name order.
    pub nodes: Vec<ExplainedNode>,
    /// Description of each score, by name.
    pub scores: BTreeMap<Str, Str>,
    /// Events that would cause a retry of the pod.
    pub waiting_for: Vec<String>,
    /// Past events, oldest first.
    pub history: Vec<ExplainedEvent>,
}

/// The result for one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExplainedNode {
    /// The name of the node.
    pub node: Str,
    /// True if the node is feasible for the pod.
    pub feasible: bool,
    /// Reason that the node is infeasible; empty if feasible.
    pub reason: String,
    /// Scores from 0 to 100, before weighting.
    pub scores: BTreeMap<Str, i64>,
    /// Weighted sum of the scores.
    pub total: i64,
}

/// A past decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExplainedEvent {
    /// Time of the decision.
    pub time: Time,
    /// The action.
    pub what: String,
    /// The reason.
    pub why: String,
}
