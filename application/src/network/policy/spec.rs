//! A parsed NetworkPolicy. A part that cannot be read allows nothing, nor does a policy that is too large.

use super::peers::{NamedPort, Query};
use super::size::TooLarge;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use steersman_domain::container_network::seen_from_container;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::{
    AddressSet, CLUSTER_DNS, DENIED_NAMESPACE, FALLBACK_POLICY, PortRange, parse_cidr,
};
use steersman_domain::object::from_value;
use steersman_domain::selector::Selector;
use steersman_domain::{LabelSelector, Object, Pod, Protocol, Str};

/// A policy. The clauses of a direction are `None` if it does not isolate that direction.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    selector: Selector,
    pub(super) ingress: Option<Vec<Clause>>,
    pub(super) egress: Option<Vec<Clause>>,
    /// The limit that it exceeds. It then has no clauses.
    pub(crate) too_large: Option<TooLarge>,
    /// True if it has the annotation [`FALLBACK_POLICY`].
    pub(super) is_fallback: bool,
    /// The namespace in its annotation [`DENIED_NAMESPACE`], and the query for that namespace's pods.
    pub(super) denied: Option<(Str, Query)>,
}

/// Returns whether a NetworkPolicy has the annotation [`FALLBACK_POLICY`].
pub fn is_fallback(policy: &Object) -> bool {
    policy.meta().annotations.get(FALLBACK_POLICY).is_some_and(|value| value == "true")
}

/// Returns a policy that keeps the containers in `namespace` from connecting to the namespace `denied`.
pub(crate) fn denial(name: &str, namespace: &str, denied: &str) -> Object {
    // No pod has this label, so the policy changes nothing on a node that does not know the annotation.
    let no_pods = serde_json::json!({"matchExpressions": [{"key": DENIED_NAMESPACE, "operator": "Exists"}]});
    let policy = NETWORK_POLICY.object(serde_json::json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": namespace, "annotations": {DENIED_NAMESPACE: denied}},
        "spec": {"podSelector": no_pods, "policyTypes": ["Egress"]},
    }));
    policy.expect("the manifest is a well-formed NetworkPolicy")
}

/// A part of a rule.
#[derive(Clone, Debug)]
pub(super) enum Clause {
    /// The addresses of `block` and those of all `pods`, which share one list of ports. No list: all traffic.
    Peers { block: Option<AddressSet>, pods: Vec<Query>, ports: Option<Ports> },
    /// The named port of a query, at those of its pods that are also in the block, if there is one.
    NamedPort { pods: Query, within: Option<AddressSet> },
}

impl Clause {
    fn queries(&self) -> &[Query] {
        match self {
            Clause::Peers { pods, .. } => pods,
            Clause::NamedPort { pods, .. } => std::slice::from_ref(pods),
        }
    }

