//! Conversion of a Service and its EndpointSlices to the proxy's data types.

use super::LocalNodeNames;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use steersman_application::gateway::{BROWSER_PORT, SERVICE_LABEL};
use steersman_domain::container_network::{ClusterCidr, NODE_LOOPBACK};
use steersman_domain::{EndpointPort, EndpointSlice, Node, Pod, Protocol, Service, ServicePort, Str, Uid};
use steersman_network::proxy::{
    AppProtocol, Endpoint, EndpointState, Exposure, PodUid, PortSpec, Protocol as Transport, ServiceKey, ServiceSpec,
    SessionAffinity,
};
use steersman_network::router::RoutedPort;
use tokio::net::TcpSocket;

/// Default timeout of session affinity in seconds, as in Kubernetes.
const AFFINITY_TIMEOUT: u32 = 10_800;

/// Returns the proxy configuration of a Service, or `None` if it has no virtual address.
pub(super) fn service_spec(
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
pub(super) fn headless_spec(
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

/// Returns the addresses of a Service besides its cluster IP, and what their clients reach.
pub(super) fn exposure(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    nodes: &BTreeMap<Str, Arc<Node>>,
    local: &LocalNodeNames,
) -> Exposure {
    let balanced = if service.is_balanced_by_hosts() { service.ingress_addresses() } else { Vec::new() };
    let external = service.spec.external_ips().into_iter().filter_map(|ip| ip.parse().ok());
    let own = || local.0.iter().filter_map(|name| nodes.get(name)).flat_map(|node| &node.status.addresses);
    let is_own = |ip: &Ipv4Addr| own().any(|own| own.kind == "InternalIP" && own.address.parse() == Ok(*ip));
    let (mut hosts, routed): (Vec<_>, _) =
        balanced.into_iter().chain(external).collect::<BTreeSet<_>>().into_iter().partition(is_own);
    let is_handled = service.metadata.labels.contains_key(SERVICE_LABEL);
    // Names below `localhost` lead there.
    let is_web = is_handled && service.spec.ports.iter().all(|port| matches!(port.port, 80 | 443));
    if hosts.contains(&NODE_LOOPBACK) || is_web && !hosts.is_empty() && !hosts.contains(&Ipv4Addr::LOCALHOST) {
        hosts.push(Ipv4Addr::LOCALHOST);
    }
    let mut aliases = Vec::new();
    if is_web && !hosts.is_empty() && lacks_privilege_for_http() {
        aliases.push((80, SocketAddrV4::new(Ipv4Addr::LOCALHOST, BROWSER_PORT)));
    }
    // Such a pod cannot start while the proxy has its port, so it need not be ready.
    let on_host = slices.iter().filter(|slice| {
        let addresses = slice.endpoints.iter().filter(|endpoint| local.has(endpoint)).flat_map(|it| &it.addresses);
        addresses.filter_map(|address| address.parse().ok()).any(|address| is_own(&address))
    });
    let port = |port: &EndpointPort| Some((transport(port.protocol)?, port.port?.try_into().ok()?));
    let left_to_pods = on_host.flat_map(|slice| &slice.ports).filter_map(port).collect();
    let serves = |it: &&steersman_domain::Endpoint| {
        it.conditions.terminating == Some(true)
            && (it.conditions.serving != Some(false) || it.conditions.ready == Some(true))
    };
    let terminating = slices.iter().flat_map(|slice| &slice.endpoints).filter(serves);
    let last_resort = terminating.filter_map(|found| Some(endpoint(found, 1, local)?.pod)).collect();
    let differs = service.is_local_externally() != service.is_local_internally();
    Exposure {
        is_handled,
        hosts,
        aliases,
        routed,
        left_to_pods,
        last_resort,
        clients: service.admitted_clients(),
        outside: differs.then(|| port_specs(service, slices, local, service.is_local_externally())),
        ..Exposure::default()
    }
}

/// Returns whether this process may not bind port 80. The socket of the test never listens, so it disturbs no other.
fn lacks_privilege_for_http() -> bool {
    let bound = TcpSocket::new_v4().and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 80).into())
    });
    bound.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

