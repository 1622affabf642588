//! Builds the pod status from the agent's state: phase, conditions and container states. Pure.
//! Fields of other writers (PodScheduled, conditions of other controllers, the nominated node) are
//! preserved. Source of the rules: Kubernetes "Pod Lifecycle".

use super::backoff;
use super::compose::{is_at_rest, must_stop, stays_ended, unmet_dependency, uses_image_check};
use super::container_run::{ContainerPhase, ContainerRun};
use super::deadlines::Deadline;
use super::merge::{OWN_DISRUPTION, OWNED_CONDITIONS};
use super::observation::Block;
use super::outcome::{can_start_over, final_phase, has_completed, was_interrupted};
use super::roles::{Role, all_containers, find_container, restarts, tcp_ports};
use super::state::{PodRuntimeState, SandboxState};
use super::step::{Progress, TerminationCause};
use crate::eviction::is_pressure_message;
use steersman_domain::compose::STOPPED;
use steersman_domain::meta::{self, set_condition};
use steersman_domain::{
    AlwaysBool, AlwaysI32, AlwaysStr, Condition, Container, ContainerState, ContainerStateRunning,
    ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, Pod, PodIp, PodPhase, PodStatus, ProbeKind, Str,
    Time,
};

/// Returns the message for a closed port.
pub fn closed_port_message(port: u16) -> String {
    format!("port {port} does not accept connections")
}

/// Returns the status to write. `previous` is the newest known status, written or queued: it
/// provides the transition times, and a terminal status does not change.
pub fn status(pod: &Pod, previous: &PodStatus, observed: &PodRuntimeState, host_ips: &[Str], now: Time) -> PodStatus {
    let mut status = previous.clone();
    if previous.phase.is_terminal() {
        return status;
    }
    status.observed_generation = pod.metadata.generation;
    status.start_time = observed.started_at;
    if status.qos_class.is_empty() {
        status.qos_class = pod.qos_class().into();
    }
    status.host_ip = host_ips.first().cloned().unwrap_or_default();
    status.host_ips = host_ips.iter().map(|ip| PodIp { ip: ip.clone(), ..PodIp::default() }).collect();
    if let Some(ip) = observed.sandbox.ip() {
        let ip = Str::from(ip.to_string());
        status.pod_ips = vec![PodIp { ip: ip.clone(), ..PodIp::default() }];
        status.pod_ip = ip;
    } else if observed.termination.is_none() {
        status.pod_ips.clear();
        status.pod_ip = Str::default();
    }
    let statuses = |role_is_main: bool| {
        all_containers(pod)
            .filter(move |(role, _)| (*role == Role::Main) == role_is_main)
            .filter_map(|(role, c)| Some(container_status(pod, observed, role, c, observed.run(&c.name)?, now)))
            .collect::<Vec<_>>()
    };
    status.init_container_statuses = statuses(false);
    status.container_statuses = statuses(true);
    // Clients show the reason of a waiting container in place of that of its pod.
    if observed.rejected.is_some() {
        let has_run = |it: &ContainerStatus| it.state.waiting.is_none() || it.last_state.terminated.is_some();
        status.init_container_statuses.retain(has_run);
        status.container_statuses.retain(has_run);
    }
    let ephemeral_status =
        |c: &Container| Some(container_status(pod, observed, Role::Ephemeral, c, observed.run(&c.name)?, now));
    let ephemeral: Vec<_> = pod.spec.ephemeral_containers().iter().filter_map(|c| ephemeral_status(c)).collect();
    status.set_ephemeral_container_statuses(&ephemeral);
    let phase = phase(pod, observed);
    status.phase = status.phase.on(phase).unwrap_or(status.phase);
    (status.reason, status.message) = reason(observed);
    conditions(pod, observed, &mut status, now);
    if status.phase == PodPhase::Failed && status.reason.is_empty() && is_ended_by_shutdown(pod, observed) {
        status.reason = "Terminated".into();
        status.message = SHUTDOWN_MESSAGE.into();
        let disruption = Condition::new("DisruptionTarget", true, OWN_DISRUPTION, SHUTDOWN_MESSAGE, now);
        set_condition(&mut status.conditions, disruption);
    }
    if let Some(message) = observed.evicted.as_ref().filter(|message| is_pressure_message(message)) {
        set_condition(
            &mut status.conditions,
            Condition::new("DisruptionTarget", true, OWN_DISRUPTION, message.clone(), now),
        );
    }
    status
}

