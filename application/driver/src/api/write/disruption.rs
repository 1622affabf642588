//! The condition `DisruptionTarget` of a pod that the cluster deletes through no fault of the pod.
//! It is written with the deletion itself: no conflict can lose it, and no pod that stays has it.

use crate::api::write::batch::WriteBatch;
use steersman_application::client::ApiError;
use steersman_application::controllers::FIELD_MANAGER as CONTROLLERS;
use steersman_application::controllers::nodes::node_lifecycle::eviction_time;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Key, Kind, Node, Pod, Taint};

/// The author of the scheduler's writes.
pub(crate) const SCHEDULER: &str = "scheduler";

const DISRUPTION_TARGET: &str = "DisruptionTarget";

/// The way in which a deletion was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deletion {
    Plain,
    /// An eviction that its disruption budget has allowed.
    Eviction,
}

/// The cause of a disruption.
#[derive(Clone, Copy, Debug)]
enum Disruption {
    Eviction,
    Preemption,
    Taint,
    NodeDeleted,
}

impl Disruption {
    /// Returns the reason, as in Kubernetes, and the message.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Eviction => ("EvictionByEvictionAPI", "Eviction API: evicting"),
            Self::Preemption => ("PreemptionByScheduler", "preempted by a higher-priority pod"),
            Self::Taint => ("DeletionByTaintManager", "the pod does not tolerate a NoExecute taint of its node"),
            Self::NodeDeleted => ("DeletionByPodGC", "the pod's node no longer exists"),
        }
    }
}

impl WriteBatch<'_> {
    /// Returns the pod with the condition, if this deletion disrupts it. The first cause stays, and
    /// a pod that has terminated or is already being deleted has another one.
    pub(super) async fn disrupted(&mut self, pod: &Pod, deletion: Deletion) -> Result<Option<Pod>, ApiError> {
        let is_marked = condition(&pod.status.conditions, DISRUPTION_TARGET).is_some_and(Condition::is_true);
        if is_marked || pod.is_terminal() || pod.metadata.is_deleting() {
            return Ok(None);
        }
        let cause = match (deletion, self.author.as_str()) {
            (Deletion::Eviction, CONTROLLERS) => self.disruption_by_node(pod).await?.or(Some(Disruption::Eviction)),
            (Deletion::Eviction, _) => Some(Disruption::Eviction),
            (Deletion::Plain, CONTROLLERS) => self.disruption_by_node(pod).await?,
            (Deletion::Plain, SCHEDULER) => Some(Disruption::Preemption),
            (Deletion::Plain, _) => None,
        };
        Ok(cause.map(Disruption::describe).map(|(reason, message)| {
            let mut pod = pod.clone();
            let target = Condition::new(DISRUPTION_TARGET, true, reason, message, self.now.truncated());
            set_condition(&mut pod.status.conditions, target);
            pod
        }))
    }

    /// Returns why the pod cannot stay on its node.
    async fn disruption_by_node(&mut self, pod: &Pod) -> Result<Option<Disruption>, ApiError> {
        if pod.spec.node_name.is_empty() {
            return Ok(None);
        }
        let stored = self.get_cached(&Key::cluster(Kind::Node, &pod.spec.node_name)).await?;
        let Some(node) = stored.as_ref().and_then(|stored| stored.typed::<Node>()) else {
            return Ok(Some(Disruption::NodeDeleted));
        };
        let taints: Vec<&Taint> = node.spec.taints.iter().collect();
        Ok(eviction_time(pod, &taints, self.now).filter(|at| *at <= self.now).map(|_| Disruption::Taint))
    }
}
