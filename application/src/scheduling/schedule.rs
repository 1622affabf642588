//! Runs the filters and scores on a batch of pods in one pass. Each decision takes the earlier ones into account.

use super::attempt::decide;
use super::context::SchedulingContext;
use super::gang;
use super::index::nodes::Nodes;
use super::index::order::PackedResources;
use std::hint::black_box;
use std::sync::Arc;
use steersman_domain::Pod;
use steersman_domain::ports::Decision;

/// Returns one decision for each pod, in order, and adds each placement to `nodes`. Skips pods of unknown profiles.
pub fn schedule(nodes: &mut Nodes, pods: &[Arc<Pod>], context: &SchedulingContext) -> Vec<Decision> {
    nodes.update_context(context);
    let demands = nodes.demands.find_all(pods, context);
    let gangs = pods.iter().any(|pod| pod.gang().is_some());
    if let Some(first) = demands.first() {
        prefetch(nodes, *first, pods.len(), context);
    }
    let mut decisions = Vec::with_capacity(pods.len());
    let mut at = 0;
    while let Some(pod) = pods.get(at) {
        if gangs && let Some(gang) = pod.gang() {
            let members = gang::leading_members(&pods[at..], &gang);
            decisions.extend(gang::decide(nodes, &gang, members, context));
            at += members.len();
            continue;
        }
        decide(nodes, pod, demands[at], context, &mut decisions);
        at += 1;
    }
    nodes.flush();
    decisions
}

/// Prefetches the nodes that pods like the first will probably get. The loop is short, so that many
/// loads are in flight at once. The values read are not used.
fn prefetch(nodes: &mut Nodes, first: usize, count: usize, context: &SchedulingContext) {
    let Some(demand) = nodes.demands.at(first).demand.clone() else { return };
    let Some(profile) = context.profile(&demand.pod) else { return };
    let mut ranking = nodes.rankings.take(profile.order(), &nodes.infos);
    let mut likely = Vec::with_capacity(count);
    ranking.order.search(
        PackedResources::need(&demand.need),
        |_| true,
        |node, _| {
            likely.push(node);
            likely.len() < count
        },
    );
    nodes.rankings.put_back(profile.order(), ranking);
    let info = |node: &u32| &nodes.infos[*node as usize];
    black_box(likely.iter().map(info).filter(|info| info.is_used()).count());
}
