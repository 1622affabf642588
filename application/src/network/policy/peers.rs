//! The pods that a rule names, and the EndpointSlices that carry their addresses to the nodes.

use super::gateway;
use crate::gateway::ENTRY_NAMESPACE;
use crate::network::pod_ranges::assigned_range;
use crate::snapshot::Snapshot;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use steersman_domain::object::from_value;
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::{
    ContainerPort, DNS_SERVICE, Endpoint, EndpointPort, EndpointSlice, LabelSelector, Map, Namespace, Node, Pod,
    Protocol, Resource as _, Str,
};

/// The namespace of the slices. The authors of policies cannot write to it.
pub(crate) const SLICE_NAMESPACE: &str = "kube-system";
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "network-policy-controller.steersman.io";
/// A label on the EndpointSlices in [`SLICE_NAMESPACE`] that list NetworkPolicy peers. Its value is the policies'
/// namespace.
const NAMESPACE_LABEL: &str = "steersman.io/policy-namespace";
/// A label on the EndpointSlices in [`SLICE_NAMESPACE`] that list NetworkPolicy peers. Its value identifies the peer
/// selectors.
const QUERY_LABEL: &str = "steersman.io/policy-peers";
/// The label with the name of a namespace.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The result of a [`Query`]: addresses by the number of its named port, or under `None` without one.
pub(crate) type Members = BTreeMap<Option<u16>, BTreeSet<Ipv4Addr>>;

/// The protocol and the name of a container port.
pub(super) type NamedPort = (Protocol, Str);

/// A selection of pods.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    /// A hash of all other fields. It is cryptographic, so that no policy can be written to get the
    /// addresses of another.
    pub(crate) id: Str,
    /// The namespace of the policy.
    namespace: Str,
    /// `None`: only the namespace of the policy.
    namespaces: Option<Selector>,
    pods: Selector,
    /// A named port that the pods must have.
    port: Option<NamedPort>,
}

impl Query {
    /// Reads the selectors of a peer. `None`: one is invalid.
    pub(super) fn new(namespace: &Str, peer: &Value, port: Option<NamedPort>) -> Option<Query> {
        let namespaces: Option<LabelSelector> = from_value(&peer["namespaceSelector"]).ok()?;
        let pods = from_value::<Option<LabelSelector>>(&peer["podSelector"]).ok()?.unwrap_or_default();
        // Servers and agents of all releases must compute the same hash.
        let text = serde_json::to_vec(&(namespace, &namespaces, &pods, &port)).ok()?;
        let id = hex::encode(&Sha256::digest(text)[..20]);
        Some(Query {
            id: id.into(),
            namespace: namespace.clone(),
            namespaces: namespaces.as_ref().map(Selector::from_labels).transpose().ok()?,
            pods: Selector::from_labels(&pods).ok()?,
            port,
        })
    }

    /// Selects the pods of all namespaces that have a named port.
    pub(super) fn of_port(namespace: &Str, port: NamedPort) -> Option<Query> {
        Query::new(namespace, &json!({"namespaceSelector": {}}), Some(port))
    }

    /// Selects all pods of the namespace `selected`.
    pub(super) fn of_namespace(namespace: &Str, selected: &str) -> Option<Query> {
        Query::new(namespace, &json!({"namespaceSelector": {"matchLabels": {NAME_LABEL: selected}}}), None)
    }

    /// Returns whether the query selects a pod in the policy's own namespace, and needs nothing but the pod's labels to
    /// decide that.
    pub(super) fn selects_neighbour(&self, pod: &Pod) -> bool {
        self.namespaces.is_none() && self.port.is_none() && self.pods.matches(&pod.metadata.labels)
    }

    pub(super) fn protocol(&self) -> Option<Protocol> {
        self.port.as_ref().map(|(protocol, _)| *protocol)
    }

    pub(crate) fn covers(&self, namespace: &Namespace) -> bool {
        match &self.namespaces {
            Some(selector) => selector.matches(&namespace.metadata.labels),
            None => namespace.metadata.name == self.namespace,
        }
    }

    /// Returns the entry in [`Members`] of a pod in a namespace that the query covers.
    pub(crate) fn member(&self, pod: &Pod) -> Option<(Option<u16>, Ipv4Addr)> {
        if !self.pods.matches(&pod.metadata.labels) || pod.is_terminal() || pod.spec.host_network() {
            return None;
        }
        let port = match &self.port {
            Some((protocol, name)) => Some(named_port(pod, name, *protocol)?.try_into().ok()?),
            None => None,
        };
        Some((port, pod.status.pod_ip.parse().ok()?))
    }

    /// Returns whether the pod selector matches the gateway, so that the result may depend on the ranges of the nodes.
    pub(crate) fn selects_gateway(&self) -> bool {
        gateway::is_named_by(&self.pods) || gateway::is_matched_by(&self.pods)
    }

