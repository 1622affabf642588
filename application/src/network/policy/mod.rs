//! NetworkPolicies as addresses and ports.
//!
//! A node knows its own pods, so it decides itself which policies select them. It may not read other
//! pods, so it cannot resolve the selectors in rules. For `from: [{podSelector: {matchLabels: {app: web}}}]`:
//!
//! 1. Server and node both parse the peer into a query, and name it by a hash of its content.
//! 2. The server's controller writes the addresses of the pods with `app=web` to EndpointSlices in
//!    `kube-system`, labelled with that hash.
//! 3. The node passes policies and slices to [`Policies::apply`], and asks [`Policies::isolation`] for
//!    the rules of each of its pods.
//!
//! An edited peer has another hash, and a query without slices has no addresses. So a node that is ahead
//! of the controller allows too little, never too much.
//!
//! Rules can only add to what other policies allow, so two annotations cover what they cannot express. A *fallback*
//! policy applies only while no other policy restricts the pod's incoming traffic. A policy with a *denied namespace*
//! removes that namespace's addresses from all egress rules.

mod gateway;
mod peers;
mod size;
mod spec;
#[cfg(test)]
mod tests;

use super::attachment::is_simulated;
use crate::snapshot::Snapshot;
pub(crate) use peers::{Members, PeerSlice, Query, SLICE_NAMESPACE, container_ports, named_port};
pub use size::TooLarge;
pub use spec::is_fallback;
use spec::{Clause, Ports};
pub(crate) use spec::{Policy, denial};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use steersman_domain::container_network::range_of;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::meta::condition;
use steersman_domain::network_policy::{
    AddressSet, CLUSTER_DNS, Isolation, POD_NETWORK, PortRange, ROUTER_NOT_ENABLED, ROUTER_UNAVAILABLE, Rule,
    UnroutedIngress,
};
use steersman_domain::{Condition, EndpointSlice, Node, Object, Pod, Protocol, Str};

/// The reason of the condition [`POD_NETWORK`] on a host that gets its router once its running containers have ended.
pub const UNROUTED_CONTAINERS: &str = "UnroutedContainers";

/// Returns whether a node has a router.
pub fn is_routed(node: &Node) -> bool {
    condition(&node.status.conditions, POD_NETWORK).is_some_and(Condition::is_true)
}

/// Returns the condition of a node which says that it lacks a router, unless its administrator has chosen to do
/// without one. Such a node starts no pod that a policy selects.
pub fn missing_router(conditions: &[Condition]) -> Option<&Condition> {
    condition(conditions, POD_NETWORK).filter(|it| matches!(&*it.reason, ROUTER_UNAVAILABLE | UNROUTED_CONTAINERS))
}

/// Like [`missing_router`], but also covers a node whose host program has not enabled the router. Such a node holds
/// back only containers, because a router would not protect other pods either.
pub fn missing_router_for_containers(conditions: &[Condition]) -> Option<&Condition> {
    missing_router(conditions).or(condition(conditions, POD_NETWORK).filter(|it| it.reason == ROUTER_NOT_ENABLED))
}

/// Returns whether a node should have a router, and has none.
pub(crate) fn lacks_router(node: &Node) -> bool {
    missing_router(&node.status.conditions).is_some()
}

/// Returns whether a node has a router, or should have one.
pub(crate) fn should_be_routed(node: &Node) -> bool {
    is_routed(node) || missing_router_for_containers(&node.status.conditions).is_some()
}

/// Returns whether a node enforces policies. A simulated one does, since its pods have no traffic.
pub fn is_enforced_on(node: &Node) -> bool {
    is_routed(node) || is_simulated(node)
}

/// The policies of a cluster, with the addresses of their peers.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    /// By namespace, then by name.
    policies: BTreeMap<Str, BTreeMap<Str, Policy>>,
    /// By name.
    slices: BTreeMap<Str, PeerSlice>,
    /// The union of the slices, by query and named port.
    peers: BTreeMap<Str, BTreeMap<Option<u16>, AddressSet>>,
    /// The peers that run on this host, by namespace and query.
    local_peers: BTreeMap<Str, BTreeMap<Str, AddressSet>>,
}

