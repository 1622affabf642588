//! The scheduling decision for one pod.
//!
//! On small clusters every node is evaluated. On large ones the feasible nodes of the pod's class
//! are walked in the order that the profile prefers, one group of equal static scores after the
//! other. Only the first feasible nodes of each group are scored: nodes further down the order
//! score lower on the resource score that defines the order. Pods whose scores depend on other pods
//! are the exception: every feasible node is scored for them. A packer scores a sample in place of the first nodes.

mod diagnosis;
mod preemption;
mod preemption_plan;

use super::context::SchedulingContext;
use super::cycle::{CycleState, MAX_FULL_SEARCH};
use super::demand::Demand;
use super::eligible::eligible;
use super::gpus::Device;
use super::index::candidate::{Candidate, best};
use super::index::class::{Class, Hint};
use super::index::demands::{Failure, FilterSelection};
use super::index::mix::{Excluded, Shape};
use super::index::node_info::NodeInfo;
use super::index::nodes::Nodes;
use super::index::siblings::controller;
use super::index::topology::Eligible;
use super::plugin::{CycleInput, Reason};
use super::profile::Profile;
use std::cell::Cell;
use std::cmp::Reverse;
use std::sync::Arc;
use steersman_domain::Pod;
use steersman_domain::ports::{
    Decision, MAX_COMPACT_SCORES, MAX_EXPLAINED_NODES, NameTable, NodeVerdict, NodeVerdicts, Placement, Preemption,
    ScoredNode, Scores,
};

/// Maximum number of node verdicts stored with a decision for which every node was evaluated.
const MAX_VERDICTS: usize = 100;

/// Result of a search for a node.
struct SearchResult {
    node: Option<u32>,
    /// The GPU that the packer wants for the share.
    device: Option<Device>,
    verdicts: NodeVerdicts,
}

/// A pod to be placed.
struct Attempt<'a> {
    pod: &'a Arc<Pod>,
    demand: &'a Arc<Demand>,
    /// Cache position of the pod's equivalence class.
    class: &'a Cell<Hint>,
    profile: &'a Profile,
    /// Filters of the profile that apply to the pod.
    selection: &'a FilterSelection,
    context: &'a SchedulingContext,
}

/// Decides on a pod, given by the index of its demand. Adds the placement to `nodes` and appends
/// the decision in place, because copying freshly written data costs time. Returns `false` if the
/// pod belongs to another scheduler.
pub(super) fn decide(
    nodes: &mut Nodes,
    pod: &Arc<Pod>,
    index: usize,
    context: &SchedulingContext,
    decisions: &mut Vec<Decision>,
) -> bool {
    let cached = nodes.demands.at(index);
    let Some(demand) = cached.demand.take() else { return false };
    let class = Cell::new(cached.class);
    let mut failure = cached.failure.take();
    let selection = cached.selection.take().or_else(|| context.select(&demand).map(Box::new));
    let selected = selection.as_deref().and_then(|selection| Some((selection, context.profile_at(selection.profile)?)));
    if let Some((selection, profile)) = selected {
        let attempt = Attempt { pod, demand: &demand, class: &class, profile, selection, context };
        attempt.decide(nodes, &mut failure, decisions);
    }
    let is_ours = selected.is_some();
    let cached = nodes.demands.at(index);
    (cached.demand, cached.selection, cached.failure) = (Some(demand), selection, failure);
    if cached.class != class.get() {
        cached.class = class.get();
    }
    is_ours
}

/// Returns the node that the pod would get now. Changes nothing.
pub(super) fn find_placement(
    nodes: &mut Nodes,
    pod: &Arc<Pod>,
    demand: &Arc<Demand>,
    context: &SchedulingContext,
) -> Option<u32> {
    let class = Cell::new(Hint::default());
    let selection = context.select(demand)?;
    let profile = context.profile_at(selection.profile)?;
    Attempt { pod, demand, class: &class, profile, selection: &selection, context }.find(nodes).node
}

/// Removes the class of a demand from the cache, up to date. The caller must put it back.
pub(super) fn take_class(nodes: &mut Nodes, hint: &mut Hint, demand: &Arc<Demand>, profile: &Profile) -> Box<Class> {
    let classes = &mut nodes.classes;
    let infos = &nodes.infos;
    classes.take(hint, demand, &profile.class_rules(), infos, |demand, info| profile.score_node(demand, info))
}