    /// Returns the entries in [`Members`] of the gateways of all nodes, if the query selects them.
    fn gateways(&self, snapshot: &Snapshot) -> Members {
        let covers = match snapshot.get::<Namespace>("", ENTRY_NAMESPACE) {
            Some(namespace) => self.covers(namespace),
            // A user of `steer why` may not be allowed to read that namespace.
            None => self.covers_by_name(ENTRY_NAMESPACE),
        };
        let is_selected = gateway::is_named_by(&self.pods) || (covers && gateway::is_matched_by(&self.pods));
        let port = self.port.as_ref().and_then(|(protocol, name)| gateway::named_port(*protocol, name));
        if !is_selected || port.is_some() != self.port.is_some() {
            return Members::new();
        }
        let nodes: BTreeSet<Ipv4Addr> = snapshot.all::<Node>().filter_map(|node| assigned_range(node)).collect();
        if nodes.is_empty() { Members::new() } else { Members::from([(port, nodes)]) }
    }

    /// Returns whether the query covers a namespace of which only the name is known. A selector that depends on another
    /// label does not match.
    fn covers_by_name(&self, namespace: &'static str) -> bool {
        let Some(selector) = &self.namespaces else { return self.namespace == namespace };
        let known = [(NAME_LABEL, Str::new_static(namespace))].into_iter().collect();
        let is_about_name = |requirement: &Requirement| {
            matches!(requirement, Requirement::In(key, _) | Requirement::NotIn(key, _) | Requirement::Exists(key)
                if *key == NAME_LABEL)
        };
        selector.0.iter().all(is_about_name) && selector.matches(&known)
    }

    /// Returns whether the query would select the cluster's DNS, if that were the pod that it is in Kubernetes.
    ///
    /// A node decides this itself, and it knows no label of a namespace but its name.
    pub(super) fn selects_dns(&self) -> bool {
        let (namespace, name) = DNS_SERVICE;
        let covers = self.covers_by_name(namespace);
        let has_port = self.port.as_ref().is_none_or(|(protocol, port)| {
            matches!((protocol, port.as_str()), (Protocol::Udp, "dns") | (Protocol::Tcp, "dns-tcp"))
        });
        covers && has_port && self.pods.matches(&[("k8s-app", Str::new_static(name))].into_iter().collect())
    }

    pub(crate) fn resolve(&self, snapshot: &Snapshot) -> Members {
        let mut members = self.gateways(snapshot);
        for namespace in snapshot.all::<Namespace>().filter(|namespace| self.covers(namespace)) {
            let pods = snapshot.selected_pods(&namespace.metadata.name, &self.pods).into_iter();
            for (port, address) in pods.filter_map(|pod| self.member(pod)) {
                members.entry(port).or_default().insert(address);
            }
        }
        members
    }
}

/// Resolves a named port; containers first, then sidecars.
pub(crate) fn named_port(pod: &Pod, name: &str, protocol: Protocol) -> Option<i32> {
    container_ports(pod).find(|p| p.name == name && p.protocol == protocol).map(|p| p.container_port)
}

/// Returns the ports of the containers and sidecars of a pod. Of two ports with one name, the first counts.
pub(crate) fn container_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    let sidecars = pod.spec.init_containers.iter().filter(|c| c.restart_policy.as_deref() == Some("Always"));
    pod.spec.containers.iter().chain(sidecars).flat_map(|c| c.ports.iter())
}

/// The content of one slice: a part of the [`Members`] of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerSlice {
    /// The namespace of the policies.
    pub(crate) namespace: Str,
    pub(crate) query: Str,
    pub(crate) port: Option<u16>,
    pub(crate) addresses: BTreeSet<Ipv4Addr>,
}

impl PeerSlice {
    /// Returns the namespace of the policies that a slice serves. `None`: it is another kind of slice.
    pub(crate) fn namespace_of(slice: &EndpointSlice) -> Option<&Str> {
        let labels = &slice.metadata.labels;
        let is_managed = slice.metadata.namespace == SLICE_NAMESPACE && labels.get(MANAGED_BY)? == MANAGER;
        labels.get(NAMESPACE_LABEL).filter(|_| is_managed)
    }

    pub(crate) fn read(slice: &EndpointSlice) -> Option<PeerSlice> {
        Some(PeerSlice {
            namespace: PeerSlice::namespace_of(slice)?.clone(),
            query: slice.metadata.labels.get(QUERY_LABEL).cloned().unwrap_or_default(),
            port: slice.ports.first().and_then(|port| port.port?.try_into().ok()),
            addresses: slice.endpoints.iter().filter_map(|endpoint| endpoint.addresses.first()?.parse().ok()).collect(),
        })
    }

    /// Returns a slice with this content in place of its own.
    pub(crate) fn written_to(&self, mut slice: EndpointSlice) -> EndpointSlice {
        // MetalLB logs an error for every slice without a Service name. With its dot, this one cannot match a Service.
        let service = (crate::snapshot::SERVICE_NAME, "policy.peers");
        let labels = [(MANAGED_BY, MANAGER), service, (NAMESPACE_LABEL, &self.namespace), (QUERY_LABEL, &self.query)];
        let meta = slice.meta_mut();
        meta.namespace = SLICE_NAMESPACE.into();
        meta.labels = labels.into_iter().map(|(key, value)| (key, value.into())).collect::<Map<Str>>();
        let endpoint = |ip: &Ipv4Addr| Endpoint { addresses: vec![ip.to_string().into()], ..Endpoint::default() };
        let port = |port: u16| EndpointPort { port: Some(port.into()), ..EndpointPort::default() };
        EndpointSlice {
            address_type: "IPv4".into(),
            endpoints: self.addresses.iter().map(endpoint).collect(),
            ports: self.port.map(port).into_iter().collect(),
            ..slice
        }
    }
}
