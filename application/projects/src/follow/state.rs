//! The progress of one workload, from its status.

use super::rollout;
use steersman_application::hiding::{Mask, confidential_variables};
use steersman_application::pod::PULL_PROGRESS;
use steersman_application::rollout::{Obstacle, RolloutFailure, RolloutState, RolloutStatus};
use steersman_domain::{Kind, Object, Pod, PodPhase};

/// The kinds that have a progress. ReplicaSets also connect pods with deployments. A CronJob is ready as soon as it
/// exists.
pub(super) const WORKLOAD_KINDS: [Kind; 6] =
    [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::ReplicaSet, Kind::Job, Kind::Pod];

/// The states of a container that starts but does not keep running. They are reported like obstacles.
const CRASH_REASONS: [&str; 3] = ["CrashLoopBackOff", "RunContainerError", "OOMKilled"];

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
    if let Object::Pod(bare) = object {
        return Some(pod(bare));
    }
    let status = RolloutStatus::of(object)?;
    let waiting_for = match &status.state {
        RolloutState::Complete => String::new(),
        RolloutState::Waiting(awaited) => rollout::describe(*awaited, object.kind(), &status),
        RolloutState::Failed(RolloutFailure::Deadline(_)) => rollout::deadline_message(&object.meta().name),
        RolloutState::Failed(RolloutFailure::Job(message)) if message.is_empty() => "it failed".to_owned(),
        RolloutState::Failed(RolloutFailure::Job(message)) => message.to_string(),
    };
    let failed = matches!(status.state, RolloutState::Failed(_));
    Some(State { desired: status.desired, updated: status.updated, ready: status.ready, waiting_for, failed })
}

fn pod(pod: &Pod) -> State {
    let phase = pod.status.phase;
    let ready = phase == PodPhase::Succeeded || pod.is_ready();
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
        if let Some(obstacle) = container.state.waiting.as_ref().and_then(Obstacle::of) {
            return Some(describe_problem(pod, obstacle.reason, obstacle.message));
        }
        let waiting = container.state.waiting.iter().map(|state| (&state.reason, &state.message));
        let terminated = container.state.terminated.iter().map(|state| (&state.reason, &state.message));
        for (reason, message) in waiting.chain(terminated) {
            if CRASH_REASONS.contains(&reason.as_str()) {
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

/// Returns `POD: REASON (MESSAGE)`, without the values of the pod's secret variables.
pub(crate) fn describe_problem(pod: &Pod, reason: &str, message: &str) -> String {
    // The message of a killed container is its own output, which can have the values of Secrets. The diagnosis quotes it.
    let message =
        if reason == "OOMKilled" { String::new() } else { Mask::new(confidential_variables(&pod.spec)).apply(message) };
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
        let moving = |updated: i64, ready: i64| json!({"currentRevision": "a", "updateRevision": "b", "updatedReplicas": updated, "readyReplicas": ready, "availableReplicas": ready});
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
