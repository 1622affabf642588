//! Default topology spread constraints. Pods of one ReplicaSet, StatefulSet or
//! ReplicationController without constraints of their own are preferably spread over hosts, then
//! over zones. The number of siblings per node is updated with each pod, so that a decision
//! evaluates few nodes. Source of the rules: kube-scheduler `plugins/podtopologyspread/plugin.go`
//! (`systemDefaultConstraints`).

use super::topology::{NO_DOMAIN, logarithm};
use crate::lookup::{FoldHasher, HashIndex};
use std::collections::BTreeMap;
use std::hash::Hasher;
use steersman_domain::{Pod, Str, Uid};

/// The zone label of nodes.
const ZONE: &str = "topology.kubernetes.io/zone";
/// Tolerated skew over hosts and zones, in units of 1/1024 as in the sums.
const SKEWS: i64 = ((3 - 1) + (5 - 1)) << 10;
/// Up to this number of nodes with siblings a sorted list is used. Above it, one counter per node,
/// unless the list stays short in comparison.
const MAX_LISTED_NODES: usize = 64;

/// No group: the pod has no siblings to spread.
pub(crate) const NO_GROUP: u32 = u32::MAX;

/// Returns the controller whose pods are spread by default.
pub(crate) fn controller(pod: &Pod) -> Option<&Uid> {
    let owner = pod.metadata.controller()?;
    matches!(owner.kind.as_str(), "ReplicaSet" | "StatefulSet" | "ReplicationController").then_some(&owner.uid)
}

/// Number of siblings by node.
#[derive(Clone, Debug)]
enum Counts {
    /// Sorted by node.
    Sparse(Vec<(u32, u32)>),
    Dense(Vec<u32>),
}

impl Counts {
    fn on(&self, node: u32) -> u32 {
        match self {
            Counts::Sparse(list) => list.binary_search_by_key(&node, |(at, _)| *at).map_or(0, |at| list[at].1),
            Counts::Dense(list) => list.get(node as usize).copied().unwrap_or(0),
        }
    }

    /// Returns the counter of a node. `nodes` is the number of nodes.
    fn at(&mut self, node: u32, nodes: usize) -> &mut u32 {
        if let Counts::Sparse(list) = self
            && list.len() > MAX_LISTED_NODES.max(nodes / MAX_LISTED_NODES)
        {
            // Pods can name nodes that do not exist.
            let known = list.last().map_or(0, |(at, _)| *at as usize + 1);
            let mut all = vec![0; nodes.max(known)];
            list.iter().for_each(|(at, count)| all[*at as usize] = *count);
            *self = Counts::Dense(all);
        }
        match self {
            Counts::Sparse(list) => {
                let at = list.binary_search_by_key(&node, |(at, _)| *at).unwrap_or_else(|at| {
                    list.insert(at, (node, 0));
                    at
                });
                &mut list[at].1
            }
            Counts::Dense(list) => {
                let at = node as usize;
                if list.len() <= at {
                    list.resize(at + 1, 0);
                }
                &mut list[at]
            }
        }
    }
}

/// The pods of one controller.
#[derive(Clone, Debug)]
struct Group {
    controller: Uid,
    pods: usize,
    by_node: Counts,
    /// Number of nodes with one sibling, with two, and so on.
    levels: Vec<u32>,
    /// Number of siblings by zone. Index 0 stands for nodes without a zone and stays 0.
    zones: Vec<u32>,
}

impl Group {
    fn in_zone(&self, zone: u32) -> u32 {
        self.zones.get(zone as usize).copied().unwrap_or(0)
    }

    fn count_in_zone(&mut self, zone: u32, pods: u32, is_added: bool) {
        let at = zone as usize;
        if at == 0 {
            return;
        }
        if self.zones.len() <= at {
            self.zones.resize(at + 1, 0);
        }
        self.zones[at] = if is_added { self.zones[at] + pods } else { self.zones[at].saturating_sub(pods) };
    }

    /// Moves a node between `count - 1` and `count` siblings: up if a pod was added, else down.
    fn update_level(&mut self, count: u32, is_added: bool) {
        let at = count as usize;
        if self.levels.len() < at {
            self.levels.resize(at, 0);
        }
        let (up, down) = if is_added { (at, at - 1) } else { (at - 1, at) };
        if up > 0 {
            self.levels[up - 1] += 1;
        }
        if down > 0 {
            self.levels[down - 1] -= 1;
        }
        while self.levels.last() == Some(&0) {
            self.levels.pop();
        }
    }
}

/// The feasible nodes of a pod, summarized for spreading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FeasibleNodes {
    hosts: usize,
    /// Number of nodes by zone; index 0: without a zone.
    zones: Vec<u32>,
}

/// Sibling counts of all controllers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Siblings {
    by_hash: HashIndex,
    groups: Vec<Option<Group>>,
    vacant: Vec<u32>,
    zone_of: Vec<u32>,
    zones: BTreeMap<Str, u32>,
}

fn hash(controller: &Uid) -> u64 {
    let mut hasher = FoldHasher::default();
    hasher.text(controller.as_str());
    hasher.finish()
}

impl Siblings {
    fn find(&self, controller: &Uid) -> Option<u32> {
        let is_match = |at: u32| self.groups[at as usize].as_ref().is_some_and(|group| group.controller == *controller);
        self.by_hash.get(hash(controller), is_match)
    }

    fn zone(&self, node: u32) -> u32 {
        self.zone_of.get(node as usize).copied().unwrap_or(0)
    }

