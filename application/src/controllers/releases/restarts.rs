//! The containers that have restarted or exited since a release began.

use super::health::{Problem, containers, is_crash};
use crate::pod::length_of_run;
use crate::releases::ContainerName;
use crate::rollout::current_pods;
use crate::snapshot::Snapshot;
use std::time::Duration;
use steersman_domain::{ContainerStateTerminated, ContainerStatus, Kind, Object, Pod, Time};

/// A container has outlived a crashed run once it has run half as long again, plus this margin. Crashes that have the
/// same cause do not come at exactly the same age.
const MARGIN: Duration = Duration::from_secs(5);
/// The number of containers that a result lists.
const MAX_LISTED: usize = 3;

/// A container and its previous run.
pub(super) struct Restart<'a> {
    pod: &'a Pod,
    status: &'a ContainerStatus,
    exit: &'a ContainerStateTerminated,
    /// False if the pod is older than the release, so that its restart count includes earlier restarts.
    is_new_pod: bool,
}

/// Returns the containers of some workloads whose previous run ended after `since`.
pub(super) fn find<'a>(workloads: &[&Object], snapshot: &'a Snapshot, since: Time) -> Vec<Restart<'a>> {
    let lasting = workloads.iter().filter(|workload| workload.kind() != Kind::Job);
    let mut restarts = Vec::new();
    for pod in lasting.flat_map(|workload| current_pods(workload, snapshot)).filter(|pod| pod.is_active()) {
        let is_new_pod = pod.metadata.creation_timestamp >= Some(since);
        for status in containers(pod) {
            let exit = status.last_state.terminated.as_ref().filter(|exit| exit.finished_at >= Some(since));
            restarts.extend(exit.map(|exit| Restart { pod, status, exit, is_new_pod }));
        }
    }
    restarts
}

/// Describes the containers of some workloads that have exited since a time, and are not running again.
pub(super) fn exits(workloads: &[&Object], snapshot: &Snapshot, since: Time) -> Vec<String> {
    let lasting = workloads.iter().filter(|workload| workload.kind() != Kind::Job);
    let mut exits = Vec::new();
    for pod in lasting.flat_map(|workload| current_pods(workload, snapshot)).filter(|pod| pod.is_active()) {
        let ends = pod.status.container_statuses.iter().filter_map(|status| status.state.terminated.as_ref());
        for exit in ends.filter(|exit| exit.finished_at >= Some(since)) {
            exits.push(format!("pod {} has exited with {}", pod.metadata.name, exit.exit_code.0));
        }
    }
    exits.truncate(MAX_LISTED);
    exits
}

impl Restart<'_> {
    /// Returns why the observation has to continue, if a new pod has not outlived the run that crashed.
    pub(super) fn unproven(&self, now: Time) -> Option<Problem> {
        let started = self.status.state.running.as_ref()?.started_at?;
        let crashed_after = length_of_run(self.exit);
        let needed = crashed_after + crashed_after / 2 + MARGIN;
        if !self.is_new_pod || !is_crash(self.exit) || now.since(started) >= needed {
            return None;
        }
        let message =
            format!("{}, so the observation continues until it has run for {}s", self.describe(), needed.as_secs());
        let container = ContainerName { pod: self.pod.metadata.name.clone(), container: self.status.name.clone() };
        Some(Problem { message, container: Some(container) })
    }

    fn describe(&self) -> String {
        let Restart { pod, status, exit, is_new_pod } = self;
        let times = match status.restart_count.0 {
            count @ 2.. if *is_new_pod => format!(" {count} times"),
            _ => String::new(),
        };
        let seconds = length_of_run(exit).as_secs();
        format!("pod {} restarted{times} (exit code {} after {seconds}s)", pod.metadata.name, exit.exit_code.0)
    }
}

/// Returns the restarts, for the message of a successful release.
pub(super) fn summary(restarts: &[Restart<'_>]) -> Vec<String> {
    let mut parts = Vec::from_iter(restarts.iter().take(MAX_LISTED).map(Restart::describe));
    let more = restarts.len() - parts.len();
    parts.extend((more > 0).then(|| format!("{more} more containers restarted")));
    parts
}
