//! Reference scheduler for tests: evaluates every node for every pod, without caches. The optimized
//! scheduler must give the same results.

use super::cycle::{CANDIDATES, CycleState, MAX_FULL_SEARCH};
use super::eligible::eligible;
use super::index::candidate::{Candidate, best};
use super::index::siblings::{Siblings, Spread};
use super::{Basis, CycleInput, Demand, Eligible, Nodes, SchedulingContext};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::{Pod, Str};

/// Returns the node for a pod without placing it.
pub(super) fn select_node(nodes: &mut Nodes, pod: &Arc<Pod>, context: &SchedulingContext) -> Option<Str> {
    let profile = context.profile(pod)?;
    let demand = Arc::new(Demand::new(pod, context));
    nodes.track_terms(&demand);
    let eligible = if demand.terms.spread.is_empty() { Eligible::default() } else { eligible(&demand, &nodes.infos) };
    let is_feasible = |info: &super::NodeInfo| profile.node_filters().all(|f| f.passes(&demand, info));
    let feasible: Vec<u32> = nodes.iter().filter(|(_, info)| is_feasible(info)).map(|(_, info)| info.index).collect();
    let siblings = siblings(nodes);
    let summary = siblings.summarize(match &demand.pinned {
        None => feasible.clone(),
        Some(names) => names.iter().filter_map(|name| nodes.get(name)).map(|info| info.index).collect(),
    });
    let spread = siblings.spread(pod, &summary).filter(|_| demand.terms.spread.is_empty());
    let spread = spread.filter(|_| profile.default_spread.is_some());
    let selection = context.select(&demand)?;
    let input = CycleInput { pod, demand: &demand, nodes, eligible: &eligible };
    let cycle = CycleState::new(profile, &selection, &input).with_spread(spread);
    // Groups have equal scores that depend on the node object alone.
    let fixed = |c: &Candidate| -> Vec<u8> {
        let scores = profile.scores().iter().zip(c.scores()).filter(|((s, _), _)| s.basis() == Basis::Node);
        scores.map(|(_, points)| points).collect()
    };
    let mut groups: BTreeMap<Vec<u8>, Vec<Candidate>> = BTreeMap::new();
    for candidate in nodes.iter().filter_map(|(_, info)| cycle.evaluate(info).ok()) {
        groups.entry(fixed(&candidate)).or_default().push(candidate);
    }
    let scores_all = feasible.len() <= MAX_FULL_SEARCH || cycle.has_pod_scores() || demand.pinned.is_some();
    let mut candidates = Vec::new();
    for mut group in groups.into_values() {
        group.sort_by_key(|c| c.rank);
        if !scores_all {
            group = shortlist(&group, spread.as_ref());
        }
        candidates.extend(group);
    }
    best(&candidates).map(|c| nodes.infos[c.node as usize].name.clone())
}

/// Counts siblings from scratch.
fn siblings(nodes: &Nodes) -> Siblings {
    let mut siblings = Siblings::default();
    for info in &nodes.infos {
        siblings.put_node(info.index, info.node.as_ref().and_then(|node| Siblings::zone_label(&node.metadata.labels)));
    }
    for bound in nodes.bound.iter().flatten() {
        siblings.add_pod(bound.node, &bound.pod);
    }
    siblings
}

/// Returns the first node and the first one with the lowest possible number of siblings. If there
/// is none, returns those with fewer siblings than all before them.
fn shortlist(group: &[Candidate], spread: Option<&Spread<'_>>) -> Vec<Candidate> {
    let mut selected: Vec<Candidate> = group.iter().take(CANDIDATES).copied().collect();
    let Some(spread) = spread else { return selected };
    let Some(lowest) = spread.lowest(selected.iter().map(|c| c.node)).filter(|lowest| *lowest > spread.min_cost) else {
        return selected;
    };
    let at_most = |max: i64| group.iter().filter(move |c| spread.cost(c.node) <= max).take(CANDIDATES).copied();
    let cheapest: Vec<Candidate> = at_most(spread.min_cost).collect();
    selected.extend(if cheapest.is_empty() { at_most(lowest - 1).collect() } else { cheapest });
    selected
}
