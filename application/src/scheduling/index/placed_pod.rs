//! Pods that occupy resources on nodes.

use crate::lookup::FoldHasher;
use crate::scheduling::demand::{Demand, Load};
use crate::scheduling::gpus::Device;
use std::hash::Hasher;
use std::sync::Arc;
use steersman_domain::Pod;

/// A pod that occupies resources on a node.
#[derive(Clone, Debug)]
pub(crate) struct PlacedPod {
    pub(crate) pod: Arc<Pod>,
    pub(crate) load: Arc<Load>,
    /// Its rules about other pods; `None`: it has none.
    pub(crate) terms: Option<Arc<Demand>>,
    pub(crate) node: u32,
    /// Index in the pod list of the node.
    pub(crate) at: u32,
    /// The GPU of its share, if it has one.
    pub(crate) device: Device,
    pub(crate) state: PlacementState,
    /// Index of the group in which its siblings are counted.
    pub(crate) siblings: u32,
}

/// State of a pod on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlacementState {
    Bound,
    /// The resources are reserved until preempted pods have terminated.
    Reserved,
    /// It terminates, or is about to be preempted.
    Terminating,
}

impl PlacedPod {
    /// Returns whether this is the same pod on the same node, as the scheduler assumed it before the bind.
    pub(crate) fn is_assumption_of(&self, pod: &Pod, node: u32) -> bool {
        self.state == PlacementState::Bound
            && self.node == node
            && self.pod.spec.node_name.is_empty()
            && self.pod.metadata.uid == pod.metadata.uid
            && self.pod.has_same_requests(pod)
            && !pod.metadata.is_deleting()
    }

    /// Returns the hash by which the pod is looked up.
    pub(crate) fn hash(&self) -> u64 {
        hash_of(&self.pod.metadata.namespace, &self.pod.metadata.name)
    }

    /// Returns the GPU that a newer version of the pod keeps on a node.
    pub(crate) fn device_for(&self, pod: &Pod, node: u32) -> Option<Device> {
        (self.node == node && self.pod.metadata.uid == pod.metadata.uid).then_some(self.device)
    }

    /// Returns whether the pod terminates or is about to be preempted.
    pub(crate) fn is_terminating(&self) -> bool {
        self.state == PlacementState::Terminating || self.pod.metadata.is_deleting()
    }
}

/// Returns the hash by which pods are looked up.
pub(crate) fn hash_of(namespace: &str, name: &str) -> u64 {
    let mut hasher = FoldHasher::default();
    hasher.text(namespace);
    hasher.text(name);
    hasher.finish()
}