/// The kubelet's words for a pod that its shutdown has ended.
const SHUTDOWN_MESSAGE: &str = "Pod was terminated in response to imminent node shutdown.";

fn is_ended_by_shutdown(pod: &Pod, observed: &PodRuntimeState) -> bool {
    let is_stopping = observed.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::AgentStop);
    was_interrupted(pod, observed) || is_stopping && final_phase(pod, observed).is_none()
}

fn reason(observed: &PodRuntimeState) -> (Str, Str) {
    if let Some((reason, message)) = &observed.rejected {
        return (reason.clone(), message.clone());
    }
    if let Some(message) = &observed.evicted {
        return ("Evicted".into(), message.clone());
    }
    match &observed.termination {
        Some(end) if end.cause == TerminationCause::DeadlineExceeded => {
            ("DeadlineExceeded".into(), "Pod was active on the node longer than the specified deadline".into())
        }
        Some(_) | None => (Str::default(), Str::default()),
    }
}

fn phase(pod: &Pod, observed: &PodRuntimeState) -> PodPhase {
    if observed.rejected.is_some() {
        return PodPhase::Failed;
    }
    let alive = observed.any_alive();
    let cause = observed.termination.as_ref().map(|end| end.cause);
    let clean = all_containers(pod).filter_map(|(_, c)| observed.run(&c.name)).all(|run| match &run.phase {
        ContainerPhase::Exited(end) => end.exit_code.0 == 0,
        ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Running(_) => false,
    });
    match (cause, alive) {
        (Some(TerminationCause::DeadlineExceeded), false) => return PodPhase::Failed,
        (Some(TerminationCause::Deleted), false) if clean => return PodPhase::Succeeded,
        (Some(TerminationCause::Deleted), false) => return PodPhase::Failed,
        (Some(TerminationCause::AgentStop), false) if !can_start_over(pod, observed) => {
            return final_phase(pod, observed).unwrap_or(PodPhase::Failed);
        }
        (Some(TerminationCause::AgentStop), false) if has_completed(pod, observed) => return PodPhase::Succeeded,
        (Some(TerminationCause::AgentStop), _) => return running_phase(pod, observed),
        (Some(TerminationCause::DeadlineExceeded | TerminationCause::Deleted | TerminationCause::Gone) | None, _) => {}
    }
    match final_phase(pod, observed) {
        // Sidecars stop before the pod reaches its final phase.
        Some(outcome) if !alive => outcome,
        Some(_) | None => running_phase(pod, observed),
    }
}

/// Returns Pending until all main containers have started, then Running.
fn running_phase(pod: &Pod, observed: &PodRuntimeState) -> PodPhase {
    let started = |c: &Container| observed.run(&c.name).is_some_and(|run| run.ever_started());
    if pod.spec.containers.iter().all(|c| started(c)) { PodPhase::Running } else { PodPhase::Pending }
}

