//! Preemption: if a pod is unschedulable, selects pods of lower priority to terminate so that it
//! fits.
//!
//! Every proposal is verified: all filters run on the nodes without the victims. The choice follows
//! kube-scheduler (`framework/preemption`): no violated disruption budget, then the lowest priority
//! of the most important victim, then the lowest sum of priorities, then the fewest victims, then
//! the latest start time, then the node name. Chains of preemptions end, because a victim always
//! has a lower priority than its preemptor.

use super::Attempt;
use super::preemption_plan::{PreemptionLevel, PreemptionPlan, RankedCandidate, budget_violations, remaining_ports};
use crate::scheduling::cycle::CycleState;
use crate::scheduling::free_resources::free_resources;
use crate::scheduling::index::node_info::NodeInfo;
use crate::scheduling::index::nodes::Nodes;
use crate::scheduling::index::placed_pod::PlacedPod;
use crate::scheduling::index::topology::Eligible;
use crate::scheduling::index::victim::VictimCandidate;
use crate::scheduling::plugin::CycleInput;
use std::cmp::Reverse;
use steersman_domain::ledger::{Resources, host_port_conflict};
use steersman_domain::ports::Preemption;
use steersman_domain::{Key, Pod, Resource as _, Str};

/// Maximum number of nodes whose cost is computed exactly. The priority that must be preempted is
/// known for all.
const MAX_COSTED_NODES: usize = 32;
/// The same limit if rules between pods apply, or the pod needs GPUs: on most of those nodes, cpu and
/// memory may not be the obstacle.
const MAX_COSTED_NODES_WITH_RULES: usize = 256;
/// Maximum number of victims named in the reason.
const MAX_NAMED_VICTIMS: usize = 5;