    /// Sets the zone of a node.
    pub(crate) fn put_node(&mut self, node: u32, zone: Option<&Str>) {
        let next = u32::try_from(self.zones.len() + 1).unwrap_or(NO_DOMAIN);
        let new = zone.map_or(0, |zone| *self.zones.entry(zone.clone()).or_insert(next));
        let at = node as usize;
        if self.zone_of.len() <= at {
            self.zone_of.resize(at + 1, 0);
        }
        let old = std::mem::replace(&mut self.zone_of[at], new);
        if old == new {
            return;
        }
        for group in self.groups.iter_mut().flatten() {
            let pods = group.by_node.on(node);
            group.count_in_zone(old, pods, false);
            group.count_in_zone(new, pods, true);
        }
    }

    /// Returns the zone of a node from its labels.
    pub(crate) fn zone_label(labels: &steersman_domain::Map<Str>) -> Option<&Str> {
        labels.get(ZONE).filter(|zone| !zone.is_empty())
    }

    /// Counts a pod on a node. Returns its group.
    pub(crate) fn add_pod(&mut self, node: u32, pod: &Pod) -> u32 {
        let Some(controller) = controller(pod).filter(|_| !pod.metadata.is_deleting()) else { return NO_GROUP };
        let zone = self.zone(node);
        let nodes = self.zone_of.len();
        let at = self.find(controller).unwrap_or_else(|| self.add(controller.clone()));
        if let Some(group) = &mut self.groups[at as usize] {
            group.pods += 1;
            let count = group.by_node.at(node, nodes);
            *count += 1;
            let count = *count;
            group.update_level(count, true);
            group.count_in_zone(zone, 1, true);
        }
        at
    }

    fn add(&mut self, controller: Uid) -> u32 {
        let hash = hash(&controller);
        let group =
            Group { controller, pods: 0, by_node: Counts::Sparse(Vec::new()), levels: Vec::new(), zones: Vec::new() };
        let at = self.vacant.pop().unwrap_or_else(|| {
            self.groups.push(None);
            u32::try_from(self.groups.len() - 1).unwrap_or(NO_GROUP)
        });
        self.groups[at as usize] = Some(group);
        self.by_hash.insert(hash, at);
        at
    }

    /// Removes a pod of a group from a node.
    pub(crate) fn remove_pod(&mut self, node: u32, at: u32) {
        let zone = self.zone(node);
        let nodes = self.zone_of.len();
        let Some(Some(group)) = self.groups.get_mut(at as usize) else { return };
        let count = group.by_node.at(node, nodes);
        let before = *count;
        *count = before.saturating_sub(1);
        if before > 0 {
            group.update_level(before, false);
            group.count_in_zone(zone, 1, false);
        }
        group.pods -= 1;
        if group.pods == 0 {
            let hash = hash(&group.controller);
            self.by_hash.remove(hash, |found| found == at);
            self.groups[at as usize] = None;
            self.vacant.push(at);
        }
    }

    /// Summarizes the feasible nodes of a pod.
    pub(crate) fn summarize(&self, nodes: impl IntoIterator<Item = u32>) -> FeasibleNodes {
        let mut feasible = FeasibleNodes { hosts: 0, zones: vec![0; self.zones.len() + 1] };
        for node in nodes {
            feasible.hosts += 1;
            feasible.zones[self.zone(node) as usize] += 1;
        }
        feasible
    }

    /// Returns the distribution of the pod's siblings; `None`: it has none, and all nodes score the
    /// same.
    pub(crate) fn spread(&self, pod: &Pod, feasible: &FeasibleNodes) -> Option<Spread<'_>> {
        let group = self.groups[self.find(controller(pod)?)? as usize].as_ref()?;
        let weights =
            (logarithm(feasible.hosts + 2), logarithm(feasible.zones.iter().skip(1).filter(|n| **n > 0).count() + 2));
        let taken: usize = group.levels.iter().map(|nodes| *nodes as usize).sum();
        let lowest = if feasible.hosts > taken { 0 } else { group.levels.iter().take_while(|n| **n == 0).count() + 1 };
        let zones = || (0..).zip(&feasible.zones).filter(|(_, nodes)| **nodes > 0).map(|(zone, _)| group.in_zone(zone));
        let cost = |host: usize, zone: u32| i64::try_from(host).unwrap_or(0) * weights.0 + i64::from(zone) * weights.1;
        Some(Spread {
            siblings: self,
            group,
            weights,
            min_cost: cost(lowest, zones().min().unwrap_or(0)),
            max_cost: cost(group.levels.len(), group.zones.iter().max().copied().unwrap_or(0)),
        })
    }
}

/// Distribution of the siblings of one pod.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spread<'a> {
    siblings: &'a Siblings,
    group: &'a Group,
    /// Weights of a sibling on the same host and in the same zone.
    weights: (i64, i64),
    /// Lower bound of the cost of feasible nodes.
    pub(crate) min_cost: i64,
    /// Upper bound of the cost.
    max_cost: i64,
}

impl Spread<'_> {
    /// Returns the weighted number of siblings on a node and in its zone; lower is better.
    pub(crate) fn cost(&self, node: u32) -> i64 {
        let zone = self.group.in_zone(self.siblings.zone(node));
        i64::from(self.group.by_node.on(node)) * self.weights.0 + i64::from(zone) * self.weights.1
    }

    /// Returns the lowest cost of some nodes.
    pub(crate) fn lowest(&self, nodes: impl Iterator<Item = u32>) -> Option<i64> {
        nodes.map(|node| self.cost(node)).min()
    }

    /// Returns the score, 0 to 100.
    pub(crate) fn points(&self, node: u32) -> i64 {
        let max_cost = self.max_cost + SKEWS;
        100 * (max_cost + self.min_cost - self.cost(node)) / max_cost
    }
}