/// Returns whether a container is ready: it runs, has started, and its readiness probe succeeds.
/// Without one, its declared ports must accept connections, and the check of its image must succeed if the pod
/// asks for it.
///
/// A stopping container is not ready, unless it gets a new image or its pod is being deleted. Then
/// readiness shows whether it still serves, as in Kubernetes. Services exclude a deleted pod anyway.
fn is_ready(pod: &Pod, container: &Container, run: &ContainerRun, deleted: bool) -> bool {
    match &run.phase {
        ContainerPhase::Running(r) => {
            let is_well = r.probes.of(ProbeKind::Readiness).well == Some(true);
            let is_serving = match &container.readiness_probe {
                Some(_) => is_well,
                None if uses_image_check(pod, container) && !is_well => false,
                None => r.ports == Progress::Done || tcp_ports(container).is_empty(),
            };
            r.has_started(container) && (!r.stopping || deleted || r.image != container.image) && is_serving
        }
        ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Exited(_) => false,
    }
}

/// Returns whether the pod terminates because it was deleted.
fn is_deleted(observed: &PodRuntimeState) -> bool {
    observed.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::Deleted)
}

fn container_status(
    pod: &Pod,
    observed: &PodRuntimeState,
    role: Role,
    container: &Container,
    run: &ContainerRun,
    now: Time,
) -> ContainerStatus {
    let (state, last) = states(pod, observed, role, container, run, now);
    let id = match (&run.phase, &run.last) {
        (ContainerPhase::Running(r), _) => r.id.clone(),
        (ContainerPhase::Exited(end), _) => end.container_id.clone(),
        (ContainerPhase::Waiting { .. } | ContainerPhase::Starting, Some(last)) => last.container_id.clone(),
        (ContainerPhase::Waiting { .. } | ContainerPhase::Starting, None) => Str::default(),
    };
    let ready = match role {
        Role::Init => run.has_succeeded(),
        Role::Ephemeral => false,
        Role::Main | Role::Sidecar => is_ready(pod, container, run, is_deleted(observed)),
    };
    let image = match &run.phase {
        ContainerPhase::Running(r) => &r.image,
        ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Exited(_) => &container.image,
    };
    let started = matches!(&run.phase, ContainerPhase::Running(r) if r.has_started(container));
    ContainerStatus {
        name: container.name.clone(),
        state,
        last_state: last,
        ready: AlwaysBool(ready),
        restart_count: AlwaysI32(i32::try_from(run.restarts()).unwrap_or(i32::MAX)),
        image: AlwaysStr(image.clone()),
        image_id: AlwaysStr(run.image_id.clone()),
        container_id: id,
        started: Some(started),
        ..ContainerStatus::default()
    }
}

/// Returns state and last state.
fn states(
    pod: &Pod,
    observed: &PodRuntimeState,
    role: Role,
    container: &Container,
    run: &ContainerRun,
    now: Time,
) -> (ContainerState, ContainerState) {
    let ended = |end| ContainerState { terminated: Some(end), ..ContainerState::default() };
    let last = run.last.clone().map(ended).unwrap_or_default();
    let is_stopped = must_stop(pod, role);
    match &run.phase {
        ContainerPhase::Waiting { .. } if is_stopped => (waiting(STOPPED, ""), last),
        // The record of the runtime, from which a restarted agent has the end, knows nothing of the request.
        ContainerPhase::Exited(end) if is_stopped => {
            (ended(ContainerStateTerminated { reason: STOPPED.into(), ..end.clone() }), last)
        }
        ContainerPhase::Running(r) => {
            let running = ContainerStateRunning { started_at: Some(r.started_at), ..ContainerStateRunning::default() };
            (ContainerState { running: Some(running), ..ContainerState::default() }, last)
        }
        ContainerPhase::Exited(end) => {
            let runs_again =
                restarts(pod, role, container, end) && !stays_ended(pod, role, run) && observed.termination.is_none();
            let delay = backoff::delay(run.crashes);
            let restart = Deadline::Restart(container.name.clone());
            if runs_again && observed.deadlines.at(&restart).is_some_and(|due| now < due) {
                let mut message = back_off_message(pod, &container.name, delay.as_secs());
                // A program that never ran has no log, so its termination message is shown.
                if end.container_id.is_empty() && !end.message.is_empty() {
                    message.push_str(&format!(": {}", end.message));
                }
                (waiting("CrashLoopBackOff", &message), ended(end.clone()))
            } else {
                (ended(end.clone()), last)
            }
        }
        ContainerPhase::Waiting { blocked: Some(block) } => (waiting(&block.reason, &block.message), last),
        ContainerPhase::Starting => match &run.shown_block {
            Some(block) => (waiting(&block.reason, &block.message), last),
            None => (initial_waiting_state(pod, observed), last),
        },
        ContainerPhase::Waiting { blocked: None } => (initial_waiting_state(pod, observed), last),
    }
}