impl Attempt<'_> {
    fn decide(&self, nodes: &mut Nodes, cached: &mut Option<Box<Failure>>, decisions: &mut Vec<Decision>) {
        // Reference counts are atomic and stall on earlier writes, so all clones happen here.
        let pod = self.pod.clone();
        let placed = self.pod.clone();
        let load = self.demand.load.clone();
        let count = nodes.node_count();
        let nominated = nodes.unreserve(&pod);
        if self.profile.method().is_some() {
            self.observe(nodes);
        }
        let mut failure = match cached.take().filter(|failure| self.is_still_valid(failure, nodes, nominated)) {
            Some(failure) => failure,
            None => {
                let found = self.find(nodes);
                if let Some(at) = found.node {
                    let terms = (!self.demand.terms.is_empty()).then(|| self.demand.clone());
                    nodes.place_deferred(placed, load, terms, at, found.device);
                    let placement = Placement::Node(nodes.infos[at as usize].name.clone());
                    decisions.push(Decision { pod, placement, verdicts: found.verdicts, nodes: count });
                    return;
                }
                self.diagnose(nodes)
            }
        };
        nodes.flush();
        let reserved = nodes.reserved;
        let preemption = if failure.is_unresolvable { None } else { self.preempt(nodes, nominated, &failure.summary) };
        let awaits_nobody = |it: &Preemption| {
            it.victims.is_empty()
                && nodes.get(&it.node).is_some_and(|info| !nodes.bound_on(info).any(|it| it.is_terminating()))
        };
        // The room of displaced reservations is free now, and no termination would wake the pod.
        if nodes.reserved <= reserved && preemption.as_ref().is_some_and(awaits_nobody) {
            return self.decide(nodes, cached, decisions);
        }
        failure.is_unresolvable = preemption.is_none();
        let placement = match preemption {
            Some(preemption) => Placement::Preempt(Box::new(preemption)),
            None => Placement::Unschedulable(failure.summary.clone()),
        };
        let verdicts = failure.verdicts.clone();
        *cached = Some(failure);
        decisions.push(Decision { pod, placement, verdicts, nodes: count });
    }

    /// Adds a new pod to the mix that packers learn from. The mix begins with the placed pods, as after a restart.
    fn observe(&self, nodes: &mut Nodes) {
        if nodes.packers.mix.total() == 0 {
            for placed in nodes.bound.iter().flatten() {
                nodes.packers.mix.add(Shape::new(&placed.load.request, Excluded::default()));
            }
        }
        let is_retry = self.pod.status.conditions.iter().any(|condition| condition.reason == "Unschedulable");
        if is_retry || self.demand.pinned.is_some() {
            return;
        }
        let mut class = self.take_class(nodes);
        let shape = Shape::new(self.demand.request(), class.excluded(&nodes.infos));
        self.put_class(nodes, class);
        nodes.packers.observe(shape, nodes.infos.len());
    }

    /// Removes the class of the pod from the cache, up to date. The caller must put it back.
    fn take_class(&self, nodes: &mut Nodes) -> Box<Class> {
        let mut hint = self.class.get();
        let class = take_class(nodes, &mut hint, self.demand, self.profile);
        if self.class.get() != hint {
            self.class.set(hint);
        }
        class
    }

    fn put_class(&self, nodes: &mut Nodes, class: Box<Class>) {
        nodes.classes.put_back(self.class.get(), class);
    }

    /// Prepares the filters and scores of the profile for the pod.
    fn prepare<'a>(&'a self, input: &CycleInput<'a>) -> CycleState<'a> {
        CycleState::new(self.profile, self.selection, input)
    }

    /// Returns the nodes that count for topology spread of the pod, if it has constraints.
    fn eligible(&self, nodes: &Nodes) -> Eligible {
        match self.demand.terms.spread.is_empty() {
            true => Eligible::default(),
            false => eligible(self.demand, &nodes.infos),
        }
    }

    /// Returns the change counter that invalidates a failure.
    fn changes(&self, nodes: &Nodes) -> u64 {
        // With rules between pods, an added pod can make a node feasible as well as a removed one.
        if self.demand.terms.is_empty() && nodes.topology.is_idle() { nodes.improved } else { nodes.changed }
    }

    /// Returns whether the cached failure of equal pods still applies to this pod.
    fn is_still_valid(&self, failure: &Failure, nodes: &Nodes, nominated: Option<u32>) -> bool {
        // Terms of placed pods select by labels, and equal pods may differ in these.
        nominated.is_none() && nodes.topology.is_idle() && failure.at == self.changes(nodes)
    }

    /// Finds the best node.
    fn find(&self, nodes: &mut Nodes) -> SearchResult {
        nodes.track_terms(self.demand);
        if self.demand.pinned.is_some() {
            return self.find_pinned(nodes);
        }
        let mut class = self.take_class(nodes);
        let weights = || self.profile.scores().iter().map(|(_, weight)| *weight).collect();
        let names = nodes.name_tables.of(self.selection.profile, self.profile.score_names(), weights);
        let mut ranking = nodes.rankings.take(self.profile.order(), &nodes.infos);
        let mut candidates = std::mem::take(&mut nodes.candidates);
        let eligible = if self.demand.terms.spread.is_empty() {
            None
        } else {
            Some(class.eligible(|demand| eligible(demand, &nodes.infos)))
        };
        let feasible = self.uses_default_spread().then(|| class.feasible_nodes(&nodes.siblings));
        let packer = self.profile.method().map(|(method, _)| nodes.packers.get(method, &nodes.infos));
        let empty = Eligible::default();
        let input =
            CycleInput { pod: self.pod, demand: self.demand, nodes, eligible: eligible.as_deref().unwrap_or(&empty) };
        let spread = feasible.and_then(|feasible| nodes.siblings.spread(self.pod, &feasible));
        let cycle = self.prepare(&input).with_spread(spread).with_packer(packer.as_deref());
        let all = cycle.candidates(&nodes.infos, &class, &mut ranking, &mut candidates);
        let best = best(&candidates).map(|c| c.node);
        let sharing = packer.as_deref().zip(best).filter(|_| self.demand.gpus.milli > 0);
        let device = sharing.and_then(|(packer, at)| packer.rate(self.demand, &nodes.infos[at as usize]).device);
        let verdicts = match best {
            None => NodeVerdicts::default(),
            Some(_) if nodes.node_count() <= MAX_FULL_SEARCH => self.every_verdict(nodes, &cycle),
            Some(_) => self.verdicts(nodes, &mut candidates, names, all),
        };
        drop(cycle);
        candidates.clear();
        nodes.candidates = candidates;
        self.put_class(nodes, class);
        nodes.rankings.put_back(self.profile.order(), ranking);
        SearchResult { node: best, device, verdicts }
    }

    /// Returns whether the pod gets the default topology spread constraints.
    fn uses_default_spread(&self) -> bool {
        self.demand.terms.spread.is_empty() && controller(self.pod).is_some() && self.profile.default_spread.is_some()
    }

    /// Like [`Attempt::find`], for a pod whose affinity names its nodes.
    fn find_pinned(&self, nodes: &Nodes) -> SearchResult {
        let eligible = self.eligible(nodes);
        let input = CycleInput { pod: self.pod, demand: self.demand, nodes, eligible: &eligible };
        let named = || self.demand.pinned.iter().flatten().filter_map(|name| nodes.get(name));
        let feasible = self.uses_default_spread().then(|| nodes.siblings.summarize(named().map(|info| info.index)));
        let spread = feasible.and_then(|feasible| nodes.siblings.spread(self.pod, &feasible));
        let cycle = self.prepare(&input).with_spread(spread);
        let evaluated: Vec<_> = named().map(|info| (info, cycle.evaluate(info))).collect();
        let candidates: Vec<Candidate> = evaluated.iter().filter_map(|(_, l)| l.as_ref().ok().copied()).collect();
        let verdicts = evaluated.into_iter().map(|(info, evaluated)| self.verdict(info, evaluated));
        SearchResult {
            node: best(&candidates).map(|c| c.node),
            device: None,
            verdicts: NodeVerdicts::each(verdicts.collect()),
        }
    }

    /// Returns the verdicts to store with the decision: all if every node was evaluated, else the
    /// best.
    fn verdicts(
        &self,
        nodes: &Nodes,
        candidates: &mut Vec<Candidate>,
        names: Arc<NameTable>,
        all: bool,
    ) -> NodeVerdicts {
        if candidates.len() > MAX_EXPLAINED_NODES {
            let kept = if all { MAX_VERDICTS } else { MAX_EXPLAINED_NODES }.min(candidates.len());
            candidates.select_nth_unstable_by_key(kept - 1, |c| Reverse(c.sort_key()));
            candidates.truncate(kept);
            candidates.sort_unstable_by_key(|c| Reverse(c.sort_key()));
        }
        if candidates.len() > MAX_EXPLAINED_NODES || self.profile.scores().len() > MAX_COMPACT_SCORES {
            let info = |c: &Candidate| &nodes.infos[c.node as usize];
            candidates.sort_unstable_by_key(|c| info(c).order);
            return NodeVerdicts::each(candidates.iter().map(|c| self.verdict(info(c), Ok(*c))).collect());
        }
        let compact = |c: &Candidate| c.scores().first_chunk().copied().unwrap_or_default();
        NodeVerdicts::best(names, candidates.iter().map(|c| ScoredNode { node: c.node, scores: compact(c) }))
    }

    fn verdict(&self, info: &NodeInfo, evaluated: Result<Candidate, (&'static str, Reason)>) -> NodeVerdict {
        let node = info.name.clone();
        match evaluated {
            Err(rejected) => NodeVerdict { node, rejected: Some(rejected), scores: Scores::default(), total: 0 },
            Ok(candidate) => NodeVerdict {
                node,
                rejected: None,
                scores: Scores::new(self.profile.score_names(), candidate.scores().into_iter().map(i64::from)),
                total: candidate.total,
            },
        }
    }

    /// Returns the verdict of every node, in name order.
    fn every_verdict(&self, nodes: &Nodes, cycle: &CycleState<'_>) -> NodeVerdicts {
        NodeVerdicts::each(nodes.iter().map(|(_, info)| self.verdict(info, cycle.evaluate(info))).collect())
    }
}
