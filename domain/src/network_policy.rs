//! NetworkPolicy rules, expressed as addresses and ports. A host's packet filter, its proxy and `steer why` all apply
//! the same decision, which [`allows`] defines.

use crate::container_network::range_of;
use crate::{Cidr, Protocol};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The node condition that is true if the node routes its containers' traffic, and therefore enforces policies.
pub const POD_NETWORK: &str = "PodNetwork";
/// The reason on the [`POD_NETWORK`] condition if a host should have a router but cannot run one.
pub const ROUTER_UNAVAILABLE: &str = "RouterUnavailable";
/// The reason on the [`POD_NETWORK`] condition if a host program has neither enabled the router nor chosen to ignore
/// policies.
pub const ROUTER_NOT_ENABLED: &str = "RouterNotEnabled";

/// On a NetworkPolicy, with the value `true`: the policy only separates containers from each other, and gives way to
/// any other policy that restricts the pod's incoming traffic. Even nodes without a router enforce it. A Compose
/// project's default network consists of such policies.
pub const FALLBACK_POLICY: &str = "steersman.io/fallback-policy";

/// On a NetworkPolicy: the name of a namespace that no container in the policy's namespace can connect to, whatever
/// other policies allow. The policy's `spec` is ignored. Every preview gets such a policy.
pub const DENIED_NAMESPACE: &str = "steersman.io/denied-namespace";

/// The label on Services whose connections are sent to the gateway. A NetworkPolicy can select the gateway by it.
pub const GATEWAY_LABEL: &str = "steersman.io/gateway";

/// The address of the cluster DNS in egress rules. It is not a pod, so no selector matches it.
pub const CLUSTER_DNS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(169, 254, 1, 0), 53);

/// A set of addresses. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AddressSet(Arc<[(u32, u32)]>);

impl AddressSet {
    /// Returns the set of all addresses.
    pub fn all() -> Self {
        AddressSet(Arc::new([(0, u32::MAX)]))
    }

    /// Returns whether the set contains an address.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        let after = self.0.partition_point(|(first, _)| *first <= address.to_bits());
        self.0[..after].last().is_some_and(|(_, last)| address.to_bits() <= *last)
    }

    /// Returns the ranges in ascending order. They never overlap or touch.
    pub fn ranges(&self) -> impl Iterator<Item = RangeInclusive<Ipv4Addr>> {
        self.0.iter().map(|(first, last)| Ipv4Addr::from(*first)..=Ipv4Addr::from(*last))
    }

    /// Returns the addresses that are not in `holes`.
    #[must_use]
    pub fn without(&self, holes: &AddressSet) -> Self {
        let mut parts = Vec::new();
        for &(first, last) in self.0.iter() {
            let mut next = Some(first);
            for &(start, end) in holes.0.iter().filter(|(start, end)| *start <= last && *end >= first) {
                parts.extend(next.zip(start.checked_sub(1)));
                next = end.checked_add(1);
            }
            parts.extend(next.map(|start| (start, last)));
        }
        parts.into_iter().map(|(first, last)| Ipv4Addr::from(first)..=Ipv4Addr::from(last)).collect()
    }
}

impl FromIterator<RangeInclusive<Ipv4Addr>> for AddressSet {
    fn from_iter<I: IntoIterator<Item = RangeInclusive<Ipv4Addr>>>(ranges: I) -> Self {
        let ranges = ranges.into_iter().filter(|range| !range.is_empty());
        let mut all: Vec<(u32, u32)> = ranges.map(|range| (range.start().to_bits(), range.end().to_bits())).collect();
        all.sort_unstable();
        all.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        AddressSet(all.into())
    }
}

/// Returns the addresses of an IPv4 CIDR, such as `10.0.0.0/8`.
pub fn parse_cidr(text: &str) -> Option<RangeInclusive<Ipv4Addr>> {
    match Cidr::parse_lenient(text.trim())?.range().into_inner() {
        (IpAddr::V4(first), IpAddr::V4(last)) => Some(first..=last),
        _ => None,
    }
}

/// Ports of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortRange {
    /// The protocol.
    pub protocol: Protocol,
    /// The lowest port.
    pub first: u16,
    /// The highest port.
    pub last: u16,
}

/// Traffic that a policy allows in one direction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rule {
    /// The addresses at the other end: sources for an ingress rule, and destinations for an egress rule.
    pub peers: AddressSet,
    /// The destination ports. `None` allows all traffic, including protocols without ports.
    pub ports: Option<Vec<PortRange>>,
}

impl Rule {
    /// Returns whether the rule allows traffic with a peer.
    pub fn matches(&self, peer: Ipv4Addr, port: Option<(Protocol, u16)>) -> bool {
        let has_port = |range: &PortRange| {
            port.is_some_and(|(protocol, port)| {
                protocol == range.protocol && (range.first..=range.last).contains(&port)
            })
        };
        self.peers.contains(peer) && self.ports.as_ref().is_none_or(|ranges| ranges.iter().any(has_port))
    }
}