impl Attempt<'_> {
    /// Selects a node and victims for the pod, and reserves the freed resources for it. `None`:
    /// preemption does not help or is not allowed.
    pub(super) fn preempt(&self, nodes: &mut Nodes, nominated: Option<u32>, summary: &str) -> Option<Preemption> {
        if let Some(at) = nominated.filter(|at| self.has_live_victims(nodes, *at)) {
            let node = nodes.infos[at as usize].name.clone();
            self.reserve(nodes, at);
            let reason = format!("waits for the preempted pods on {node} to terminate");
            return Some(Preemption { node, victims: Vec::new(), why: reason, unschedulable: summary.to_owned() });
        }
        if !self.pod.preempts() || nodes.lowest_priority().is_none_or(|lowest| lowest >= self.demand.load.priority) {
            return None;
        }
        let eligible = self.eligible(nodes);
        let levels = self.candidate_nodes(nodes, &eligible);
        levels.iter().for_each(|level| nodes.list_victim_candidates(level.node));
        let mut plans: Vec<PreemptionPlan> =
            levels.iter().filter_map(|level| self.plan_preemption(nodes, &nodes.infos[level.node as usize])).collect();
        plans.sort_by_key(|plan| plan.cost);
        let mut best: Option<PreemptionPlan> = None;
        for plan in plans {
            // The cost by resources alone is a lower bound.
            if best.as_ref().is_some_and(|best| best.cost <= plan.cost) {
                break;
            }
            let fits = self.would_fit(nodes, &plan, &eligible);
            let tried = if fits { Some(plan) } else { self.plan_with_filters(nodes, plan.node, &eligible) };
            best = best.into_iter().chain(tried).min_by_key(|plan| plan.cost);
        }
        Some(self.accept(nodes, best?, summary))
    }

    /// Returns whether victims of this pod still exist.
    fn has_live_victims(&self, nodes: &Nodes, at: u32) -> bool {
        let lower = |b: &PlacedPod| b.load.priority < self.demand.load.priority && b.is_terminating();
        nodes.infos.get(at as usize).is_some_and(|info| info.node.is_some() && nodes.bound_on(info).any(lower))
    }

    /// Returns the nodes with the lowest priority that must be preempted, as far as resources go.
    fn candidate_nodes(&self, nodes: &mut Nodes, eligible: &Eligible) -> Vec<PreemptionLevel> {
        let class = self.take_class(nodes);
        let lowest = nodes.lowest_priority();
        let mut levels = Vec::new();
        let mut cheapest = 0;
        let max = self.with_cycle(nodes, eligible, |cycle| {
            let max = if cycle.has_pod_filters() || self.demand.gpus.total() > 0 {
                MAX_COSTED_NODES_WITH_RULES
            } else {
                MAX_COSTED_NODES
            };
            let is_feasible = |info: &&NodeInfo| class.is_feasible(info.index) && !cycle.is_unresolvable(info);
            for info in nodes.iter().map(|(_, info)| info).filter(is_feasible) {
                let Some(level) = PreemptionLevel::of(self.demand, info) else { continue };
                levels.push(level);
                cheapest += usize::from(Some(level.priority) == lowest);
                // Nodes later in name order are no better.
                if cheapest == max {
                    break;
                }
            }
            max
        });
        self.put_class(nodes, class);
        if levels.len() > max {
            levels.select_nth_unstable(max);
            levels.truncate(max);
        }
        levels.sort_unstable();
        levels
    }

    /// Returns the fewest and least important pods of a node that must go for this pod to fit.
    fn plan_preemption(&self, nodes: &Nodes, info: &NodeInfo) -> Option<PreemptionPlan> {
        let demand = self.demand;
        let ports = &self.demand.load.host_ports;
        let is_evictable =
            |candidate: &&VictimCandidate| candidate.is_terminating || candidate.load.priority < demand.load.priority;
        let mut taken = info.taken.allocated.clone();
        info.victim_candidates()
            .iter()
            .filter(is_evictable)
            .for_each(|candidate| taken.subtract(&candidate.load.request));
        let fits = |taken: &Resources| match demand.needs_untracked {
            true => taken.shortages(&info.allocatable, demand.request()).is_empty(),
            false => demand.need.fits(&free_resources(&info.allocatable, taken)),
        };
        let conflicts = |taken: &[Str]| ports.iter().any(|port| host_port_conflict(taken, port));
        if !fits(&taken) || !ports.is_empty() && conflicts(&remaining_ports(info, is_evictable)) {
            return None;
        }
        let exclusive = if demand.load.has_claims { nodes.volumes.exclusive(self.pod) } else { Vec::new() };
        let shares_claim = |candidate: &VictimCandidate| {
            let has = |other: &Pod, (namespace, claim): &(Str, Str)| {
                *namespace == other.metadata.namespace && other.claims().any(|(_, name)| name == *claim)
            };
            nodes.pod_in(candidate.slot).is_some_and(|other| exclusive.iter().any(|claim| has(other, claim)))
        };
        let mut victims = Vec::new();
        for ranked in self.rank_candidates(nodes, info.victim_candidates()) {
            let candidate = ranked.candidate;
            taken.add(&candidate.load.request);
            if !fits(&taken)
                || conflicts(&candidate.load.host_ports)
                || !exclusive.is_empty() && shares_claim(candidate)
            {
                taken.subtract(&candidate.load.request);
                victims.extend(nodes.key_of(candidate.slot).map(|key| (ranked, key)));
            }
        }
        Some(PreemptionPlan::new(info, victims))
    }

    /// Returns the potential victims in the order in which they are spared: the most important
    /// first, before all pods without disruption budget left.
    fn rank_candidates<'l>(&self, nodes: &Nodes, candidates: &'l [VictimCandidate]) -> Vec<RankedCandidate<'l>> {
        let is_evictable = |candidate: &&VictimCandidate| {
            !candidate.is_terminating && candidate.load.priority < self.demand.load.priority
        };
        let lower: Vec<&VictimCandidate> = candidates.iter().filter(is_evictable).collect();
        let violating = budget_violations(nodes, &lower);
        let ranked = |candidate: &'l VictimCandidate| RankedCandidate {
            candidate,
            violates_budget: violating.contains(&candidate.slot),
        };
        let mut ranked: Vec<RankedCandidate<'_>> = lower.into_iter().map(ranked).collect();
        if !violating.is_empty() {
            ranked.sort_by_key(|ranked| Reverse(ranked.violates_budget));
        }
        ranked
    }

    /// Verifies a plan: runs every filter on the nodes without the victims and the terminating
    /// pods. Restores the nodes afterwards.
    fn would_fit(&self, nodes: &mut Nodes, plan: &PreemptionPlan, eligible: &Eligible) -> bool {
        let candidates = nodes.infos[plan.node as usize].victim_candidates().iter();
        let is_evicted = |l: &&VictimCandidate| {
            l.is_terminating || nodes.key_of(l.slot).is_some_and(|key| plan.victims.contains(&key))
        };
        let evicted: Vec<VictimCandidate> = candidates.filter(is_evicted).cloned().collect();
        let fits_alone = self.with_cycle(nodes, eligible, |cycle| {
            // Pods on other nodes do not matter, so a copy of this node suffices.
            (!cycle.has_pod_filters()).then(|| {
                let mut info = nodes.infos[plan.node as usize].clone();
                evicted.iter().for_each(|candidate| info.remove_load(&candidate.load, candidate.device));
                cycle.evaluate(&info).is_ok()
            })
        });
        fits_alone.unwrap_or_else(|| {
            let keys: Vec<Key> = evicted.iter().filter_map(|candidate| nodes.key_of(candidate.slot)).collect();
            with_pods_removed(nodes, keys, |nodes, _| self.fits(nodes, plan.node, eligible))
        })
    }

    /// Like [`Attempt::plan_preemption`], but checks every filter instead of resources alone,
    /// because rules between pods can also be the obstacle. `None`: no eviction makes the node
    /// feasible. Restores the nodes afterwards.
    fn plan_with_filters(&self, nodes: &mut Nodes, node: u32, eligible: &Eligible) -> Option<PreemptionPlan> {
        nodes.list_victim_candidates(node);
        let candidates = nodes.infos[node as usize].victim_candidates().to_vec();
        let ranked = self.rank_candidates(nodes, &candidates);
        let terminating = candidates.iter().filter(|candidate| candidate.is_terminating);
        let evicted = ranked
            .iter()
            .map(|ranked| ranked.candidate)
            .chain(terminating)
            .filter_map(|candidate| nodes.key_of(candidate.slot));
        let victims = with_pods_removed(nodes, evicted.collect(), |nodes, removed| {
            if !self.fits(nodes, node, eligible) {
                return None;
            }
            let mut victims = Vec::new();
            for (ranked, slot) in ranked.iter().zip(removed) {
                let Some(bound) = slot.take() else { continue };
                let key = bound.pod.key();
                nodes.restore(bound);
                if !self.fits(nodes, node, eligible) {
                    *slot = nodes.take_pod(&key);
                    victims.push((*ranked, key));
                }
            }
            Some(victims)
        })?;
        Some(PreemptionPlan::new(&nodes.infos[node as usize], victims))
    }

    /// Returns whether every filter accepts the node.
    fn fits(&self, nodes: &Nodes, node: u32, eligible: &Eligible) -> bool {
        self.with_cycle(nodes, eligible, |cycle| cycle.evaluate(&nodes.infos[node as usize]).is_ok())
    }

    fn with_cycle<T>(&self, nodes: &Nodes, eligible: &Eligible, run: impl FnOnce(&CycleState<'_>) -> T) -> T {
        run(&self.prepare(&CycleInput { pod: self.pod, demand: self.demand, nodes, eligible }))
    }

    fn accept(&self, nodes: &mut Nodes, plan: PreemptionPlan, summary: &str) -> Preemption {
        let mut victims = Vec::new();
        // A gang reverts its changes as a whole. Single pods revert nothing.
        if self.pod.gang().is_none() {
            nodes.displaced.clear();
        }
        for key in plan.victims {
            match nodes.is_reserved(&key) {
                // The pod only has a reservation: it searches for another node.
                true => {
                    let displaced = nodes.take_pod(&key);
                    nodes.displaced.extend(displaced);
                }
                false => {
                    nodes.set_terminating(&key, true);
                    victims.push(key);
                }
            }
        }
        self.reserve(nodes, plan.node);
        let node = nodes.infos[plan.node as usize].name.clone();
        let reason = match victims.len() {
            0 => format!("uses capacity freed by terminating pods on {node}"),
            count => {
                // A reader of this pod's Events may have no access to other namespaces.
                let own = || victims.iter().filter(|key| key.namespace == self.pod.metadata.namespace);
                let mut named: Vec<String> =
                    own().take(MAX_NAMED_VICTIMS).map(|key| format!("{}/{}", key.namespace, key.name)).collect();
                named.extend(own().nth(MAX_NAMED_VICTIMS).map(|_| "…".to_owned()));
                let others = count - own().count();
                named.extend((others > 0).then(|| format!("{others} in other namespaces")));
                let pods = if count == 1 { "1 pod" } else { &format!("{count} pods") };
                format!("preempts {pods} of lower priority on {node}: {}", named.join(", "))
            }
        };
        Preemption { node, victims, why: reason, unschedulable: summary.to_owned() }
    }

    fn reserve(&self, nodes: &mut Nodes, at: u32) {
        let terms = (!self.demand.terms.is_empty()).then(|| self.demand.clone());
        nodes.reserve(self.pod.clone(), self.demand.load.clone(), terms, at);
    }
}

/// Runs `work` without these pods, then adds back those that are still removed.
fn with_pods_removed<T>(
    nodes: &mut Nodes,
    pods: Vec<Key>,
    work: impl FnOnce(&mut Nodes, &mut [Option<PlacedPod>]) -> T,
) -> T {
    let improved = nodes.improved;
    let changed = nodes.changed;
    let mut removed: Vec<Option<PlacedPod>> = pods.iter().map(|key| nodes.take_pod(key)).collect();
    let result = work(nodes, &mut removed);
    removed.into_iter().flatten().for_each(|bound| nodes.restore(bound));
    (nodes.improved, nodes.changed) = (improved, changed);
    result
}
