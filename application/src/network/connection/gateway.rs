//! The paths of a request behind its rule: into the gateway of each node, and from there to each pod.

use super::path::{Paths, Peer};
use super::reachability::{Attempt, MAX_ENDPOINTS, Reachability};
use super::{Finding, peer_of, usable};
use crate::gateway::visit::{Visit, VisitResult};
use crate::gateway::{NO_GATEWAY, SERVICE_LABEL, ServiceRef};
use crate::network::attachment::{Attachment, is_simulated};
use crate::network::node_addresses::{external_address, internal_address};
use crate::network::policy::Policies;
use crate::network::trial::Trial;
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use steersman_domain::{Endpoint, Node, Protocol, Service, Str};

/// The most nodes whose paths are examined. Each is asked for its trials, and anyone who may read a route can ask.
const MAX_NODES: usize = 20;

/// The listener and the backends that a request passes.
#[derive(Debug, Default)]
pub struct Passage {
    /// The addresses of the hosts that serve the listener.
    pub(crate) hosts: Vec<Ipv4Addr>,
    /// The port in the URL.
    pub(crate) port: u16,
    /// The places at which a host may listen for that port, the most likely first. 0.0.0.0 stands for its address.
    pub(crate) listeners: Vec<SocketAddrV4>,
    pub(crate) backends: BTreeSet<ServiceRef>,
    /// True if the request fails before it takes any path, so that trials would tell nothing.
    pub(crate) has_failed: bool,
    /// The request to send to a pod, if that is allowed.
    pub(crate) page: Option<Page>,
}

/// A page of an Ingress. The fields are those of a [`Visit`].
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) host: Str,
    pub(crate) path: Str,
    pub(crate) is_secure: bool,
    pub(crate) entry: String,
}

/// An endpoint of a backend.
struct Target<'a> {
    service: &'a ServiceRef,
    endpoint: &'a Endpoint,
    port: u16,
}

/// Returns the endpoints of some backends. The first endpoints of each backend on each node come first, since the
/// paths to the further ones there are the least likely to differ.
fn targets<'a>(snapshot: &'a Snapshot, backends: impl IntoIterator<Item = &'a ServiceRef>) -> Vec<Target<'a>> {
    let mut ranked = Vec::new();
    for backend in backends {
        let Some(service) = snapshot.get::<Service>(&backend.namespace, &backend.name) else { continue };
        let mut counts = BTreeMap::<_, usize>::new();
        for (endpoint, port) in usable(snapshot, service, Protocol::Tcp, backend.port, |_| true).unwrap_or_default() {
            let count = counts.entry(&endpoint.node_name).or_default();
            *count += 1;
            ranked.push((*count, Target { service: backend, endpoint, port }));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, target)| target).collect()
}

/// Returns the nodes that run a gateway.
fn gateway_nodes(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    let nodes = snapshot.all::<Node>().map(|node| &**node);
    nodes.filter(|node| node.is_ready() && !is_simulated(node) && !node.metadata.labels.contains_key(NO_GATEWAY))
}

/// Returns the first denial by a NetworkPolicy on the paths from the gateways to a backend.
///
/// The snapshot needs what [`Passage::reachability`] needs.
pub fn denied_to_gateway(snapshot: &Snapshot, policies: &Policies, backend: &ServiceRef) -> Option<Finding> {
    let targets = targets(snapshot, [backend]);
    for node in gateway_nodes(snapshot).take(MAX_NODES) {
        let paths = Paths { snapshot, policies, source: Peer::gateway(node), protocol: Protocol::Tcp };
        for target in targets.iter().take(MAX_ENDPOINTS) {
            let Ok(peer) = peer_of(snapshot, target.endpoint) else { continue };
            let finding = paths.filtered(&peer, target.port);
            if finding.reason == "IngressDenied" {
                return Some(finding);
            }
        }
    }
    None
}

impl Passage {
    /// Returns the namespaces of the backends.
    pub fn namespaces(&self) -> BTreeSet<&Str> {
        self.backends.iter().map(|backend| &backend.namespace).collect()
    }

    /// Derives which paths are closed, and plans the trials of the others.
    ///
    /// The snapshot needs the nodes, the runtime classes and the namespaces. Of the backends' namespaces, it needs the
    /// pods, NetworkPolicies, Services and EndpointSlices.
    pub fn reachability(&self, snapshot: &Snapshot) -> Reachability {
        let mut reachability = Reachability::default();
        let mut nodes: Vec<(&Node, Ipv4Addr)> =
            gateway_nodes(snapshot).filter_map(|node| Some((node, self.address_of(node)?))).collect();
        let mut targets = targets(snapshot, &self.backends);
        if nodes.is_empty() {
            reachability.untried.push("all paths: no ready node that runs real pods serves the listener".into());
        } else if nodes.len() > MAX_NODES {
            reachability
                .untried
                .push(format!("the paths from {} more nodes, which were not analyzed either", nodes.len() - MAX_NODES));
        }
        if targets.len() > MAX_ENDPOINTS {
            let further = targets.len() - MAX_ENDPOINTS;
            reachability.untried.push(format!("the paths to {further} more endpoints, which were not analyzed either"));
        }
        nodes.truncate(MAX_NODES);
        targets.truncate(MAX_ENDPOINTS);
        let policies = Policies::resolved(snapshot);
        for (node, address) in nodes {
            let paths = Paths { snapshot, policies: &policies, source: Peer::gateway(node), protocol: Protocol::Tcp };
            if !self.has_failed {
                reachability.plan(&node.metadata.name, &paths.source.name, self.attempt_at(address));
                if let Some(external) = external_address(node) {
                    reachability
                        .untried
                        .push(format!("the path from {external} through the NAT of node {}", node.metadata.name));
                }
            }
            for target in &targets {
                self.follow(&paths, &node.metadata.name, target, &mut reachability);
            }
        }
        reachability
    }

