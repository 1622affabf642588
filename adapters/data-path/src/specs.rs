//! Conversion of a Service and its EndpointSlices to the proxy's data types.

use super::LocalNodeNames;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use steersman_application::network::services::endpoint_limit;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{EndpointSlice, Pod, Protocol, Service, ServicePort, Uid};
use steersman_network::proxy::{
    AppProtocol, Claim, Endpoint, EndpointState, Exposure, PodUid, PortSpec, Protocol as Transport, ServiceKey,
    ServiceSpec, SessionAffinity,
};
use steersman_network::router::RoutedPort;

/// Default timeout of session affinity in seconds, as in Kubernetes.
const AFFINITY_TIMEOUT: u32 = 10_800;

/// Returns the proxy configuration of a Service, or `None` if it has no virtual address.
pub(crate) fn service_spec(
    key: &ServiceKey,
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    local: &LocalNodeNames,
) -> Option<ServiceSpec> {
    let virtual_ip: Ipv4Addr = service.spec.cluster_ip.parse().ok()?;
    let ports = port_specs(service, slices, local, service.is_local_internally());
    let session_affinity = match service.spec.session_affinity.as_str() {
        "ClientIP" => SessionAffinity::ClientIp { timeout_s: affinity_timeout(service) },
        _ => SessionAffinity::None,
    };
    Some(ServiceSpec { key: key.clone(), virtual_ip, ports, session_affinity })
}

/// Returns the endpoints of a headless Service, which only the gateway takes.
pub(crate) fn headless_spec(
    key: &ServiceKey,
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    local: &LocalNodeNames,
) -> Option<ServiceSpec> {
    let ports = service.is_headless().then(|| port_specs(service, slices, local, false))?;
    Some(ServiceSpec {
        key: key.clone(),
        virtual_ip: ServiceSpec::NO_ADDRESS,
        ports,
        session_affinity: SessionAffinity::None,
    })
}

/// Returns the ports for the router. Its kernel can serve those of routed containers, without needs that only the proxy meets.
pub(crate) fn routed_ports(
    spec: &ServiceSpec,
    slices: &[&Arc<EndpointSlice>],
    is_handled: bool,
    cluster: ClusterCidr,
) -> Vec<RoutedPort> {
    let listed = || slices.iter().flat_map(|slice| &slice.endpoints);
    let serving = listed().filter(|endpoint| endpoint.conditions.serving.unwrap_or(true));
    let serving: BTreeSet<Ipv4Addr> = serving.filter_map(|endpoint| endpoint.addresses.first()?.parse().ok()).collect();
    let is_routed = |endpoint: &Endpoint| endpoint.node.is_none() && cluster.contains(*endpoint.address.ip());
    let is_plain = |port: &PortSpec| {
        spec.session_affinity == SessionAffinity::None
            && port.app_protocol.is_none()
            && port.endpoints.iter().all(is_routed)
    };
    let routed = |port: &PortSpec| {
        let in_state = |state| port.endpoints.iter().filter(move |e| e.state == state).map(|e| e.address);
        RoutedPort {
            is_translated: is_plain(port) && !is_handled,
            protocol: port.protocol.into(),
            address: SocketAddrV4::new(spec.virtual_ip, port.port),
            ready: in_state(EndpointState::Ready).collect(),
            terminating: in_state(EndpointState::Draining).filter(|address| serving.contains(address.ip())).collect(),
        }
    };
    spec.ports.iter().map(routed).collect()
}

/// Returns whether a key belongs to one of the Services that [`host_ports`] returns.
pub(crate) fn is_host_port(key: &ServiceKey) -> bool {
    key.name.starts_with('/')
}

/// Returns each `hostPort` of a container pod as a Service of its own. Their names start with a slash.
/// `takes_all` is false where a listener on all addresses would take the port from the virtual IPs.
pub(crate) fn host_ports(
    pod: &Pod,
    address: Ipv4Addr,
    takes_all: bool,
    cluster: ClusterCidr,
) -> impl Iterator<Item = (ServiceSpec, Exposure)> {
    pod.host_ports().filter(move |_| cluster.contains(address)).filter_map(move |(port, number)| {
        let number = u16::try_from(number).ok()?;
        let all = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let host = if port.host_ip.is_empty() { all } else { port.host_ip.parse().ok()? };
        let address = SocketAddrV4::new(address, port.container_port.try_into().ok()?);
        let hosts = match host == all && !takes_all {
            true => pod.status.host_ip.parse().into_iter().chain([IpAddr::V4(Ipv4Addr::LOCALHOST)]).collect(),
            false => BTreeSet::from([host]),
        };
        let spec = PortSpec {
            name: port.name.as_str().into(),
            protocol: transport(port.protocol)?,
            port: number,
            node_port: hosts.contains(&all).then_some(number),
            app_protocol: None,
            endpoints: vec![Endpoint {
                pod: pod.metadata.uid.as_str().into(),
                address,
                node: None,
                state: EndpointState::Ready,
            }],
        };
        let name = format!("/{}/{host}/{number}/{}", pod.metadata.name, port.protocol);
        let key = ServiceKey::new(pod.metadata.namespace.as_str(), name);
        let virtual_ip = ServiceSpec::NO_ADDRESS;
        let hosts = hosts.into_iter().map(|host| (host, Claim::HostPort)).collect();
        let created = pod.metadata.creation_timestamp;
        let exposure = Exposure { listens_on_virtual_ip: false, hosts, created, ..Exposure::default() };
        Some((ServiceSpec { key, virtual_ip, ports: vec![spec], session_affinity: SessionAffinity::None }, exposure))
    })
}