/// The rules from all policies that select a pod. `None` means that no policy isolates that direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Isolation {
    /// Connections to the pod.
    pub ingress: Option<Vec<Rule>>,
    /// Connections from the pod.
    pub egress: Option<Vec<Rule>>,
}

/// What a proxy knows about the client of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A container with its own network, at this address.
    Container(Ipv4Addr),
    /// The gateway of any node.
    Gateway,
    /// Any other client.
    Unknown,
}

/// A container's ingress rules for connections that do not arrive through a router, because one of the two nodes has
/// none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnroutedIngress {
    /// The rules from the container's [fallback policies](FALLBACK_POLICY), or `None` if fallback policies do not
    /// govern its incoming traffic.
    pub fallback: Option<Vec<Rule>>,
    /// The rules whose selectors match the gateway.
    pub gateway: Vec<Rule>,
}

impl UnroutedIngress {
    /// Returns whether fallback policies block traffic from the container `from` to the container `to`. `port` is
    /// `None` for ICMP.
    pub fn blocks(&self, from: Ipv4Addr, to: Ipv4Addr, port: Option<(Protocol, u16)>) -> bool {
        from != to && self.fallback.as_ref().is_some_and(|rules| !rules.iter().any(|rule| rule.matches(from, port)))
    }

    /// Returns whether a rule opens a port of the container to the gateways of all nodes.
    pub fn admits_gateway(&self, to: SocketAddrV4) -> bool {
        self.gateway.iter().any(|rule| rule.matches(range_of(*to.ip()), Some((Protocol::Tcp, to.port()))))
    }
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct End<'a> {
    /// The address. For a connection to a Service, this is the chosen endpoint's address.
    pub address: Ipv4Addr,
    /// The policy rules for this end, if it is a pod.
    pub isolation: Option<&'a Isolation>,
}

/// Returns whether a new connection is allowed. `port` is `None` for ICMP. A pod can always reach itself.
pub fn allows(source: End<'_>, destination: End<'_>, port: Option<(Protocol, u16)>) -> bool {
    let passes =
        |rules: Option<&Vec<Rule>>, peer| rules.is_none_or(|all| all.iter().any(|rule| rule.matches(peer, port)));
    source.address == destination.address
        || passes(source.isolation.and_then(|pod| pod.egress.as_ref()), destination.address)
            && passes(destination.isolation.and_then(|pod| pod.ingress.as_ref()), source.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> Ipv4Addr {
        text.parse().unwrap()
    }

    #[test]
    fn ranges_that_touch_are_merged() {
        let cidrs = ["10.0.1.0/24", "10.0.0.7/24", "10.0.0.4/30", "255.255.255.255/32", "1.2.3.4/33", "::/0"];
        let set: AddressSet = cidrs.into_iter().filter_map(parse_cidr).collect();
        let expected = [ip("10.0.0.0")..=ip("10.0.1.255"), Ipv4Addr::BROADCAST..=Ipv4Addr::BROADCAST];
        assert_eq!(set.ranges().collect::<Vec<_>>(), expected);
        assert_eq!(
            ["9.255.255.255", "10.0.1.255", "10.0.2.0"].map(|text| set.contains(ip(text))),
            [false, true, false]
        );
        assert_eq!(parse_cidr("0.0.0.0/0").into_iter().collect::<AddressSet>(), AddressSet::all());
    }

    #[test]
    fn holes_are_cut_out_of_every_range() {
        let set = |cidrs: &[&str]| cidrs.iter().copied().filter_map(parse_cidr).collect::<AddressSet>();
        let holes = set(&["0.0.0.0/8", "10.0.0.0/25", "10.0.2.128/25", "255.0.0.0/8"]);
        assert_eq!(set(&["10.0.0.0/24", "10.0.2.0/24"]).without(&holes), set(&["10.0.0.128/25", "10.0.2.0/25"]));
        assert_eq!(AddressSet::all().without(&AddressSet::all().without(&holes)), holes);
        assert_eq!(holes.without(&AddressSet::all()), AddressSet::default());
    }

    #[test]
    fn both_ends_must_allow_a_connection() {
        let ports = Some(vec![PortRange { protocol: Protocol::Tcp, first: 80, last: 81 }]);
        let web = Isolation { ingress: Some(vec![Rule { peers: AddressSet::all(), ports }]), egress: Some(Vec::new()) };
        let server = End { address: ip("10.216.0.1"), isolation: Some(&web) };
        let client = End { address: ip("10.216.0.2"), isolation: None };
        let tried = [Some((Protocol::Tcp, 81)), Some((Protocol::Tcp, 82)), Some((Protocol::Udp, 80)), None];
        assert_eq!(tried.map(|port| allows(client, server, port)), [true, false, false, false]);
        assert!(!allows(End { isolation: Some(&web), ..client }, server, tried[0]));
        assert!(allows(server, server, None));
    }
}
