//! The links that carry the packets of containers between hosts, as the status of a node describes them.

use super::node_addresses::published_address;
use std::net::SocketAddr;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Node, Time};

/// The node condition that is true while the node has no link to a ready, routed node of another host.
pub const LINK_DOWN: &str = "LinkDown";

/// The links that a message names. A host behind a closed firewall has lost its links to all others.
const MAX_NAMED: usize = 5;

/// Returns the address at which a node takes links and tunnels, if it has one.
pub fn address_of(node: &Node) -> Option<SocketAddr> {
    let port = u16::try_from(node.status.daemon_endpoints.kubelet_endpoint.port).ok().filter(|port| *port > 0)?;
    Some(SocketAddr::new(published_address(node)?, port))
}

/// Describes a link that is down, for [`link_condition`].
pub fn describe(node: &str, address: SocketAddr, error: &str) -> String {
    format!("node {node} at {address} ({error})")
}

/// Returns the condition [`LINK_DOWN`] for the links that are down. The agent sets the time of a change.
pub fn link_condition(down: &[String]) -> Condition {
    let condition = if down.is_empty() {
        Condition::new(LINK_DOWN, false, "NoneDown", "no link to another host is known to be down", Time::default())
    } else {
        let mut named = down[..down.len().min(MAX_NAMED)].join(", ");
        if down.len() > MAX_NAMED {
            named = format!("{named} and {} more", down.len() - MAX_NAMED);
        }
        let message = format!("its pods cannot reach the pods on {named}");
        Condition::new(LINK_DOWN, true, "NodeUnreachable", message, Time::default())
    };
    Condition { last_transition_time: None, ..condition }
}

/// Returns the address of a node, if another node reports that its link to that address is down.
pub(crate) fn reported_down(from: &Node, to: &Node) -> Option<SocketAddr> {
    let report = condition(&from.status.conditions, LINK_DOWN).filter(|report| report.is_true())?;
    let address = address_of(to)?;
    report.message.contains(&format!("node {} at {address} (", to.metadata.name)).then_some(address)
}
