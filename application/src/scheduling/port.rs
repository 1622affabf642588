//! The two directions between the port [`ports::Scheduler`], which places one pod, and the
//! [`Scheduler`] of a cluster, which decides on batches with an index.

use super::{DefaultScheduler, Nodes, Scheduler, SchedulingContext, default_profiles, schedule};
use std::sync::Arc;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{self, Decision, NodeVerdicts, NodeView, Placement};
use steersman_domain::{Node, NodeRuntimeHandler, Pod};

impl NodeView for Nodes {
    fn nodes(&self) -> Box<dyn Iterator<Item = (&Node, &Resources)> + '_> {
        Box::new(self.iter().map(|(node, info)| (node, &info.taken.allocated)))
    }

    fn pods_on(&self, node: &str) -> Vec<&Arc<Pod>> {
        self.get(node).map(|info| Nodes::pods_on(self, info)).unwrap_or_default()
    }
}

/// Runs a scheduler of the port in a cluster.
#[doc(hidden)]
pub struct PodByPod(pub Arc<dyn ports::Scheduler>);

impl std::fmt::Debug for PodByPod {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PodByPod").finish_non_exhaustive()
    }
}

impl Scheduler for PodByPod {
    fn schedule(&self, nodes: &mut Nodes, pods: &[Arc<Pod>], context: &SchedulingContext) -> Vec<Decision> {
        let decide = |pod: &Arc<Pod>| {
            let placement = self.0.place(pod, nodes);
            if let Placement::Node(name) = &placement
                && nodes.get(name).is_some()
            {
                nodes.assume(pod, name, context);
            }
            Decision { pod: pod.clone(), placement, verdicts: NodeVerdicts::default(), nodes: nodes.len() }
        };
        pods.iter().filter(|pod| context.profile(pod).is_some()).map(decide).collect()
    }
}

/// Builds an index for each pod. A view has neither volumes nor RuntimeClasses, so pods with claims
/// stay pending, and the runtime counts only if the pod names one and the node lists some.
impl ports::Scheduler for DefaultScheduler {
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
