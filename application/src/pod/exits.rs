//! The terminated state of a container, as the pod status reports it.

use std::time::Duration;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::ports::{ContainerRecord, ExitCause, ExitRecord};
use steersman_domain::{AlwaysI32, ContainerStateTerminated, Pod, Str, Time};

/// Termination reason of containers that a graceful agent shutdown has stopped. Whatever their exit
/// code, their work is not done: they restart with the next agent, or fail their pod. See [`has_finished_work`] for the
/// exception.
pub(crate) const INTERRUPTED: &str = "AgentStopped";

/// Termination reason of containers that were stopped to run a new image or with other resources.
pub(crate) const REPLACED: &str = "Replaced";

/// Termination reason if the exit code is unknown.
pub(crate) const STATUS_UNKNOWN: &str = "ContainerStatusUnknown";

/// The runtime of functions.
const FUNCTIONS: &str = "task";

/// The shortest run that counts as work. A program that forks into the background or has nothing to do exits sooner.
const MIN_WORK: Duration = Duration::from_secs(5);

/// Returns how long a container ran before an exit.
pub fn length_of_run(exit: &ContainerStateTerminated) -> Duration {
    match (exit.started_at, exit.finished_at) {
        // containerd dates the start of a container that could not start at the epoch.
        (Some(started), Some(finished)) if exit.reason != "StartError" => finished.since(started),
        _ => Duration::ZERO,
    }
}

/// Returns whether a Compose service's worker exited in order to start afresh, as after `--max-jobs` or `--max-memory`.
/// That is a clean exit after some work. A container with ports does not qualify, because its clients would notice the
/// gap. Neither does a pod from a manifest, for which Kubernetes treats every exit as a crash.
pub fn is_recycling(pod: &Pod, container: &str, exit: &ContainerStateTerminated) -> bool {
    let is_worker = pod.spec.containers.iter().any(|it| it.name == container && it.ports.is_empty());
    let is_clean = exit.exit_code.0 == 0 && length_of_run(exit) >= MIN_WORK;
    is_clean && is_worker && pod.metadata.labels.contains_key(PROJECT_LABEL)
}

/// Returns whether a terminated container was a function.
pub(crate) fn is_function(end: &ContainerStateTerminated) -> bool {
    end.container_id.split_once("://").is_some_and(|(handler, _)| handler == FUNCTIONS)
}

/// Returns whether a container finished its work even though it was asked to stop. A process that exits with 0 may just be
/// reacting to SIGTERM. The function runtime knows better, and reports a signal if the function noticed the request.
pub(super) fn has_finished_work(handler: &str, exit: &ExitRecord) -> bool {
    handler == FUNCTIONS && exit.exit_code == 0 && exit.signal == 0
}

/// Builds the terminated state of a container.
pub(super) fn terminated(handler: &str, record: &ContainerRecord, exit: &ExitRecord) -> ContainerStateTerminated {
    let reason = match (exit.oom_killed, exit.exit_code) {
        _ if exit.cause == ExitCause::Lost => STATUS_UNKNOWN,
        (true, _) => "OOMKilled",
        (false, 0) => "Completed",
        (false, _) => "Error",
    };
    ContainerStateTerminated {
        exit_code: AlwaysI32(exit.exit_code),
        signal: if exit.exit_code == 0 { 0 } else { exit.signal },
        reason: reason.into(),
        message: exit.message.clone(),
        started_at: Some(Time::from_micros(exit.started_at_micros)),
        finished_at: Some(Time::from_micros(exit.finished_at_micros)),
        container_id: container_id(handler, &record.id),
        ..ContainerStateTerminated::default()
    }
}

/// Builds the terminated state of a container with unknown exit code.
pub(super) fn unknown_exit(message: &str, started_at: Option<Time>, id: &Str, now: Time) -> ContainerStateTerminated {
    ContainerStateTerminated {
        exit_code: AlwaysI32(137),
        reason: STATUS_UNKNOWN.into(),
        message: message.into(),
        started_at,
        finished_at: Some(now),
        container_id: id.clone(),
        ..ContainerStateTerminated::default()
    }
}

/// Returns the container id in the format of the pod status.
pub(super) fn container_id(handler: &str, id: &str) -> Str {
    if id.is_empty() { Str::default() } else { format!("{handler}://{id}").into() }
}
