//! The progress of one workload, from its status.

use super::rollout::{self, Progress as Rollout};
use steersman_application::pod::PULL_PROGRESS;
use steersman_diagnosis::hiding::{Mask, confidential_variables};
use steersman_domain::{
    Condition, DaemonSet, Deployment, Job, Kind, Object, ObjectMeta, Pod, PodPhase, ReplicaSet, StatefulSet,
};

/// The kinds that have a progress. ReplicaSets also connect pods with deployments. A CronJob is ready as soon as it
/// exists.
pub(super) const WORKLOAD_KINDS: [Kind; 6] =
    [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::ReplicaSet, Kind::Job, Kind::Pod];

/// Container states to report immediately, besides `Pending` and `Running`.
const PROBLEM_REASONS: [&str; 9] = [
    "CrashLoopBackOff",
    "RunContainerError",
    "CreateContainerError",
    "CreateContainerConfigError",
    "ErrImagePull",
    "ErrImageNeverPull",
    "ImagePullBackOff",
    "InvalidImageName",
    "OOMKilled",
];

/// Progress of a workload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) desired: i32,
    pub(super) updated: i32,
    /// Ready pods; for a job, succeeded ones.
    pub(super) ready: i32,
    /// Missing condition of the workload; empty if it is ready or complete.
    pub(super) waiting_for: String,
    /// True if it cannot become ready by itself.
    pub(super) failed: bool,
}

/// Returns the progress of a workload, or `None` for other objects.
pub(super) fn of(object: &Object) -> Option<State> {
    match object {
        Object::Deployment(workload) => Some(deployment(workload)),
        Object::StatefulSet(workload) => Some(stateful_set(workload)),
        Object::DaemonSet(workload) => Some(daemon_set(workload)),
        Object::ReplicaSet(workload) => Some(replica_set(workload)),
        Object::Job(workload) => Some(job(workload)),
        Object::Pod(workload) => Some(pod(workload)),
        _ => None,
    }
}

fn readiness_message(ready: i32, desired: i32) -> String {
    if ready < desired { format!("{ready} of {desired} pods are ready") } else { String::new() }
}

/// Returns a message if the controllers have not observed the current specification.
fn unobserved(metadata: &ObjectMeta, observed_generation: i64) -> Option<String> {
    (metadata.generation > observed_generation).then(|| "its spec has not been observed yet".to_owned())
}

fn true_condition<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.kind == kind && condition.is_true())
}

fn stateful_set(set: &StatefulSet) -> State {
    let strategy = &set.spec.update_strategy;
    let status = &set.status;
    let desired = set.replicas();
    let partition = strategy.rolling_update.as_ref().and_then(|update| update.partition).unwrap_or(0);
    // Pods below the partition are not updated, and with OnDelete only after a user deletes them.
    let to_update = if strategy.kind == "OnDelete" { 0 } else { (desired - partition).max(0) };
    let is_current = status.current_revision == status.update_revision;
    let updated = if is_current { desired } else { status.updated_replicas };
    let ready = status.ready_replicas;
    let waiting_for = unobserved(&set.metadata, status.observed_generation).unwrap_or_else(|| {
        if updated < to_update {
            return format!("{updated} of {to_update} pods have been updated");
        }
        readiness_message(ready, desired)
    });
    State { desired, updated: updated.max(desired - to_update), ready, waiting_for, failed: false }
}

fn daemon_set(set: &DaemonSet) -> State {
    let status = &set.status;
    let desired = status.desired_number_scheduled.0;
    let updated = if set.spec.update_strategy.kind == "OnDelete" { desired } else { status.updated_number_scheduled };
    let waiting_for = unobserved(&set.metadata, status.observed_generation).unwrap_or_else(|| {
        if updated < desired {
            return format!("{updated} of {desired} pods have been updated");
        }
        readiness_message(status.number_available, desired)
    });
    State { desired, updated, ready: status.number_ready.0, waiting_for, failed: false }
}

fn replica_set(set: &ReplicaSet) -> State {
    let desired = set.replicas();
    let ready = set.status.ready_replicas;
    let waiting_for =
        unobserved(&set.metadata, set.status.observed_generation).unwrap_or_else(|| readiness_message(ready, desired));
    State { desired, updated: desired, ready, waiting_for, failed: false }
}

/// A job is ready when it is complete; a suspended one waits for nothing.
fn job(job: &Job) -> State {
    let condition = |kind: &str| true_condition(&job.status.conditions, kind);
    let desired = job.spec.completions.or(job.spec.parallelism).unwrap_or(1);
    let ready = job.status.succeeded;
    let (waiting_for, failed) = match condition("Failed") {
        Some(failed) => {
            let explanation = [failed.message.as_str(), &failed.reason].into_iter().find(|text| !text.is_empty());
            (explanation.unwrap_or("it failed").to_owned(), true)
        }
        None if condition("Complete").is_some() || condition("Suspended").is_some() => (String::new(), false),
        None => (format!("{ready} of {desired} completions"), false),
    };
    State { desired, updated: desired, ready, waiting_for, failed }
}

fn deployment(deployment: &Deployment) -> State {
    let (waiting_for, failed) = match rollout::of_deployment(deployment, 0) {
        Rollout::Done(_) => (String::new(), false),
        Rollout::Failed(reason) => (reason, true),
        Rollout::Waiting(message) => {
            // Omits the deployment's name, which the line already contains.
            let short = message.rsplit_once("to finish: ").map_or(message.as_str(), |(_, short)| short);
            (short.trim_end_matches("...").to_owned(), false)
        }
    };
    let status = &deployment.status;
    let desired = deployment.replicas();
    State { desired, updated: status.updated_replicas, ready: status.ready_replicas, waiting_for, failed }
}