    /// Returns whether this clause of an egress rule allows the cluster's DNS, which is no pod, with a protocol.
    pub(super) fn allows_dns(&self, protocol: Protocol) -> bool {
        match self {
            // Policies select the DNS by the labels of many distributions, so with its port the peers do not matter.
            Clause::Peers { ports: Some(ports), .. } => ports
                .numbered
                .iter()
                .any(|range| range.protocol == protocol && (range.first..=range.last).contains(&CLUSTER_DNS.port())),
            Clause::Peers { ports: None, pods, .. } => pods.iter().any(Query::selects_dns),
            Clause::NamedPort { pods, within } => {
                pods.protocol() == Some(protocol)
                    && pods.selects_dns()
                    && within.as_ref().is_none_or(|block| block.contains(*CLUSTER_DNS.ip()))
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ports {
    pub(super) numbered: Vec<PortRange>,
    /// Ports of the selected pod.
    pub(super) named: Vec<NamedPort>,
}

impl Policy {
    /// Parses an object, if it is a NetworkPolicy.
    pub(crate) fn of(object: &Object) -> Option<Policy> {
        let value = Dynamic::of(object).filter(|_| NETWORK_POLICY.contains(&object.key()))?.value();
        let namespace = &object.meta().namespace;
        if let Some(denied) = object.meta().annotations.get(DENIED_NAMESPACE) {
            return Some(Policy {
                selector: Selector::default(),
                ingress: None,
                egress: None,
                too_large: None,
                is_fallback: false,
                denied: Query::of_namespace(namespace, denied).map(|pods| (denied.clone(), pods)),
            });
        }
        let spec = &value["spec"];
        let selector = from_value::<LabelSelector>(&spec["podSelector"]).unwrap_or_default();
        let isolates = |direction: &str, by_default: bool| match list(&spec["policyTypes"]) {
            [] => by_default,
            types => types.iter().any(|kind| kind == direction),
        };
        let too_large = TooLarge::of_spec(spec);
        let rules = |direction: &str| if too_large.is_some() { &[][..] } else { list(&spec[direction]) };
        let ingress = rules("ingress").iter().map(|rule| clause(namespace, list(&rule["from"]), ports(rule)));
        let egress = rules("egress").iter().flat_map(|rule| egress_clauses(namespace, rule));
        Some(Policy {
            selector: Selector::from_labels(&selector).unwrap_or_default(),
            ingress: isolates("Ingress", true).then(|| ingress.collect()),
            egress: isolates("Egress", !list(&spec["egress"]).is_empty()).then(|| egress.collect()),
            too_large,
            is_fallback: is_fallback(object),
            denied: None,
        })
    }

    /// Returns whether the policy selects a pod of its namespace.
    pub(crate) fn selects(&self, pod: &Pod) -> bool {
        self.selector.matches(&pod.metadata.labels) && !pod.spec.host_network()
    }

    pub(crate) fn queries(&self) -> impl Iterator<Item = &Query> {
        let of_rules = self.ingress.iter().chain(&self.egress).flatten().flat_map(Clause::queries);
        of_rules.chain(self.denied.as_ref().map(|(_, pods)| pods))
    }
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn ports(rule: &Value) -> Option<Ports> {
    let entries = Some(list(&rule["ports"])).filter(|entries| !entries.is_empty())?;
    let mut ports = Ports::default();
    for entry in entries {
        let Ok(protocol) = from_value::<Option<Protocol>>(&entry["protocol"]) else { continue };
        let protocol = protocol.unwrap_or_default();
        let number = |field: &str| u16::try_from(entry[field].as_u64()?).ok();
        match (&entry["port"], number("port")) {
            (Value::Null, _) => ports.numbered.push(PortRange { protocol, first: 0, last: u16::MAX }),
            (Value::String(name), _) => ports.named.push((protocol, name.into())),
            (_, Some(first)) => {
                ports.numbered.push(PortRange { protocol, first, last: number("endPort").unwrap_or(first) });
            }
            (_, None) => {}
        }
    }
    Some(ports)
}

/// Returns the addresses of a rule's `ipBlock`s, or all addresses if it has no peers.
fn blocks(peers: &[Value]) -> Option<AddressSet> {
    if peers.is_empty() {
        return Some(AddressSet::all());
    }
    let cidr = |value: &Value| parse_cidr(value.as_str()?);
    let mut ranges = Vec::new();
    for block in peers.iter().map(|peer| &peer["ipBlock"]) {
        let Some(whole) = cidr(&block["cidr"]) else { continue };
        let excepted = list(&block["except"]).iter().filter_map(cidr);
        let holes: AddressSet = excepted.flat_map(|range| [loopback_aliases(&range), range]).collect();
        ranges.extend(AddressSet::from_iter([loopback_aliases(&whole), whole]).without(&holes).ranges());
    }
    (!ranges.is_empty()).then(|| ranges.into_iter().collect())
}

/// Returns the addresses by which containers reach the part of a range that is on the loopback of their host. The
/// result is empty for most ranges. It never has the alias of 127.0.0.0, which stands for the cluster's DNS.
fn loopback_aliases(range: &RangeInclusive<Ipv4Addr>) -> RangeInclusive<Ipv4Addr> {
    let first = Ipv4Addr::LOCALHOST.max(*range.start());
    let last = Ipv4Addr::new(127, 0, 0, 255).min(*range.end());
    if first <= last { seen_from_container(first)..=seen_from_container(last) } else { first..=last }
}

pub(super) fn selectors(peers: &[Value]) -> impl Iterator<Item = &Value> {
    peers.iter().filter(|peer| !peer["podSelector"].is_null() || !peer["namespaceSelector"].is_null())
}

fn clause(namespace: &Str, peers: &[Value], ports: Option<Ports>) -> Clause {
    let pods = selectors(peers).filter_map(|peer| Query::new(namespace, peer, None)).collect();
    Clause::Peers { block: blocks(peers), pods, ports }
}

/// The named ports of an egress rule are those of the peers, so each needs its own queries.
fn egress_clauses(namespace: &Str, rule: &Value) -> Vec<Clause> {
    let mut ports = ports(rule);
    let named = ports.as_mut().map(|ports| std::mem::take(&mut ports.named)).unwrap_or_default();
    let has_other_ports = ports.as_ref().is_none_or(|ports| !ports.numbered.is_empty());
    let peers = list(&rule["to"]);
    let mut all = Vec::from_iter(has_other_ports.then(|| clause(namespace, peers, ports)));
    let block = blocks(peers);
    for port in named {
        let queries = selectors(peers).filter_map(|peer| Query::new(namespace, peer, Some(port.clone())));
        all.extend(queries.map(|pods| Clause::NamedPort { pods, within: None }));
        if block.is_some() {
            all.extend(Query::of_port(namespace, port).map(|pods| Clause::NamedPort { pods, within: block.clone() }));
        }
    }
    all
}
