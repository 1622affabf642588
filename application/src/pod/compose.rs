//! The effects of the annotations for Docker's behaviour on the life of a container.

use super::container_run::{ContainerPhase, ContainerRun};
use super::exits::{INTERRUPTED, STATUS_UNKNOWN};
use super::observation::Block;
use super::roles::Role;
use std::time::Duration;
use steersman_domain::compose::{
    DEPENDENCIES_MET, DEPENDENTS_STOPPING, DEPENDS_ON, HAS_DEPENDENTS, HEALTH_CHECK, RestartLimit, RunRequest,
    WAITING_FOR_DEPENDENCY, is_stopped, stops_with_node,
};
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

/// Returns the time for which a deleted pod keeps running, for those that depend on it. It does not count towards the
/// grace period. A deletion that shortens that period waits for nothing.
pub fn stop_delay(pod: &Pod) -> Duration {
    /// The deletions of one command arrive within this time.
    const FOR_DELETIONS: Duration = Duration::from_millis(500);
    /// The leader ends the wait, unless it is lost.
    const FOR_DEPENDENTS: Duration = Duration::from_secs(600);
    let is_hurried = pod.metadata.deletion_grace_period_seconds.is_some_and(|seconds| seconds < pod.grace_seconds());
    match condition(&pod.status.conditions, HAS_DEPENDENTS) {
        Some(mark) if mark.is_true() && !is_hurried && !pod.is_terminal() => {
            if mark.reason == DEPENDENTS_STOPPING {
                FOR_DEPENDENTS
            } else {
                FOR_DELETIONS
            }
        }
        Some(_) | None => Duration::ZERO,
    }
}

/// Returns the grace period with which a container has to stop, if its pod asks for that.
pub(super) fn requested_stop(pod: &Pod, role: Role, usual_grace: Duration) -> Option<Duration> {
    match RunRequest::of(pod) {
        Some(RunRequest::Stop { grace_seconds }) if role == Role::Main => {
            Some(grace_seconds.map_or(usual_grace, |seconds| Duration::from_secs(seconds.into())))
        }
        Some(RunRequest::Stop { .. } | RunRequest::Start { .. }) | None => None,
    }
}

/// Returns whether the pod asks for the stop of a container.
pub(super) fn must_stop(pod: &Pod, role: Role) -> bool {
    role == Role::Main && is_stopped(pod)
}

fn requested_attempt(pod: &Pod) -> Option<u32> {
    match RunRequest::of(pod)? {
        RunRequest::Start { attempt } => Some(attempt),
        RunRequest::Stop { .. } => None,
    }
}

/// Returns whether a user has asked for the next attempt of a container. It waits for no dependency and no back-off.
pub(super) fn is_start_requested(pod: &Pod, role: Role, run: &ContainerRun) -> bool {
    role == Role::Main && requested_attempt(pod).is_some_and(|attempt| run.next_attempt() <= attempt)
}

/// Returns whether a container has ended, and a stop or the limit of its pod keeps it from restarting.
pub(super) fn stays_ended(pod: &Pod, role: Role, run: &ContainerRun) -> bool {
    let ContainerPhase::Exited(end) = &run.phase else { return false };
    if role != Role::Main || is_start_requested(pod, role, run) {
        return false;
    }
    if is_stopped(pod) {
        return true;
    }
    let is_interrupted = end.reason == INTERRUPTED || end.reason == STATUS_UNKNOWN;
    if is_interrupted && stops_with_node(pod) {
        return true;
    }
    // As in Docker, the limit counts anew after a start by hand.
    let restarts = run.restarts().saturating_sub(requested_attempt(pod).unwrap_or(0));
    !is_interrupted && RestartLimit::of(pod).is_some_and(|limit| !limit.allows(end.exit_code.0, restarts))
}

/// Returns whether a container does not run although nothing is wrong: it has done its work, or was stopped.
pub(super) fn is_at_rest(pod: &Pod, role: Role, run: &ContainerRun) -> bool {
    if must_stop(pod, role) {
        return !run.is_alive();
    }
    run.has_succeeded() && stays_ended(pod, role, run)
}

/// Returns whether the health check of its image takes the place of a container's readiness probe.
pub(super) fn uses_image_check(pod: &Pod, container: &Container) -> bool {
    container.readiness_probe.is_none()
        && pod.metadata.annotations.contains_key(HEALTH_CHECK)
        && pod.spec.containers.iter().any(|main| main.name == container.name)
}
