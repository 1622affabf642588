//! The progress of one workload, from its status.

use super::rollout::{self, Progress as Rollout};
use serde_json::Value;
use steersman_application::pod::PULL_PROGRESS;
use steersman_domain::compose::VOLUMES_KEPT;
use steersman_domain::{Condition, Pod, PodPhase};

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
    pub(super) desired: i64,
    pub(super) updated: i64,
    /// Ready pods; for a job, succeeded ones.
    pub(super) ready: i64,
    /// Missing condition of the workload; empty if it is ready or complete.
    pub(super) waiting_for: String,
    /// True if it cannot become ready by itself.
    pub(super) failed: bool,
}

/// Returns the display name of a workload kind, or `None` for other objects. A CronJob is ready as
/// soon as it exists.
pub(super) fn kind_name(object: &Value) -> Option<&'static str> {
    Some(match crate::files::object_kind(object).1 {
        "Deployment" => "deployment",
        "StatefulSet" => "statefulset",
        "DaemonSet" => "daemonset",
        "ReplicaSet" => "replicaset",
        "Job" => "job",
        "Pod" => "pod",
        _ => return None,
    })
}

/// Returns the progress of a workload, or `None` for other objects.
pub(super) fn of(object: &Value) -> Option<State> {
    Some(match kind_name(object)? {
        "deployment" => deployment(object),
        "statefulset" => stateful_set(object),
        "daemonset" => daemon_set(object),
        "replicaset" => replica_set(object),
        "job" => job(object),
        _ => pod(object),
    })
}

