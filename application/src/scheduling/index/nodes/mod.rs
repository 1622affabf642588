//! The scheduler's view of the cluster, updated change by change: nodes, the resources that pods
//! occupy on them, and the indexes and caches that make decisions fast.

mod pods;
mod reservations;
mod storage;
mod usage;
mod victims;

use super::candidate::Candidate;
use super::class::Classes;
use super::demands::Demands;
use super::names::NameTables;
use super::node_info::NodeInfo;
use super::order::Rank;
use super::placed_pod::PlacedPod;
use super::ranking::Rankings;
use super::siblings::Siblings;
use super::topology::Topology;
use super::volumes::Volumes;
use crate::lookup::HashIndex;
use crate::network::policy::{is_enforced_on, lacks_router};
use crate::scheduling::budget::Budget;
use crate::scheduling::demand::Demand;
use crate::scheduling::packing::Packers;
use crate::scheduling::runtime_classes::{RuntimeClasses, implies_default_runtime};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ledger::Resources;
use steersman_domain::{Key, Namespace, Node, Str};

/// All nodes by name, and the pods that occupy resources on them.
#[derive(Clone, Debug, Default)]
pub struct Nodes {
    pub(crate) infos: Vec<NodeInfo>,
    names: BTreeMap<Str, u32>,
    /// Indexes of removed nodes, free for reuse.
    vacant_nodes: Vec<u32>,
    /// Index of placed pods by name. It returns each pod as it was added, so that removal subtracts
    /// the same amounts.
    pub(crate) slots: HashIndex,
    pub(crate) bound: Vec<Option<PlacedPod>>,
    pub(crate) vacant: Vec<u32>,
    /// Pods that are counted on their nodes but not yet in the lookup tables. Empty between
    /// batches.
    pub(crate) deferred: Vec<Option<PlacedPod>>,
    pub(crate) demands: Demands,
    pub(crate) classes: Classes,
    pub(crate) rankings: Rankings,
    pub(in crate::scheduling) packers: Packers,
    pub(crate) name_tables: NameTables,
    pub(crate) topology: Topology,
    pub(crate) siblings: Siblings,
    pub(crate) volumes: Volumes,
    /// Reusable buffer for the candidates of a decision. Empty between decisions.
    pub(crate) candidates: Vec<Candidate>,
    /// Number of placed pods by priority.
    pub(crate) priorities: BTreeMap<i32, usize>,
    pub(crate) budgets: BTreeMap<Key, Budget>,
    /// Number of placed members of each gang, by namespace and name.
    pub(crate) gangs: BTreeMap<(Str, Str), usize>,
    /// Number of reservations.
    pub(crate) reserved: usize,
    /// Pods that lost their reservation, as they were added.
    pub(crate) displaced: Vec<PlacedPod>,
    /// Number of node objects.
    node_count: usize,
    /// Version of the runtime classes from which demands and classes were computed.
    context_version: u64,
    /// Counts changes after which an unschedulable pod might fit.
    pub(crate) improved: u64,
    /// Counts all changes.
    pub(crate) changed: u64,
}

