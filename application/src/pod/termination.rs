//! Termination of a pod, step by step: removal from the proxies, containers in parallel, sidecars
//! in reverse start order, the sandbox, the final status, the object.

use super::container_run::{ContainerPhase, ContainerRun};
use super::deadlines::Deadline;
use super::outcome::can_start_over;
use super::roles::{Role, all_containers};
use super::state::{PodRuntimeState, SandboxState, Termination};
use super::step::{Earliest, Progress, Step, TerminationCause};
use steersman_domain::{Pod, Str, Time};

/// Returns the next step of a pod that terminates.
pub(super) fn next(pod: &Pod, observed: &PodRuntimeState, end: &Termination, now: Time) -> Step {
    let mut until = Earliest::default();
    if observed.any_alive() && !observed.deadlines.has_passed(&Deadline::ExitReports, now, &mut until) {
        return stop(pod, observed, end, now, until);
    }
    match end.cause {
        TerminationCause::DeadlineExceeded => return release(pod, observed, now, until),
        // The logs of a completed pod stay readable under the next agent.
        TerminationCause::AgentStop if pod.is_terminal() || !observed.any_alive() && !can_start_over(pod, observed) => {
            let must_release =
                pod.is_terminal() && observed.sandbox.handler().is_some() && observed.release != Progress::Done;
            return match report(end, false) {
                Step::Done if must_release && !observed.any_alive() => release(pod, observed, now, until),
                step => step,
            };
        }
        TerminationCause::AgentStop | TerminationCause::Deleted | TerminationCause::Gone => {}
    }
    match (&observed.sandbox, &observed.remains) {
        (SandboxState::Creating | SandboxState::Removing { .. }, _) => Step::Wait { until: None },
        (SandboxState::Ready { handler, .. }, _) | (SandboxState::Absent { .. }, Some(handler)) => {
            Step::RemoveSandbox { handler }
        }
        (SandboxState::Lost { handler }, _) => {
            let mut until = Earliest::default();
            let retry = observed.deadlines.has_passed(&Deadline::SandboxRetry, now, &mut until);
            if retry { Step::RemoveSandbox { handler } } else { until.wait() }
        }
        (SandboxState::Absent { .. }, None) => match end.cause {
            TerminationCause::Gone | TerminationCause::DeadlineExceeded => Step::Done,
            TerminationCause::Deleted => report(end, true),
            TerminationCause::AgentStop => report(end, false),
        },
    }
}

fn report(end: &Termination, delete: bool) -> Step {
    match end.report {
        Progress::NotStarted => Step::Report { delete },
        Progress::Running => Step::Wait { until: None },
        Progress::Done => Step::Done,
    }
}

/// Drains, then stops the containers in parallel, then the sidecars.
fn stop(pod: &Pod, observed: &PodRuntimeState, end: &Termination, now: Time, mut until: Earliest) -> Step {
    // Set when the termination began.
    let kill = observed.deadlines.at(&Deadline::Kill).unwrap_or(now);
    match end.drain {
        Progress::NotStarted => {
            return Step::Drain { until: now.after(kill.since(now) / 2) };
        }
        Progress::Running if !observed.deadlines.has_passed(&Deadline::DrainTimeout, now, &mut until) => {
            return until.wait();
        }
        Progress::Running | Progress::Done => {}
    }
    let others = all_containers(pod).filter(|(role, _)| *role != Role::Sidecar);
    let mut alive = false;
    for (_, container) in others {
        if let Some(step) = stop_one(observed, &container.name, kill, now, &mut until) {
            return step;
        }
        alive |= observed.run(&container.name).is_some_and(ContainerRun::is_alive);
    }
    if alive {
        return until.wait();
    }
    if let Some(step) = stop_sidecars(pod, observed, kill, now, &mut until) {
        return step;
    }
    let is_alive = |name: &str| observed.run(name).is_some_and(ContainerRun::is_alive);
    if all_containers(pod).any(|(_, container)| is_alive(&container.name)) {
        return until.wait();
    }
    // They come last and get no grace period: interactive shells ignore SIGTERM.
    stop_ephemeral(pod, observed, now, &mut until).unwrap_or_else(|| until.wait())
}

/// Returns the step that kills an ephemeral container, if one runs and is not stopping yet.
pub(super) fn stop_ephemeral(pod: &Pod, observed: &PodRuntimeState, now: Time, until: &mut Earliest) -> Option<Step> {
    pod.spec.ephemeral_containers().iter().find_map(|container| stop_one(observed, &container.name, now, now, until))
}

/// Stops the sidecar that was started last, unless one is already stopping.
pub(super) fn stop_sidecars(
    pod: &Pod,
    observed: &PodRuntimeState,
    kill: Time,
    now: Time,
    until: &mut Earliest,
) -> Option<Step> {
    let sidecars: Vec<Str> =
        all_containers(pod).filter(|(role, _)| *role == Role::Sidecar).map(|(_, c)| c.name.clone()).collect();
    let last = sidecars.iter().rev().find(|name| observed.run(name).is_some_and(ContainerRun::is_alive))?;
    stop_one(observed, last, kill, now, until)
}

/// Returns the step that stops a container, if it runs and is not stopping yet.
fn stop_one(observed: &PodRuntimeState, name: &Str, kill: Time, now: Time, until: &mut Earliest) -> Option<Step> {
    let run = observed.run(name)?;
    let ContainerPhase::Running(running) = &run.phase else { return None };
    if running.stopping {
        return None;
    }
    let may_stop = observed.deadlines.has_passed(&Deadline::StopRetry(name.clone()), now, until);
    may_stop.then(|| Step::Stop { container: name.clone(), attempt: run.attempt, deadline: kill })
}

/// Releases the resources of a terminated pod after its status is written; the address comes last. An
/// evicted pod does not wait for the write, which a full disk may prevent.
pub(super) fn release(pod: &Pod, observed: &PodRuntimeState, now: Time, mut until: Earliest) -> Step {
    if !(pod.is_terminal() || observed.evicted.is_some()) || observed.any_alive() {
        return until.wait();
    }
    let Some(handler) = observed.sandbox.handler() else { return until.wait() };
    match observed.release {
        Progress::NotStarted if observed.deadlines.has_passed(&Deadline::ReleaseRetry, now, &mut until) => {
            Step::Release { handler }
        }
        Progress::NotStarted | Progress::Running | Progress::Done => until.wait(),
    }
}
