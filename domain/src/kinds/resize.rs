//! Resizing a running pod. The spec holds the desired resources. Each container's status holds the resources that its
//! node has allocated, and those it is actually running with.

use crate::ledger::Resources;
use crate::{Container, ContainerStatus, Map, Pod, Preserved, Quantity, ResourceRequirements, Str, meta};
use serde::{Deserialize, Serialize};

/// The condition on a pod whose node has not allocated the desired resources.
pub const RESIZE_PENDING: &str = "PodResizePending";
/// The reason on [`RESIZE_PENDING`] if the desired resources exceed the node's total capacity.
pub const RESIZE_INFEASIBLE: &str = "Infeasible";
/// The condition on a pod whose containers do not have the allocated resources yet.
pub const RESIZE_IN_PROGRESS: &str = "PodResizeInProgress";
/// The resources that can change.
pub const RESIZABLE: [&str; 2] = ["cpu", "memory"];

/// An entry of `resizePolicy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ResizePolicy {
    /// `cpu` or `memory`.
    pub resource_name: Str,
    /// `NotRequired` or `RestartContainer`.
    pub restart_policy: Str,
}

impl Container {
    /// Returns whether the container's `resizePolicy` requires a restart when its resources change from `before`.
    pub fn restarts_after(&self, before: &ResourceRequirements) -> bool {
        let now = &self.resources;
        let differs = |name: &str| {
            now.requests.get(name) != before.requests.get(name) || now.limits.get(name) != before.limits.get(name)
        };
        let policies = self.resize_policy.as_slice();
        policies.iter().any(|policy| policy.restart_policy == "RestartContainer" && differs(&policy.resource_name))
    }

    /// Replaces the resources and `resizePolicy` with those from another container.
    pub fn copy_resources(&mut self, from: &Container) {
        self.resources = from.resources.clone();
        self.resize_policy = from.resize_policy.clone();
    }
}

impl ContainerStatus {
    /// Sets the allocated requests, and the resources that the container runs with.
    pub fn set_resources(&mut self, allocated: &Map<Quantity>, enacted: &ResourceRequirements) {
        if !allocated.is_empty() {
            self.allocated_resources = Preserved::new(allocated.clone());
        }
        self.resources = Preserved::new(enacted.clone());
    }
}

impl Pod {
    /// Returns whether a resize may be under way, so that the resources in the spec may differ from those on the node.
    fn may_be_resizing(&self) -> bool {
        let status = &self.status;
        !status.container_statuses.is_empty()
            && (status.observed_generation < self.metadata.generation
                || status.conditions.iter().any(|c| c.kind == RESIZE_PENDING || c.kind == RESIZE_IN_PROGRESS))
    }

    /// Returns the requests that a container holds on its node. During a resize, this is the larger of the old and the
    /// new request for each resource. If the resize is infeasible, only the old requests count.
    pub(crate) fn held_by(&self, container: &Container) -> Resources {
        let desired = Resources::of_container(container);
        let Some(status) = self.may_be_resizing().then(|| self.status.container(&container.name)).flatten() else {
            return desired;
        };
        let Some(enacted) = status.resources.get() else { return desired };
        let mut held = Resources::of_container(&Container { resources: enacted.clone(), ..Container::default() });
        if let Some(allocated) = status.allocated_resources.get() {
            held.max_with(&Resources::of_list(allocated));
        }
        if meta::condition(&self.status.conditions, RESIZE_PENDING).is_none_or(|c| c.reason != RESIZE_INFEASIBLE) {
            held.max_with(&desired);
        }
        held
    }

    /// Returns whether another version of this pod has the same [`requests`](Pod::requests).
    pub fn has_same_requests(&self, other: &Pod) -> bool {
        self.metadata.generation == other.metadata.generation && !self.may_be_resizing() && !other.may_be_resizing()
            || self.requests() == other.requests()
    }
}