/// Returns Kubernetes' back-off message.
fn back_off_message(pod: &Pod, container: &str, seconds: u64) -> String {
    let meta = &pod.metadata;
    let wait = match (seconds / 60, seconds % 60) {
        (0, s) => format!("{s}s"),
        (m, s) => format!("{m}m{s}s"),
    };
    format!(
        "back-off {wait} restarting failed container={container} pod={}_{}({})",
        meta.name, meta.namespace, meta.uid
    )
}

/// Returns the message of the event about a container that has exited and waits for its restart.
pub fn back_off_event(pod: &Pod, observed: &PodRuntimeState, name: &str) -> Option<String> {
    let run = observed.run(name)?;
    let (role, container) = find_container(pod, name)?;
    let ContainerPhase::Exited(end) = &run.phase else { return None };
    let delay = backoff::delay(run.crashes);
    let runs_again = restarts(pod, role, container, end) && !stays_ended(pod, role, run);
    let waits = observed.termination.is_none() && !delay.is_zero() && runs_again;
    waits.then(|| back_off_message(pod, name, delay.as_secs()).replacen("back-off", "Back-off", 1))
}

fn waiting(reason: &str, message: &str) -> ContainerState {
    let waiting =
        ContainerStateWaiting { reason: reason.into(), message: message.into(), ..ContainerStateWaiting::default() };
    ContainerState { waiting: Some(waiting), ..ContainerState::default() }
}

/// Returns the waiting state of a container before its first start attempt.
fn initial_waiting_state(pod: &Pod, observed: &PodRuntimeState) -> ContainerState {
    let block: Option<&Block> = match &observed.sandbox {
        SandboxState::Absent { blocked } => blocked.as_ref(),
        SandboxState::Ready { .. } if !observed.volumes.ready => observed.volumes.blocked.as_ref(),
        SandboxState::Ready { .. }
        | SandboxState::Creating
        | SandboxState::Lost { .. }
        | SandboxState::Removing { .. } => None,
    };
    if let Some(block) = block {
        return waiting(&block.reason, &block.message);
    }
    if let Some(unmet) = unmet_dependency(pod) {
        return waiting(&unmet.reason, &unmet.message);
    }
    // As in Kubernetes, the reason covers the whole startup until the main containers run.
    waiting(if pod.spec.init_containers.is_empty() { "ContainerCreating" } else { "PodInitializing" }, "")
}

fn incomplete(pod: &Pod, observed: &PodRuntimeState) -> Vec<Str> {
    let done = |(role, container): (Role, &Container), run: &ContainerRun| match role {
        Role::Init => run.has_succeeded(),
        Role::Sidecar => run.has_started_once(container),
        Role::Main | Role::Ephemeral => true,
    };
    all_containers(pod)
        .filter(|(role, c)| !observed.run(&c.name).is_some_and(|run| done((*role, c), run)))
        .map(|(_, c)| c.name.clone())
        .collect()
}

/// Returns the declared port that prevents a container from becoming ready.
fn closed_port(observed: &PodRuntimeState, container: &str) -> Option<u16> {
    match &observed.run(container)?.phase {
        ContainerPhase::Running(running) => running.closed_port,
        ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Exited(_) => None,
    }
}

fn names(list: &[Str]) -> String {
    format!("[{}]", list.join(" "))
}

