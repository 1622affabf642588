//! The addresses in the status of a node. A node behind one-to-one NAT has two: it listens on its `InternalIP`, and
//! other hosts connect to its `ExternalIP`.

use std::net::IpAddr;
use steersman_domain::Node;

fn first_of_kind(node: &Node, kind: &str) -> Option<IpAddr> {
    node.status.addresses.iter().find(|address| address.kind == kind)?.address.parse().ok()
}

/// Returns the address on which a node listens.
pub fn internal_address(node: &Node) -> Option<IpAddr> {
    first_of_kind(node, "InternalIP")
}

/// Returns the address that NAT translates to the internal one, if the node has such an address.
pub fn external_address(node: &Node) -> Option<IpAddr> {
    first_of_kind(node, "ExternalIP")
}

/// Returns the address by which other hosts reach a node. It also tells hosts apart, since hosts in different networks
/// may have the same internal address.
pub fn published_address(node: &Node) -> Option<IpAddr> {
    external_address(node).or_else(|| internal_address(node))
}
