//! Explains whether a pod or the gateway can connect to a pod. It derives that from the objects, and plans the
//! trials that confirm it.

mod gateway;
mod path;
mod reachability;
#[cfg(test)]
mod tests;
mod trials;

use super::policy::Policies;
use crate::gateway::{SERVICE_LABEL, ServiceRef};
use crate::snapshot::Snapshot;
pub(crate) use gateway::Page;
pub use gateway::{Passage, denied_to_gateway};
use path::{Paths, Peer};
pub use reachability::Reachability;
use serde::Serialize;
use steersman_domain::network_policy::CLUSTER_DNS;
use steersman_domain::{DNS_SERVICE, Endpoint, EndpointSlice, Key, Kind, Pod, Protocol, Service, Str};

/// A connection to explain.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The client, a pod.
    pub from: Key,
    /// A pod or a Service.
    pub to: Key,
    /// The protocol.
    pub protocol: Protocol,
    /// The port of `to`.
    pub port: u16,
}

/// The result for one endpoint, or an obstacle before any is chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// True if nothing stops the connection.
    pub works: bool,
    /// The cause in CamelCase, such as `IngressDenied`.
    pub reason: &'static str,
    /// The NetworkPolicies that decide, as `namespace/name`.
    pub policies: Vec<String>,
    /// The explanation.
    pub message: String,
}

impl Finding {
    fn stop(reason: &'static str, message: String) -> Self {
        Finding { works: false, reason, policies: Vec::new(), message }
    }
}

/// The place to which a connection may lead.
struct Destination<'a> {
    peer: Peer<'a>,
    port: u16,
    finding: Finding,
}

/// Returns at least one finding. Nothing in the objects stops the connection if all of them work.
///
/// The snapshot needs the nodes, the runtime classes, and the namespaces of both ends with their pods,
/// NetworkPolicies, Services and EndpointSlices.
pub fn explain(snapshot: &Snapshot, connection: &Connection) -> Vec<Finding> {
    reachability_of(snapshot, connection).derived
}

/// Returns the findings of [`explain`], with the trials of the paths that they leave open.
pub fn reachability_of(snapshot: &Snapshot, connection: &Connection) -> Reachability {
    let mut reachability = Reachability::default();
    if let Err(obstacle) = follow(snapshot, connection, &mut reachability) {
        reachability.derived.push(obstacle);
    }
    reachability
}

fn follow(snapshot: &Snapshot, connection: &Connection, reachability: &mut Reachability) -> Result<(), Finding> {
    let Connection { from, to, protocol, port } = connection;
    let source = Peer::pod(snapshot, from)?;
    let policies = Policies::resolved(snapshot);
    let paths = Paths { snapshot, policies: &policies, source, protocol: *protocol };
    if to.kind == Kind::Pod {
        let peer = Peer::pod(snapshot, to)?;
        let destination = Destination { finding: paths.direct(&peer, *port), peer, port: *port };
        reachability.derived.push(destination.finding.clone());
        trials::plan(&paths, None, &[destination], reachability);
        return Ok(());
    }
    let missing = || Finding::stop("NotFound", format!("service {}/{} does not exist", to.namespace, to.name));
    let service = snapshot.get::<Service>(&to.namespace, &to.name).ok_or_else(missing)?;
    let mut destinations = Vec::new();
    for destination in through_service(&paths, service, *port)? {
        match destination {
            Ok(destination) => {
                reachability.derived.push(destination.finding.clone());
                destinations.push(destination);
            }
            Err(obstacle) => reachability.derived.push(obstacle),
        }
    }
    trials::plan(&paths, trials::Frontend::of(service, *port), &destinations, reachability);
    Ok(())
}

/// Returns each endpoint in use, or the reason why it is none.
fn through_service<'a>(
    paths: &Paths<'a>,
    service: &Service,
    port: u16,
) -> Result<Vec<Result<Destination<'a>, Finding>>, Finding> {
    let reach = |peer: Peer<'a>, port| {
        let finding = if service.is_headless() { paths.direct(&peer, port) } else { paths.filtered(&peer, port) };
        Destination { peer, port, finding }
    };
    let endpoints = match usable(paths.snapshot, service, paths.protocol, port, |node| paths.is_local(node)) {
        Err(obstacle) if obstacle.reason == "NoEndpoints" && is_built_in_dns(service) => {
            return Ok(vec![Ok(reach(Peer::dns(), CLUSTER_DNS.port()))]);
        }
        Err(obstacle) if obstacle.reason == "NoEndpoints" && service.metadata.labels.contains_key(SERVICE_LABEL) => {
            let node = paths.source.node.ok_or(obstacle)?;
            return Ok(vec![Ok(reach(Peer::gateway(node), port))]);
        }
        endpoints => endpoints?,
    };
    Ok(endpoints.into_iter().map(|(endpoint, port)| Ok(reach(peer_of(paths.snapshot, endpoint)?, port))).collect())
}

/// Returns whether each host answers for a Service with its own DNS server, which no EndpointSlice lists.
fn is_built_in_dns(service: &Service) -> bool {
    (service.metadata.namespace.as_str(), service.metadata.name.as_str()) == DNS_SERVICE
        && service.spec.selector.is_empty()
}

