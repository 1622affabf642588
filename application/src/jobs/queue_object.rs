//! The JobQueue object, which shows a queue to `kubectl`, the diagnosis and the metrics. It only has a status, which the
//! leader copies from the job store. Deleting the object deletes the queue and its jobs.

use super::state::JobSummary;
use serde::{Deserialize, Serialize};
use serde_json::json;
use steersman_domain::dynamic::{Dynamic, DynamicKind, builtin};
use steersman_domain::jobs::{JOB_RECORD, JobRecord, JobState, QueueCounts, QueueId, QueueState, UnreadableJob};
use steersman_domain::{Key, Object, Str, Time};

/// The kind `JobQueue`. It is a custom resource, which a cluster gets with its first queue.
pub static JOB_QUEUE: DynamicKind = DynamicKind {
    group: Str::new_static("steersman.io"),
    kind: Str::new_static("JobQueue"),
    plural: Str::new_static("jobqueues"),
    namespaced: true,
};

/// A finalizer on a JobQueue or Job: its background jobs are deleted before the object disappears.
pub const DELETE_JOBS: &str = "steersman.io/delete-jobs";

/// How many running jobs and how many failed jobs the status lists.
pub const MAX_LISTED_JOBS: usize = 10;

/// How much of each error message the status shows. The object is rewritten every few seconds, so it has to stay small.
const MAX_ERROR_BYTES: usize = 300;

/// Returns the CustomResourceDefinitions of JobQueue and of the stored job records. The second has no served version. It
/// exists because a leader that runs 0.1.5 deletes every object whose kind has no definition.
pub fn definitions() -> [Object; 2] {
    let queues = serde_json::from_str(include_str!("definition.json")).expect("the file is JSON");
    let DynamicKind { group, kind, plural, .. } = &JOB_RECORD;
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let records = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "listKind": "JobRecordList", "plural": plural, "singular": "jobrecord"},
            "versions": [{"name": "v1", "served": false, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    });
    [queues, records].map(|json| builtin::CUSTOM_RESOURCE_DEFINITION.object(json).expect("both are objects"))
}

/// Returns whether a key belongs to a JobQueue or to a stored job record.
pub fn is_part_of_queue(key: &Key) -> bool {
    JOB_QUEUE.contains(key) || JOB_RECORD.contains(key)
}

/// Returns the key of a queue's object.
pub fn key(queue: &QueueId) -> Key {
    JOB_QUEUE.key(&queue.namespace, &queue.name)
}

/// Returns a queue's object, without a status.
pub fn object(queue: &QueueId) -> Object {
    let metadata = json!({"namespace": queue.namespace, "name": queue.name, "finalizers": [DELETE_JOBS]});
    JOB_QUEUE.object(json!({"apiVersion": "steersman.io/v1", "metadata": metadata})).expect("the metadata is valid")
}

/// The status of a JobQueue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueStatus {
    /// True if the queue is paused.
    pub paused: bool,
    /// The concurrency limit in effect.
    pub concurrency: u32,
    /// The job type's own limit, if an operator has overridden it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered_concurrency: Option<u32>,
    /// How many times a failed job is retried.
    pub retries: u32,
    /// How long one attempt may run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u32>,
    /// The jobs that are due, and are waiting for a place.
    pub waiting: u64,
    /// The jobs that are waiting for their start time or their next retry.
    pub delayed: u64,
    /// The running jobs.
    pub running: u64,
    /// The succeeded jobs that are still kept.
    pub succeeded: u64,
    /// The jobs that ran out of retries, and are still kept.
    pub failed: u64,
    /// The jobs that returned a permanent error, and are still kept.
    pub rejected: u64,
    /// When the job that has waited longest became due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// The nodes that hold places.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<Str>,
    /// The jobs that started last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub running_jobs: Vec<JobSummary>,
    /// The jobs that ran out of retries last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_jobs: Vec<JobSummary>,
    /// The last job whose parameters a host could not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<UnreadableJob>,
}

impl QueueStatus {
    /// Returns the status of a JobQueue object. It is empty if the leader has not written it yet.
    pub fn of(object: &Object) -> Self {
        let json = Dynamic::of(object).and_then(Dynamic::status);
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Returns the status of a queue, given its newest running and failed jobs.
    pub fn new(state: &QueueState, counts: &QueueCounts, running: &[JobRecord], failed: &[JobRecord]) -> Self {
        let options = &state.options;
        QueueStatus {
            paused: state.is_paused,
            concurrency: state.concurrency(),
            registered_concurrency: state.concurrency_override.and(Some(options.concurrency)),
            retries: options.retries,
            timeout_seconds: options.timeout.map(|timeout| timeout.as_secs_f64().ceil() as u32),
            waiting: counts.due,
            delayed: counts.of(JobState::Queued).saturating_sub(counts.due),
            running: counts.of(JobState::Running),
            succeeded: counts.of(JobState::Succeeded),
            failed: counts.of(JobState::Failed),
            rejected: counts.of(JobState::Rejected),
            waiting_since: counts.oldest_due.map(Time::truncated),
            nodes: state.leases.values().map(|lease| lease.node.clone()).collect(),
            running_jobs: running.iter().map(short_summary).collect(),
            failed_jobs: failed.iter().map(short_summary).collect(),
            unreadable: state.unreadable.clone().map(|job| UnreadableJob { error: shortened(&job.error), ..job }),
        }
    }
}

fn short_summary(job: &JobRecord) -> JobSummary {
    let summary = JobSummary::of(job);
    JobSummary { error: summary.error.as_ref().map(shortened), parameters: None, ..summary }
}

fn shortened(error: &Str) -> Str {
    if error.len() <= MAX_ERROR_BYTES {
        return error.clone();
    }
    format!("{}…", &error[..error.floor_char_boundary(MAX_ERROR_BYTES)]).into()
}
