//! The node of a cluster that runs on this machine. Pods that mount its folders or publish ports on it must run there.

use crate::api::{ApiClient, ApiRequest};
use crate::errors::{Result, WithContext as _};
use crate::typed;
use std::net::IpAddr;
use steersman_domain::Node;
use steersman_domain::meta::condition;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// Returns the label `kubernetes.io/hostname` of the node that runs containers on this machine, if there is one.
///
/// # Errors
/// When the nodes cannot be listed.
pub(crate) async fn local_node(api: &ApiClient) -> Result<Option<String>> {
    let workspace = &api.host.workspace;
    let Some(boot_id) = workspace.boot_id() else { return Ok(None) };
    let listed = api.list(&ApiRequest::get("/api/v1/nodes")).await;
    let listed = listed.with_context(|| "cannot find out which node runs on this machine")?;
    let nodes: Vec<Node> = listed.into_iter().filter_map(|node| serde_json::from_value(node).ok()).collect();
    Ok(choose(&nodes, &boot_id, |address| workspace.has_address(address)))
}

/// Returns whether a cluster on a loopback address may be at the other end of a tunnel. That is the case if all of its
/// nodes are on other machines, or if the user may not list them.
pub async fn may_be_tunnelled(api: &ApiClient) -> bool {
    match api.list(&ApiRequest::get("/api/v1/nodes")).await {
        Ok(listed) => {
            let own = api.host.workspace.boot_id().unwrap_or_default();
            let boot_ids = listed.iter().map(|node| typed::resource::<Node>(node).status.node_info.boot_id.clone());
            let boot_ids: Vec<_> = boot_ids.filter(|id| !id.is_empty()).collect();
            !boot_ids.is_empty() && boot_ids.iter().all(|id| *id != own.as_str())
        }
        // Any other error also fails the command's next request.
        Err(error) => error.has_status(403),
    }
}

/// Of several nodes on this machine it takes the oldest, so that the choice lasts when another one joins.
fn choose(nodes: &[Node], boot_id: &str, is_own_address: impl Fn(IpAddr) -> bool) -> Option<String> {
    let mut local = Vec::new();
    for node in nodes.iter().filter(|node| node.status.node_info.boot_id == boot_id) {
        // Hosts that are containers share the kernel, but have addresses of their own.
        let is_here = internal_address(node).is_some_and(&is_own_address);
        // Simulated nodes, and those of Kubernetes, lack this condition.
        if is_here && condition(&node.status.conditions, "Containers").is_some() {
            local.push(node);
        }
    }
    let oldest = local.into_iter().min_by_key(|node| (node.metadata.creation_timestamp, &node.metadata.name))?;
    oldest.metadata.labels.get(HOSTNAME_LABEL).map(ToString::to_string)
}

fn internal_address(node: &Node) -> Option<IpAddr> {
    let internal = node.status.addresses.iter().find(|address| address.kind == "InternalIP")?;
    internal.address.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(name: &str, day: u8, boot_id: &str, address: &str, condition: &str) -> Node {
        let created = format!("2026-01-{day:02}T00:00:00Z");
        let node = json!({
            "metadata": {"name": name, "creationTimestamp": created, "labels": {"kubernetes.io/hostname": name}},
            "status": {
                "nodeInfo": {"bootID": boot_id},
                "addresses": [{"type": "InternalIP", "address": address}],
                "conditions": [{"type": condition, "status": "True"}],
            },
        });
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn the_oldest_node_with_containers_on_this_host_is_chosen() {
        let nodes = [
            node("other-machine", 1, "there", "192.0.2.1", "Containers"),
            node("other-host", 2, "here", "192.0.2.2", "Containers"),
            node("simulated", 3, "here", "192.0.2.1", "Ready"),
            node("joined-later", 5, "here", "192.0.2.1", "Containers"),
            node("own", 4, "here", "192.0.2.1", "Containers"),
        ];
        let own = IpAddr::from([192, 0, 2, 1]);
        assert_eq!(choose(&nodes, "here", |address| address == own).as_deref(), Some("own"));
        assert_eq!(choose(&nodes[..3], "here", |address| address == own), None);
    }
}