/// Returns the number of ready endpoints on this host.
pub(crate) fn local_endpoints(slices: &[&Arc<EndpointSlice>], local: &LocalNodeNames) -> usize {
    let all = slices.iter().flat_map(|slice| &slice.endpoints);
    let ready = all.filter(|endpoint| local.has(endpoint) && endpoint.conditions.ready.unwrap_or(true));
    ready.map(|endpoint| &endpoint.addresses).collect::<BTreeSet<_>>().len()
}

/// Returns the ports of a Service, each with the endpoints of its name in the slices. Past the limit of endpoints, the
/// ready ones are the last to be left out.
pub(crate) fn port_specs(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    local: &LocalNodeNames,
    is_local: bool,
) -> Vec<PortSpec> {
    let mut specs: Vec<PortSpec> = service.spec.ports.iter().filter_map(port_spec).collect();
    let positions: BTreeMap<(Arc<str>, Transport), usize> =
        specs.iter().enumerate().map(|(position, spec)| ((spec.name.clone(), spec.protocol), position)).collect();
    let targets: Vec<BTreeMap<usize, u16>> = slices.iter().map(|slice| target_ports(slice, &positions)).collect();
    let mut served = served_endpoints(slices, local, is_local);
    let limit = endpoint_limit(specs.len());
    if served.len() > limit {
        served.sort_by_key(|(_, endpoint)| endpoint.state != EndpointState::Ready);
        served.truncate(limit);
    }
    for (slice, endpoint) in served {
        for (&position, &target) in &targets[slice] {
            let address = SocketAddrV4::new(*endpoint.address.ip(), target);
            specs[position].endpoints.push(Endpoint { address, ..endpoint.clone() });
        }
    }
    specs
}

/// Returns the numbers that a slice has for the ports of its Service, by their positions.
fn target_ports(slice: &EndpointSlice, positions: &BTreeMap<(Arc<str>, Transport), usize>) -> BTreeMap<usize, u16> {
    let mut targets = BTreeMap::new();
    for port in &slice.ports {
        if let Some(protocol) = transport(port.protocol)
            && let Some(position) =
                positions.get(&(Arc::<str>::from(port.name.as_deref().unwrap_or_default()), protocol))
            && let Some(Ok(number)) = port.port.map(u16::try_from)
        {
            targets.entry(*position).or_insert(number);
        }
    }
    targets
}

/// Returns the endpoints that get or finish connections, each with the position of its slice. They have no port yet.
fn served_endpoints(slices: &[&Arc<EndpointSlice>], local: &LocalNodeNames, is_local: bool) -> Vec<(usize, Endpoint)> {
    let mut served = Vec::new();
    for (position, slice) in slices.iter().enumerate() {
        let listed = slice.endpoints.iter().filter(|listed| !is_local || local.has(listed));
        served.extend(listed.filter_map(|listed| Some((position, endpoint(listed, 0, local)?))));
    }
    served
}

/// Returns the number of ports by which the endpoints of a Service are limited. Those of a headless Service have DNS
/// records for the ports of their slices.
pub(crate) fn width(service: &Service, slices: &[&Arc<EndpointSlice>]) -> usize {
    let widest = slices.iter().map(|slice| slice.ports.len()).max().unwrap_or(0);
    if service.is_headless() { widest.max(service.spec.ports.len()) } else { service.spec.ports.len() }
}

fn affinity_timeout(service: &Service) -> u32 {
    let config = service.spec.session_affinity_config.as_ref().and_then(|c| c.client_ip.as_ref());
    config.and_then(|c| c.timeout_seconds).and_then(|s| u32::try_from(s).ok()).unwrap_or(AFFINITY_TIMEOUT)
}

/// Returns the protocol for the proxy, or `None` if the proxy does not support it.
pub(crate) fn transport(protocol: Protocol) -> Option<Transport> {
    match protocol {
        Protocol::Tcp => Some(Transport::Tcp),
        Protocol::Udp => Some(Transport::Udp),
        Protocol::Sctp => None,
    }
}

