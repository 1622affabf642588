//! The state of one workload or Job of a release.

use crate::pod::is_recycling;
use crate::pod::{INTERRUPTED, STATUS_UNKNOWN};
use crate::releases::{ContainerName, Reference};
use crate::rollout::{Obstacle, RolloutState, RolloutStatus, current_pods};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::compose::{DEPENDENCIES_MET, HEALTHY_WITHIN, RestartLimit, STOPPED};
use steersman_domain::meta::condition;
use steersman_domain::{ContainerStateTerminated, ContainerStatus, Job, Kind, Object, Pod, Time};

/// The age of a pod from which an obstacle fails its release. A failed pull is repeated once within that time.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of a workload.
#[derive(Debug)]
pub(super) struct Health {
    /// The reason why it is not ready, or for a Job not complete.
    pub(super) waits: Option<Problem>,
    pub(super) failure: Option<Failure>,
    /// True if others may fail only because this workload has no ready pod yet, as they do without their database.
    pub(super) is_starting: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) message: String,
    pub(super) container: Option<ContainerName>,
}

#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) problem: Problem,
    /// The time of the last exit, for a container that starts again and so may still recover.
    pub(super) retried_after: Option<Time>,
}

/// Judges a workload. Exits before `since`, the start of the release, do not count.
pub(super) fn of(workload: &Object, snapshot: &Snapshot, since: Time, now: Time) -> Health {
    let name = Reference::of(&workload.key());
    if let Object::Job(job) = workload {
        return of_job(job, &name, snapshot, now);
    }
    let Some(rollout) = RolloutStatus::of(workload) else {
        return Health { waits: None, failure: None, is_starting: false };
    };
    let mut pods = current_pods(workload, snapshot);
    // The old pods of a DaemonSet are known only by their age.
    pods.retain(|pod| {
        pod.is_active() && (workload.kind() != Kind::DaemonSet || pod.metadata.creation_timestamp >= Some(since))
    });
    let healthy_within = workload.meta().annotations.get(HEALTHY_WITHIN).and_then(|seconds| seconds.parse().ok());
    let failure = pods.iter().find_map(|pod| {
        let unhealthy = || unhealthy(pod, Duration::from_secs(healthy_within?), now);
        // An older pod may just have got what it lacks, such as its image after a restore.
        let is_new = pod.metadata.creation_timestamp >= Some(since);
        crash(pod, since).or_else(|| if is_new { obstacle(pod, now).or_else(unhealthy) } else { None })
    });
    let failure = failure.map(|failure| Failure { problem: failure.problem.of(&name), ..failure });
    // The release's own timeout takes the place of a Deployment's progress deadline.
    let is_done = rollout.state == RolloutState::Complete;
    let waits = (!is_done).then(|| match pods.iter().find(|pod| !pod.is_ready()) {
        Some(pod) => why_unready(pod).of(&name),
        None => {
            let refusal = refusal(workload).map(|message| format!(": {message}")).unwrap_or_default();
            Problem { message: format!("{name} is rolling out{refusal}"), container: None }
        }
    });
    let is_starting =
        rollout.desired > 0 && rollout.ready == 0 && failure.is_none() && !pods.iter().any(|pod| awaits_others(pod));
    Health { waits, failure, is_starting }
}

/// The Job's own `backoffLimit` decides whether an exit is a failure.
fn of_job(job: &Job, name: &Reference, snapshot: &Snapshot, now: Time) -> Health {
    let mut pods: Vec<&Arc<Pod>> = snapshot.controlled::<Pod>(&job.metadata.uid).collect();
    pods.sort_by_key(|pod| std::cmp::Reverse(pod.metadata.creation_timestamp));
    let last_exit = pods.iter().find_map(|pod| {
        let (status, exit) = containers(pod).find_map(|status| Some((status, failed_exit(pod, status)?)))?;
        Some(exit_problem(pod, status, exit))
    });
    match RolloutStatus::of_job(job).state {
        RolloutState::Failed(end) => {
            let problem = last_exit.or_else(|| pods.iter().find_map(|pod| interruption(pod)));
            let problem = problem.unwrap_or_else(|| Problem { message: end.to_string(), container: None });
            let failure = Failure { problem: problem.clone().of(name), retried_after: None };
            Health { waits: Some(problem.of(name)), failure: Some(failure), is_starting: false }
        }
        RolloutState::Waiting(_) if !job.is_suspended() => {
            let failure = pods.iter().filter(|pod| pod.is_active()).find_map(|pod| obstacle(pod, now));
            let failure = failure.map(|failure| Failure { problem: failure.problem.of(name), ..failure });
            let problem = match pods.first() {
                Some(pod) => last_exit.unwrap_or_else(|| why_incomplete(pod)),
                None => Problem { message: "it has no pod yet".to_owned(), container: None },
            };
            Health { waits: Some(problem.of(name)), failure, is_starting: !pods.iter().any(|pod| awaits_others(pod)) }
        }
        RolloutState::Waiting(_) | RolloutState::Complete => Health { waits: None, failure: None, is_starting: false },
    }
}

impl Problem {
    fn of(self, workload: &Reference) -> Self {
        Problem { message: format!("{workload}: {}", self.message), ..self }
    }

    fn of_pod(pod: &Pod, message: &str) -> Self {
        Problem { message: format!("pod {} {message}", pod.metadata.name), container: None }
    }

    fn of_container(pod: &Pod, status: &ContainerStatus, message: &str) -> Self {
        let container = ContainerName { pod: pod.metadata.name.clone(), container: status.name.clone() };
        Problem { container: Some(container), ..Problem::of_pod(pod, message) }
    }
}

pub(super) fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses)
}

