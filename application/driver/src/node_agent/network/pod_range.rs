//! The range from which the containers of this node get their addresses.

use crate::node_agent::core::{Context, DEPENDENCY_RETRY_INTERVAL, EventRecord};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::controllers::nodes::pod_ranges::{assigned_range, provisional_range};
use steersman_application::pod::Block;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{Key, Kind, Node};

/// Delays between reads of a Node that has no range yet. It normally gets one right after its first status.
const DELAYS_MILLIS: [u64; 7] = [10, 40, 150, 300, 500, 1000, 1000];

/// Returns the first address of the node's /24.
pub(super) async fn pod_range(context: &Context, cluster: ClusterCidr) -> Result<Ipv4Addr, Block> {
    let core = &context.core;
    let name = &core.config.node_name;
    let mut delays = DELAYS_MILLIS.into_iter();
    let problem = loop {
        let node = match core.client.get(&Key::cluster(Kind::Node, name)).await {
            Ok(stored) => stored.typed::<Node>().filter(|node| !node.spec.pod_cidr.is_empty()).cloned(),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(context.unreachable("ContainerCreating", &error)),
        };
        match (node, delays.next()) {
            (Some(node), _) => match assigned_range(&node).filter(|range| cluster.contains(*range)) {
                Some(range) => return Ok(range),
                None => {
                    break format!(
                        "a spec.podCIDR that is not a /24 within {cluster} (delete the node to get a new range)"
                    );
                }
            },
            (None, Some(delay)) => core.clock.sleep(Duration::from_millis(delay)).await,
            (None, None) => {
                break format!("no spec.podCIDR (see its Events: all ranges of {cluster} may be in use)");
            }
        }
    };
    // Only the default range is known to be so large that an unreserved part of it is probably free.
    if cluster != ClusterCidr::default() {
        let message = format!("node {name} has {problem}");
        return Err(context.block("ContainerCreating", message, DEPENDENCY_RETRY_INTERVAL));
    }
    let range = provisional_range(name);
    let message = format!(
        "node {name} has {problem}: the pod gets an address from {range}/24, which is not reserved for this node"
    );
    context.record_event(EventRecord::warning("CIDRNotAvailable", "", message));
    Ok(range)
}
