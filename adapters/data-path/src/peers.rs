//! The other nodes: the tunnel endpoints of their agents, and the connections in both directions.

use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use steersman_application::network::link::address_of;
use steersman_application::network::node_addresses::internal_address;
use steersman_application::network::policy::is_routed;
use steersman_domain::Node;
use steersman_http::tunnel::{Call, OpenFailure, TunnelClient, TunnelKeys, TunnelTarget};
use steersman_network::proxy::{PodStream, PodUid, Protocol, Proxy, Target, Tunnel, TunnelError};
use steersman_network::router::Mesh;

/// The tunnel endpoints of other nodes, and the connections to them.
#[derive(Debug)]
pub(crate) struct Peers {
    client: TunnelClient,
    mesh: Option<Arc<Mesh>>,
    addresses: RwLock<BTreeMap<String, Peer>>,
    /// The ready nodes whose link has stayed down.
    unreachable: RwLock<BTreeSet<String>>,
    pub(crate) changed: tokio::sync::Notify,
}

/// Another node that takes traffic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) is_ready: bool,
    pub(crate) is_routed: bool,
}

/// Returns the address at which this host reaches a node. NAT may not lead a host to its own `external` address, which
/// the nodes of its other processes have too.
fn way_to(node: &Node, external: Option<IpAddr>) -> Option<SocketAddr> {
    let mut address = address_of(node)?;
    if external == Some(address.ip()) {
        address.set_ip(internal_address(node)?);
    }
    Some(address)
}

impl Peers {
    pub(crate) fn new(keys: Arc<TunnelKeys>, mesh: Option<Arc<Mesh>>) -> Self {
        Peers {
            client: TunnelClient::new(keys),
            mesh,
            addresses: RwLock::default(),
            unreachable: RwLock::default(),
            changed: Default::default(),
        }
    }

    /// Adds or updates a node. `external` is the address that NAT translates for this host.
    pub(crate) fn put(&self, node: &Node, external: Option<IpAddr>) {
        let mut addresses = self.addresses.write();
        match way_to(node, external) {
            Some(address) => {
                let peer = Peer { address, is_ready: node.is_ready(), is_routed: is_routed(node) };
                addresses.insert(node.metadata.name.to_string(), peer)
            }
            None => addresses.remove(node.metadata.name.as_str()),
        };
    }

    /// Removes all nodes for which `exists` returns false.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.addresses.write().retain(|name, _| exists(name));
        self.client.retain(exists);
        self.changed.notify_one();
    }

    pub(crate) fn set_unreachable(&self, nodes: BTreeSet<String>) {
        *self.unreachable.write() = nodes;
    }

    pub(crate) fn is_unreachable(&self, node: &str) -> bool {
        self.unreachable.read().contains(node)
    }

    /// Returns whether other nodes are ready, and this host has a link to none of them.
    pub(crate) fn is_isolated(&self) -> bool {
        let unreachable = self.unreachable.read();
        !unreachable.is_empty()
            && self.addresses.read().iter().all(|(node, peer)| !peer.is_ready || unreachable.contains(node))
    }

    /// Returns the routed nodes.
    pub(crate) fn routed(&self) -> BTreeMap<String, Peer> {
        let all = self.addresses.read();
        all.iter().filter(|(_, peer)| peer.is_routed).map(|(node, peer)| (node.clone(), *peer)).collect()
    }
}

#[async_trait::async_trait]
impl Tunnel for Peers {
    async fn open(&self, node: &str, target: &Target) -> Result<Box<dyn PodStream>, TunnelError> {
        let address = self.addresses.read().get(node).map(|peer| peer.address);
        let unreachable = |reason: String| TunnelError::Unreachable { node: node.to_owned(), reason };
        let address = address.ok_or_else(|| unreachable("the node has no endpoint for pod traffic".into()))?;
        let request = TunnelTarget {
            pod: target.pod.to_string(),
            address: target.address,
            datagrams: target.protocol == Protocol::Udp,
            origin: target.origin,
        };
        let detour = || self.mesh.as_ref()?.way_to(node).map(|(socket, ip)| (socket, (ip, address.port()).into()));
        match self.client.open_with(node, address, &request, &detour).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(OpenFailure::Unreachable(reason)) => Err(unreachable(reason)),
            Err(OpenFailure::Refused(reason)) => Err(TunnelError::Refused { node: node.to_owned(), reason }),
        }
    }
}

/// Accepts a connection from another node, or rejects it with a reason.
pub(crate) async fn accept_tunnel(proxy: Arc<Proxy>, call: Call) {
    let request = call.target();
    let protocol = if request.datagrams { Protocol::Udp } else { Protocol::Tcp };
    let target =
        Target { pod: PodUid::from(request.pod.as_str()), address: request.address, protocol, origin: request.origin };
    match proxy.accept_inbound(&target).await {
        Ok(visit) => match call.accept() {
            Ok(stream) => visit.relay(stream).await,
            Err(error) => tracing::debug!(%error, "a connection from another node closed before it was accepted"),
        },
        Err(refusal) => call.refuse(&refusal.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_behind_nat_is_reached_at_its_external_address_except_from_its_own_host() {
        let addresses =
            json!([{"type": "InternalIP", "address": "10.0.0.5"}, {"type": "ExternalIP", "address": "203.0.113.5"}]);
        let status = json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": 7000}}});
        let node: Node = serde_json::from_value(json!({"status": status})).expect("a node");
        let way_from = |external: [u8; 4]| way_to(&node, Some(external.into())).expect("a way").to_string();
        assert_eq!(way_from([203, 0, 113, 6]), "203.0.113.5:7000");
        assert_eq!(way_from([203, 0, 113, 5]), "10.0.0.5:7000");
    }

    #[test]
    fn nodes_without_a_port_or_an_address_take_no_traffic() {
        let node = |status: serde_json::Value| -> Node {
            serde_json::from_value(json!({"metadata": {"name": "a"}, "status": status})).expect("a node")
        };
        let addresses = json!([{"type": "Hostname", "address": "a"}, {"type": "InternalIP", "address": "10.0.0.5"}]);
        let whole = json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": 7000}}});
        assert_eq!(address_of(&node(whole)), Some("10.0.0.5:7000".parse().expect("an address")));
        assert_eq!(address_of(&node(json!({"addresses": addresses}))), None);
        assert_eq!(address_of(&node(json!({"daemonEndpoints": {"kubeletEndpoint": {"Port": 7000}}}))), None);
    }
}