    /// Returns a request for the page to one of its pods, and the node that has to send it. The snapshot needs what
    /// [`Self::reachability`] needs.
    pub fn visit(&self, snapshot: &Snapshot) -> Option<(Str, Visit)> {
        let page = if self.has_failed { None } else { self.page.as_ref() }?;
        targets(snapshot, &self.backends).into_iter().take(MAX_ENDPOINTS).find_map(|target| {
            let peer = peer_of(snapshot, target.endpoint).ok()?;
            let pod = peer.pod?;
            // The author of an EndpointSlice must not be able to aim the request at someone else's pod.
            if peer.attachment == Attachment::Simulated || pod.metadata.namespace != target.service.namespace {
                return None;
            }
            let visit = Visit {
                host: page.host.clone(),
                path: page.path.clone(),
                is_secure: page.is_secure,
                entries: vec![page.entry.clone()],
                service: target.service.clone(),
                pod: pod.metadata.uid.clone(),
                address: SocketAddrV4::new(pod.status.pod_ip.parse().ok()?, target.port),
            };
            Some((pod.spec.node_name.clone(), visit))
        })
    }

    /// Returns the failed step, if the result of [`Self::visit`] is a redirect that visitors cannot follow.
    pub fn judge(result: &VisitResult) -> Option<Finding> {
        let origin = result.internal_redirect.as_ref()?;
        let message = format!(
            "the application redirects to {origin}, which visitors cannot reach: check the setting that tells it its \
             public URL"
        );
        Some(Finding::stop("InternalRedirect", message))
    }

    /// Returns the address on which a node listens, if it serves the listener.
    fn address_of(&self, node: &Node) -> Option<Ipv4Addr> {
        let mut addresses = node.status.addresses.iter().filter_map(|address| address.address.parse().ok());
        let served: Ipv4Addr = addresses.find(|address| self.hosts.contains(address))?;
        match internal_address(node) {
            Some(IpAddr::V4(internal)) if external_address(node) == Some(IpAddr::V4(served)) => Some(internal),
            Some(_) | None => Some(served),
        }
    }

    fn attempt_at(&self, host: Ipv4Addr) -> Attempt {
        let mut addresses = self.listeners.clone();
        for address in addresses.iter_mut().filter(|address| address.ip().is_unspecified()) {
            address.set_ip(host);
        }
        Attempt::new(Trial::ToListener(addresses), "its listener".into()).expected_at(self.port)
    }

    /// Examines the path from the gateway of one node to one endpoint.
    fn follow(&self, paths: &Paths<'_>, node: &Str, target: &Target<'_>, reachability: &mut Reachability) {
        let address = target.endpoint.addresses.first().cloned().unwrap_or_default();
        let peer = peer_of(paths.snapshot, target.endpoint).ok();
        // The author of an EndpointSlice chooses its addresses, and must not learn from trials what listens elsewhere.
        let pod = peer.as_ref().and_then(|peer| peer.pod).filter(|pod| pod.status.pod_ip == address);
        let (Some(peer), Some(pod)) = (&peer, pod) else {
            return note_once(
                reachability,
                format!("the paths to {address}: that address does not belong to a pod in the backend's namespace"),
            );
        };
        let mut finding = paths.filtered(peer, target.port);
        if !finding.works {
            if finding.reason == "IngressDenied" {
                let peer = format!("podSelector: {{matchLabels: {{{SERVICE_LABEL}: \"true\"}}}}");
                finding.message.push_str(&format!("; a rule with the peer `{peer}` would allow it"));
            }
            reachability.derived.push(finding);
        } else if peer.attachment == Attachment::Simulated {
            note_once(reachability, format!("the paths to {}: that pod is simulated", peer.name));
        } else if !self.has_failed {
            // A proxy knows an endpoint without a reference by its address.
            let known_as = target.endpoint.target_ref.as_ref().map_or(pod.status.pod_ip.as_str(), |to| to.uid.as_str());
            let trial = Trial::FromGateway { service: target.service.clone(), pod: known_as.into() };
            let attempt = Attempt::to_endpoint(trial, peer, target.port, paths.shares_host(peer));
            reachability.plan(node, &paths.source.name, attempt);
        }
    }
}

/// Notes an untried path, unless the path from an earlier node had the same reason.
fn note_once(reachability: &mut Reachability, note: String) {
    if !reachability.untried.contains(&note) {
        reachability.untried.push(note);
    }
}