impl Nodes {
    /// Returns known nodes in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Node, &NodeInfo)> {
        let infos = self.names.values().map(|at| &self.infos[*at as usize]);
        infos.filter_map(|info| info.node.as_deref().map(|node| (node, info)))
    }

    /// Returns a node by name.
    pub fn get(&self, name: &str) -> Option<&NodeInfo> {
        self.names.get(name).map(|at| &self.infos[*at as usize]).filter(|info| info.node.is_some())
    }

    /// Returns the number of known nodes.
    pub fn len(&self) -> usize {
        self.node_count
    }

    /// Like `len`, in constant time.
    pub(crate) fn node_count(&self) -> usize {
        self.node_count
    }

    /// Returns whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.node_count == 0
    }

    /// Returns a counter that changes with every node and every placed pod.
    pub fn changes(&self) -> u64 {
        self.changed
    }

    /// Returns the number of placed pods.
    pub fn pods(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn entry(&mut self, name: &Str) -> u32 {
        if let Some(at) = self.names.get(name) {
            return *at;
        }
        let order = self.order_of(name);
        let index = self.vacant_nodes.pop().unwrap_or_else(|| u32::try_from(self.infos.len()).unwrap_or(u32::MAX));
        self.name_tables.set_name(index, name);
        let info = NodeInfo::new(name.clone(), order, index);
        match self.infos.get_mut(index as usize) {
            Some(slot) => *slot = info,
            None => self.infos.push(info),
        }
        self.names.insert(name.clone(), index);
        index
    }

    /// Returns a number between those of the previous and the next name. Renumbers all nodes if
    /// there is no gap left.
    fn order_of(&mut self, name: &Str) -> u64 {
        const STEP: u64 = 1 << 20;
        let order = |at: Option<(&Str, &u32)>| at.map(|(_, at)| self.infos[*at as usize].order);
        let before = order(self.names.range::<Str, _>(..name).next_back());
        let after = order(self.names.range::<Str, _>(name..).next());
        match (before, after) {
            (None, None) => Rank::ORDERS / 2,
            (Some(before), None) if before + STEP < Rank::ORDERS => before + STEP,
            (None, Some(after)) if after > STEP => after - STEP,
            // Nodes mostly arrive in name order, so the gap after a new node is larger than the one
            // before it.
            (Some(before), Some(after)) if after - before > 1 => before + (after - before).div_ceil(8),
            _ => {
                let gap = Rank::ORDERS / 2 / (self.names.len() as u64 + 1);
                for (at, n) in self.names.values().zip(1..) {
                    self.infos[*at as usize].order = Rank::ORDERS / 4 + n * gap;
                }
                self.rankings.clear();
                self.order_of(name)
            }
        }
    }

    /// Adds or updates a node. Returns whether an unschedulable pod might fit now.
    pub fn put_node(&mut self, node: Arc<Node>) -> bool {
        let at = self.entry(&node.metadata.name);
        let info = &mut self.infos[at as usize];
        let old = info.node.replace(node.clone());
        self.node_count += usize::from(old.is_none());
        info.set_allocatable(Resources::of_list(&node.status.allocatable));
        let is_relevant = old.is_none_or(|old| {
            old.spec != node.spec
                || old.metadata.labels != node.metadata.labels
                || old.status.allocatable != node.status.allocatable
                || old.status.runtime_handlers != node.status.runtime_handlers
                || implies_default_runtime(&old) != implies_default_runtime(&node)
                || old.status.images != node.status.images
                || is_enforced_on(&old) != is_enforced_on(&node)
                || lacks_router(&old) != lacks_router(&node)
        });
        if is_relevant {
            self.topology.put_node(at, Some(&node.metadata.labels));
            self.siblings.put_node(at, Siblings::zone_label(&node.metadata.labels));
            self.classes.node_changed(at);
            self.rankings.changed(at);
            self.changed += 1;
            self.improved += 1;
        }
        is_relevant
    }

    /// Removes a node. The resources of its pods stay counted until these pods are removed too.
    pub fn remove_node(&mut self, name: &str) {
        let Some(at) = self.names.get(name).copied() else { return };
        self.node_count -= usize::from(self.infos[at as usize].node.take().is_some());
        self.topology.put_node(at, None);
        self.siblings.put_node(at, None);
        self.classes.node_changed(at);
        self.rankings.changed(at);
        self.changed += 1;
        self.drop_if_unused(at);
    }

    /// Drops the entry of a removed node without pods.
    pub(crate) fn drop_if_unused(&mut self, at: u32) {
        let info = &self.infos[at as usize];
        if info.is_empty() && self.names.remove(&info.name).is_some() {
            self.classes.node_changed(at);
            self.rankings.changed(at);
            self.vacant_nodes.push(at);
        }
    }

    /// Adds or updates a namespace, whose labels matter to rules about pods of other namespaces.
    /// Returns whether an unschedulable pod might fit now.
    pub fn put_namespace(&mut self, namespace: &Namespace) -> bool {
        self.namespace(&namespace.metadata.name, Some(namespace.metadata.labels.clone()))
    }

    /// Removes a namespace. Returns whether an unschedulable pod might fit now.
    pub fn remove_namespace(&mut self, name: &Str) -> bool {
        self.namespace(name, None)
    }

    fn namespace(&mut self, name: &Str, labels: Option<steersman_domain::Map<Str>>) -> bool {
        let is_relevant = self.topology.put_namespace(name, labels);
        if is_relevant {
            self.topology.clear_queries();
            self.changed += 1;
            self.improved += 1;
        }
        is_relevant
    }

    /// Applies changes of runtime classes: drops the results that depend on them.
    pub(crate) fn update_context(&mut self, runtimes: &RuntimeClasses) {
        self.demands.trim(self.slots.len());
        if self.context_version != runtimes.version() {
            self.context_version = runtimes.version();
            self.demands.clear();
            self.classes.clear();
            self.name_tables.clear();
            self.improved += 1;
        }
    }

    /// Adds or updates a disruption budget.
    pub fn put_budget(&mut self, key: Key, budget: Budget) {
        self.budgets.insert(key, budget);
    }

    /// Removes a disruption budget.
    pub fn remove_budget(&mut self, key: &Key) {
        self.budgets.remove(key);
    }

    /// Starts to count the pods that the terms of a demand, or of placed pods, select.
    pub(crate) fn track_terms(&mut self, demand: &Demand) {
        if demand.terms.is_empty() && self.topology.is_idle() || !self.topology.is_new(&demand.terms) {
            return;
        }
        self.flush();
        let pods = self.bound.iter().flatten().map(|b| (b.node, &*b.pod));
        let nodes = self.infos.iter().filter_map(|i| i.node.as_ref().map(|n| (i.index, &n.metadata.labels)));
        self.topology.track_terms(&demand.terms, pods, nodes);
    }
}
