//! The settings of a host's network.

use serde::{Deserialize, Serialize};

/// The network of a host. It applies to nodes with a data directory.
///
/// ```
/// let mut network = steersman::NetworkSettings::default();
/// network.is_routed = true;
/// let builder = steersman::Cluster::builder().network(network);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkSettings {
    /// Connects containers to a router of this host. They then reach those of other routed nodes, their
    /// Services run in the kernel, and NetworkPolicies are enforced.
    ///
    /// It needs nftables, and a program that calls [`crate::init`]. The node's condition `PodNetwork` says
    /// what is missing.
    pub is_routed: bool,
    /// Ports of the host on which no Service and no `hostPort` listens.
    pub reserved_ports: Vec<u16>,
    /// Runs the network in a process that outlives this one. The program must call [`crate::serve_network`].
    #[doc(hidden)]
    pub has_process: bool,
}