impl<'a> FromIterator<&'a Object> for Policies {
    fn from_iter<I: IntoIterator<Item = &'a Object>>(objects: I) -> Self {
        let mut policies = Policies::default();
        for object in objects {
            policies.apply(object, true);
        }
        policies
    }
}

impl Policies {
    /// Returns the policies of a snapshot, with the peers that the controller writes for its pods.
    pub fn resolved(snapshot: &Snapshot) -> Self {
        let mut all = Policies::from_iter(snapshot.dynamic(&NETWORK_POLICY));
        let queries = all.policies.values().flat_map(BTreeMap::values).flat_map(Policy::queries);
        for query in Vec::from_iter(queries.cloned()) {
            all.set_peers(&query.id, query.resolve(snapshot));
        }
        all
    }

    /// Records a NetworkPolicy or a slice of peers, or its deletion, and ignores other objects. Returns
    /// the namespace whose pods may be affected.
    pub fn apply(&mut self, object: &Object, exists: bool) -> Option<Str> {
        let meta = object.meta();
        if let Object::EndpointSlice(slice) = object {
            return (meta.namespace == SLICE_NAMESPACE).then(|| self.apply_slice(slice, exists))?;
        }
        if !NETWORK_POLICY.contains(&object.key()) {
            return None;
        }
        let policies = self.policies.entry(meta.namespace.clone()).or_default();
        match exists.then(|| Policy::of(object)).flatten() {
            Some(policy) => policies.insert(meta.name.clone(), policy),
            None => policies.remove(&meta.name),
        };
        if policies.is_empty() {
            self.policies.remove(&meta.namespace);
        }
        Some(meta.namespace.clone())
    }

    fn apply_slice(&mut self, slice: &EndpointSlice, exists: bool) -> Option<Str> {
        let name = &slice.metadata.name;
        let new = PeerSlice::read(slice).filter(|_| exists);
        let old = match &new {
            Some(new) => self.slices.insert(name.clone(), new.clone()),
            None => self.slices.remove(name),
        };
        for changed in old.iter().chain(&new) {
            let mut members = Members::new();
            for part in self.slices.values().filter(|part| part.query == changed.query) {
                members.entry(part.port).or_default().extend(&part.addresses);
            }
            self.set_peers(&changed.query, members);
        }
        old.or(new).map(|slice| slice.namespace)
    }

    fn set_peers(&mut self, query: &Str, members: Members) {
        if members.is_empty() {
            self.peers.remove(query);
            return;
        }
        let sets = members.into_iter().map(|(port, all)| (port, all.into_iter().map(|ip| ip..=ip).collect()));
        self.peers.insert(query.clone(), sets.collect());
    }

    /// Records the containers of a namespace that run on this host, and returns whether that changed any rule.
    ///
    /// A new pod appears in the slices only after it has started. Without this, its neighbours would drop its first
    /// packets.
    pub fn set_local_pods(&mut self, namespace: &Str, pods: &[(Ipv4Addr, &Pod)]) -> bool {
        let policies = self.policies.get(namespace).into_iter().flat_map(BTreeMap::values);
        let queries: BTreeMap<&Str, &Query> = policies.flat_map(Policy::queries).map(|it| (&it.id, it)).collect();
        let mut peers = BTreeMap::new();
        for (id, query) in queries {
            let selected = pods.iter().filter(|(_, pod)| query.selects_neighbour(pod));
            let addresses: AddressSet = selected.map(|(ip, _)| *ip..=*ip).collect();
            if addresses.ranges().next().is_some() {
                peers.insert(id.clone(), addresses);
            }
        }
        let has_changed = self.local_peers.remove(namespace).unwrap_or_default() != peers;
        if !peers.is_empty() {
            self.local_peers.insert(namespace.clone(), peers);
        }
        has_changed
    }

