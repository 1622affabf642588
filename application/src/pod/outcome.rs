//! The final phase of a pod whose containers have ended.

use super::container_run::{ContainerPhase, ContainerRun};
use super::exits::INTERRUPTED;
use super::roles::{Role, all_containers, restarts, starts_once};
use super::state::PodRuntimeState;
use steersman_domain::{Container, Pod, PodPhase};

/// Returns the final phase of the pod, `Succeeded` or `Failed`, once no container except sidecars
/// will run.
pub(super) fn final_phase(pod: &Pod, observed: &PodRuntimeState) -> Option<PodPhase> {
    let final_exit_code = |role: Role, container: &Container| match &observed.run(&container.name)?.phase {
        ContainerPhase::Exited(end) if !restarts(pod, role, container, end) => Some(end.exit_code.0),
        ContainerPhase::Exited(_)
        | ContainerPhase::Waiting { .. }
        | ContainerPhase::Starting
        | ContainerPhase::Running(_) => None,
    };
    let init_failed = all_containers(pod)
        .filter(|(role, _)| *role == Role::Init)
        .any(|(role, c)| final_exit_code(role, c).is_some_and(|code| code != 0));
    if init_failed {
        return Some(PodPhase::Failed);
    }
    let mut codes = Vec::with_capacity(pod.spec.containers.len());
    for container in &pod.spec.containers {
        codes.push(final_exit_code(Role::Main, container)?);
    }
    if codes.is_empty() {
        return None;
    }
    let has_succeeded = codes.iter().all(|&code| code == 0) && !was_interrupted(pod, observed);
    Some(if has_succeeded { PodPhase::Succeeded } else { PodPhase::Failed })
}

/// Returns the containers that start at most once.
fn single_runs<'a>(pod: &'a Pod, observed: &'a PodRuntimeState) -> impl Iterator<Item = &'a ContainerRun> {
    let single = all_containers(pod).filter(|(role, _)| starts_once(pod, *role));
    single.filter_map(|(_, container)| observed.run(&container.name))
}

/// Returns whether the pod may continue in a new sandbox: no container would run a second time
/// against its restart policy.
pub(super) fn can_start_over(pod: &Pod, observed: &PodRuntimeState) -> bool {
    !single_runs(pod, observed).any(ContainerRun::ever_started)
}

/// Returns whether a shutdown of the agent has stopped a container that does not start again.
pub(super) fn was_interrupted(pod: &Pod, observed: &PodRuntimeState) -> bool {
    single_runs(pod, observed).any(|run| matches!(&run.phase, ContainerPhase::Exited(end) if end.reason == INTERRUPTED))
}

/// Returns whether all main containers succeeded by themselves, rather than because the agent stopped them.
pub(super) fn has_completed(pod: &Pod, observed: &PodRuntimeState) -> bool {
    let runs = || pod.spec.containers.iter().filter_map(|container| observed.run(&container.name));
    final_phase(pod, observed) == Some(PodPhase::Succeeded)
        && runs().all(|run| matches!(&run.phase, ContainerPhase::Exited(end) if end.reason != INTERRUPTED))
}
