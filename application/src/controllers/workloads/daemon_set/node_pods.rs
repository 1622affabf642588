//! The nodes of a DaemonSet: which should run a pod, and which pods exist there.

use super::pods::{named_node, tolerations};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::{DaemonSet, Node, Pod, Str, untolerated};

/// A node.
#[derive(Debug)]
pub(super) struct NodePods<'a> {
    pub(super) name: Str,
    /// True if it should run a pod.
    pub(super) should_run: bool,
    /// True if an existing pod may stay.
    pub(super) may_stay: bool,
    /// Pods that are bound to the node or will be, in name order.
    pub(super) pods: Vec<&'a Arc<Pod>>,
}

impl<'a> NodePods<'a> {
    /// Returns all nodes in name order, and deleted nodes that still have pods.
    pub(super) fn all(set: &DaemonSet, snapshot: &Snapshot, pods: &'a [Arc<Pod>]) -> Vec<Self> {
        let mut by_node: BTreeMap<Str, Vec<&'a Arc<Pod>>> = BTreeMap::new();
        for pod in pods {
            let node = if pod.spec.node_name.is_empty() { named_node(pod) } else { Some(pod.spec.node_name.clone()) };
            by_node.entry(node.unwrap_or_default()).or_default().push(pod);
        }
        let mut nodes: Vec<NodePods<'a>> = Vec::new();
        for node in snapshot.all::<Node>() {
            let name = node.metadata.name.clone();
            let (should_run, may_stay) = should_run_on(set, node);
            nodes.push(NodePods { pods: by_node.remove(&name).unwrap_or_default(), name, should_run, may_stay });
        }
        // Deleted nodes: their bound pods are not removed by this controller.
        for (name, pods) in by_node {
            let unbound: Vec<_> = pods.into_iter().filter(|pod| pod.spec.node_name.is_empty()).collect();
            if !unbound.is_empty() {
                nodes.push(NodePods { name, should_run: false, may_stay: false, pods: unbound });
            }
        }
        nodes
    }
}

/// Returns whether a node should run a pod, and whether an existing one may stay.
fn should_run_on(set: &DaemonSet, node: &Node) -> (bool, bool) {
    let spec = &set.spec.template.spec;
    let elsewhere = !spec.node_name.is_empty() && spec.node_name != node.metadata.name;
    if elsewhere || !spec.selects(&node.metadata) {
        return (false, false);
    }
    let tolerated = tolerations(set);
    let taint = untolerated(&node.spec.taints, &tolerated);
    let evicting: Vec<_> = node.spec.taints.iter().filter(|taint| taint.effect == "NoExecute").cloned().collect();
    (taint.is_none(), untolerated(&evicting, &tolerated).is_none())
}
