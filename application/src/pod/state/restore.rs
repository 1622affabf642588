//! Recovery after an agent restart: derives the state of a pod from its status and from the sandbox
//! that the runtime still has, if any. Pure.

use super::{PodRuntimeState, SandboxState};
use crate::pod::backoff;
use crate::pod::container_run::{ContainerPhase, ContainerRun, ProbeStates, Running};
use crate::pod::exits::{INTERRUPTED, STATUS_UNKNOWN, container_id, terminated, unknown_exit};
use crate::pod::roles::{Role, all_containers, starts_once};
use crate::pod::step::{Progress, TerminationCause};
use steersman_domain::compose::{STOPPED, is_stopped, stops_with_node};
use steersman_domain::ports::{ContainerRecord, ExitCause, SandboxRecord};
use steersman_domain::{Container, ContainerStateTerminated, ContainerStatus, Pod, Time};

impl PodRuntimeState {
    /// Returns the recovered state of a pod.
    ///
    /// Running containers of an existing sandbox are adopted, and exits in the meantime are
    /// recorded with their exit codes. Without a sandbox, containers that were running, or were
    /// stopped by a graceful agent shutdown, restart at once. This counts as a restart, and init
    /// containers run again. With `restartPolicy: Never`, the pod fails instead. Completed pods stay
    /// as they are.
    ///
    /// The number of consecutive exits is not stored, so the back-off starts from the beginning, as
    /// with a kubelet restart. Most exits before it were caused by the agent or the machine and are
    /// not crashes.
    pub fn restore(pod: &Pod, sandbox: Option<(&'static str, &SandboxRecord)>, now: Time) -> Self {
        let mut state = PodRuntimeState::new(pod, now);
        if let Some((handler, record)) = sandbox {
            state.sandbox = SandboxState::Ready { handler, ip: record.ip };
            if record.released {
                state.release = Progress::Done;
            }
            // Only an eviction releases a sandbox before the final status is written.
            if record.released && !pod.is_terminal() {
                state.evicted =
                    Some("The node evicted the pod, and restarted before it could report the cause. ".into());
                state.begin_termination(TerminationCause::DeadlineExceeded, now);
            }
        }
        let ephemeral = pod.spec.ephemeral_containers();
        for (role, container) in all_containers(pod).chain(ephemeral.iter().map(|c| (Role::Ephemeral, &**c))) {
            let status = pod.status.container(&container.name);
            let record = sandbox.and_then(|(h, s)| Some((h, s.containers.iter().find(|c| c.name == container.name)?)));
            let mut run = match (record, status.as_ref()) {
                (Some((handler, record)), status) => adopt(pod, handler, record, container, status),
                (None, Some(status)) => from_status(pod, role, status, now),
                (None, None) => ContainerRun::new(),
            };
            run.image_id = status.map(|status| status.image_id.0.clone()).unwrap_or_default();
            if let ContainerPhase::Exited(end) = &run.phase {
                state.deadlines.after_exit(&container.name, backoff::due_at(end, run.crashes));
            }
            // The last agent may have ended while the pod started over.
            if sandbox.is_some() && record.is_none() && may_restart(pod, role) {
                run.start_over(role);
            }
            state.containers.insert(container.name.clone(), run);
        }
        if sandbox.is_none() {
            state.start_over(pod, now);
        }
        state
    }
}

fn adopt(
    pod: &Pod,
    handler: &str,
    record: &ContainerRecord,
    container: &Container,
    status: Option<&ContainerStatus>,
) -> ContainerRun {
    let same = status.is_some_and(|s| u32::try_from(s.restart_count.0).ok() == Some(record.attempt));
    let last = status.and_then(|s| if same { s.last_state.terminated.clone() } else { s.state.terminated.clone() });
    // Ready containers stay ready: an agent restart must not take pods out of service.
    let was_ready = same && status.is_some_and(|s| s.ready.0);
    let phase = match &record.exit {
        None => ContainerPhase::Running(Running {
            id: container_id(handler, &record.id),
            image: status.filter(|_| same).map_or_else(|| container.image.clone(), |s| s.image.0.clone()),
            started_at: record.started_at,
            adopted: true,
            hook_done: true,
            ports: if was_ready { Progress::Done } else { Progress::NotStarted },
            closed_port: None,
            probes: ProbeStates::adopted(same && status.is_some_and(|s| s.started == Some(true)), was_ready),
            stopping: false,
        }),
        Some(exit) => {
            let mut end = terminated(handler, record, exit);
            // For example, `steer down` stops the pods that a crashed agent left running.
            let is_unreported = status.is_none_or(|s| !same || s.state.running.is_some());
            if exit.cause == ExitCause::Stopped && is_unreported && !pod.metadata.is_deleting() {
                end.reason = if is_stopped(pod) { STOPPED } else { INTERRUPTED }.into();
            }
            ContainerPhase::Exited(end)
        }
    };
    let crashes = u32::from(record.exit.is_some());
    ContainerRun { attempt: record.attempt, attempt_started: true, phase, last, crashes, ..ContainerRun::new() }
}

fn may_restart(pod: &Pod, role: Role) -> bool {
    !pod.is_terminal() && !starts_once(pod, role)
}

/// Recovers a container without a record in the runtime from its status.
fn from_status(pod: &Pod, role: Role, status: &ContainerStatus, now: Time) -> ContainerRun {
    let attempt = u32::try_from(status.restart_count.0).unwrap_or(0);
    let exited = |end: ContainerStateTerminated| ContainerRun {
        attempt,
        attempt_started: true,
        phase: ContainerPhase::Exited(end),
        last: status.last_state.terminated.clone(),
        ..ContainerRun::new()
    };
    let may_restart = may_restart(pod, role) && !(role == Role::Main && stops_with_node(pod));
    if let Some(running) = &status.state.running {
        let message = "the container no longer existed when the agent restarted";
        let mut run = exited(unknown_exit(message, running.started_at, &status.container_id, now));
        if may_restart {
            run.schedule_restart();
        }
        return run;
    }
    if let Some(end) = &status.state.terminated {
        let mut run = exited(end.clone());
        let interrupted = end.reason == INTERRUPTED || end.reason == STATUS_UNKNOWN;
        if may_restart && interrupted {
            run.schedule_restart();
        }
        return run;
    }
    match &status.last_state.terminated {
        // It was waiting for a restart.
        Some(last) => {
            let mut run = exited(last.clone());
            run.last = None;
            if may_restart {
                run.schedule_restart();
            }
            run
        }
        None => ContainerRun { attempt, ..ContainerRun::new() },
    }
}