fn count(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn readiness_message(ready: i64, desired: i64) -> String {
    if ready < desired { format!("{ready} of {desired} pods are ready") } else { String::new() }
}

/// Returns a message if the controllers have not observed the current specification.
fn unobserved(object: &Value) -> Option<String> {
    let behind = count(&object["metadata"]["generation"]) > count(&object["status"]["observedGeneration"]);
    behind.then(|| "its spec has not been observed yet".to_owned())
}

fn stateful_set(object: &Value) -> State {
    let spec = &object["spec"];
    let status = &object["status"];
    let desired = spec["replicas"].as_i64().unwrap_or(1);
    let on_delete = spec["updateStrategy"]["type"] == "OnDelete";
    let partition = count(&spec["updateStrategy"]["rollingUpdate"]["partition"]);
    // Pods below the partition are not updated, and with OnDelete only after a user deletes them.
    let to_update = if on_delete { 0 } else { (desired - partition).max(0) };
    let is_current = status["currentRevision"] == status["updateRevision"];
    let updated = if is_current { desired } else { count(&status["updatedReplicas"]) };
    let ready = count(&status["readyReplicas"]);
    let waiting_for = unobserved(object).unwrap_or_else(|| {
        if updated < to_update {
            return format!("{updated} of {to_update} pods have been updated");
        }
        readiness_message(ready, desired)
    });
    State { desired, updated: updated.max(desired - to_update), ready, waiting_for, failed: false }
}

fn daemon_set(object: &Value) -> State {
    let status = &object["status"];
    let desired = count(&status["desiredNumberScheduled"]);
    let on_delete = object["spec"]["updateStrategy"]["type"] == "OnDelete";
    let updated = if on_delete { desired } else { count(&status["updatedNumberScheduled"]) };
    let ready = count(&status["numberReady"]);
    let waiting_for = unobserved(object).unwrap_or_else(|| {
        if updated < desired {
            return format!("{updated} of {desired} pods have been updated");
        }
        readiness_message(count(&status["numberAvailable"]), desired)
    });
    State { desired, updated, ready, waiting_for, failed: false }
}

fn replica_set(object: &Value) -> State {
    let desired = object["spec"]["replicas"].as_i64().unwrap_or(1);
    let ready = count(&object["status"]["readyReplicas"]);
    let waiting_for = unobserved(object).unwrap_or_else(|| readiness_message(ready, desired));
    State { desired, updated: desired, ready, waiting_for, failed: false }
}

/// A job is ready when it is complete; a suspended one waits for nothing.
fn job(object: &Value) -> State {
    let spec = &object["spec"];
    let status = &object["status"];
    let condition = |kind: &str| {
        let mut all = status["conditions"].as_array()?.iter();
        all.find(|condition| condition["type"] == kind && condition["status"] == "True")
    };
    let desired = spec["completions"].as_i64().or_else(|| spec["parallelism"].as_i64()).unwrap_or(1);
    let ready = count(&status["succeeded"]);
    let (waiting_for, failed) = match condition("Failed") {
        Some(failed) => {
            let message = failed["message"].as_str().filter(|message| !message.is_empty());
            (message.or(failed["reason"].as_str()).unwrap_or("it failed").to_owned(), true)
        }
        None if condition("Complete").is_some() || condition("Suspended").is_some() => (String::new(), false),
        None => (format!("{ready} of {desired} completions"), false),
    };
    State { desired, updated: desired, ready, waiting_for, failed }
}

fn deployment(object: &Value) -> State {
    let count = |field: &str| count(&object["status"][field]);
    let (waiting_for, failed) = match rollout::progress(object, 0) {
        Rollout::Done(_) => (String::new(), false),
        Rollout::Failed(reason) => (reason, true),
        Rollout::Waiting(message) => {
            // Omits the deployment's name, which the line already contains.
            let short = message.rsplit_once("to finish: ").map_or(message.as_str(), |(_, short)| short);
            (short.trim_end_matches("...").to_owned(), false)
        }
    };
    let desired = object["spec"]["replicas"].as_i64().unwrap_or(1);
    State { desired, updated: count("updatedReplicas"), ready: count("readyReplicas"), waiting_for, failed }
}

fn pod(object: &Value) -> State {
    let status = &object["status"];
    let conditions = status["conditions"].as_array().map_or(&[][..], Vec::as_slice);
    let is = |kind: &str| conditions.iter().any(|c| c["type"] == kind && c["status"] == "True");
    let phase = status["phase"].as_str().unwrap_or("Pending");
    let ready = phase == "Succeeded" || is("Ready");
    let failed = phase == "Failed";
    let waiting_for = match (ready, failed) {
        (true, _) => String::new(),
        (false, true) => problem(object).unwrap_or_else(|| "it failed".to_owned()),
        (false, false) => problem(object).unwrap_or_else(|| format!("it is {phase}")),
    };
    State { desired: 1, updated: 1, ready: i64::from(ready), waiting_for, failed }
}

/// Returns whether the waiting state of a container has the progress of a pull.
fn is_pulling(reason: &str, message: &str) -> bool {
    reason == "ContainerCreating" && message.starts_with(PULL_PROGRESS)
}

/// Returns the problem of a pod: a container that waits for its image, does not start or keeps
/// exiting, or no suitable node.
pub(super) fn problem(pod: &Value) -> Option<String> {
    let status = &pod["status"];
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let describe = |reason: &str, message: &str| {
        let message = if message.is_empty() { String::new() } else { format!(" ({})", message.replace('\n', " ")) };
        Some(format!("{name}: {reason}{message}"))
    };
    for list in ["initContainerStatuses", "containerStatuses"] {
        for container in status[list].as_array().into_iter().flatten() {
            for state in [&container["state"]["waiting"], &container["state"]["terminated"]] {
                let [reason, message] = ["reason", "message"].map(|field| state[field].as_str().unwrap_or_default());
                if PROBLEM_REASONS.contains(&reason) {
                    return describe(reason, message);
                }
                if is_pulling(reason, message) {
                    return Some(message.to_owned());
                }
            }
        }
    }
    if status["phase"] == "Failed" {
        let reason = status["reason"].as_str().unwrap_or("Failed");
        return describe(reason, status["message"].as_str().unwrap_or_default());
    }
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let unscheduled = conditions
        .into_iter()
        .find(|c| c["type"] == "PodScheduled" && c["status"] == "False" && c["reason"] == "Unschedulable")?;
    describe("Unschedulable", unscheduled["message"].as_str().unwrap_or_default())
}

/// Returns whether [`problem`] may find a problem, or the pod has a warning, without creating JSON.
pub(super) fn may_have_problem(pod: &Pod) -> bool {
    let status = &pod.status;
    let mut reasons = status.init_container_statuses.iter().chain(&status.container_statuses).flat_map(|container| {
        let waiting = &container.state.waiting;
        let terminated = &container.state.terminated;
        let waiting = waiting.iter().map(|waiting| (waiting.reason.as_str(), waiting.message.as_str()));
        waiting.chain(terminated.iter().map(|terminated| (terminated.reason.as_str(), "")))
    });
    let unscheduled = |condition: &Condition| condition.kind == "PodScheduled" && condition.status == "False";
    status.phase == PodPhase::Failed
        || status.conditions.iter().any(unscheduled)
        || status.conditions.iter().any(|condition| condition.kind == VOLUMES_KEPT)
        || reasons.any(|(reason, message)| PROBLEM_REASONS.contains(&reason) || is_pulling(reason, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
