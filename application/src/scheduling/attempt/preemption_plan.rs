//! Victims and cost of a preemption on one node.

use crate::scheduling::budget::Budget;
use crate::scheduling::demand::Demand;
use crate::scheduling::index::node_info::NodeInfo;
use crate::scheduling::index::nodes::Nodes;
use crate::scheduling::index::victim::VictimCandidate;
use std::cmp::Reverse;
use steersman_domain::{Key, Str, Time};

/// Cost of a preemption; lower is better.
pub(super) type PreemptionCost = (usize, i32, i64, usize, Reverse<Option<Time>>, u64);

/// A potential victim.
#[derive(Clone, Copy)]
pub(super) struct RankedCandidate<'a> {
    pub(super) candidate: &'a VictimCandidate,
    /// True if evicting it would violate a disruption budget.
    pub(super) violates_budget: bool,
}

/// The pods to preempt on one node.
pub(super) struct PreemptionPlan {
    pub(super) node: u32,
    /// Lowest priority first.
    pub(super) victims: Vec<Key>,
    pub(super) cost: PreemptionCost,
}

impl PreemptionPlan {
    pub(super) fn new(info: &NodeInfo, mut victims: Vec<(RankedCandidate<'_>, Key)>) -> Self {
        victims.sort_by(|(a, a_key), (b, b_key)| {
            let sort_key =
                |ranked: &RankedCandidate<'_>| (ranked.candidate.load.priority, Reverse(ranked.candidate.started));
            sort_key(a).cmp(&sort_key(b)).then_with(|| a_key.cmp(b_key))
        });
        let candidates = || victims.iter().map(|(ranked, _)| ranked.candidate);
        let highest = candidates().next_back().map(|candidate| candidate.load.priority);
        let cost = (
            victims.iter().filter(|(ranked, _)| ranked.violates_budget).count(),
            highest.unwrap_or(i32::MIN),
            // Priorities may be negative. They are shifted, so that fewer victims never cost more.
            candidates().map(|candidate| i64::from(candidate.load.priority) - i64::from(i32::MIN)).sum(),
            victims.len(),
            Reverse(candidates().filter(|l| Some(l.load.priority) == highest).filter_map(|l| l.started).min()),
            info.order,
        );
        PreemptionPlan { node: info.index, victims: victims.into_iter().map(|(_, key)| key).collect(), cost }
    }
}

/// A node that would have enough resources without its pods of lower priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PreemptionLevel {
    /// Highest priority that must be preempted.
    pub(super) priority: i32,
    order: u64,
    pub(super) node: u32,
}

impl PreemptionLevel {
    /// Returns `None` if the resources do not suffice even then. Ports and other resources than
    /// cpu, memory and pods are checked with the cost.
    pub(super) fn of(demand: &Demand, info: &NodeInfo) -> Option<Self> {
        let mut free = info.free();
        for (priority, sum) in info.by_priority().take_while(|(priority, _)| *priority < demand.load.priority) {
            free.cpu = free.cpu.saturating_add(sum.cpu_milli);
            free.memory = free.memory.saturating_add(sum.memory_bytes);
            free.pods = free.pods.saturating_add(i32::try_from(sum.pods).unwrap_or(i32::MAX));
            if demand.need.fits(&free) {
                return Some(PreemptionLevel { priority, order: info.order, node: info.index });
            }
        }
        None
    }
}

/// Returns the host ports that stay in use on a node once these pods are gone.
pub(super) fn remaining_ports(info: &NodeInfo, is_evicted: impl Fn(&&VictimCandidate) -> bool) -> Vec<Str> {
    let mut ports = info.taken.host_ports.clone();
    for port in info.victim_candidates().iter().filter(is_evicted).flat_map(|candidate| &candidate.load.host_ports) {
        if let Ok(at) = ports.binary_search(port) {
            ports.remove(at);
        }
    }
    ports
}

/// Returns the slots of the pods whose eviction would violate a disruption budget, if all of these
/// were evicted.
pub(super) fn budget_violations(nodes: &Nodes, pods: &[&VictimCandidate]) -> Vec<u32> {
    if nodes.budgets.is_empty() {
        return Vec::new();
    }
    let mut left: Vec<(&Budget, i64)> = nodes.budgets.values().map(|b| (b, b.allowed)).collect();
    let mut list = Vec::new();
    for (slot, pod) in pods.iter().filter_map(|candidate| Some((candidate.slot, nodes.pod_in(candidate.slot)?))) {
        let mut violates = false;
        for (_, allowed) in left.iter_mut().filter(|(budget, _)| budget.covers(pod)) {
            *allowed -= 1;
            violates |= *allowed < 0;
        }
        if violates {
            list.push(slot);
        }
    }
    list
}
