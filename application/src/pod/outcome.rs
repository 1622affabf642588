//! The final phase of a pod whose containers have ended.

use super::container_run::ContainerPhase;
use super::roles::{Role, all_containers, policy};
use super::state::PodRuntimeState;
use steersman_domain::{Pod, PodPhase};

/// Returns the final phase of the pod, `Succeeded` or `Failed`, once no container except sidecars
/// will run.
pub(super) fn final_phase(pod: &Pod, observed: &PodRuntimeState) -> Option<PodPhase> {
    let final_exit_code = |role: Role, name: &str| match &observed.run(name)?.phase {
        ContainerPhase::Exited(end) if !policy(pod, role).restarts(end.exit_code.0) => Some(end.exit_code.0),
        ContainerPhase::Exited(_)
        | ContainerPhase::Waiting { .. }
        | ContainerPhase::Starting
        | ContainerPhase::Running(_) => None,
    };
    let init_failed = all_containers(pod)
        .filter(|(role, _)| *role == Role::Init)
        .any(|(role, c)| final_exit_code(role, &c.name).is_some_and(|code| code != 0));
    if init_failed {
        return Some(PodPhase::Failed);
    }
    let mut codes = Vec::with_capacity(pod.spec.containers.len());
    for container in &pod.spec.containers {
        codes.push(final_exit_code(Role::Main, &container.name)?);
    }
    if codes.is_empty() {
        return None;
    }
    Some(if codes.iter().all(|&code| code == 0) { PodPhase::Succeeded } else { PodPhase::Failed })
}