    /// Returns the names of the policies that select a pod and require a router, which fallback policies do not. No
    /// policy selects a pod with `hostNetwork`.
    pub fn selecting(&self, pod: &Pod) -> Vec<Str> {
        self.all_policies_of(pod).filter(|(_, policy)| !policy.is_fallback).map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether [`Policies::selecting`] finds any policy.
    pub fn selects(&self, pod: &Pod) -> bool {
        self.all_policies_of(pod).any(|(_, policy)| !policy.is_fallback)
    }

    /// Returns whether fallback policies are what restricts a pod's incoming traffic. The pod then accepts every client
    /// that is not a container.
    pub fn uses_fallback(&self, pod: &Pod) -> bool {
        self.policies_of(pod).any(|(_, policy)| policy.is_fallback && policy.ingress.is_some())
    }

    /// Returns the name of the policy that keeps a pod from all pods of a namespace.
    pub fn denying<'a>(&'a self, pod: &'a Pod, namespace: &str) -> Option<&'a Str> {
        let denies = |policy: &Policy| policy.denied.as_ref().is_some_and(|(denied, _)| denied == namespace);
        self.all_policies_of(pod).find(|(_, policy)| denies(policy)).map(|(name, _)| name)
    }

    /// Returns the names of the policies that isolate one direction of a pod.
    pub fn isolating(&self, pod: &Pod, is_egress: bool) -> impl Iterator<Item = &Str> {
        let isolates =
            move |policy: &Policy| if is_egress { policy.egress.is_some() } else { policy.ingress.is_some() };
        self.policies_of(pod).filter(move |(_, policy)| isolates(policy)).map(|(name, _)| name)
    }

    /// Returns what the policies that select a pod allow, in a canonical order.
    pub fn isolation(&self, pod: &Pod) -> Isolation {
        let direction = |clauses: fn(&Policy) -> Option<&Vec<Clause>>| {
            let mut lists = self.policies_of(pod).filter_map(|(_, policy)| clauses(policy)).peekable();
            lists.peek()?;
            let mut rules: Vec<Rule> = lists.flatten().flat_map(|clause| self.rules(clause, pod)).collect();
            rules.sort_unstable();
            rules.dedup();
            Some(rules)
        };
        let mut egress = direction(|policy| policy.egress.as_ref());
        if let Some(rules) = &mut egress {
            rules.extend(self.dns_rule(pod));
            rules.extend(self.gateway_rules(pod));
        }
        for (_, pods) in self.all_policies_of(pod).filter_map(|(_, policy)| policy.denied.as_ref()) {
            let denied = self.addresses_of(std::slice::from_ref(pods), pod);
            let rules = egress.get_or_insert_with(|| vec![Rule { peers: AddressSet::all(), ports: None }]);
            for rule in rules.iter_mut() {
                rule.peers = rule.peers.without(&denied);
            }
            rules.retain(|rule| rule.peers.ranges().next().is_some());
        }
        Isolation { ingress: direction(|policy| policy.ingress.as_ref()), egress }
    }

    /// Returns a pod's rules for connections that do not arrive through a router.
    pub fn unrouted_ingress(&self, pod: &Pod) -> UnroutedIngress {
        if self.uses_fallback(pod) {
            return UnroutedIngress { fallback: self.isolation(pod).ingress, gateway: Vec::new() };
        }
        let mut gateway = Vec::new();
        for clause in self.policies_of(pod).filter_map(|(_, policy)| policy.ingress.as_ref()).flatten() {
            if let Clause::Peers { pods, ports, .. } = clause
                && pods.iter().any(Query::selects_gateway)
            {
                let ports = ports.as_ref().map(|ports| port_ranges(ports, pod));
                gateway.push(Rule { peers: self.addresses_of(pods, pod), ports });
            }
        }
        UnroutedIngress { fallback: None, gateway }
    }

    /// Returns the rule for the cluster's DNS, if an egress rule names port 53 or selects the DNS.
    fn dns_rule(&self, pod: &Pod) -> Option<Rule> {
        let mut ports = Vec::new();
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let mut clauses = self.policies_of(pod).filter_map(|(_, policy)| policy.egress.as_ref()).flatten();
            if clauses.any(|clause| clause.allows_dns(protocol)) {
                ports.push(PortRange { protocol, first: CLUSTER_DNS.port(), last: CLUSTER_DNS.port() });
            }
        }
        let peers = [*CLUSTER_DNS.ip()..=*CLUSTER_DNS.ip()].into_iter().collect();
        (!ports.is_empty()).then_some(Rule { peers, ports: Some(ports) })
    }

