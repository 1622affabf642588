//! Rebalancing (descheduling): moves pods that would be placed better if they were scheduled now.
//!
//! Filters and scores of the scheduler select the target node. A move is proposed if it evens out
//! the load by a margin. Each move reduces one sum over all nodes (resources in use, squared,
//! divided by capacity), so the process converges: a balanced cluster is left alone. A pod counts
//! with its requests, or with its measured usage if that is higher.
//!
//! Only pods that a controller recreates and whose eviction interrupts no service are moved: see
//! [`is_movable`]. This module only plans. The driver requests the evictions, which disruption
//! budgets may still refuse.

use super::attempt::find_placement;
use super::context::SchedulingContext;
use super::index::nodes::Nodes;
use super::index::placed_pod::PlacedPod;
use super::index::ranking::Preference;
use super::weight::Weight;
use crate::lookup::Lookup;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Pod, REBALANCE, Resource as _, Str, Time, Uid};

/// Maximum number of pods tried per plan; bounds its cost on clusters of any size.
const MAX_TRIED_PODS: usize = 256;
/// Lowest priority of system pods.
const SYSTEM_PRIORITY: i32 = 2_000_000_000;
/// Utilization is in units of 0.01% of a node.
const WHOLE: i64 = 10_000;

/// Scale for the share of one pod in the whole cluster: precise enough for the smallest pod in the
/// largest cluster.
const SHARE_SCALE: i128 = 1_000_000_000_000;

/// Settings of rebalancing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebalancing {
    /// Maximum number of pods that move at a time; default 2.
    pub at_once: usize,
    /// Minimum improvement of a move, in percent of a node; default 10, minimum 1.
    pub margin: i64,
    /// Minimum time that a pod has run on its node; default 5 minutes.
    pub settled: Duration,
    /// Interval between two plans; default 30 seconds.
    pub rest: Duration,
}

impl Default for Rebalancing {
    fn default() -> Self {
        Rebalancing { at_once: 2, margin: 10, settled: Duration::from_secs(300), rest: Duration::from_secs(30) }
    }
}

/// A pod to be moved.
#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// The bound pod.
    pub pod: Arc<Pod>,
    /// Its current node.
    pub from: Str,
    /// The node that it would get now.
    pub to: Str,
    /// Reason for the move.
    pub why: String,
}

/// Planned moves, and when to plan again even without changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// At most as many as may move at a time.
    pub moves: Vec<Move>,
    /// Time until a pod that was placed recently has run long enough to move.
    pub look_again: Option<Duration>,
}

/// State from which moves are decided.
struct Balance<'a> {
    context: &'a SchedulingContext,
    settings: &'a Rebalancing,
    now: Time,
    /// Resources in use by node index, without pods that are about to leave.
    loads: Vec<Weight>,
    /// Capacity of all nodes.
    capacity: Weight,
    /// Number of ready pods by owner.
    replicas: Lookup<Uid, usize>,
    /// Remaining disruptions of each budget.
    budgets: Vec<i64>,
    tried: usize,
    plan: Plan,
}

/// Plans up to `max` moves. Restores the nodes afterwards. Equal nodes give equal plans, whatever
/// their history.
pub fn rebalance(
    nodes: &mut Nodes,
    (context, settings): (&SchedulingContext, &Rebalancing),
    max: usize,
    now: Time,
) -> Plan {
    nodes.update_context(context);
    let mut balance = Balance::of(nodes, context, settings, now);
    if !balance.is_uneven(nodes) {
        return Plan::default();
    }
    balance.replicas = count_ready_replicas(nodes);
    let improved = nodes.improved;
    let changed = nodes.changed;
    let mut moved = Vec::new();
    while moved.len() < max.min(settings.at_once)
        && let Some(before) = balance.step(nodes)
    {
        moved.push(before);
    }
    for before in moved.into_iter().rev() {
        nodes.revert_placement(&before.pod.key());
        nodes.restore(before);
    }
    (nodes.improved, nodes.changed) = (improved, changed);
    balance.plan
}

fn count_ready_replicas(nodes: &Nodes) -> Lookup<Uid, usize> {
    let mut replicas = Lookup::default();
    let serving = nodes.bound.iter().flatten().filter(|b| b.pod.is_ready() && !b.is_terminating());
    for uid in serving.filter_map(|b| Some(&b.pod.metadata.controller()?.uid)) {
        match replicas.get_mut(uid) {
            Some(count) => *count += 1,
            None => drop(replicas.insert(uid.clone(), 1)),
        }
    }
    replicas
}

