//! Port for scheduling decisions: which node each pod goes to, and why.

use crate::ledger::{Resources, counts};
use crate::{Key, Node, Pod, Str};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Picks a node for a pod. Host programs can provide their own implementation.
///
/// `testing::decisions::scheduler` is the conformance suite.
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use std::sync::Arc;
/// use steersman::domain::ports::{NodeList, NodeView, Placement, Scheduler};
/// use steersman::domain::{Node, Pod};
///
/// struct FewestPods;
///
/// impl Scheduler for FewestPods {
///     fn place(&self, _: &Pod, nodes: &dyn NodeView) -> Placement {
///         match nodes.nodes().min_by_key(|(_, requested)| requested.pods) {
///             Some((node, _)) => Placement::Node(node.metadata.name.clone()),
///             None => Placement::Unschedulable("there is no node".into()),
///         }
///     }
/// }
///
/// let mut node = Node::default();
/// node.metadata.name = "a".into();
/// let nodes = NodeList::new([Arc::new(node)], []);
/// assert_eq!(FewestPods.place(&Pod::default(), &nodes), Placement::Node("a".into()));
/// ```
pub trait Scheduler: Send + Sync {
    /// Decides where to place the pod. This is a pure function of the input, which already accounts for previously
    /// placed pods.
    fn place(&self, pod: &Pod, nodes: &dyn NodeView) -> Placement;

    /// Decides where to place several pods, and returns one decision for each, in order. This is the method that a
    /// cluster calls. The pods of a gang are adjacent.
    ///
    /// The default calls [`Scheduler::place`] for each pod. Override it to share work between pods, or to leave some of
    /// them to [`BatchView::place_by_profile`]. A wrapper around another scheduler must forward this method.
    fn place_batch(&self, pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision> {
        let decide = |pod: &Arc<Pod>| {
            let placement = self.place(pod, nodes);
            if let Placement::Node(name) = &placement {
                nodes.assume(pod, name);
            }
            Decision { pod: pod.clone(), placement, verdicts: NodeVerdicts::default(), nodes: nodes.node_count() }
        };
        pods.iter().map(decide).collect()
    }
}

/// A cluster's nodes while a batch of pods is being placed.
pub trait BatchView: NodeView {
    /// Returns the number of nodes.
    fn node_count(&self) -> usize;

    /// Counts a pod against a node, so that the rest of the batch sees it there. Does nothing if the node is unknown.
    fn assume(&mut self, pod: &Arc<Pod>, node: &Str);

    /// Places pods with the filters and scores of their profiles, and assumes each one. This uses the cluster's node
    /// index, and takes volumes, gangs and preemption into account.
    fn place_by_profile(&mut self, pods: &[Arc<Pod>]) -> Vec<Decision>;
}

/// A read-only view of all nodes, including those that are cordoned or tainted.
pub trait NodeView {
    /// Returns the nodes in name order, each with the sum of its pods' requests.
    fn nodes(&self) -> Box<dyn Iterator<Item = (&Node, &Resources)> + '_>;

    /// Returns the pods that occupy resources on a node.
    fn pods_on(&self, node: &str) -> Vec<&Arc<Pod>>;
}

/// A [`NodeView`] built from lists of nodes and pods.
#[derive(Clone, Debug, Default)]
pub struct NodeList(BTreeMap<Str, ListedNode>);

#[derive(Clone, Debug)]
struct ListedNode {
    node: Arc<Node>,
    requested: Resources,
    pods: Vec<Arc<Pod>>,
}

impl NodeList {
    /// Creates the view, ignoring pods that have terminated or are not on any of the given nodes.
    pub fn new(nodes: impl IntoIterator<Item = Arc<Node>>, pods: impl IntoIterator<Item = Arc<Pod>>) -> Self {
        let empty = |node: Arc<Node>| {
            (node.metadata.name.clone(), ListedNode { node, requested: Resources::default(), pods: Vec::new() })
        };
        let mut list = NodeList(nodes.into_iter().map(empty).collect());
        pods.into_iter().for_each(|pod| list.add(pod));
        list
    }

    /// Counts a pod against its node.
    pub fn add(&mut self, pod: Arc<Pod>) {
        if let Some(listed) = self.0.get_mut(&pod.spec.node_name).filter(|_| counts(&pod)) {
            listed.requested.add(&pod.requests());
            listed.pods.push(pod);
        }
    }
}

impl NodeView for NodeList {
    fn nodes(&self) -> Box<dyn Iterator<Item = (&Node, &Resources)> + '_> {
        Box::new(self.0.values().map(|listed| (&*listed.node, &listed.requested)))
    }

    fn pods_on(&self, node: &str) -> Vec<&Arc<Pod>> {
        self.0.get(node).into_iter().flat_map(|listed| &listed.pods).collect()
    }
}

/// The maximum number of scores per profile.
pub const MAX_SCORES: usize = 16;

/// The maximum number of scores in a decision's compact representation.
pub const MAX_COMPACT_SCORES: usize = 8;

/// A node's unweighted scores by name, each from 0 to 100.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scores {
    names: Option<Arc<[&'static str]>>,
    values: [u8; MAX_SCORES],
}

impl Scores {
    /// Creates scores in the order of their names; those beyond [`MAX_SCORES`] are dropped.
    pub fn new(names: &Arc<[&'static str]>, scores: impl Iterator<Item = i64>) -> Self {
        let mut values = [0; MAX_SCORES];
        for (value, score) in values.iter_mut().zip(scores) {
            *value = u8::try_from(score.clamp(0, 100)).unwrap_or(100);
        }
        Scores { names: Some(names.clone()), values }
    }

    /// Iterates over the names and scores in profile order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, i64)> + '_ {
        let names = self.names.iter().flat_map(|names| names.iter());
        names.zip(&self.values).map(|(name, value)| (*name, i64::from(*value)))
    }

