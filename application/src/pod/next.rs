//! The decision: determines the next step from the pod, the agent's state of it and the time.

use super::container_run::{ContainerPhase, ContainerRun, Running};
use super::deadlines::Deadline;
use super::outcome::final_phase;
use super::roles::{Role, all_containers, restarts, tcp_ports};
use super::state::{PodRuntimeState, SandboxState};
use super::step::{EVICTION_GRACE_PERIOD, Earliest, Progress, Step, TerminationCause};
use super::{backoff, compose, ephemeral, termination};
use std::time::Duration;
use steersman_domain::{Container, Pod, ProbeKind, RestartPolicy, Time};

/// Returns the next step. Every state has one, and only [`Step::Done`] ends the worker.
///
/// A step that has started is not repeated before its result is observed. Readiness is derived from
/// the state, not decided here.
pub fn next(pod: &Pod, observed: &PodRuntimeState, now: Time) -> Step {
    match &observed.termination {
        // A pod that exceeded its own deadline stays until it is deleted.
        Some(end) if !(end.cause == TerminationCause::DeadlineExceeded && pod.metadata.is_deleting()) => {
            return termination::next(pod, observed, end, now);
        }
        Some(_) | None => {}
    }
    if pod.metadata.is_deleting() {
        return Step::Begin { cause: TerminationCause::Deleted, deadline: now.after(deletion_grace(pod)) };
    }
    if observed.rejected.is_some() {
        return Step::Wait { until: None };
    }
    let completed = final_phase(pod, observed).is_some();
    if pod.is_terminal() && !completed && observed.any_alive() {
        // Another component has set a terminal phase.
        return Step::Begin { cause: TerminationCause::DeadlineExceeded, deadline: now.after(grace(pod)) };
    }
    if completed || pod.is_terminal() {
        return wind_down(pod, observed, now);
    }
    if observed.evicted.is_some() {
        return Step::Begin { cause: TerminationCause::DeadlineExceeded, deadline: now.after(EVICTION_GRACE_PERIOD) };
    }
    let mut until = Earliest::default();
    if let Some(deadline) = active_deadline(pod, observed) {
        if now >= deadline {
            return Step::Begin { cause: TerminationCause::DeadlineExceeded, deadline: now.after(grace(pod)) };
        }
        until.add(deadline);
    }
    match prepare_pod(pod, observed, now, &mut until).or_else(|| ephemeral::start(pod, observed, now, &mut until)) {
        Some(step) => step,
        None => containers(pod, observed, now, until),
    }
}

/// Returns the grace period of a regular termination.
pub fn grace(pod: &Pod) -> Duration {
    Duration::from_secs(u64::try_from(pod.grace_seconds()).unwrap_or(0))
}

