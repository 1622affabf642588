//! Typed background jobs: what is stored about a job and its queue, and the two ports that a queue runs on.
//!
//! A [`JobStore`] keeps the jobs, and [`JobFunctions`] runs them. The rules that connect the two are pure functions in
//! `steersman_application::jobs`. See ADR 0070 for the design.

mod functions;
mod job;
mod queue;
mod store;
mod stored_formats;

use crate::{ObjectMeta, Pod, Str};
pub use functions::{JobFunctions, JobLog, OnOutcome, RunOutcome, RunSpec, RunningJob};
pub use job::{FailureKind, JobDetails, JobRecord, JobState, Position, Progress};
pub use queue::{JobOptions, Lease, QueueId, QueueState, UnreadableJob};
pub use store::{
    Decide, Expiry, JobNotices, JobStore, Listing, Notice, QueueChanges, QueueCounts, QueueRead, QueueView,
};
pub use stored_formats::{JOB_RECORD, StoredRecord};

/// A label on a CronJob or Job: the type of background job that it submits. Such a Job gets no pods. It waits for the
/// background job to finish, and then shows the outcome.
pub const QUEUE: &str = "steersman.io/queue";

/// A label on a node: the node's host program has registered the worker type with this name, and is not shutting down.
pub const OFFERED: &str = "functions.steersman.io/";

/// The size limit for a job's parameters, and for its result, in bytes of JSON.
pub const MAX_PAYLOAD_BYTES: usize = 64 * 1024;

/// The longest name of a job type or worker type. With a suffix, it must fit in the 63 characters of a Job or pod name.
pub const MAX_NAME_LENGTH: usize = 32;

/// Returns whether a name is valid for a job type or a worker type.
pub const fn is_type_name(name: &str) -> bool {
    let mut rest = name.as_bytes();
    if rest.len() > MAX_NAME_LENGTH || matches!(rest, [] | [b'-', ..] | [.., b'-']) {
        return false;
    }
    while let [b'a'..=b'z' | b'0'..=b'9' | b'-', tail @ ..] = rest {
        rest = tail;
    }
    rest.is_empty()
}

/// Returns the node label for a worker type.
pub fn offered_label(name: &str) -> Str {
    format!("{OFFERED}{name}").into()
}

/// Returns the queue that a CronJob or Job submits to, if any.
pub fn queue(metadata: &ObjectMeta) -> Option<&Str> {
    metadata.labels.get(QUEUE)
}

/// Returns whether a pod belongs to a Job.
pub fn is_job_pod(pod: &Pod) -> bool {
    pod.metadata.controller().is_some_and(|owner| owner.kind == "Job")
}

/// Returns whether a pod runs a worker, and therefore needs a node that offers its function.
pub fn needs_offer(pod: &Pod) -> bool {
    pod.spec.node_selector.keys().any(|label| label.starts_with(OFFERED))
}

/// Escapes a container argument, so that `$$` and `$(NAME)` reach the program unchanged.
pub fn escape_argument(text: &str) -> String {
    text.replace('$', "$$")
}
