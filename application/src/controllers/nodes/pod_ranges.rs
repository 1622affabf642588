//! Gives each node its own `spec.podCIDR`, a /24 of the cluster's range, for the addresses of its
//! containers.
//!
//! A node gets the range that its pods already use, or else the first free one. The search starts at
//! the 32 ranges that belong to the cluster's Services, so that clusters on one host stay apart.
//! A range is not free while a pod of another node has an address in it: earlier releases used the
//! same range on every host, and the pods of a deleted node take a while to end.

use crate::client::{Part, Write};
use crate::controllers::cluster::api_access::ApiBoard;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::network::pod_ranges::nth_range;
pub use crate::network::pod_ranges::{assigned_range, provisional_range};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::container_network::{ClusterCidr, range_of};
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Namespace, Node, Pod, Resource as _, Str, Uid};

/// A /24, by its first address.
type Range = Ipv4Addr;

/// Returns the position of the first range of the cluster whose Services have this CIDR: block N of a host has
/// the Nth /20 of 127.64.0.0/13, and 32 ranges.
fn first_position(services: &str) -> Option<u32> {
    match services.strip_suffix("/20")?.parse::<Ipv4Addr>().ok()?.octets() {
        [127, second @ 64..68, third, _] => Some(u32::from(u16::from_be_bytes([second - 64, third])) * 2),
        _ => None,
    }
}

/// Returns whether a node needs a range. Its agent has reported by then: an earlier write would make
/// the first status conflict.
fn is_waiting(node: &Node) -> bool {
    node.spec.pod_cidr.is_empty() && !node.status.runtime_handlers.is_empty()
}

/// Returns the nodes whose running pods have addresses in each range.
fn users(snapshot: &Snapshot, cluster: ClusterCidr) -> BTreeMap<Range, BTreeSet<&Str>> {
    let mut users: BTreeMap<Range, BTreeSet<&Str>> = BTreeMap::new();
    for pod in snapshot.all::<Pod>().filter(|pod| !pod.is_terminal()) {
        if let Some(address) = pod.status.pod_ip.parse().ok().filter(|address| cluster.contains(*address)) {
            users.entry(range_of(address)).or_default().insert(&pod.spec.node_name);
        }
    }
    users
}

/// The controller. One key stands for all nodes.
#[derive(Debug)]
pub(crate) struct PodRanges {
    api: Arc<ApiBoard>,
    /// Ranges that were written but are not in the snapshot. A write without a response may still
    /// take effect, so its range goes to no other node.
    offered: BTreeMap<Uid, Range>,
}

impl PodRanges {
    pub(crate) fn new(api: Arc<ApiBoard>) -> Self {
        PodRanges { api, offered: BTreeMap::new() }
    }

    fn choose(
        &self,
        cluster: ClusterCidr,
        node: &Node,
        taken: &BTreeSet<Range>,
        users: &BTreeMap<Range, BTreeSet<&Str>>,
    ) -> Option<Range> {
        // Thousands of simulated nodes must leave ranges for those that use them.
        if !node.offers_runtime("container") && taken.len() >= cluster.nodes() as usize / 2 {
            return None;
        }
        let own = users.iter().filter(|(_, nodes)| nodes.iter().all(|name| **name == node.metadata.name));
        let first = self.api.service_cidr().and_then(first_position).unwrap_or(0);
        let all = (first..first + cluster.nodes()).map(|position| nth_range(cluster, position));
        let unused = all.filter(|range| !users.contains_key(range));
        own.map(|(range, _)| *range).chain(unused).find(|range| !taken.contains(range))
    }
}

fn assign(node: &Node, range: Range) -> Write {
    let cidr = format!("{range}/24");
    let mut node = node.clone();
    if let Ok(list) = serde_json::value::to_raw_value(&[&cidr]) {
        node.spec.extra.insert("podCIDRs", list);
    }
    node.spec.pod_cidr = cidr.into();
    Write::Update(Node::into_object(Arc::new(node)), Part::Main)
}

impl Reconciler for PodRanges {
    fn name(&self) -> &'static str {
        "node-ipam-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let is_relevant = match change {
            Change::Put { before, after } => after.typed::<Node>().is_some_and(|node| {
                let before = before.as_ref().and_then(|before| before.typed::<Node>());
                let is_new = |old: &Arc<Node>| !is_waiting(old) || old.metadata.uid != node.metadata.uid;
                is_waiting(node) && (node.offers_runtime("container") || before.is_none_or(is_new))
            }),
            Change::Delete { last, .. } => last.key.kind == Kind::Node,
        };
        if is_relevant { self.all(snapshot) } else { Vec::new() }
    }

    fn all(&self, _: &Snapshot) -> Vec<Key> {
        vec![Key::cluster(Kind::Node, "")]
    }

    fn reconcile(&mut self, snapshot: &Snapshot, _: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let waiting: Vec<&Arc<Node>> = snapshot.all::<Node>().filter(|node| is_waiting(node)).collect();
        let uids: BTreeSet<&Uid> = waiting.iter().map(|node| &node.metadata.uid).collect();
        self.offered.retain(|uid, _| uids.contains(uid));
        if waiting.is_empty() {
            return outcome;
        }
        let system = snapshot.get::<Namespace>("", &ClusterCidr::key().name);
        let cluster = system.map(|system| ClusterCidr::recorded_in(&system.metadata)).unwrap_or_default();
        let users = users(snapshot, cluster);
        let assigned = snapshot.all::<Node>().filter_map(|node| assigned_range(node));
        let mut taken: BTreeSet<Range> = assigned.filter(|range| cluster.contains(*range)).collect();
        self.offered.retain(|_, range| taken.insert(*range));
        for node in waiting {
            let uid = &node.metadata.uid;
            match self.offered.get(uid).copied().or_else(|| self.choose(cluster, node, &taken, &users)) {
                Some(range) => {
                    taken.insert(range);
                    self.offered.insert(uid.clone(), range);
                    outcome.writes.push(assign(node, range));
                }
                None if node.offers_runtime("container") => outcome.notes.push(Note {
                    about: node.key(),
                    uid: uid.clone(),
                    is_warning: true,
                    reason: "CIDRNotAvailable",
                    message: format!(
                        "all {} ranges of {cluster} are in use: delete unused nodes to free their pod address ranges",
                        cluster.nodes()
                    ),
                }),
                None => {}
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests;
