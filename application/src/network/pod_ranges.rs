//! The /24 from which a node's containers get their addresses. The controller in `controllers/nodes` assigns it.

use crate::hash::fnv64;
use std::net::Ipv4Addr;
use steersman_domain::Node;
use steersman_domain::container_network::{ClusterCidr, range_of};

/// Returns the /24 at a position in the range of a cluster. Positions wrap around.
pub(crate) fn nth_range(cluster: ClusterCidr, position: u32) -> Ipv4Addr {
    Ipv4Addr::from(cluster.network().to_bits() + ((position % cluster.nodes()) << 8))
}

/// Returns the first address of a node's `spec.podCIDR`, if that is a /24. Containers can use it if it is within the
/// [`ClusterCidr`].
pub fn assigned_range(node: &Node) -> Option<Ipv4Addr> {
    node.spec.pod_cidr.strip_suffix("/24")?.parse().ok().map(range_of)
}

/// Returns the first address of the /24 for a node without an [`assigned_range`]. It depends on the name, so that two
/// such nodes rarely share one.
pub fn provisional_range(node: &str) -> Ipv4Addr {
    let [.., high, low] = fnv64(&[node]).to_be_bytes();
    let cluster = ClusterCidr::default();
    let half = cluster.nodes() / 2;
    nth_range(cluster, half + u32::from(u16::from_be_bytes([high, low])) % half)
}
