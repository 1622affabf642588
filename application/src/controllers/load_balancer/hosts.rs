//! The hosts that answer for load balancers, from their nodes.

use crate::gateway::NO_GATEWAY;
use crate::network::attachment::is_simulated;
use crate::network::node_addresses::{internal_address, published_address};
use crate::network::services::{further_addresses, serves_load_balancers};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use steersman_domain::Node;
use steersman_domain::meta::condition;
use steersman_domain::network_policy::POD_NETWORK;

/// Maximum number of hosts of a service, so that its status stays small.
const MAX_HOSTS: usize = 100;

/// All that the controller reads of a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// The address by which other hosts reach it.
    address: IpAddr,
    /// The address on which it listens. Behind NAT, the two differ.
    internal: IpAddr,
    further: Vec<IpAddr>,
    answers: bool,
    /// Agents that predate source ranges do not enforce them.
    filters_clients: bool,
    serves_gateway: bool,
    is_simulated: bool,
}

impl Member {
    /// Returns the node's address, if other machines can reach the gateway there.
    pub(super) fn gateway_address(&self) -> Option<IpAddr> {
        let is_reachable = self.answers && self.serves_gateway && !self.is_simulated && !self.internal.is_loopback();
        is_reachable.then_some(self.internal)
    }

    pub(super) fn of(node: &Node) -> Option<Self> {
        let filters_clients = condition(&node.status.conditions, POD_NETWORK).is_some();
        Some(Member {
            address: published_address(node).filter(IpAddr::is_ipv4)?,
            internal: internal_address(node)?,
            further: further_addresses(node),
            answers: serves_load_balancers(node),
            filters_clients,
            serves_gateway: filters_clients && !node.metadata.labels.contains_key(NO_GATEWAY),
            is_simulated: is_simulated(node),
        })
    }
}

/// For each address of a node, those that stand for it in the status of a Service. They differ for an internal
/// address behind NAT, which hosts in several networks may have.
pub(super) type KnownAddresses = BTreeMap<IpAddr, BTreeSet<IpAddr>>;

/// The addresses of the hosts, by what they can serve.
pub(super) struct Hosts {
    /// The addresses of all nodes, also of nodes that do not answer now.
    pub(super) known: KnownAddresses,
    pub(super) answering: Vec<IpAddr>,
    pub(super) filtering: Vec<IpAddr>,
    pub(super) gateways: Vec<IpAddr>,
}

impl Hosts {
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let mut hosts = BTreeMap::<IpAddr, Vec<Member>>::new();
        let mut known = KnownAddresses::new();
        for member in snapshot.all::<Node>().filter_map(|node| Member::of(node)) {
            known.entry(member.internal).or_default().insert(member.address);
            for &address in member.further.iter().chain([&member.address]) {
                known.entry(address).or_default().insert(address);
            }
            hosts.entry(member.address).or_default().push(member);
        }
        for members in hosts.values_mut() {
            // A simulated node has the address of its server's host, and says nothing about the proxy there.
            let has_real_node = members.iter().any(|member| !member.is_simulated);
            members.retain(|member| member.answers && !(member.is_simulated && has_real_node));
        }
        hosts.retain(|_, members| !members.is_empty());
        Hosts {
            known,
            answering: addresses(&hosts, |_| true),
            filtering: addresses(&hosts, |member| member.filters_clients),
            gateways: addresses(&hosts, |member| member.serves_gateway),
        }
    }
}

/// Returns the addresses of the hosts whose nodes all have a feature. Scripts take the first entry of a status, so
/// the `ExternalIP`s come first, then the `InternalIP`s of the other hosts, and then all further addresses.
fn addresses(hosts: &BTreeMap<IpAddr, Vec<Member>>, has_feature: fn(&Member) -> bool) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    let mut further = BTreeSet::<IpAddr>::new();
    let mut serving: Vec<_> = hosts.iter().filter(|(_, members)| members.iter().all(has_feature)).collect();
    serving.sort_by_key(|(_, members)| members.iter().all(|member| member.address == member.internal));
    for (address, members) in serving.into_iter().take(MAX_HOSTS) {
        addresses.push(*address);
        further.extend(members.iter().flat_map(|member| &member.further));
    }
    further.retain(|address| !addresses.contains(address));
    addresses.extend(further);
    addresses
}