/// Returns whether a pod may be moved: its owner recreates it, other replicas serve meanwhile, and
/// no data is lost. An annotation can override this, except for pods that are not recreated on
/// another node.
fn is_movable(pod: &Pod, replicas: usize) -> bool {
    let Some(owner) = pod.metadata.controller() else { return false };
    if owner.kind == "DaemonSet" || pod.gang().is_some() || pod.priority() >= SYSTEM_PRIORITY {
        return false;
    }
    let on_node = || pod.spec.volumes.iter().any(|v| v.empty_dir.is_some() || v.host_path.is_some());
    match pod.metadata.annotations.get(REBALANCE) {
        Some(value) => value == "true",
        None => owner.kind == "ReplicaSet" && replicas > 1 && !on_node() && pod.claims().next().is_none(),
    }
}

impl<'a> Balance<'a> {
    fn of(nodes: &Nodes, context: &'a SchedulingContext, settings: &'a Rebalancing, now: Time) -> Self {
        let mut loads: Vec<Weight> = nodes.infos.iter().map(|info| info.weight).collect();
        for bound in nodes.bound.iter().flatten().filter(|bound| bound.is_terminating()) {
            loads[bound.node as usize].subtract(bound.load.weight);
        }
        let mut capacity = Weight::default();
        for info in nodes.infos.iter().filter(|info| info.node.is_some()) {
            let cpu_milli = info.allocatable.cpu_milli;
            let memory_bytes = info.allocatable.memory_bytes;
            capacity.add(Weight { cpu_milli, memory_bytes });
        }
        let budgets = nodes.budgets.values().map(|budget| budget.allowed).collect();
        let replicas = Lookup::default();
        let plan = Plan::default();
        Balance { context, settings, now, loads, capacity, replicas, budgets, tried: 0, plan }
    }

    fn margin(&self) -> i64 {
        self.settings.margin.clamp(1, 100) * WHOLE / 100
    }

    /// Returns the utilization of cpu and memory of a node with `more` added.
    fn shares(&self, nodes: &Nodes, at: u32, more: Weight) -> [i64; 2] {
        let allocatable = &nodes.infos[at as usize].allocatable;
        let taken = self.loads[at as usize];
        [
            share(taken.cpu_milli.saturating_add(more.cpu_milli), allocatable.cpu_milli),
            share(taken.memory_bytes.saturating_add(more.memory_bytes), allocatable.memory_bytes),
        ]
    }

    fn utilization(&self, nodes: &Nodes, at: u32) -> i64 {
        let [cpu, memory] = self.shares(nodes, at, Weight::default());
        i64::midpoint(cpu, memory)
    }

    /// Returns the nodes, fullest first.
    fn order(&self, nodes: &Nodes) -> Vec<(i64, u32)> {
        let known = nodes.infos.iter().filter(|info| info.node.is_some());
        let mut order: Vec<_> = known.map(|info| (self.utilization(nodes, info.index), info)).collect();
        order.sort_by_key(|(utilization, info)| (Reverse(*utilization), info.order));
        order.into_iter().map(|(utilization, info)| (utilization, info.index)).collect()
    }

    /// Returns whether any move can be worthwhile.
    fn is_uneven(&self, nodes: &Nodes) -> bool {
        let known = || nodes.infos.iter().filter(|info| info.node.is_some());
        // Cpu or memory can be unbalanced even if their mean is balanced.
        (0..2).any(|resource| {
            let shares = known().map(|info| self.shares(nodes, info.index, Weight::default())[resource]);
            let (min, max) = shares.fold((i64::MAX, 0), |(min, max), share| (min.min(share), max.max(share)));
            max - min.min(max) > self.margin()
        })
    }

    /// Finds the next move and applies it to the nodes. Returns the pod as it was added before.
    fn step(&mut self, nodes: &mut Nodes) -> Option<PlacedPod> {
        for (_, at) in self.order(nodes) {
            let mut pods: Vec<&PlacedPod> = nodes.bound_on(&nodes.infos[at as usize]).collect();
            // Lowest priority first, then the largest, so that few pods move.
            pods.sort_by(|a, b| {
                let sort_key =
                    |b: &PlacedPod| (b.load.priority, Reverse((b.load.weight.cpu_milli, b.load.weight.memory_bytes)));
                let name = |b: &'_ PlacedPod| (b.pod.metadata.namespace.clone(), b.pod.metadata.name.clone());
                sort_key(a).cmp(&sort_key(b)).then_with(|| name(a).cmp(&name(b)))
            });
            let mut seen: Vec<(Uid, Weight)> = Vec::new();
            let candidates: Vec<Key> = pods
                .into_iter()
                .filter(|bound| self.may_move(nodes, bound))
                .filter(|bound| {
                    // Equal pods of one owner get the same node, so one is tried for all.
                    let class = bound.pod.metadata.controller().map(|c| (c.uid.clone(), bound.load.weight));
                    let first = class.as_ref().is_some_and(|class| !seen.contains(class));
                    seen.extend(class);
                    first
                })
                .map(|bound| bound.pod.key())
                .collect();
            for key in candidates {
                if self.tried >= MAX_TRIED_PODS {
                    return None;
                }
                self.tried += 1;
                if let Some(before) = self.try_move(nodes, &key) {
                    return Some(before);
                }
            }
        }
        None
    }