    /// Returns whether there are no scores, because the node was rejected.
    pub fn is_empty(&self) -> bool {
        self.names.is_none()
    }
}

/// Result of evaluating a node for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeVerdict {
    /// Name of the node.
    pub node: Str,
    /// Filter that rejected the node, with its reason; `None` if the node is feasible.
    pub rejected: Option<(&'static str, Cow<'static, str>)>,
    /// Scores; empty if the node was rejected.
    pub scores: Scores,
    /// Weighted sum of the scores.
    pub total: i64,
}

/// The maximum number of feasible nodes whose scores are kept in a large cluster.
pub const MAX_EXPLAINED_NODES: usize = 4;

/// Maps the indexes in a [`ScoredNode`] to names, as they were when the decision was made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameTable {
    /// The score names, in profile order.
    pub scores: Arc<[&'static str]>,
    /// Weights of the scores.
    pub weights: Vec<i64>,
    /// Node names by index, in chunks of [`NameTable::NAMES_PER_CHUNK`] that are shared between many decisions' tables.
    pub nodes: Vec<Arc<Vec<Str>>>,
}

impl NameTable {
    /// Names per chunk.
    pub const NAMES_PER_CHUNK: usize = 64;
    fn node(&self, number: u32) -> Str {
        let at = number as usize;
        self.nodes
            .get(at / Self::NAMES_PER_CHUNK)
            .and_then(|chunk| chunk.get(at % Self::NAMES_PER_CHUNK))
            .cloned()
            .unwrap_or_default()
    }
}

/// A feasible node in compact form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScoredNode {
    /// Index of the node in the name table.
    pub node: u32,
    /// Scores in the order of the name table, each from 0 to 100.
    pub scores: [u8; MAX_COMPACT_SCORES],
}

/// The results for the nodes that were evaluated in detail.
///
/// A cluster makes hundreds of thousands of decisions and displays very few. So when there are many nodes, the best
/// ones are stored as numbers and only converted to text on demand.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeVerdicts(VerdictStorage);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum VerdictStorage {
    #[default]
    Empty,
    /// The last field is the number of valid nodes.
    Best(Arc<NameTable>, [ScoredNode; MAX_EXPLAINED_NODES], u8),
    Full(Arc<Vec<NodeVerdict>>),
}

impl NodeVerdicts {
    /// Stores the best nodes from a large set. Any beyond [`MAX_EXPLAINED_NODES`] are dropped.
    pub fn best(names: Arc<NameTable>, nodes: impl IntoIterator<Item = ScoredNode>) -> Self {
        let mut compact = [ScoredNode::default(); MAX_EXPLAINED_NODES];
        let mut count = 0;
        for (slot, node) in compact.iter_mut().zip(nodes) {
            *slot = node;
            count += 1;
        }
        NodeVerdicts(VerdictStorage::Best(names, compact, count))
    }

    /// Stores complete results, sorted by name.
    pub fn each(verdicts: Vec<NodeVerdict>) -> Self {
        NodeVerdicts(VerdictStorage::Full(Arc::new(verdicts)))
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        match &self.0 {
            VerdictStorage::Empty => 0,
            VerdictStorage::Best(.., count) => usize::from(*count),
            VerdictStorage::Full(list) => list.len(),
        }
    }

    /// Returns whether no node was evaluated.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the complete results, sorted by name.
    pub fn list(&self) -> Vec<NodeVerdict> {
        match &self.0 {
            VerdictStorage::Empty => Vec::new(),
            VerdictStorage::Full(list) => list.to_vec(),
            VerdictStorage::Best(names, nodes, count) => {
                let points = |node: &ScoredNode| node.scores.map(i64::from).into_iter();
                let verdict = |node: &ScoredNode| NodeVerdict {
                    node: names.node(node.node),
                    rejected: None,
                    scores: Scores::new(&names.scores, points(node)),
                    total: points(node).zip(&names.weights).map(|(points, weight)| points * weight).sum(),
                };
                let mut list: Vec<_> = nodes.iter().take(usize::from(*count)).map(verdict).collect();
                list.sort_by(|a, b| a.node.cmp(&b.node));
                list
            }
        }
    }
}

/// Scheduling result for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The pod fits on this node.
    Node(Str),
    /// The pod does not fit on any node. The summary uses the Kubernetes format:
    /// `0/3 nodes are available: 2 Insufficient cpu, …`.
    Unschedulable(String),
    /// The pod will fit on this node once these lower-priority pods have terminated.
    Preempt(Box<Preemption>),
}

/// A node on which lower-priority pods are preempted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preemption {
    /// Name of the node.
    pub node: Str,
    /// The pods to terminate, lowest priority first. Empty if pods that are already terminating will free enough
    /// capacity.
    pub victims: Vec<Key>,
    /// Why this node was chosen, including the cost.
    pub why: String,
    /// Why the pod does not fit without preemption.
    pub unschedulable: String,
}

/// A scheduling decision with its reasons.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The pod as it was at the time of the decision.
    pub pod: Arc<Pod>,
    /// Result of the decision.
    pub placement: Placement,
    /// The results for the nodes that were evaluated in detail. In a small cluster, that is every node. In a large one,
    /// it is the best nodes or, if none are feasible, some of the rejected ones.
    pub verdicts: NodeVerdicts,
    /// Total number of nodes.
    pub nodes: usize,
}
