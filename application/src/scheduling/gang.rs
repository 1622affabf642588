//! Gang scheduling: all pods of a gang are placed, or none.
//!
//! Members are decided one after the other, each on the nodes as the previous members leave them.
//! If fewer members fit than the gang needs, all placements are reverted. If some members fit only
//! by preemption, the others keep reservations, unbound, until all fit. Source: all-or-nothing
//! scheduling as in kube-scheduler's `Coscheduling` plug-in and Kubernetes' `Workload` kind.

use super::attempt;
use super::context::SchedulingContext;
use super::index::nodes::Nodes;
use std::sync::Arc;
use steersman_domain::ports::{Decision, NodeVerdicts, Placement, Preemption};
use steersman_domain::{Gang, Pod, Resource as _};

/// Returns the leading pods of a batch that belong to the gang.
pub(super) fn leading_members<'a>(pods: &'a [Arc<Pod>], gang: &Gang<'_>) -> &'a [Arc<Pod>] {
    let count =
        pods.iter().take_while(|pod| pod.gang().is_some_and(|g| (g.namespace, g.name) == (gang.namespace, gang.name)));
    &pods[..count.count()]
}

/// Decides on the pending members of a gang.
pub(super) fn decide(
    nodes: &mut Nodes,
    gang: &Gang<'_>,
    members: &[Arc<Pod>],
    context: &SchedulingContext,
) -> Vec<Decision> {
    let members: Vec<&Arc<Pod>> = members.iter().filter(|pod| context.profile(pod).is_some()).collect();
    // If members disagree on the size, the largest one applies.
    let size = members.iter().filter_map(|pod| pod.gang()).map(|g| g.size).max().unwrap_or(gang.size);
    nodes.flush();
    let bound = nodes.gang_members(gang);
    let required = GangRequirement { name: format!("{}/{}", gang.namespace, gang.name), size, bound };
    if bound + members.len() < size {
        for pod in &members {
            nodes.unreserve(pod);
        }
        let reason = required.too_few_message(members.len());
        return members
            .into_iter()
            .map(|pod| unschedulable_decision(pod, reason.clone(), NodeVerdicts::default(), nodes.node_count()))
            .collect();
    }
    nodes.displaced.clear();
    let mut decisions = Vec::with_capacity(members.len());
    let missing = size.saturating_sub(bound);
    let mut rejected = 0;
    for pod in members {
        let index = nodes.demands.find_one(pod, context);
        if attempt::decide(nodes, pod, index, context, &mut decisions) {
            let last = decisions.last().map(|decision| &decision.placement);
            rejected += usize::from(matches!(last, Some(Placement::Unschedulable(_))));
        }
    }
    nodes.flush();
    if decisions.len() - rejected < missing {
        revert_gang(nodes, &mut decisions, &required, context);
    } else if decisions.iter().filter(|d| matches!(d.placement, Placement::Node(_))).count() < missing {
        reserve_placements(nodes, &mut decisions, &required, context);
    }
    decisions
}

/// Requirement for placing a gang.
struct GangRequirement {
    name: String,
    size: usize,
    bound: usize,
}

impl GangRequirement {
    fn describe(&self) -> String {
        let placed = if self.bound > 0 { format!(", {} of which are placed", self.bound) } else { String::new() };
        format!("gang {} needs {} pods placed together{placed}", self.name, self.size)
    }

    fn too_few_message(&self, pending: usize) -> String {
        let are = if pending == 1 { "is" } else { "are" };
        format!("{}; {pending} {are} waiting here.", self.describe())
    }
}

fn unschedulable_decision(pod: &Arc<Pod>, reason: String, verdicts: NodeVerdicts, nodes: usize) -> Decision {
    Decision { pod: pod.clone(), placement: Placement::Unschedulable(reason), verdicts, nodes }
}

/// Reverts all placements and preemptions, and gives every member the reason.
fn revert_gang(nodes: &mut Nodes, decisions: &mut [Decision], required: &GangRequirement, context: &SchedulingContext) {
    let mut found = 0;
    for decision in decisions.iter().rev() {
        match &decision.placement {
            Placement::Unschedulable(_) => continue,
            Placement::Node(_) => {}
            Placement::Preempt(preemption) => {
                preemption.victims.iter().for_each(|victim| nodes.set_terminating(victim, false))
            }
        }
        found += 1;
        nodes.take_pod(&decision.pod.key());
    }
    for displaced in std::mem::take(&mut nodes.displaced) {
        nodes.restore(displaced);
    }
    let rejected = decisions.iter().find_map(|d| match &d.placement {
        Placement::Unschedulable(reason) => Some((d.pod.clone(), reason.clone(), d.verdicts.clone())),
        Placement::Node(_) | Placement::Preempt(_) => None,
    });
    let Some((first, reason, verdicts)) = rejected else { return };
    let max_pods = capacity(nodes, &first, context);
    let mut text = format!(
        "{}, but only {found} of {} fit. The others cannot be placed: {reason}",
        required.describe(),
        decisions.len()
    );
    if max_pods < required.size {
        text = format!(
            "{text} Even without other pods, the matching nodes can fit only {max_pods} such pods: add nodes, or \
                reduce the gang or its requests."
        );
    }
    for decision in decisions {
        decision.placement = Placement::Unschedulable(text.clone());
        decision.verdicts = verdicts.clone();
    }
}

/// Returns how many pods like this one would fit on the matching nodes if these were empty.
fn capacity(nodes: &mut Nodes, pod: &Arc<Pod>, context: &SchedulingContext) -> usize {
    let Some(profile) = context.profile(pod) else { return 0 };
    let index = nodes.demands.find_one(pod, context);
    let entry = nodes.demands.at(index);
    let (Some(demand), mut hint) = (entry.demand.clone(), entry.class) else { return 0 };
    let class = attempt::take_class(nodes, &mut hint, &demand, profile);
    let members = class.groups().flat_map(|group| &group.members);
    let members = members.map(|at| &nodes.infos[*at as usize].allocatable);
    let max_pods: i64 = members.map(|of| of.fits_times(demand.request())).fold(0, i64::saturating_add);
    nodes.classes.put_back(hint, class);
    nodes.demands.at(index).class = hint;
    usize::try_from(max_pods).unwrap_or(usize::MAX)
}

/// Turns placements into reservations while some members wait for their victims to terminate.
fn reserve_placements(
    nodes: &mut Nodes,
    decisions: &mut [Decision],
    required: &GangRequirement,
    context: &SchedulingContext,
) {
    for decision in decisions {
        let Placement::Node(node) = &decision.placement else { continue };
        let preemption = Preemption {
            node: node.clone(),
            victims: Vec::new(),
            why: format!("reserves capacity on {node} until the whole gang fits"),
            unschedulable: format!(
                "{}; some of its pods are waiting for preempted pods to terminate.",
                required.describe()
            ),
        };
        nodes.revert_placement(&decision.pod.key());
        nodes.put_reservation(&decision.pod, node, context);
        decision.placement = Placement::Preempt(Box::new(preemption));
    }
}
