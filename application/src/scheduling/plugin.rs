//! Plug-in interfaces of filters and scores. Each plug-in is one file. It declares what its results
//! depend on and can explain them. Embedding applications can add their own to the built-in ones.

use super::demand::Demand;
use super::index::node_info::NodeInfo;
use super::index::nodes::Nodes;
use super::index::ranking::Preference;
use super::index::topology::Eligible;
use std::borrow::Cow;
use std::fmt::Debug;
use steersman_domain::Pod;

/// The reason that a node is infeasible, as counted in the summary: `Insufficient cpu`.
pub type Reason = Cow<'static, str>;

/// Input on which the results of a plug-in depend. It determines how long they are cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The node object, and what pods of one equivalence class share: node selector, node affinity,
    /// tolerations, runtime class, images and names of extended resources. Evaluated once per class
    /// and node, and again after a change of the node.
    Node,
    /// Also the resources in use on the node and the whole pod spec. Evaluated for nodes that are
    /// considered in detail.
    Room,
    /// Also the pods on other nodes. Prepared once per decision by `begin`, as in kube-scheduler's
    /// PreFilter and PreScore.
    Pods,
}

/// Input of one scheduling decision.
#[derive(Clone, Copy, Debug)]
pub struct CycleInput<'a> {
    /// The pod to be placed.
    pub pod: &'a Pod,
    /// Its scheduling requirements.
    pub demand: &'a Demand,
    /// All nodes.
    pub nodes: &'a Nodes,
    /// Nodes that count for topology spread; empty if the pod has no spread constraint.
    pub eligible: &'a Eligible,
}

/// A filter: one reason why a node is infeasible for a pod. Implementations are pure.
pub trait Filter: Send + Sync + Debug {
    /// Returns the name used in profiles and explanations.
    fn name(&self) -> &'static str;

    /// Returns on what the results depend.
    fn basis(&self) -> Basis;

    /// Returns whether the filter can reject a node for pods of this demand at all. Called once for
    /// all equal pods. Applies to `Room`, and to `Pods` as long as no placed pod has rules about
    /// others.
    fn concerns(&self, _pod: &Demand) -> bool {
        true
    }

    /// Returns whether this filter accepts the node. Called for `Node` and `Room`.
    fn passes(&self, _pod: &Demand, _node: &NodeInfo) -> bool {
        true
    }

    /// Returns why the filter rejects the node.
    fn explain(&self, pod: &Demand, node: &NodeInfo) -> Reason;

    /// Prepares the filter for one decision (PreFilter). Called for `Pods`. `None`: the filter does
    /// not apply to the pod.
    fn begin<'a>(&'a self, _input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        None
    }
}

/// A filter prepared for one decision.
pub trait PreparedFilter {
    /// Like [`Filter::passes`].
    fn passes(&self, node: &NodeInfo) -> bool;

    /// Like [`Filter::explain`].
    fn explain(&self, node: &NodeInfo) -> Reason;

    /// Returns whether the node stays infeasible even if all its pods terminate, so that preemption
    /// cannot help.
    fn is_final(&self, _node: &NodeInfo) -> bool {
        false
    }
}

/// A score: ranks feasible nodes from 0 (worst) to 100 (best). Integers give equal ranks on every
/// machine. Implementations are pure.
pub trait Score: Send + Sync + Debug {
    /// Returns the name used in profiles and explanations.
    fn name(&self) -> &'static str;

    /// Returns a one-sentence description, which explanations show beside the value.
    fn explain(&self) -> &'static str;

    /// Returns on what the results depend.
    fn basis(&self) -> Basis;

    /// Returns 0 to 100. Called for `Node` and `Room`.
    fn of(&self, _pod: &Demand, _node: &NodeInfo) -> i64 {
        0
    }

    /// Returns whether nodes can differ in this score for pods of this demand, as long as no placed
    /// pod has rules about others. Called for `Pods`, once for all equal pods.
    fn concerns(&self, _pod: &Demand) -> bool {
        true
    }

    /// Prepares the score for one decision (PreScore). Called for `Pods`. `None`: all nodes score
    /// the same.
    fn begin<'a>(&'a self, _input: &CycleInput<'a>) -> Option<Box<dyn PreparedScore + 'a>> {
        None
    }

    /// Returns whether the score prefers full or empty nodes. The scheduler then evaluates nodes in
    /// that order.
    fn order(&self) -> Option<Preference> {
        None
    }
}

/// A score prepared for one decision.
pub trait PreparedScore {
    /// Like [`Score::of`].
    fn of(&self, node: &NodeInfo) -> i64;
}
