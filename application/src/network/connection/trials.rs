//! Plans the trials of a pod's connection. A path that the objects show to be closed is not tried.

use super::Destination;
use super::path::{Paths, Peer};
use super::reachability::{Attempt, MAX_ENDPOINTS, Reachability};
use crate::network::attachment::Attachment;
use crate::network::trial::Trial;
use std::net::SocketAddrV4;
use steersman_domain::container_network::is_private_to_host;
use steersman_domain::{Protocol, Service};

/// The port of a Service with a cluster IP, which stands before the destinations.
pub(super) struct Frontend {
    name: String,
    address: SocketAddrV4,
}

impl Frontend {
    pub(super) fn of(service: &Service, port: u16) -> Option<Frontend> {
        let name = format!("service {}/{} on port {port}", service.metadata.namespace, service.metadata.name);
        Some(Frontend { name, address: SocketAddrV4::new(service.spec.cluster_ip.parse().ok()?, port) })
    }
}

pub(super) fn plan(
    paths: &Paths<'_>,
    frontend: Option<Frontend>,
    destinations: &[Destination<'_>],
    reachability: &mut Reachability,
) {
    let source = &paths.source;
    let open: Vec<&Destination<'_>> = destinations.iter().filter(|destination| destination.finding.works).collect();
    let Some(pod) = source.pod else { return };
    if open.is_empty() {
        return;
    }
    if paths.protocol != Protocol::Tcp {
        return reachability.untried.push("all paths: only TCP connections can be tested without sending data".into());
    }
    if source.attachment == Attachment::Simulated {
        return reachability.untried.push(format!("all paths: {} is simulated", source.name));
    }
    let node = &pod.spec.node_name;
    let has_front = frontend.is_some();
    // A Service chooses any of its endpoints, so its trial would fail by chance if some are closed.
    if let Some(Frontend { name, address }) = frontend
        && open.len() == destinations.len()
    {
        reachability.plan(node, &source.name, Attempt::new(trial(source, address), name));
        // A router lets a connection to a Service succeed only if an endpoint has accepted it.
        let is_conclusive = source.attachment == Attachment::Container && source.is_routed();
        // The DNS and the gateway are what accepts the connections to their Services.
        if let [only] = open[..]
            && (only.peer.is_built_in || (is_conclusive && only.peer.pod.is_none()))
        {
            return;
        }
    }
    for Destination { peer, port, .. } in open.iter().take(MAX_ENDPOINTS).copied() {
        if peer.attachment == Attachment::Simulated {
            reachability.untried.push(format!("the path to {}: that pod is simulated", peer.name));
        } else if has_front && !has_route_like_a_service(paths, peer) {
            reachability
                .untried
                .push(format!("the path from the Service to {}: the client cannot reach that pod directly", peer.name));
        } else {
            let trial = trial(source, SocketAddrV4::new(peer.own_address, *port));
            reachability.plan(node, &source.name, Attempt::to_endpoint(trial, peer, *port, paths.shares_host(peer)));
        }
    }
    if open.len() > MAX_ENDPOINTS {
        reachability.untried.push(format!("the paths to {} more endpoints", open.len() - MAX_ENDPOINTS));
    }
}

fn trial(source: &Peer<'_>, to: SocketAddrV4) -> Trial {
    if source.attachment == Attachment::Container {
        Trial::FromContainer { pod: source.own_address, to }
    } else {
        Trial::FromHost(to)
    }
}

/// Returns whether a connection to the address of an endpoint takes the path that its Service takes.
fn has_route_like_a_service(paths: &Paths<'_>, to: &Peer<'_>) -> bool {
    let from = &paths.source;
    match (from.attachment, to.attachment) {
        (Attachment::Container, Attachment::Container) => paths.shares_host(to) || (from.is_routed() && to.is_routed()),
        // A host has a route to containers only as root.
        (_, Attachment::Container) => false,
        // In a container, that address is its own loopback.
        (Attachment::Container, _) if is_private_to_host(to.own_address) => false,
        _ => paths.shares_host(to),
    }
}
