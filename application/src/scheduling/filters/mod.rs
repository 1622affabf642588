//! The built-in filters, one file each: each rejects the nodes that a pod cannot use, with a
//! reason. Names, semantics and messages are those of kube-scheduler, where it has the same filter.
//!
//! # Add a filter
//!
//! 1. Create `NAME.rs` in this folder with a type that implements [`Filter`]. `runtime_offered.rs`
//!    is the simplest one to copy. [`Filter::basis`] declares what the result depends on, and
//!    thereby how long it is cached.
//! 2. Declare the module and its export below, and add the type to [`built_in`].
//! 3. If it reads a field of pods that no other filter reads, add the field to what distinguishes
//!    pods: `is_same_demand` in `index/demands.rs`, and for [`Basis::Node`](super::Basis::Node)
//!    also `ClassKey` in `index/class.rs`.
//! 4. Test it in `scheduling/tests`. A property test there compares all filters with a scheduler
//!    without caches, and so detects a wrong basis.
//!
//! Embedding programs add filters by [`Profile::filter`](super::Profile::filter) instead.

mod dynamic_resources;
mod inter_pod_affinity;
mod network_policy_enforced;
mod node_affinity;
mod node_name;
mod node_ports;
mod node_resources_fit;
mod node_unschedulable;
mod node_volume_limits;
mod one_device;
mod pod_topology_spread;
mod runtime_offered;
mod taint_toleration;
mod volume_binding;
mod volume_restrictions;

use super::Filter;
use dynamic_resources::DynamicResources;
pub use inter_pod_affinity::InterPodAffinity;
pub use network_policy_enforced::NetworkPolicyEnforced;
pub use node_affinity::NodeAffinity;
pub use node_name::NodeName;
pub use node_ports::NodePorts;
pub(in crate::scheduling) use node_resources_fit::NAME as FIT;
pub use node_resources_fit::NodeResourcesFit;
pub use node_unschedulable::NodeUnschedulable;
use node_volume_limits::NodeVolumeLimits;
use one_device::OneDevice;
pub use pod_topology_spread::PodTopologySpread;
pub use runtime_offered::RuntimeOffered;
use std::sync::Arc;
pub use taint_toleration::TaintToleration;
pub use volume_binding::VolumeBinding;
pub use volume_restrictions::VolumeRestrictions;

/// Returns all built-in filters in execution order. The first rejection is the reported reason.
pub fn built_in() -> Vec<Arc<dyn Filter>> {
    vec![
        Arc::new(NodeUnschedulable),
        Arc::new(NodeName),
        Arc::new(TaintToleration),
        Arc::new(NodeAffinity),
        Arc::new(RuntimeOffered),
        Arc::new(NetworkPolicyEnforced),
        Arc::new(NodePorts),
        Arc::new(NodeResourcesFit),
        Arc::new(OneDevice),
        Arc::new(VolumeRestrictions),
        Arc::new(NodeVolumeLimits),
        Arc::new(VolumeBinding),
        Arc::new(PodTopologySpread),
        Arc::new(InterPodAffinity),
        Arc::new(DynamicResources),
    ]
}