    /// Returns a rule for each egress rule that selects the gateway, and has the number of one of its ports in Traefik.
    fn gateway_rules(&self, pod: &Pod) -> Vec<Rule> {
        let mut rules = Vec::new();
        for clause in self.policies_of(pod).filter_map(|(_, policy)| policy.egress.as_ref()).flatten() {
            let Clause::Peers { pods, ports: Some(ports), .. } = clause else { continue };
            let ports = gateway::ports_behind(&ports.numbered);
            if ports.is_empty() {
                continue;
            }
            let selected = self.addresses_of(pods, pod);
            let nodes = selected.ranges().flatten().filter(|ip| range_of(*ip) == *ip);
            let peers: AddressSet = nodes.map(|ip| ip..=ip).collect();
            if peers.ranges().next().is_some() {
                rules.push(Rule { peers, ports: Some(ports) });
            }
        }
        rules
    }

    /// Returns the policies that select a pod and exceed a limit.
    pub(crate) fn too_large(&self, pod: &Pod) -> impl Iterator<Item = (&Str, TooLarge)> {
        self.policies_of(pod).filter_map(|(name, policy)| Some((name, policy.too_large?)))
    }

    /// Returns the policies whose rules apply to a pod.
    fn policies_of(&self, pod: &Pod) -> impl Iterator<Item = (&Str, &Policy)> {
        // The rules of a fallback policy would open what the other policy is meant to close.
        let is_restricted =
            self.all_policies_of(pod).any(|(_, policy)| !policy.is_fallback && policy.ingress.is_some());
        self.all_policies_of(pod).filter(move |(_, policy)| !(is_restricted && policy.is_fallback))
    }

    fn all_policies_of(&self, pod: &Pod) -> impl Iterator<Item = (&Str, &Policy)> {
        self.policies.get(&pod.metadata.namespace).into_iter().flatten().filter(|(_, policy)| policy.selects(pod))
    }

    /// Returns the rules of a clause for a selected pod, without those that can match nothing.
    fn rules(&self, clause: &Clause, pod: &Pod) -> Vec<Rule> {
        let mut rules = Vec::new();
        match clause {
            Clause::Peers { block, pods, ports } => {
                let ports = ports.as_ref().map(|ports| port_ranges(ports, pod));
                rules.push(Rule { peers: self.addresses_of(pods, pod), ports: ports.clone() });
                rules.extend(block.clone().map(|peers| Rule { peers, ports }));
            }
            Clause::NamedPort { pods: query, within } => {
                for (number, pods) in self.peers.get(&query.id).into_iter().flatten() {
                    let peers = match within {
                        Some(block) => {
                            pods.ranges().flatten().filter(|ip| block.contains(*ip)).map(|ip| ip..=ip).collect()
                        }
                        None => pods.clone(),
                    };
                    let port = query.protocol().zip(*number);
                    let range = port.map(|(protocol, port)| PortRange { protocol, first: port, last: port });
                    rules.push(Rule { peers, ports: Some(Vec::from_iter(range)) });
                }
            }
        }
        rules.retain(|rule| rule.peers.ranges().next().is_some() && !rule.ports.as_ref().is_some_and(Vec::is_empty));
        rules
    }

    /// Returns the pods of several queries as one set, so that a filter lists the ports of their rule only once.
    fn addresses_of(&self, queries: &[Query], selected: &Pod) -> AddressSet {
        let resolved = queries.iter().filter_map(|query| self.peers.get(&query.id));
        let mut sets: Vec<&AddressSet> = resolved.flat_map(BTreeMap::values).collect();
        if let Some(local) = self.local_peers.get(&selected.metadata.namespace) {
            sets.extend(queries.iter().filter_map(|query| local.get(&query.id)));
        }
        match sets[..] {
            [only] => only.clone(),
            _ => sets.iter().flat_map(|set| set.ranges()).collect(),
        }
    }
}

fn port_ranges(ports: &Ports, pod: &Pod) -> Vec<PortRange> {
    let named = ports.named.iter().filter_map(|(protocol, name)| {
        let port = named_port(pod, name, *protocol)?.try_into().ok()?;
        Some(PortRange { protocol: *protocol, first: port, last: port })
    });
    ports.numbered.iter().copied().chain(named).collect()
}
