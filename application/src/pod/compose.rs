//! The effects of the annotations for Docker's behaviour on the life of a container.

use super::container_run::{ContainerPhase, ContainerRun};
use super::exits::{INTERRUPTED, STATUS_UNKNOWN};
use super::observation::Block;
use super::roles::Role;
use std::time::Duration;
use steersman_domain::compose::{DEPENDENCIES_MET, DEPENDS_ON, HEALTH_CHECK, RestartLimit, WAITING_FOR_DEPENDENCY};
use steersman_domain::meta::condition;
use steersman_domain::{Container, Pod};

/// Returns the reason why the containers of a pod may not start yet. A change of the pod ends that wait.
pub(super) fn unmet_dependency(pod: &Pod) -> Option<Block> {
    if !pod.metadata.annotations.contains_key(DEPENDS_ON) {
        return None;
    }
    match condition(&pod.status.conditions, DEPENDENCIES_MET) {
        Some(met) if met.is_true() => None,
        Some(unmet) => Some(Block::new(&unmet.reason, unmet.message.clone(), Duration::ZERO)),
        None => Some(Block::new(WAITING_FOR_DEPENDENCY, "no server has checked the dependencies yet", Duration::ZERO)),
    }
}

/// Returns whether a container has ended by itself, and the limit of its pod keeps it from restarting.
pub(super) fn stays_ended(pod: &Pod, role: Role, run: &ContainerRun) -> bool {
    let ContainerPhase::Exited(end) = &run.phase else { return false };
    let is_interrupted = end.reason == INTERRUPTED || end.reason == STATUS_UNKNOWN;
    role == Role::Main
        && !is_interrupted
        && RestartLimit::of(pod).is_some_and(|limit| !limit.allows(end.exit_code.0, run.restarts()))
}

/// Returns whether a container has done its work, and stays in its pod.
pub(super) fn has_completed(pod: &Pod, role: Role, run: &ContainerRun) -> bool {
    run.has_succeeded() && stays_ended(pod, role, run)
}

/// Returns whether the health check of its image takes the place of a container's readiness probe.
pub(super) fn uses_image_check(pod: &Pod, container: &Container) -> bool {
    container.readiness_probe.is_none()
        && pod.metadata.annotations.contains_key(HEALTH_CHECK)
        && pod.spec.containers.iter().any(|main| main.name == container.name)
}
