//! Gives each node its own `spec.podCIDR`, a /24 of 10.216.0.0/13, for the addresses of its
//! containers.
//!
//! A node gets the range that its pods already use, or else the first free one. The search starts at
//! the 32 ranges that belong to the cluster's Services, so that clusters on one host stay apart.
//! A range is not free while a pod of another node has an address in it: earlier releases used the
//! same range on every host, and the pods of a deleted node take a while to end.

use crate::client::{Part, Write};
use crate::controllers::cluster::api_access::ApiBoard;
use crate::controllers::{Moment, Note, Outcome, Reconciler, fnv64};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::container_network::is_container_address;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Node, Pod, Resource as _, Str, Uid};

/// Number of ranges in 10.216.0.0/13.
const RANGES: u16 = 2048;

/// A /24 of 10.216.0.0/13, by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Range(u16);

impl Range {
    fn containing(address: &str) -> Option<Range> {
        let [_, second, third, _] = address.parse().ok().filter(|ip| is_container_address(*ip))?.octets();
        Some(Range(u16::from_be_bytes([second - 216, third])))
    }

    fn of(node: &Node) -> Option<Range> {
        Range::containing(node.spec.pod_cidr.strip_suffix("/24")?)
    }

    /// Returns the first range of the cluster whose Services have this CIDR: block N of a host has
    /// the Nth /20 of 127.64.0.0/13, and 32 ranges.
    fn first_for(services: &str) -> Option<Range> {
        match services.strip_suffix("/20")?.parse::<Ipv4Addr>().ok()?.octets() {
            [127, second @ 64..68, third, _] => Some(Range(u16::from_be_bytes([second - 64, third]) * 2)),
            _ => None,
        }
    }

    fn network(self) -> Ipv4Addr {
        let [high, low] = self.0.to_be_bytes();
        Ipv4Addr::new(10, 216 + high, low, 0)
    }
}

/// Returns the first address of a node's `spec.podCIDR`, if that is a /24 that containers can use.
pub fn assigned_range(node: &Node) -> Option<Ipv4Addr> {
    Range::of(node).map(Range::network)
}

/// Returns the first address of the /24 for a node without an [`assigned_range`], as under servers of
/// an earlier release. It depends on the name, so that two such nodes rarely share one.
pub fn provisional_range(node: &str) -> Ipv4Addr {
    let [.., high, low] = fnv64(&[node]).to_be_bytes();
    Range(RANGES / 2 + u16::from_be_bytes([high, low]) % (RANGES / 2)).network()
}

/// Returns whether a node needs a range. Its agent has reported by then: an earlier write would make
/// the first status conflict.
fn is_waiting(node: &Node) -> bool {
    node.spec.pod_cidr.is_empty() && !node.status.runtime_handlers.is_empty()
}

/// Returns the nodes whose running pods have addresses in each range.
fn users(snapshot: &Snapshot) -> BTreeMap<Range, BTreeSet<&Str>> {
    let mut users: BTreeMap<Range, BTreeSet<&Str>> = BTreeMap::new();
    for pod in snapshot.all::<Pod>().filter(|pod| !pod.is_terminal()) {
        if let Some(range) = Range::containing(&pod.status.pod_ip) {
            users.entry(range).or_default().insert(&pod.spec.node_name);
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

    fn choose(&self, node: &Node, taken: &BTreeSet<Range>, users: &BTreeMap<Range, BTreeSet<&Str>>) -> Option<Range> {
        // Thousands of simulated nodes must leave ranges for those that use them.
        if !node.offers_runtime("container") && taken.len() >= usize::from(RANGES / 2) {
            return None;
        }
        let own = users.iter().filter(|(_, nodes)| nodes.iter().all(|name| **name == node.metadata.name));
        let first = self.api.service_cidr().and_then(Range::first_for).unwrap_or(Range(0));
        let unused = (first.0..RANGES).chain(0..first.0).map(Range).filter(|range| !users.contains_key(range));
        own.map(|(range, _)| *range).chain(unused).find(|range| !taken.contains(range))
    }
}

fn assign(node: &Node, range: Range) -> Write {
    let cidr = format!("{}/24", range.network());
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
        let users = users(snapshot);
        let mut taken: BTreeSet<Range> = snapshot.all::<Node>().filter_map(|node| Range::of(node)).collect();
        self.offered.retain(|_, range| taken.insert(*range));
        for node in waiting {
            let uid = &node.metadata.uid;
            match self.offered.get(uid).copied().or_else(|| self.choose(node, &taken, &users)) {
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
                    message: format!("all {RANGES} ranges of 10.216.0.0/13 are in use: delete nodes that are gone"),
                }),
                None => {}
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests;
