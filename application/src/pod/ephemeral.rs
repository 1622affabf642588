//! Ephemeral containers, which are added to a pod while it runs. Each starts once and has no probes.
//! It affects neither the readiness nor the outcome of its pod, and is stopped when the pod ends.

use super::container_run::{ContainerPhase, ContainerRun};
use super::deadlines::Deadline;
use super::state::PodRuntimeState;
use super::step::{Earliest, Step};
use steersman_domain::{Pod, Time};

/// Returns the step that starts an ephemeral container, if one is due.
pub(super) fn start(pod: &Pod, observed: &PodRuntimeState, now: Time, until: &mut Earliest) -> Option<Step> {
    // It may mount a volume that no other container does.
    if observed.volumes.preparing {
        return None;
    }
    let containers = pod.spec.ephemeral_containers();
    let due = containers.iter().find(|container| match observed.run(&container.name) {
        None => true,
        Some(run @ ContainerRun { phase: ContainerPhase::Waiting { .. }, .. }) => {
            !run.ever_started()
                && observed.deadlines.has_passed(&Deadline::StartRetry(container.name.clone()), now, until)
        }
        Some(_) => false,
    })?;
    Some(Step::Start { container: due.name.clone(), attempt: 0 })
}