/// Returns the ports for the router. Its kernel can serve those of routed containers, without needs that only the proxy meets.
pub(super) fn routed_ports(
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

/// Returns each `hostPort` of a container pod as a Service of its own. Their names start with a slash.
/// `takes_all` is false where a listener on all addresses would take the port from the virtual IPs.
pub(super) fn host_ports(
    pod: &Pod,
    address: Ipv4Addr,
    takes_all: bool,
    cluster: ClusterCidr,
) -> impl Iterator<Item = (ServiceSpec, Exposure)> {
    pod.host_ports().filter(move |_| cluster.contains(address)).filter_map(move |(port, number)| {
        let number = u16::try_from(number).ok()?;
        let host = if port.host_ip.is_empty() { Ipv4Addr::UNSPECIFIED } else { port.host_ip.parse().ok()? };
        let address = SocketAddrV4::new(address, port.container_port.try_into().ok()?);
        let hosts = match host.is_unspecified() && !takes_all {
            true => pod.status.host_ip.parse().into_iter().chain([Ipv4Addr::LOCALHOST]).collect(),
            false => BTreeSet::from([host]),
        };
        let spec = PortSpec {
            name: port.name.as_str().into(),
            protocol: transport(port.protocol)?,
            port: number,
            node_port: hosts.contains(&Ipv4Addr::UNSPECIFIED).then_some(number),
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
        let exposure = Exposure { listens_on_virtual_ip: false, hosts: Vec::from_iter(hosts), ..Exposure::default() };
        Some((ServiceSpec { key, virtual_ip, ports: vec![spec], session_affinity: SessionAffinity::None }, exposure))
    })
}

/// Returns the number of ready endpoints on this host.
pub(super) fn local_endpoints(slices: &[&Arc<EndpointSlice>], local: &LocalNodeNames) -> usize {
    let all = slices.iter().flat_map(|slice| &slice.endpoints);
    let ready = all.filter(|endpoint| local.has(endpoint) && endpoint.conditions.ready.unwrap_or(true));
    ready.map(|endpoint| &endpoint.addresses).collect::<BTreeSet<_>>().len()
}

fn port_specs(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    local: &LocalNodeNames,
    is_local: bool,
) -> Vec<PortSpec> {
    service.spec.ports.iter().filter_map(|port| port_spec(port, slices, local, is_local)).collect()
}

fn affinity_timeout(service: &Service) -> u32 {
    let config = service.spec.session_affinity_config.as_ref().and_then(|c| c.client_ip.as_ref());
    config.and_then(|c| c.timeout_seconds).and_then(|s| u32::try_from(s).ok()).unwrap_or(AFFINITY_TIMEOUT)
}

/// Returns the protocol for the proxy, or `None` if the proxy does not support it.
pub(super) fn transport(protocol: Protocol) -> Option<Transport> {
    match protocol {
        Protocol::Tcp => Some(Transport::Tcp),
        Protocol::Udp => Some(Transport::Udp),
        Protocol::Sctp => None,
    }
}

/// Returns one port with the endpoints of that port name in the slices. SCTP is rejected by
/// validation.
fn port_spec(
    port: &ServicePort,
    slices: &[&Arc<EndpointSlice>],
    local: &LocalNodeNames,
    is_local: bool,
) -> Option<PortSpec> {
    let protocol = transport(port.protocol)?;
    let mut endpoints = Vec::new();
    for slice in slices {
        let named =
            |p: &&EndpointPort| p.name.as_deref().unwrap_or_default() == port.name && p.protocol == port.protocol;
        let Some(target) = slice.ports.iter().find(named).and_then(|p| p.port) else { continue };
        let Ok(target) = u16::try_from(target) else { continue };
        endpoints.extend(
            slice.endpoints.iter().filter(|e| !is_local || local.has(e)).filter_map(|e| endpoint(e, target, local)),
        );
    }
    let http = matches!(port.app_protocol.as_deref(), Some("http" | "HTTP" | "kubernetes.io/ws"));
    Some(PortSpec {
        name: port.name.as_str().into(),
        protocol,
        port: u16::try_from(port.port).ok()?,
        node_port: u16::try_from(port.node_port).ok().filter(|port| *port > 0),
        app_protocol: http.then_some(AppProtocol::Http),
        endpoints,
    })
}

/// Ready endpoints accept connections, terminating ones finish theirs, and all others are omitted.
pub(super) fn endpoint(endpoint: &steersman_domain::Endpoint, port: u16, local: &LocalNodeNames) -> Option<Endpoint> {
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
    fn a_headless_service_is_not_proxied() {
        let service: Service = decode(json!({"spec": {"clusterIP": "None"}}));
        assert_eq!(service_spec(&ServiceKey::new("a", "b"), &service, &[], &LocalNodeNames(Vec::new(), None)), None);
    }
}
