//! The built-in scores, one file each: each ranks the nodes that passed all filters, from 0 to 100.
//! Names and semantics are those of kube-scheduler.
//!
//! # Add a score
//!
//! 1. Create `NAME.rs` in this folder with a type that implements [`Score`]. `least_allocated.rs`
//!    is the simplest one to copy.
//! 2. Declare the module and its export below, and add the type with its weight to `spreading`,
//!    `packing` or both: the lists of the built-in profiles.
//! 3. If it reads a field of pods that no other plug-in reads, see step 3 of the
//!    [filters](super::filters).
//! 4. Test it in `scheduling/tests`.
//!
//! Embedding programs add scores by [`Profile::score`](super::Profile::score) instead.

mod balanced_allocation;
mod image_locality;
mod inter_pod_affinity;
mod least_allocated;
mod most_allocated;
mod node_affinity;
mod packers;
mod pod_topology_spread;
mod share;
mod taint_toleration;
mod volume_locality;

use super::Score;
pub use balanced_allocation::BalancedAllocation;
pub use image_locality::ImageLocality;
pub use inter_pod_affinity::InterPodAffinity;
pub use least_allocated::LeastAllocated;
pub use most_allocated::MostAllocated;
pub use node_affinity::NodeAffinity;
pub use pod_topology_spread::PodTopologySpread;
use std::sync::Arc;
pub use taint_toleration::TaintToleration;
pub use volume_locality::VolumeLocality;

/// Returns the scores of the profile that spreads pods, with their weights.
pub(super) fn spreading() -> Vec<(Arc<dyn Score>, i64)> {
    vec![
        (Arc::new(LeastAllocated), 1),
        (Arc::new(BalancedAllocation), 1),
        (Arc::new(NodeAffinity), 2),
        (Arc::new(TaintToleration), 3),
        (Arc::new(PodTopologySpread), 2),
        (Arc::new(InterPodAffinity), 2),
        (Arc::new(ImageLocality), 1),
        (Arc::new(VolumeLocality), 1),
    ]
}

/// Returns the scores of a profile that packs by `first`, with their weights. Balanced allocation is
/// missing, because it would keep nodes from being filled.
pub(super) fn packing(first: Arc<dyn Score>) -> Vec<(Arc<dyn Score>, i64)> {
    vec![
        (first, 1),
        (Arc::new(NodeAffinity), 2),
        (Arc::new(TaintToleration), 3),
        (Arc::new(PodTopologySpread), 2),
        (Arc::new(InterPodAffinity), 2),
        (Arc::new(ImageLocality), 1),
        (Arc::new(VolumeLocality), 1),
    ]
}
