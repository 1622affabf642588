//! Controllers for nodes: health, address ranges, eviction of pods, restarts of provisioned nodes.

pub(crate) mod fencing;
pub(crate) mod heartbeats;
pub(crate) mod loopback;
pub mod node_lifecycle;
pub mod overdue;
pub mod pod_ranges;
pub mod recovery;