/// Returns the grace period of the deletion, else that of the pod.
pub fn deletion_grace(pod: &Pod) -> Duration {
    let seconds = pod.metadata.deletion_grace_period_seconds.unwrap_or_else(|| pod.grace_seconds());
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

fn active_deadline(pod: &Pod, observed: &PodRuntimeState) -> Option<Time> {
    let seconds = u64::try_from(pod.spec.active_deadline_seconds?).ok()?;
    Some(observed.started_at?.after(Duration::from_secs(seconds)))
}

/// Prepares sandbox and volumes, which containers need to start. `None`: both are ready.
fn prepare_pod(pod: &Pod, observed: &PodRuntimeState, now: Time, until: &mut Earliest) -> Option<Step> {
    let retry = |until: &mut Earliest| observed.deadlines.has_passed(&Deadline::SandboxRetry, now, until);
    match &observed.sandbox {
        SandboxState::Absent { .. } | SandboxState::Lost { .. } => {
            return Some(if retry(until) { Step::RunSandbox } else { until.wait() });
        }
        SandboxState::Creating | SandboxState::Removing { .. } => return Some(until.wait()),
        SandboxState::Ready { .. } => {}
    }
    let volumes = &observed.volumes;
    if pod.spec.volumes.is_empty() {
        return None;
    }
    let needs_update = !volumes.ready || volumes.stale;
    if needs_update && !volumes.preparing && observed.deadlines.has_passed(&Deadline::VolumesRetry, now, until) {
        return Some(Step::PrepareVolumes);
    }
    if volumes.ready { None } else { Some(until.wait()) }
}

fn containers(pod: &Pod, observed: &PodRuntimeState, now: Time, mut until: Earliest) -> Step {
    for (role, container) in all_containers(pod) {
        let Some(run) = observed.run(&container.name) else { continue };
        if let Some(step) = next_container_step(pod, observed, role, container, run, now, &mut until) {
            return step;
        }
        let passed = match role {
            Role::Main | Role::Ephemeral => true,
            // A sidecar that crashes later does not block others: it only has to start once.
            Role::Sidecar => run.has_started_once(container),
            Role::Init => run.has_succeeded(),
        };
        if !passed {
            return until.wait();
        }
    }
    until.wait()
}

/// Returns the next step of a single container.
fn next_container_step(
    pod: &Pod,
    observed: &PodRuntimeState,
    role: Role,
    container: &Container,
    run: &ContainerRun,
    now: Time,
    until: &mut Earliest,
) -> Option<Step> {
    let name = &container.name;
    let deadlines = &observed.deadlines;
    let start = || Some(Step::Start { container: container.name.clone(), attempt: run.next_attempt() });
    let requested_stop = compose::requested_stop(pod, role, grace(pod));
    let is_start_requested = compose::is_start_requested(pod, role, run);
    match &run.phase {
        ContainerPhase::Waiting { .. } if requested_stop.is_some() => None,
        ContainerPhase::Waiting { .. } if !is_start_requested && compose::unmet_dependency(pod).is_some() => None,
        ContainerPhase::Waiting { .. } => {
            deadlines.has_passed(&Deadline::StartRetry(name.clone()), now, until).then(start).flatten()
        }
        ContainerPhase::Starting => None,
        ContainerPhase::Running(r) => {
            let failed_probe = r.unwell();
            let is_replaced = run.is_resized || r.image != container.image && role != Role::Init;
            if requested_stop.is_some() || failed_probe.is_some() || is_replaced {
                let grace = requested_stop.unwrap_or_else(|| restart_grace(pod, container, failed_probe));
                let may_stop = deadlines.has_passed(&Deadline::StopRetry(name.clone()), now, until);
                return (!r.stopping && may_stop).then(|| Step::Stop {
                    container: name.clone(),
                    attempt: run.attempt,
                    deadline: now.after(grace),
                });
            }
            next_check(pod, container, run.attempt, r)
        }
        ContainerPhase::Exited(_) if is_start_requested && pod.spec.restart_policy != RestartPolicy::Never => start(),
        ContainerPhase::Exited(end) => {
            if !restarts(pod, role, container, end) || compose::stays_ended(pod, role, run) {
                return None;
            }
            let restart = Deadline::Restart(name.clone());
            // The clock may have been set back since the exit of an adopted container: its age is
            // then unknown.
            if deadlines.at(&restart).is_some_and(|due| due > now.after(backoff::MAX_DELAY)) {
                return start();
            }
            deadlines.has_passed(&restart, now, until).then(start).flatten()
        }
    }
}

/// Returns the grace period for a container that a failed probe or a new image restarts.
fn restart_grace(pod: &Pod, container: &Container, failed_probe: Option<ProbeKind>) -> Duration {
    let probe = failed_probe.and_then(|kind| container.probe(kind));
    let seconds = probe.and_then(|p| p.termination_grace_period_seconds).and_then(|s| u64::try_from(s).ok());
    seconds.map_or_else(|| grace(pod), Duration::from_secs)
}

/// Returns the next check of a running container: its ports, if it has no readiness probe, and its
/// probes.
fn next_check(pod: &Pod, container: &Container, attempt: u32, r: &Running) -> Option<Step> {
    if !r.hook_done || r.stopping {
        return None;
    }
    let name = || container.name.clone();
    if r.ports == Progress::NotStarted && container.readiness_probe.is_none() && !tcp_ports(container).is_empty() {
        return Some(Step::ProbePorts { container: name(), attempt });
    }
    let due = |kind: &ProbeKind| {
        (container.probe(*kind).is_some() || *kind == ProbeKind::Readiness && compose::uses_image_check(pod, container))
            && !r.probes.of(*kind).active
            && (*kind == ProbeKind::Startup) != r.has_started(container)
    };
    let probe = ProbeKind::ALL.into_iter().find(due)?;
    Some(Step::Watch { container: name(), attempt, probe })
}

/// Stops the sidecars of a completed pod in reverse start order, then its ephemeral containers.
fn wind_down(pod: &Pod, observed: &PodRuntimeState, now: Time) -> Step {
    let mut until = Earliest::default();
    let has_sidecars = all_containers(pod).any(|(_, c)| observed.run(&c.name).is_some_and(ContainerRun::is_alive));
    let stop = match has_sidecars {
        true => termination::stop_sidecars(pod, observed, now.after(grace(pod)), now, &mut until),
        false => termination::stop_ephemeral(pod, observed, now, &mut until),
    };
    stop.unwrap_or_else(|| termination::release(pod, observed, now, until))
}
