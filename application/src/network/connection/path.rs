//! The path from a pod to one endpoint: the route, and the policies of both ends.

use super::Finding;
use crate::network::attachment::Attachment;
use crate::network::link;
use crate::network::node_addresses::published_address;
use crate::network::pod_ranges::{assigned_range, provisional_range};
use crate::network::policy::{Policies, is_enforced_on};
use crate::snapshot::Snapshot;
use std::net::{Ipv4Addr, SocketAddrV4};
use steersman_domain::network_policy::{AddressSet, CLUSTER_DNS, End, Rule, allows};
use steersman_domain::{Key, Node, Pod, Protocol};

/// One end of a connection.
pub(super) struct Peer<'a> {
    pub(super) name: String,
    /// The address that policies see if it is the client.
    source_address: Ipv4Addr,
    /// The address at which it accepts connections.
    pub(super) own_address: Ipv4Addr,
    /// `None`: it is built in, or outside of the cluster.
    pub(super) pod: Option<&'a Pod>,
    /// True for the DNS and the gateway.
    pub(super) is_built_in: bool,
    pub(super) attachment: Attachment,
    pub(super) node: Option<&'a Node>,
}

impl<'a> Peer<'a> {
    pub(super) fn pod(snapshot: &'a Snapshot, key: &Key) -> Result<Self, Finding> {
        let missing = || Finding::stop("NotFound", format!("pod {}/{} does not exist", key.namespace, key.name));
        Peer::running(snapshot, snapshot.get::<Pod>(&key.namespace, &key.name).ok_or_else(missing)?)
    }

    pub(super) fn running(snapshot: &'a Snapshot, pod: &'a Pod) -> Result<Self, Finding> {
        let name = format!("pod {}/{}", pod.metadata.namespace, pod.metadata.name);
        let Some(own) = pod.status.pod_ip.parse().ok().filter(|_| !pod.is_terminal()) else {
            return Err(Finding::stop("NotRunning", format!("{name} is not running, so it has no address")));
        };
        let node = snapshot.get::<Node>("", &pod.spec.node_name).map(|node| &**node);
        let attachment = Attachment::of(pod, snapshot);
        let source_address = match attachment {
            Attachment::Container | Attachment::Simulated => own,
            Attachment::HostNetwork | Attachment::Loopback => {
                node.and_then(assigned_range).unwrap_or_else(|| provisional_range(&pod.spec.node_name))
            }
        };
        Ok(Peer { name, source_address, own_address: own, pod: Some(pod), is_built_in: false, attachment, node })
    }

    pub(super) fn outside(address: Ipv4Addr) -> Self {
        Peer {
            name: address.to_string(),
            source_address: address,
            own_address: address,
            pod: None,
            is_built_in: false,
            attachment: Attachment::HostNetwork,
            node: None,
        }
    }

    pub(super) fn dns() -> Self {
        Peer { name: "the cluster's DNS".into(), is_built_in: true, ..Peer::outside(*CLUSTER_DNS.ip()) }
    }

    pub(super) fn gateway(node: &'a Node) -> Self {
        let address = assigned_range(node).unwrap_or_else(|| provisional_range(&node.metadata.name));
        let name = format!("the gateway of node {}", node.metadata.name);
        Peer { name, is_built_in: true, node: Some(node), ..Peer::outside(address) }
    }

    fn is_on_host(&self) -> bool {
        matches!(self.attachment, Attachment::HostNetwork | Attachment::Loopback)
    }

    /// Simulated pods count as containers on a node that routes them.
    pub(super) fn is_routed(&self) -> bool {
        self.attachment == Attachment::Simulated || self.node.is_some_and(is_enforced_on)
    }
}

/// The connections of one client.
pub(super) struct Paths<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) policies: &'a Policies,
    pub(super) source: Peer<'a>,
    pub(super) protocol: Protocol,
}

