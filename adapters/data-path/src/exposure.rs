//! The addresses of a Service besides its cluster IP, and which of them this host listens on.

use super::LocalNodeNames;
use super::specs::{endpoint, port_specs, transport};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use steersman_application::gateway::{BROWSER_PORT, SERVICE_LABEL};
use steersman_application::network::node_addresses::{external_address, internal_address};
use steersman_application::network::services::{balancer_addresses, further_addresses, yields_to_gateway};
use steersman_domain::compose::HOST_NETWORK;
use steersman_domain::container_network::NODE_LOOPBACK;
use steersman_domain::{Endpoint, EndpointSlice, Node, Service, Str};
use steersman_network::proxy::{Claim, Clients, Exposure, Protocol, ServiceKey, ServiceSpec};
use tokio::net::TcpSocket;

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The predecessor of `loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

/// The addresses of this host.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnAddresses {
    /// The `InternalIP` of its nodes.
    internal: BTreeSet<IpAddr>,
    /// The `ExternalIP` of its nodes, with the `InternalIP` to which NAT translates it.
    translated: BTreeMap<IpAddr, IpAddr>,
    /// The further addresses that the annotations of its nodes name.
    further: BTreeSet<IpAddr>,
    /// The addresses of its network devices. They are read only while a Service has `externalIPs`.
    pub(crate) of_devices: BTreeSet<IpAddr>,
}

impl OwnAddresses {
    /// Takes the addresses of the nodes. Returns whether any address has changed.
    pub(crate) fn set_nodes(&mut self, nodes: &BTreeMap<Str, Arc<Node>>, local: &LocalNodeNames) -> bool {
        let mut internal = BTreeSet::new();
        let mut translated = BTreeMap::new();
        let mut further = BTreeSet::new();
        for node in local.0.iter().filter_map(|name| nodes.get(name)) {
            let listed = node.status.addresses.iter().filter(|address| address.kind == "InternalIP");
            internal.extend(listed.filter_map(|address| address.address.parse().ok()).map(IpAddr::V4));
            translated.extend(external_address(node).zip(internal_address(node)));
            further.extend(further_addresses(node));
        }
        let has_changed = internal != self.internal || translated != self.translated || further != self.further;
        self.internal = internal;
        self.translated = translated;
        self.further = further;
        has_changed
    }

    /// Replaces the external address of this host among the endpoints of the API. NAT may not lead a host to its own
    /// external address.
    pub(crate) fn bypass_nat_to_api(&self, spec: &mut ServiceSpec) {
        if self.translated.is_empty() || spec.key != ServiceKey::new("default", "kubernetes") {
            return;
        }
        for endpoint in spec.ports.iter_mut().flat_map(|port| &mut port.endpoints) {
            if let Some(IpAddr::V4(internal)) = self.translated.get(&IpAddr::V4(*endpoint.address.ip())) {
                endpoint.address.set_ip(*internal);
            }
        }
    }

    fn serves(&self, address: IpAddr, claim: Claim) -> bool {
        self.internal.contains(&address)
            || self.further.contains(&address)
            || claim == Claim::ExternalIp && self.of_devices.contains(&address)
    }
}

/// Returns the addresses of a Service besides its cluster IP, and what their clients reach.
pub(crate) fn exposure(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    announced: &[Ipv4Addr],
    own: &OwnAddresses,
    local: &LocalNodeNames,
) -> Exposure {
    let (mut hosts, routed): (BTreeMap<IpAddr, Claim>, _) =
        claims(service).into_iter().partition(|(address, claim)| own.serves(*address, *claim));
    // NAT delivers the connections for an external address to the internal address, so this host listens there.
    for (external, internal) in &own.translated {
        if let Some(&claim) = routed.get(external) {
            let strongest = hosts.entry(*internal).or_insert(claim);
            *strongest = claim.min(*strongest);
        }
    }
    let is_handled = service.metadata.labels.contains_key(SERVICE_LABEL);
    let is_web = is_handled && service.spec.ports.iter().all(|port| matches!(port.port, 80 | 443));
    // Browsers resolve names such as `shop.localhost` to 127.0.0.1, so the web ports of the gateway listen there too.
    // Any other Service does so only on a node whose own address is on loopback.
    let on_localhost = if is_web { hosts.values().min() } else { hosts.get(&IpAddr::V4(NODE_LOOPBACK)) }.copied();
    let mut aliases = Vec::new();
    if let Some(claim) = on_localhost {
        hosts.entry(LOCALHOST).or_insert(claim);
        if is_web && lacks_privilege_for_http() {
            aliases.push((80, SocketAddrV4::new(Ipv4Addr::LOCALHOST, BROWSER_PORT)));
        }
    }
    hosts.extend(announced.iter().map(|address| (IpAddr::V4(*address), Claim::LoadBalancer)));
    let mut node_port_hosts = Vec::new();
    for address in &own.further {
        if let IpAddr::V6(address) = address {
            node_port_hosts.push(*address);
        }
    }
    let terminating = slices.iter().flat_map(|slice| &slice.endpoints).filter(|found| still_serves(found));
    let differs = service.is_local_externally() != service.is_local_internally();
    Exposure {
        is_handled,
        hosts,
        node_port_hosts,
        aliases,
        routed,
        created: service.metadata.creation_timestamp,
        left_to_pods: ports_of_host_pods(service, slices, own, local),
        last_resort: terminating.filter_map(|found| Some(endpoint(found, 1, local)?.pod)).collect(),
        clients: clients(service),
        outside: differs.then(|| port_specs(service, slices, local, service.is_local_externally())),
        ..Exposure::default()
    }
}

/// Returns the addresses of a Service on all hosts, each with its strongest claim.
fn claims(service: &Service) -> BTreeMap<IpAddr, Claim> {
    let mut claims = BTreeMap::new();
    if !yields_to_gateway(service) {
        let external = service.spec.external_ips().iter().filter_map(|ip| ip.parse::<IpAddr>().ok());
        claims.extend(external.map(|address| (address.to_canonical(), Claim::ExternalIp)));
    }
    if service.is_balanced_by_hosts() {
        claims.extend(balancer_addresses(service).into_iter().map(|address| (address, Claim::LoadBalancer)));
    }
    claims
}

fn clients(service: &Service) -> Clients {
    let field = service.spec.load_balancer_source_ranges.as_slice();
    let ranges: Vec<&str> = match service.metadata.annotations.get(SOURCE_RANGES) {
        _ if !field.is_empty() => field.iter().map(|range| range.as_str()).collect(),
        Some(list) if !list.trim().is_empty() => list.split(',').collect(),
        _ => return Clients::all(),
    };
    Clients::within(&ranges)
}

fn still_serves(endpoint: &Endpoint) -> bool {
    let conditions = &endpoint.conditions;
    conditions.terminating == Some(true) && (conditions.serving != Some(false) || conditions.ready == Some(true))
}

/// Returns the ports of the endpoints on the network of this host. The pod of such an endpoint cannot start while the
/// proxy has its port, so endpoints that are not ready count too.
fn ports_of_host_pods(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    own: &OwnAddresses,
    local: &LocalNodeNames,
) -> Vec<(Protocol, u16)> {
    // A pod's program can start before its endpoint appears.
    let expects_host_pod = service.metadata.annotations.get(HOST_NETWORK).is_some_and(|value| value == "true");
    if expects_host_pod && slices.iter().all(|slice| slice.endpoints.is_empty()) {
        let ports = service.spec.ports.iter();
        return ports.filter_map(|port| Some((transport(port.protocol)?, u16::try_from(port.port).ok()?))).collect();
    }
    let mut ports = Vec::new();
    for slice in slices {
        if slice.endpoints.iter().any(|endpoint| local.has(endpoint) && has_host_address(endpoint, own)) {
            let numbered = slice.ports.iter();
            ports
                .extend(numbered.filter_map(|port| Some((transport(port.protocol)?, u16::try_from(port.port?).ok()?))));
        }
    }
    ports
}

fn has_host_address(endpoint: &Endpoint, own: &OwnAddresses) -> bool {
    let mut addresses = endpoint.addresses.iter().filter_map(|address| address.parse::<IpAddr>().ok());
    addresses.any(|address| own.internal.contains(&address))
}

/// Returns whether this process may not bind port 80. The trial socket never listens, so it takes no connection
/// from another program.
fn lacks_privilege_for_http() -> bool {
    let bound = TcpSocket::new_v4().and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 80).into())
    });
    bound.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_port_stays_free_for_a_host_network_pod_unless_that_runs_elsewhere() {
        let own = OwnAddresses { internal: [[192, 0, 2, 1].into()].into(), ..OwnAddresses::default() };
        let local = LocalNodeNames(vec!["a".into()], None);
        let endpoint = |node, address| json!([{"nodeName": node, "addresses": [address]}]);
        for (annotations, endpoints, is_left) in [
            (json!({HOST_NETWORK: "true"}), json!([]), true),
            (json!({HOST_NETWORK: "true"}), endpoint("a", "192.0.2.1"), true),
            (json!({HOST_NETWORK: "true"}), endpoint("b", "192.0.2.2"), false),
            (json!({}), endpoint("a", "192.0.2.1"), true),
            (json!({}), json!([]), false),
        ] {
            let ports: Value = json!([{"port": 8000, "protocol": "TCP"}]);
            let service = json!({"metadata": {"annotations": annotations}, "spec": {"ports": ports}});
            let service: Service = serde_json::from_value(service).unwrap();
            let slice = Arc::new(serde_json::from_value(json!({"endpoints": endpoints, "ports": ports})).unwrap());
            let left = ports_of_host_pods(&service, &[&slice], &own, &local);
            assert_eq!(left.contains(&(Protocol::Tcp, 8000)), is_left, "{annotations} {endpoints}");
        }
    }
}