    fn may_move(&mut self, nodes: &Nodes, bound: &PlacedPod) -> bool {
        let pod = &bound.pod;
        let replicas = pod.metadata.controller().and_then(|owner| self.replicas.get(&owner.uid)).copied().unwrap_or(0);
        let planned = self.plan.moves.iter().any(|m| m.pod.metadata.uid == pod.metadata.uid);
        if planned || bound.is_terminating() || !pod.is_ready() || !is_movable(pod, replicas) {
            return false;
        }
        let mut budgets = nodes.budgets.values().zip(&self.budgets);
        if budgets.any(|(budget, left)| *left <= 0 && budget.covers(pod)) {
            return false;
        }
        let since = pod.status.start_time.or(pod.metadata.creation_timestamp).unwrap_or(self.now);
        let left = self.settings.settled.saturating_sub(self.now.since(since));
        if !left.is_zero() {
            let delay = self.plan.look_again.map_or(left, |delay| delay.min(left));
            self.plan.look_again = Some(delay);
        }
        left.is_zero()
    }

    /// Schedules the pod as if it were new, and moves it if that is worthwhile.
    fn try_move(&mut self, nodes: &mut Nodes, key: &Key) -> Option<PlacedPod> {
        let before = nodes.take_pod(key)?;
        let mut fresh = Pod::clone(&before.pod);
        fresh.spec.node_name = Str::default();
        fresh.spec.clear_ephemeral_containers();
        let fresh = Arc::new(fresh);
        let profile = self.context.profile(&fresh).filter(|profile| profile.order() == Preference::Emptiest);
        let to = profile.and_then(|_| {
            let demand = nodes.demands.of(&fresh, self.context);
            let found = find_placement(nodes, &fresh, &demand, self.context);
            found.filter(|to| *to != before.node && self.improves_balance(nodes, before.load.weight, before.node, *to))
        });
        let Some(to) = to else {
            nodes.restore(before);
            return None;
        };
        self.record_move(nodes, &before, to);
        nodes.place(before.pod.clone(), before.load.clone(), before.terms.clone(), to, None);
        Some(before)
    }

    /// Returns whether moving a pod of this weight evens out the load by the margin. Compares the
    /// utilization of both nodes halfway through the move. Cpu and memory are weighted by the pod's
    /// share of the cluster.
    fn improves_balance(&self, nodes: &Nodes, weight: Weight, from: u32, to: u32) -> bool {
        let without = Weight { cpu_milli: -weight.cpu_milli, memory_bytes: -weight.memory_bytes };
        let sides = |at, change| {
            let now = self.shares(nodes, at, Weight::default());
            let then = self.shares(nodes, at, change);
            [now[0] + then[0], now[1] + then[1]]
        };
        let from = sides(from, without);
        let to = sides(to, weight);
        let part = |of: i64, all: i64| i128::from(of) * SHARE_SCALE / i128::from(all.max(1));
        let parts =
            [part(weight.cpu_milli, self.capacity.cpu_milli), part(weight.memory_bytes, self.capacity.memory_bytes)];
        let sum: i128 = parts.iter().sum();
        let gain: i128 = (0..2).map(|resource| parts[resource] * i128::from(from[resource] - to[resource])).sum();
        sum > 0 && gain >= 2 * sum * i128::from(self.margin())
    }

    fn record_move(&mut self, nodes: &Nodes, before: &PlacedPod, to: u32) {
        let percent = |at| self.utilization(nodes, at) * 100 / WHOLE;
        let name = |at: u32| nodes.infos[at as usize].name.clone();
        let from = before.node;
        let weight = before.load.weight;
        let reason =
            format!("{} is {} % full, while {} is {} % full", name(from), percent(from), name(to), percent(to));
        self.plan.moves.push(Move { pod: before.pod.clone(), from: name(from), to: name(to), why: reason });
        self.loads[from as usize].subtract(weight);
        self.loads[to as usize].add(weight);
        for (budget, left) in nodes.budgets.values().zip(&mut self.budgets) {
            *left -= i64::from(budget.covers(&before.pod));
        }
    }
}

/// Returns a part in units of 0.01%; a capacity of 0 counts as full.
fn share(part: i64, capacity: i64) -> i64 {
    if capacity <= 0 {
        return WHOLE;
    }
    let share = i128::from(part) * i128::from(WHOLE) / i128::from(capacity);
    i64::try_from(share).unwrap_or(i64::MAX)
}
