//! The things that the cluster does on purpose: a stop, a restart, a drain, an update, a release and a restore.
//!
//! A container that was stopped on purpose has not failed. Its absence does make others fail for a while: a client logs
//! errors, and the gateway responds with 503. `steer why` shows those findings, but they are marked as expected, and an
//! alert waits for the end of the interruption.

use super::observed::container_statuses;
use crate::compose::ComposeService;
use crate::finding::{Finding, named};
use crate::traffic::LASTING;
use crate::view::View;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::releases::{Phase, RELEASE, Release};
use steersman_domain::compose::{STOPPED, is_stopped};
use steersman_domain::meta::condition;
use steersman_domain::{ContainerStateTerminated, Job, Key, Kind, Pod, PodPhase, Resource as _, Str, Time};

/// The time that clients get to recover after an interruption. It leaves room for an alert within a minute.
const SETTLING: Duration = Duration::from_secs(45);
/// The time after which a workload without a ready pod counts as down, and no longer as interrupted.
const MAX_INTERRUPTION: Duration = Duration::from_secs(120);

/// The reason of the end of a container whose node has shut down in order.
const SHUTDOWN: &str = "AgentStopped";

/// The reason of the finding for a namespace whose pods are waiting for a restore.
pub(crate) const RESTORE_IN_PROGRESS: &str = "RestoreInProgress";

/// The reasons of findings that the absence of another workload can cause.
const SYMPTOMS: &[&str] = &[
    "RequestsFail",
    "LogErrors",
    "Crashed",
    "ReadinessProbe",
    "LivenessProbe",
    "ProbeOrExit",
    "WaitingForDependency",
    "Stopped",
];

/// Returns whether the node of a container has ended it on purpose. The exit code of such an end means nothing.
pub(crate) fn was_stopped(end: &ContainerStateTerminated) -> bool {
    [SHUTDOWN, "Replaced", STOPPED].contains(&end.reason.as_str())
}

/// Returns whether a pod is stopped on request, or has ended with its node and is replaced by its controller.
pub(crate) fn is_halted(view: &View<'_>, pod: &Pod) -> bool {
    if is_stopped(pod) {
        return true;
    }
    if pod.status.phase != PodPhase::Failed || pod.status.reason != "Terminated" || view.is_subject(&pod.key()) {
        return false;
    }
    match pod.metadata.controller() {
        Some(owner) if owner.kind == "Job" => {
            view.get::<Job>(&pod.metadata.namespace, &owner.name).is_some_and(|job| job.finished().is_none())
        }
        owner => owner.is_some(),
    }
}

/// Explains the failed calls of a client to a Compose service that is stopped. Without such calls, a stop is no finding.
pub(crate) fn stopped_server<'a>(view: &View<'a>, client: &Pod, server: ComposeService<'a>) -> Option<Finding> {
    let pods = view.selected(server.namespace(), &server.template.metadata.labels);
    if pods.is_empty() || !pods.iter().all(|pod| is_stopped(pod)) {
        return None;
    }
    let cause = format!("the service is stopped, but {} calls it", named(&view.workload(client)));
    let remedy = format!("If it should be running, start it with `{}`.", server.command("start"));
    Some(Finding::error(&server.workload(), "Stopped", cause).remedy(remedy))
}

/// Returns the time at which a release of a namespace was last undone, or a rollback has ended.
pub(crate) fn last_undo(view: &View<'_>, namespace: &str) -> Option<Time> {
    let releases = view.peek_all(&RELEASE.key(namespace, "")).into_iter().map(Release::of);
    let undos = releases.filter(|release| release.phase() == Phase::Undone || release.spec.rollback_to.is_some());
    undos.filter_map(|release| release.status?.finished_at).max()
}

/// The intended events in a namespace.
struct Activity {
    /// A release judges its own failures, and undoes them.
    is_releasing: bool,
    /// The end of the latest interruption. It lies ahead while the interruption lasts.
    interrupted_until: Option<Time>,
}

/// Marks the findings that an intended event may have caused.
pub(crate) fn mark_expected(view: &View<'_>, findings: &mut [Finding]) {
    if view.is_named() {
        return;
    }
    let mut activities: BTreeMap<Str, Activity> = BTreeMap::new();
    let restores = findings.iter().filter(|finding| finding.reason == RESTORE_IN_PROGRESS);
    let restoring: BTreeSet<Str> = restores.map(|finding| finding.object.name.clone()).collect();
    for finding in findings {
        let namespace = &finding.object.namespace;
        if namespace.is_empty() {
            // The pods of a drained node may wait a moment for its return.
            let is_drained = finding.reason == "Cordoned" && is_within(view, finding.since, SETTLING);
            // A node loses its link to a stopped node before that one is reported itself.
            let is_left = finding.reason == "LinkDown" && is_within(view, finding.since, MAX_INTERRUPTION);
            finding.is_expected = is_drained || is_left || finding.reason == RESTORE_IN_PROGRESS;
            continue;
        }
        let activity = activities.entry(namespace.clone()).or_insert_with(|| activity_in(view, namespace));
        let is_symptom = finding.onset.is_some() || SYMPTOMS.contains(&finding.reason.as_str());
        let began_in_interruption = activity.interrupted_until.is_some_and(|end| finding.since < Some(end));
        let is_moving = finding.reason == "VolumeMoving";
        let is_interrupted = began_in_interruption || restoring.contains(namespace);
        // Requests are reported only after they have failed for a while. If they have only just begun to, then a slow
        // diagnosis has read the traffic long after the pods, and may have missed an interruption.
        let is_ahead = finding.reason == "RequestsFail" && is_within(view, finding.onset, LASTING / 2);
        finding.is_expected |= activity.is_releasing || is_moving || is_ahead || (is_symptom && is_interrupted);
    }
}