fn awaits_others(pod: &Pod) -> bool {
    condition(&pod.status.conditions, DEPENDENCIES_MET).is_some_and(|met| !met.is_true())
}

/// Returns the reason why a Deployment cannot create its pods.
fn refusal(workload: &Object) -> Option<&str> {
    let Object::Deployment(deployment) = workload else { return None };
    let failure = condition(&deployment.status.conditions, "ReplicaFailure").filter(|failure| failure.is_true())?;
    Some(&failure.message)
}

fn was_stopped(exit: &ContainerStateTerminated) -> bool {
    [INTERRUPTED, STATUS_UNKNOWN, STOPPED].contains(&exit.reason.as_str())
}

/// Returns whether a container exited with an error by itself.
pub(super) fn is_crash(exit: &ContainerStateTerminated) -> bool {
    exit.exit_code.0 != 0 && !was_stopped(exit)
}

/// Returns the last exit of a container that does not run, unless it has succeeded or was stopped.
fn failed_exit<'a>(pod: &Pod, status: &'a ContainerStatus) -> Option<&'a ContainerStateTerminated> {
    if status.state.running.is_some() {
        return None;
    }
    let exit = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref())?;
    let is_looping = status.state.waiting.as_ref().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff");
    let is_intended = was_stopped(exit) || is_recycling(pod, &status.name, exit);
    (is_crash(exit) || (is_looping && !is_intended)).then_some(exit)
}

fn exit_problem(pod: &Pod, status: &ContainerStatus, exit: &ContainerStateTerminated) -> Problem {
    let detail = match exit.reason.as_str() {
        "" | "Error" | "Completed" => String::new(),
        reason if exit.message.is_empty() => format!(" ({reason})"),
        reason => format!(" ({reason}: {})", exit.message),
    };
    Problem::of_container(pod, status, &format!("exited with {}{detail}", exit.exit_code.0))
}

/// Finds a container that has ended because its node has stopped.
fn interruption(pod: &Pod) -> Option<Problem> {
    let status = containers(pod).find(|status| was_interrupted(status))?;
    Some(Problem::of_container(pod, status, "was terminated when its node stopped"))
}

/// Returns whether a container ended because its node stopped.
fn was_interrupted(status: &ContainerStatus) -> bool {
    status.state.terminated.as_ref().is_some_and(|exit| [INTERRUPTED, STATUS_UNKNOWN].contains(&exit.reason.as_str()))
}

/// Finds a container that has ended for good with an error, or for the second time.
fn crash(pod: &Pod, since: Time) -> Option<Failure> {
    containers(pod).find_map(|status| {
        let exit = failed_exit(pod, status).filter(|exit| exit.finished_at.is_none_or(|end| end >= since))?;
        let restarts = u32::try_from(status.restart_count.0).unwrap_or(0);
        let problem = exit_problem(pod, status, exit);
        if RestartLimit::of(pod).is_some_and(|limit| !limit.allows(exit.exit_code.0, restarts)) {
            return Some(Failure { problem, retried_after: None });
        }
        (restarts > 0).then_some(Failure { problem, retried_after: exit.finished_at })
    })
}

fn obstacle(pod: &Pod, now: Time) -> Option<Failure> {
    let is_overdue = now.since(pod.metadata.creation_timestamp?) >= OBSTACLE_TIMEOUT;
    // A rate-limited pull may wait until the release's own timeout.
    let is_blocked = Obstacle::of_pod(pod).is_some_and(|obstacle| !obstacle.is_rate_limit());
    (is_overdue && is_blocked).then(|| Failure { problem: why_unready(pod), retried_after: None })
}

fn unhealthy(pod: &Pod, limit: Duration, now: Time) -> Option<Failure> {
    let status = pod.status.container_statuses.iter().find(|status| !status.ready.0)?;
    let started = status.state.running.as_ref()?.started_at?;
    let message = format!("has not passed its health check within {}s", limit.as_secs());
    let failure = Failure { problem: Problem::of_container(pod, status, &message), retried_after: None };
    (now.since(started) > limit).then_some(failure)
}

fn why_incomplete(pod: &Pod) -> Problem {
    match pod.status.container_statuses.iter().find(|status| status.state.waiting.is_none()) {
        Some(status) => Problem::of_container(pod, status, "is running"),
        None => why_unready(pod),
    }
}

fn why_unready(pod: &Pod) -> Problem {
    if let Some(scheduled) = condition(&pod.status.conditions, "PodScheduled").filter(|it| !it.is_true()) {
        return Problem::of_pod(pod, &format!("is not scheduled: {}", scheduled.message));
    }
    let Some(status) = containers(pod).find(|status| !status.ready.0) else {
        return Problem::of_pod(pod, "is starting");
    };
    match (failed_exit(pod, status), &status.state.waiting) {
        (Some(exit), _) => exit_problem(pod, status, exit),
        (None, Some(waiting)) if waiting.message.is_empty() => Problem::of_pod(pod, "is starting"),
        (None, Some(waiting)) => Problem::of_pod(pod, &format!("cannot start yet: {}", waiting.message)),
        (None, None) => {
            // Without a probe, the condition names the declared port that the container is waiting for.
            let ready = condition(&pod.status.conditions, "Ready").map_or("", |ready| &ready.message);
            let port = ready.split_once("; container ").map(|(_, port)| format!(" (container {port})"));
            Problem::of_container(pod, status, &format!("is running, but is not ready{}", port.unwrap_or_default()))
        }
    }
}

/// Returns why a pod cannot start, once that has lasted long enough to fail its release.
pub(super) fn lasting_obstacle(pod: &Pod, now: Time) -> Option<String> {
    obstacle(pod, now)?;
    Some(Obstacle::of_pod(pod)?.message.to_owned())
}