fn pod(pod: &Pod) -> State {
    let phase = pod.status.phase;
    let ready = phase == PodPhase::Succeeded || true_condition(&pod.status.conditions, "Ready").is_some();
    let failed = phase == PodPhase::Failed;
    let waiting_for = match (ready, failed) {
        (true, _) => String::new(),
        (false, true) => problem(pod).unwrap_or_else(|| "it failed".to_owned()),
        (false, false) => problem(pod).unwrap_or_else(|| format!("it is {phase:?}")),
    };
    State { desired: 1, updated: 1, ready: i32::from(ready), waiting_for, failed }
}

/// Returns whether the waiting state of a container has the progress of a pull.
fn is_pulling(reason: &str, message: &str) -> bool {
    reason == "ContainerCreating" && message.starts_with(PULL_PROGRESS)
}

/// Returns the problem of a pod: a container that waits for its image, does not start or keeps
/// exiting, or no suitable node.
pub(super) fn problem(pod: &Pod) -> Option<String> {
    let status = &pod.status;
    for container in status.init_container_statuses.iter().chain(&status.container_statuses) {
        let waiting = container.state.waiting.iter().map(|state| (&state.reason, &state.message));
        let terminated = container.state.terminated.iter().map(|state| (&state.reason, &state.message));
        for (reason, message) in waiting.chain(terminated) {
            if PROBLEM_REASONS.contains(&reason.as_str()) {
                return Some(describe_problem(pod, reason, message));
            }
            if is_pulling(reason, message) {
                return Some(message.to_string());
            }
        }
    }
    if status.phase == PodPhase::Failed {
        let reason = if status.reason.is_empty() { "Failed" } else { &status.reason };
        return Some(describe_problem(pod, reason, &status.message));
    }
    let unscheduled = status.conditions.iter().find(|condition| {
        condition.kind == "PodScheduled" && condition.status == "False" && condition.reason == "Unschedulable"
    })?;
    Some(describe_problem(pod, "Unschedulable", &unscheduled.message))
}

fn describe_problem(pod: &Pod, reason: &str, message: &str) -> String {
    // The message of a killed container is its own output, which can have the values of Secrets. The diagnosis quotes it.
    let message =
        if reason == "OOMKilled" { String::new() } else { Mask::new(confidential_variables(pod)).apply(message) };
    let detail = if message.is_empty() { String::new() } else { format!(" ({})", message.replace('\n', " ")) };
    format!("{}: {reason}{detail}", pod.metadata.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed;
    use serde_json::{Value, json};

    fn of(json: &Value) -> Option<State> {
        let kind = Kind::ALL.iter().find(|kind| json["kind"] == kind.info().kind)?;
        super::of(&typed::object(*kind, json))
    }

    #[track_caller]
    fn assert_waits_for(object: Value, want: &str) {
        assert_eq!(of(&object).expect("a workload").waiting_for, want, "{object}");
    }

    #[test]
    fn stateful_sets_wait_for_the_pods_beyond_their_partition() {
        let set = |spec: Value, status: Value| json!({"kind": "StatefulSet", "spec": spec, "status": status});
        let moving = |updated: i64, ready: i64| json!({"currentRevision": "a", "updateRevision": "b", "updatedReplicas": updated, "readyReplicas": ready});
        assert_waits_for(set(json!({"replicas": 3}), moving(1, 3)), "1 of 3 pods have been updated");
        assert_waits_for(set(json!({"replicas": 3}), moving(3, 2)), "2 of 3 pods are ready");
        let partition = json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}});
        assert_waits_for(set(partition, moving(1, 3)), "");
        assert_waits_for(set(json!({"replicas": 3, "updateStrategy": {"type": "OnDelete"}}), moving(0, 3)), "");
        let mut unseen = set(json!({"replicas": 0}), json!({}));
        unseen["metadata"]["generation"] = json!(1);
        assert_waits_for(unseen, "its spec has not been observed yet");
    }

    #[test]
    fn daemon_and_replica_sets_wait_for_their_pods() {
        let daemons = |updated: i64, available: i64| {
            json!({"kind": "DaemonSet", "status": {"desiredNumberScheduled": 2, "updatedNumberScheduled": updated,
                "numberReady": 2, "numberAvailable": available}})
        };
        assert_waits_for(daemons(1, 2), "1 of 2 pods have been updated");
        assert_waits_for(daemons(2, 1), "1 of 2 pods are ready");
        assert_waits_for(daemons(2, 2), "");
        assert_waits_for(
            json!({"kind": "ReplicaSet", "spec": {"replicas": 2}, "status": {"readyReplicas": 1}}),
            "1 of 2 pods are ready",
        );
        assert_eq!(of(&json!({"kind": "CronJob"})), None);
    }

    #[test]
    fn jobs_are_done_or_have_failed() {
        let job = |kind: &str| {
            json!({"kind": "Job", "spec": {"completions": 3}, "status": {"succeeded": 1,
                "conditions": [{"type": kind, "status": "True", "message": "why"}]}})
        };
        assert_waits_for(job("Other"), "1 of 3 completions");
        assert_waits_for(job("Complete"), "");
        assert_waits_for(job("Suspended"), "");
        let failed = of(&job("Failed")).expect("a workload");
        assert_eq!((failed.waiting_for.as_str(), failed.failed, failed.ready, failed.desired), ("why", true, 1, 3));
    }
}