fn is_within(view: &View<'_>, time: Option<Time>, age: Duration) -> bool {
    time.is_some() && !view.is_older(time, age)
}

fn activity_in(view: &View<'_>, namespace: &str) -> Activity {
    let snapshot = &view.scene.snapshot;
    let mut is_releasing = false;
    let mut ends = Vec::new();
    for status in snapshot.dynamic_in(&RELEASE, namespace).filter_map(|object| Release::of(object).status) {
        is_releasing |= matches!(status.phase, Phase::RollingOut | Phase::Observing | Phase::Undoing);
        if status.phase == Phase::Undone && is_within(view, status.finished_at, SETTLING) {
            ends.extend(status.finished_at);
        }
    }
    let mut workloads: BTreeMap<Key, Vec<&Pod>> = BTreeMap::new();
    for pod in snapshot.in_namespace::<Pod>(namespace) {
        let workload = view.workload(pod);
        // The pods of Jobs come and go all the time, and serve no requests.
        if !matches!(workload.kind, Kind::Job | Kind::CronJob) && (!pod.is_terminal() || pod.metadata.is_deleting()) {
            workloads.entry(workload).or_default().push(pod);
        }
    }
    view.spend(namespace, workloads.len());
    ends.extend(workloads.values().filter_map(|pods| end_of_interruption(view, pods)));
    Activity { is_releasing, interrupted_until: ends.into_iter().max() }
}

/// Returns the end of a recent time in which no pod of a workload was ready, unless one of the pods fails.
fn end_of_interruption(view: &View<'_>, pods: &[&Pod]) -> Option<Time> {
    if pods.iter().any(|pod| view.has_findings(pod)) {
        return None;
    }
    let ahead = view.scene.now.after(SETTLING);
    // After a restart all programs start at once, and a pod without a probe is ready before its program is.
    if pods.iter().any(|pod| has_just_restarted(view, pod)) {
        return Some(ahead);
    }
    let serving = pods.iter().filter(|pod| pod.is_ready() && !pod.metadata.is_deleting() && !is_stopped(pod));
    if let Some(back) = serving.map(|pod| serving_since(pod)).min() {
        return if is_within(view, back, SETTLING) { back } else { None };
    }
    pods.iter().any(|pod| is_changing(view, pod)).then_some(ahead)
}

pub(crate) fn last_change_of_readiness(pod: &Pod) -> Option<Time> {
    condition(&pod.status.conditions, "Ready").and_then(|ready| ready.last_transition_time)
}

/// Returns the time since which a ready pod serves. Without a probe, it has stayed ready during a stop and a start.
fn serving_since(pod: &Pod) -> Option<Time> {
    let resumed = container_statuses(pod)
        .filter(|status| status.last_state.terminated.as_ref().is_some_and(|end| end.reason == STOPPED));
    let start = resumed.filter_map(|status| status.state.running.as_ref()?.started_at).max();
    start.max(last_change_of_readiness(pod))
}

fn has_just_restarted(view: &View<'_>, pod: &Pod) -> bool {
    container_statuses(pod).any(|status| {
        let was_shut_down = status.last_state.terminated.as_ref().is_some_and(|end| end.reason == SHUTDOWN);
        was_shut_down && status.state.running.as_ref().is_some_and(|run| is_within(view, run.started_at, SETTLING))
    })
}

/// Returns whether a pod that does not serve is ending or starting.
fn is_changing(view: &View<'_>, pod: &Pod) -> bool {
    let start = container_statuses(pod).filter_map(|status| status.state.running.as_ref()?.started_at).max();
    let is_ending = pod.metadata.is_deleting() || (is_stopped(pod) && start.is_some());
    // A stopped pod keeps its condition `Ready`, so only its containers have the time of the stop.
    let ends = container_statuses(pod).filter_map(|status| status.state.terminated.as_ref());
    let stop = ends.filter(|end| end.reason == STOPPED).filter_map(|end| end.finished_at).max();
    let latest = start.max(stop).max(last_change_of_readiness(pod)).max(pod.metadata.creation_timestamp);
    is_ending || is_within(view, latest, MAX_INTERRUPTION)
}