/// Names the endpoints to which the gateway sends the requests for a port.
pub(crate) fn ready_endpoints(snapshot: &Snapshot, to: &ServiceRef) -> Result<String, Finding> {
    const MAX_NAMES: usize = 5;
    let missing = || Finding::stop("NotFound", format!("service {}/{} does not exist", to.namespace, to.name));
    let service = snapshot.get::<Service>(&to.namespace, &to.name).ok_or_else(missing)?;
    let all = usable(snapshot, service, Protocol::Tcp, to.port, |_| true)?;
    let names: Vec<Str> = all.iter().take(MAX_NAMES).map(|(endpoint, _)| name_of(endpoint)).collect();
    Ok(match all.len().saturating_sub(MAX_NAMES) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    })
}

/// Returns the endpoints that get the connections to a port of a Service, each with its own port.
fn usable<'a>(
    snapshot: &'a Snapshot,
    service: &Service,
    protocol: Protocol,
    port: u16,
    is_local: impl Fn(&str) -> bool,
) -> Result<Vec<(&'a Endpoint, u16)>, Finding> {
    let meta = &service.metadata;
    let name = format!("service {}/{}", meta.namespace, meta.name);
    if let Some(target) = service.external_name() {
        return Err(Finding::stop("ExternalName", format!("{name} is an alias of {target}, which is not checked")));
    }
    let ports = &service.spec.ports;
    let served = ports.iter().find(|known| known.port == i32::from(port) && known.protocol == protocol);
    // The name of a headless Service resolves to its pods, so all their ports are reachable.
    let served = served.filter(|_| !service.is_headless());
    if served.is_none() && !service.is_headless() {
        let known: Vec<String> = ports.iter().map(|known| format!("{}/{}", known.port, known.protocol)).collect();
        let message = format!("{name} has no port {port}/{protocol}, only {}", known.join(", "));
        return Err(Finding::stop("PortMissing", message));
    }
    let target_port = |slice: &EndpointSlice| {
        let Some(served) = served else { return Some(port) };
        let found = slice.ports.iter().find(|known| known.name.clone().unwrap_or_default() == served.name)?;
        u16::try_from(found.port?).ok()
    };
    let slices = snapshot.slices_of(&meta.namespace, &meta.name);
    let all: Vec<(&Endpoint, Option<u16>)> =
        slices.flat_map(|slice| slice.endpoints.iter().map(|endpoint| (endpoint, target_port(slice)))).collect();
    if all.is_empty() {
        let selector: Vec<String> = service.spec.selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let why = match selector.is_empty() {
            true => "it has no selector, and no EndpointSlice provides addresses for it".to_owned(),
            false => format!("no pod with an address matches {}", selector.join(",")),
        };
        return Err(Finding::stop("NoEndpoints", format!("{name} has no endpoints: {why}")));
    }
    let mut endpoints: Vec<(&Endpoint, u16)> = all.iter().filter_map(|(one, port)| Some((*one, (*port)?))).collect();
    if endpoints.is_empty() {
        let message = format!("no endpoint of {name} exposes the targetPort that Service port {port} maps to");
        return Err(Finding::stop("PortMissing", message));
    }
    if service.is_local_internally() && !service.is_headless() {
        endpoints.retain(|(endpoint, _)| is_local(endpoint.node_name.as_deref().unwrap_or_default()));
        if endpoints.is_empty() {
            let message = format!("{name} has internalTrafficPolicy Local, and no endpoint on the client's node");
            return Err(Finding::stop("NoLocalEndpoints", message));
        }
    }
    let is_ready = |endpoint: &Endpoint| endpoint.conditions.ready != Some(false);
    let is_draining = |endpoint: &Endpoint| {
        let conditions = &endpoint.conditions;
        !service.is_headless() && conditions.terminating == Some(true) && conditions.serving != Some(false)
    };
    let has_ready = endpoints.iter().any(|(endpoint, _)| is_ready(endpoint));
    let usable = endpoints.iter().filter(|(one, _)| if has_ready { is_ready(one) } else { is_draining(one) });
    let usable: Vec<_> = usable.copied().collect();
    if usable.is_empty() {
        let names: Vec<Str> = endpoints.iter().map(|(endpoint, _)| name_of(endpoint)).collect();
        let message = format!("no endpoint of {name} is ready: {}", names.join(", "));
        return Err(Finding::stop("EndpointsNotReady", message));
    }
    Ok(usable)
}

fn name_of(endpoint: &Endpoint) -> Str {
    endpoint.target_ref.as_ref().map(|target| &target.name).or(endpoint.addresses.first()).cloned().unwrap_or_default()
}

/// Policies apply to the pod that has an address, also if the endpoint does not name it.
fn peer_of<'a>(snapshot: &'a Snapshot, endpoint: &Endpoint) -> Result<Peer<'a>, Finding> {
    let address = endpoint.addresses.first().cloned().unwrap_or_default();
    let named = endpoint.target_ref.as_ref().and_then(|target| snapshot.get::<Pod>(&target.namespace, &target.name));
    // A pod with `hostNetwork` shares its address with the other programs of its host, such as the API.
    let mut others = snapshot.all::<Pod>().filter(|pod| !pod.is_terminal() && !pod.spec.host_network());
    let pod = named.or_else(|| others.find(|pod| pod.status.pod_ip == address));
    match (pod, address.parse()) {
        (Some(pod), _) => Peer::running(snapshot, pod),
        (None, Ok(address)) => Ok(Peer::outside(address)),
        (None, Err(_)) => Err(Finding::stop("NoEndpoints", format!("the endpoint {address} is not an IPv4 address"))),
    }
}