impl Paths<'_> {
    /// Returns whether a node is on the client's host.
    pub(super) fn is_local(&self, node: &str) -> bool {
        let theirs = self.snapshot.get::<Node>("", node).and_then(|node| published_address(node));
        self.source
            .node
            .is_some_and(|own| own.metadata.name == node || theirs.is_some() && published_address(own) == theirs)
    }

    pub(super) fn shares_host(&self, peer: &Peer<'_>) -> bool {
        peer.node.is_some_and(|node| self.is_local(&node.metadata.name))
    }

    /// Explains a connection to the address of a peer.
    pub(super) fn direct(&self, to: &Peer<'_>, port: u16) -> Finding {
        let unrouted = [&self.source, to].into_iter().find(|peer| !peer.is_routed());
        let obstacle = match (to.attachment, unrouted) {
            _ if self.shares_host(to) => None,
            (Attachment::Loopback, _) => Some("it only has a loopback address".to_owned()),
            (Attachment::Container, Some(peer)) => {
                Some(format!("the PodNetwork condition on the node of {} is not True", peer.name))
            }
            (Attachment::Container | Attachment::HostNetwork | Attachment::Simulated, _) => None,
        };
        if let Some(why) = obstacle {
            return Finding::stop("NoRoute", format!("{} is on another host, and {why}: use a Service", to.name));
        }
        let mut finding = self.filtered(to, port);
        if finding.works && self.source.is_on_host() && to.attachment == Attachment::Container {
            finding.message.push_str("; the client's host has a route to containers only if its agent runs as root");
        }
        finding
    }

    /// Explains what policies and the link between the hosts do to a connection that has a route.
    pub(super) fn filtered(&self, to: &Peer<'_>, port: u16) -> Finding {
        let from = &self.source;
        let filters_ingress = match to.is_on_host() {
            true => self.shares_host(to) && !from.is_on_host(),
            false => !(self.shares_host(to) && from.is_on_host()),
        };
        let target = format!("{} on port {port}/{}", to.name, self.protocol);
        let mut finding = Finding {
            works: true,
            reason: "Allowed",
            policies: Vec::new(),
            message: format!("nothing blocks connections to {target}"),
        };
        if let Some(denial) = self.denied_namespace(to, &target) {
            return denial;
        }
        for (is_egress, peer, is_filtered) in [(true, from, !from.is_on_host()), (false, to, filters_ingress)] {
            let Some(pod) = peer.pod else { continue };
            let names = self.policies.isolating(pod, is_egress);
            let names: Vec<String> = names.map(|name| format!("{}/{name}", pod.metadata.namespace)).collect();
            if names.is_empty() {
                continue;
            }
            let direction = if is_egress { "egress" } else { "ingress" };
            let rules = format!("{direction} rule of NetworkPolicy {}", names.join(" or "));
            let is_enforced = if !is_egress && self.policies.uses_fallback(pod) {
                !from.is_on_host() && (peer.is_routed() || peer.attachment == Attachment::Container)
            } else {
                peer.is_routed()
            };
            if !is_enforced || !is_filtered {
                finding.message.push_str(&format!("; no {rules} is enforced on this path"));
                continue;
            }
            if !self.is_allowed(pod, is_egress, to, port) {
                let reason = if is_egress { "EgressDenied" } else { "IngressDenied" };
                let causes = self.causes_of_denial(pod, is_egress, to);
                let message = format!("no {rules} allows {} to reach {target}{causes}", from.name);
                return Finding { policies: names, ..Finding::stop(reason, message) };
            }
            finding.message.push_str(&format!("; an {rules} allows them"));
            finding.policies.extend(names);
        }
        if let Some(broken) = self.broken_link(to) {
            return broken;
        }
        let containers = to.pod.iter().flat_map(|pod| pod.spec.containers.iter().chain(&pod.spec.init_containers));
        let declared = containers.flat_map(|container| &container.ports);
        let declared: Vec<String> = declared.map(|port| format!("{}/{}", port.container_port, port.protocol)).collect();
        if !declared.is_empty() && !declared.contains(&format!("{port}/{}", self.protocol)) {
            finding.reason = "PortNotDeclared";
            finding.message.push_str(&format!("; but the pod declares only {}", declared.join(", ")));
        }
        finding
    }

    /// Returns a finding if a policy keeps the client from the whole namespace of a peer.
    fn denied_namespace(&self, to: &Peer<'_>, target: &str) -> Option<Finding> {
        let from = &self.source;
        if from.is_on_host() || !from.is_routed() {
            return None;
        }
        let (client, server) = from.pod.zip(to.pod)?;
        let denied = &server.metadata.namespace;
        let policy = format!("{}/{}", client.metadata.namespace, self.policies.denying(client, denied)?);
        let message = format!(
            "{} cannot reach {target}: NetworkPolicy {policy} keeps a preview out of its project's namespace, {denied}",
            from.name
        );
        Some(Finding { policies: vec![policy], ..Finding::stop("EgressDenied", message) })
    }

    /// Returns whether a connection reaches a container through a tunnel, where only fallback policies consider the
    /// client's address.
    fn is_anonymous_to(&self, to: &Peer<'_>) -> bool {
        let is_tunnelled = to.attachment == Attachment::Container && !self.source.is_routed() && !self.shares_host(to);
        is_tunnelled && !to.pod.is_some_and(|pod| self.policies.uses_fallback(pod))
    }

    /// Returns whether the rules of one end's pod allow a connection.
    fn is_allowed(&self, pod: &Pod, is_egress: bool, to: &Peer<'_>, port: u16) -> bool {
        let isolation = self.policies.isolation(pod);
        let address = SocketAddrV4::new(to.own_address, port);
        let port = Some((self.protocol, port));
        if !is_egress && self.is_anonymous_to(to) {
            let is_open = |rule: &Rule| rule.peers == AddressSet::all() && rule.matches(to.own_address, port);
            return isolation.ingress.iter().flatten().any(is_open)
                || (self.source.is_built_in && self.policies.unrouted_ingress(pod).admits_gateway(address));
        }
        let source = End { address: self.source.source_address, isolation: is_egress.then_some(&isolation) };
        let destination = End { address: to.own_address, isolation: (!is_egress).then_some(&isolation) };
        allows(source, destination, port)
    }

    /// Returns the causes of a denial that the rules do not show, each after a semicolon.
    fn causes_of_denial(&self, pod: &Pod, is_egress: bool, to: &Peer<'_>) -> String {
        let from = &self.source;
        let mut text = String::new();
        if !is_egress && self.is_anonymous_to(to) && !from.is_built_in {
            text.push_str("; the client's node has no router, so only a rule for all addresses can allow this client");
        } else if from.is_on_host() && from.pod.is_some() {
            text.push_str(&format!("; {} connects from its node's address, {}", from.name, from.source_address));
        }
        if !is_egress && self.policies.uses_fallback(pod) {
            text.push_str("; a Compose project's unpublished ports are closed to others: publish the port, or put ");
            text.push_str("both services on a shared network, which is one with the same `name` in both files");
        }
        for (name, too_large) in self.policies.too_large(pod) {
            text.push_str(&format!("; {name} is too large: {}", too_large.consequence()));
        }
        text
    }

    /// Returns a finding if the client's node reports that it has no link to the node of a peer.
    fn broken_link(&self, to: &Peer<'_>) -> Option<Finding> {
        // The address of a pod with `hostNetwork` is reached without a link.
        if to.attachment == Attachment::HostNetwork {
            return None;
        }
        let (own, other) = self.source.node.zip(to.node)?;
        let address = link::reported_down(own, other)?;
        let message = format!(
            "{} cannot reach {}: node {} has no link to node {} at {address}; open that TCP port",
            self.source.name, to.name, own.metadata.name, other.metadata.name
        );
        Some(Finding::stop(link::LINK_DOWN, message))
    }
}