/// Returns the kubelet's message about readiness gates whose condition is not true, if there are any.
fn closed_gates(pod: &Pod, conditions: &[Condition]) -> Option<String> {
    let closed = |gate: &Str| match meta::condition(conditions, gate) {
        None => Some(format!("corresponding condition of pod readiness gate {gate:?} does not exist.")),
        Some(condition) if condition.is_true() => None,
        Some(condition) => {
            Some(format!("the status of pod readiness gate {gate:?} is not \"True\", but {}", condition.status))
        }
    };
    let messages: Vec<String> = pod.spec.readiness_gates().iter().filter_map(closed).collect();
    (!messages.is_empty()).then(|| messages.join(", "))
}

/// Returns the containers that keep their pod from being ready. A container that has completed or was stopped is
/// none of them, since the rollout of that pod would never end.
fn unready(pod: &Pod, observed: &PodRuntimeState) -> Vec<Str> {
    let mut unready = Vec::new();
    for (role, container) in all_containers(pod).filter(|(role, _)| *role != Role::Init) {
        let run = observed.run(&container.name);
        if !run.is_some_and(|run| is_ready(pod, container, run, is_deleted(observed)) || is_at_rest(pod, role, run)) {
            unready.push(container.name.clone());
        }
    }
    unready
}

fn conditions(pod: &Pod, observed: &PodRuntimeState, status: &mut PodStatus, now: Time) {
    let unready = unready(pod, observed);
    let incomplete = incomplete(pod, observed);
    let phase = status.phase;
    let has_sandbox = matches!(observed.sandbox, SandboxState::Ready { .. });
    let terminal_reason = match phase {
        PodPhase::Succeeded => Some("PodCompleted"),
        PodPhase::Failed => Some("PodFailed"),
        PodPhase::Pending | PodPhase::Running | PodPhase::Unknown => None,
    };
    let mut unready_message = format!("containers with unready status: {}", names(&unready));
    for name in &unready {
        if let Some(port) = closed_port(observed, name) {
            unready_message.push_str(&format!("; container {name}: {}", closed_port_message(port)));
        }
    }
    let (containers_ready, ready) = match terminal_reason {
        Some(reason) => ((false, reason, String::new()), (false, reason, String::new())),
        None if !unready.is_empty() => {
            let not_ready = (false, "ContainersNotReady", unready_message);
            (not_ready.clone(), not_ready)
        }
        None if observed.termination.is_some() && !is_deleted(observed) => {
            ((true, "", String::new()), (false, "PodTerminating", "the pod is terminating".to_owned()))
        }
        None => match closed_gates(pod, &status.conditions) {
            Some(message) => ((true, "", String::new()), (false, "ReadinessGatesNotReady", message)),
            None => ((true, "", String::new()), (true, "", String::new())),
        },
    };
    let init = match phase {
        PodPhase::Succeeded => (true, "PodCompleted", String::new()),
        PodPhase::Pending | PodPhase::Running | PodPhase::Unknown | PodPhase::Failed if incomplete.is_empty() => {
            (true, "", String::new())
        }
        PodPhase::Pending | PodPhase::Running | PodPhase::Unknown | PodPhase::Failed => {
            let message = format!("containers with incomplete status: {}", names(&incomplete));
            (false, "ContainersNotInitialized", message)
        }
    };
    let values = [(has_sandbox, "", String::new()), init, containers_ready, ready];
    // A pod that was created with a node name bypassed the scheduler.
    if meta::condition(&status.conditions, "PodScheduled").is_none() {
        status.conditions.push(Condition::new("PodScheduled", true, "", "", now));
    }
    for (kind, (value, reason, message)) in OWNED_CONDITIONS.into_iter().zip(values) {
        let mut condition = Condition::new(kind, value, reason, message, now);
        condition.observed_generation = pod.metadata.generation;
        set_condition(&mut status.conditions, condition);
    }
}