/// Returns a port without its endpoints. SCTP is rejected by validation.
fn port_spec(port: &ServicePort) -> Option<PortSpec> {
    let protocol = transport(port.protocol)?;
    let http = matches!(port.app_protocol.as_deref(), Some("http" | "HTTP" | "kubernetes.io/ws"));
    Some(PortSpec {
        name: port.name.as_str().into(),
        protocol,
        port: u16::try_from(port.port).ok()?,
        node_port: u16::try_from(port.node_port).ok().filter(|port| *port > 0),
        app_protocol: http.then_some(AppProtocol::Http),
        endpoints: Vec::new(),
    })
}

/// Ready endpoints accept connections, terminating ones finish theirs, and all others are omitted.
pub(crate) fn endpoint(endpoint: &steersman_domain::Endpoint, port: u16, local: &LocalNodeNames) -> Option<Endpoint> {
    let ip: Ipv4Addr = endpoint.addresses.first()?.parse().ok()?;
    let state = match (endpoint.conditions.ready.unwrap_or(true), endpoint.conditions.terminating) {
        (true, _) => EndpointState::Ready,
        (false, Some(true)) => EndpointState::Draining,
        (false, _) => return None,
    };
    let uid = endpoint.target_ref.as_ref().map_or_else(|| Uid::from(endpoint.addresses[0].as_str()), |r| r.uid.clone());
    // An endpoint without a node counts as local, since slices can be written by hand.
    let node = endpoint.node_name.as_deref().filter(|node| !local.reaches(node, ip)).map(Arc::from);
    Some(Endpoint { pod: PodUid::from(uid.as_str()), address: SocketAddrV4::new(ip, port), node, state })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn decode<T: for<'de> serde::Deserialize<'de>>(value: serde_json::Value) -> T {
        serde_json::from_value(value).expect("an object")
    }

    #[test]
    fn ready_endpoints_of_the_named_port_are_taken() {
        let service: Service = decode(json!({"spec": {"clusterIP": "127.64.0.5", "sessionAffinity": "ClientIP",
            "ports": [{"name": "web", "port": 80, "appProtocol": "http"}, {"name": "dns", "port": 53, "protocol": "UDP"}]}}));
        let slice: EndpointSlice = decode(
            json!({"ports": [{"name": "web", "port": 8080, "protocol": "TCP"}], "endpoints": [
            {"addresses": ["127.72.0.2"], "conditions": {"ready": true}, "targetRef": {"uid": "a"}, "nodeName": "here"},
            {"addresses": ["127.72.0.3"], "conditions": {"ready": false, "terminating": true}, "targetRef": {"uid": "b"},
             "nodeName": "there"},
            {"addresses": ["127.72.0.4"], "conditions": {"ready": false}, "targetRef": {"uid": "c"}}]}),
        );
        let key = ServiceKey::new("default", "web");
        let spec = service_spec(&key, &service, &[&Arc::new(slice)], &LocalNodeNames(vec!["here".into()], None))
            .expect("has an address");
        assert_eq!(spec.session_affinity, SessionAffinity::ClientIp { timeout_s: AFFINITY_TIMEOUT });
        let states: Vec<_> =
            spec.ports[0].endpoints.iter().map(|e| (e.address.to_string(), e.state, e.node.as_deref())).collect();
        let expected = [
            ("127.72.0.2:8080".to_owned(), EndpointState::Ready, None),
            ("127.72.0.3:8080".to_owned(), EndpointState::Draining, Some("there")),
        ];
        assert_eq!(states, expected);
        assert!(spec.ports[1].endpoints.is_empty() && spec.ports[0].app_protocol == Some(AppProtocol::Http));
    }

    #[test]
    fn many_ports_get_a_share_of_the_endpoints_and_the_ready_ones_first() {
        let endpoints = (0..1000_u32).map(|index| {
            let conditions = json!({"ready": index >= 500, "terminating": index < 500});
            json!({"addresses": [Ipv4Addr::from(0x0a00_0000 + index)], "conditions": conditions})
        });
        let endpoints: Vec<_> = endpoints.collect();
        for (count, expected) in [(16, (1000, 500)), (100, (200, 200))] {
            let ports: Vec<_> =
                (1..=count).map(|port| json!({"name": format!("p{port}"), "port": port, "protocol": "TCP"})).collect();
            let service: Service = decode(json!({"spec": {"ports": ports}}));
            let slice: Arc<EndpointSlice> = decode(json!({"ports": ports, "endpoints": endpoints}));
            let specs = port_specs(&service, &[&slice], &LocalNodeNames(Vec::new(), None), false);
            assert_eq!(specs.len(), count);
            for port in specs {
                let ready = port.endpoints.iter().filter(|endpoint| endpoint.state == EndpointState::Ready);
                assert_eq!((port.endpoints.len(), ready.count()), expected);
            }
        }
    }

    #[test]
    fn a_headless_service_is_not_proxied() {
        let service: Service = decode(json!({"spec": {"clusterIP": "None"}}));
        assert_eq!(service_spec(&ServiceKey::new("a", "b"), &service, &[], &LocalNodeNames(Vec::new(), None)), None);
    }
}
