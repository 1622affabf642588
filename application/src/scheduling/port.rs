//! The built-in implementation of the [`Scheduler`] port, and the node view that a cluster passes to any scheduler.

use super::{Nodes, SchedulingContext, default_profiles, schedule};
use std::sync::Arc;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{BatchView, Decision, NodeView, Placement, Scheduler};
use steersman_domain::{Node, NodeRuntimeHandler, Pod, Str};

/// Asks a scheduler to place pods, and adds each placement to `nodes`. Skips pods of unknown profiles.
pub fn place_with(
    scheduler: &dyn Scheduler,
    nodes: &mut Nodes,
    pods: &[Arc<Pod>],
    context: &SchedulingContext,
) -> Vec<Decision> {
    let batch = &mut Batch { nodes, context };
    let is_ours = |pod: &Arc<Pod>| context.profile(pod).is_some();
    if pods.iter().all(is_ours) {
        return scheduler.place_batch(pods, batch);
    }
    scheduler.place_batch(&Vec::from_iter(pods.iter().filter(|pod| is_ours(pod)).cloned()), batch)
}

struct Batch<'a> {
    nodes: &'a mut Nodes,
    context: &'a SchedulingContext,
}

impl NodeView for Batch<'_> {
    fn nodes(&self) -> Box<dyn Iterator<Item = (&Node, &Resources)> + '_> {
        Box::new(self.nodes.iter().map(|(node, info)| (node, &info.taken.allocated)))
    }

    fn pods_on(&self, node: &str) -> Vec<&Arc<Pod>> {
        self.nodes.get(node).map(|info| self.nodes.pods_on(info)).unwrap_or_default()
    }
}

impl BatchView for Batch<'_> {
    fn node_count(&self) -> usize {
        self.nodes.len()
    }

    fn assume(&mut self, pod: &Arc<Pod>, node: &Str) {
        if self.nodes.get(node).is_some() {
            self.nodes.assume(pod, node, self.context);
        }
    }

    fn place_by_profile(&mut self, pods: &[Arc<Pod>]) -> Vec<Decision> {
        schedule(self.nodes, pods, self.context)
    }
}

/// The built-in scheduler. It filters the nodes, and picks the one with the highest weighted score.
///
/// If several nodes tie, the profile's preference decides, and then the name. For example, a spreading profile prefers
/// the least utilised node, and then the one with the fewest pods.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefaultScheduler;

impl DefaultScheduler {
    /// Places pods on an index that you maintain yourself, without a cluster. Skips pods of unknown profiles.
    pub fn schedule(&self, nodes: &mut Nodes, pods: &[Arc<Pod>], context: &SchedulingContext) -> Vec<Decision> {
        place_with(self, nodes, pods, context)
    }
}

impl Scheduler for DefaultScheduler {
    fn place_batch(&self, pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision> {
        nodes.place_by_profile(pods)
    }

    /// Builds an index for this one pod. A [`NodeView`] has no volumes or RuntimeClasses, so a pod with claims stays
    /// pending, and the runtime matters only if the pod asks for one and the node lists its runtimes.
    fn place(&self, pod: &Pod, view: &dyn NodeView) -> Placement {
        let runtime = &pod.spec.runtime_class_name;
        let mut nodes = Nodes::default();
        for (node, _) in view.nodes() {
            let mut node = node.clone();
            let handlers = &mut node.status.runtime_handlers;
            if runtime.is_empty() || handlers.is_empty() {
                handlers.push(NodeRuntimeHandler { name: runtime.clone(), ..NodeRuntimeHandler::default() });
            }
            let name = node.metadata.name.clone();
            nodes.put_node(Arc::new(node));
            view.pods_on(&name).into_iter().for_each(|pod| _ = nodes.put_pod(pod));
        }
        let decision =
            schedule(&mut nodes, &[Arc::new(pod.clone())], &SchedulingContext::new(default_profiles(), "")).pop();
        let foreign = || Placement::Unschedulable(format!("the pod belongs to the scheduler {}", pod.scheduler_name()));
        decision.map_or_else(foreign, |decision| decision.placement)
    }
}
