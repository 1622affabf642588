//! The labels, annotations and exit codes that make up a typed background job.
//!
//! A background job is an ordinary Job whose pod runs a function. The client that submits it, the Job controller, the
//! node agent and the function runtime communicate only through the names in this module.

use crate::{Job, ObjectMeta, Pod, Str};
use std::time::Duration;

/// A label on a Job and its pods: the job type. Jobs of one type in one namespace form a queue, and share its
/// concurrency limit.
pub const QUEUE: &str = "steersman.io/queue";

/// On a Job in a queue: the job starts only while fewer than this many pods in its queue are active.
pub const CONCURRENCY: &str = "steersman.io/concurrency";

/// On a Job in a queue: the delay before the first retry, in milliseconds. The delay doubles after each failure.
pub const RETRY_DELAY: &str = "steersman.io/retry-delay-ms";

/// On a Job in a queue: the longest delay between retries, in milliseconds.
pub const MAX_RETRY_DELAY: &str = "steersman.io/max-retry-delay-ms";

/// On a Job in a queue: the Job is deleted once this many newer Jobs in its queue have finished with the same outcome.
pub const KEEP_LAST: &str = "steersman.io/keep-last";

/// On a Job in a queue: set it to `true` to cancel the job.
pub const CANCELLED: &str = "steersman.io/cancelled";

/// On a finished Job in a queue: the job's result as JSON if it succeeded, or its last error otherwise.
pub const OUTPUT: &str = "steersman.io/output";

/// On a failed Job in a queue: the exit code of its last attempt.
pub const EXIT_CODE: &str = "steersman.io/exit-code";

/// On a job's pod: the attempt number, starting at 1.
pub const ATTEMPT: &str = "steersman.io/attempt";

/// On a job's pod: how long its function may run, in milliseconds.
pub const TIMEOUT: &str = "steersman.io/timeout-ms";

/// A label on a node: the node's host program has registered the job type or worker type with this name, and is not
/// shutting down.
pub const OFFERED: &str = "functions.steersman.io/";

/// The size limit for a job's parameters, and for its result, in bytes of JSON. Both are stored in API objects, and
/// annotations are limited to 256 KiB.
pub const MAX_PAYLOAD_BYTES: usize = 64 * 1024;

/// The longest name of a job type or worker type. With a suffix, it must fit in the 63 characters of a pod name.
pub const MAX_NAME_LENGTH: usize = 32;

/// The reason in the `Failed` condition of a cancelled Job.
pub const CANCELLED_REASON: &str = "Cancelled";

/// Exit codes with a special meaning for a job's function. Any other non-zero code is a failed attempt.
pub mod exit {
    /// The function returned a permanent error. The termination message is the error as JSON.
    pub const REJECTED: i32 = 65;
    /// The function's result cannot be stored. A retry would only repeat its side effects.
    pub const INVALID_RESULT: i32 = 70;
    /// The function gave up because it was asked to stop.
    pub const INTERRUPTED: i32 = 75;
    /// The function exceeded its timeout.
    pub const TIMED_OUT: i32 = 124;
    /// The host program has not registered the function.
    pub const UNKNOWN_FUNCTION: i32 = 127;
    /// The function was killed, or its host crashed.
    pub const KILLED: i32 = 137;
}

/// How the jobs of one type are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobOptions {
    /// How many times a failed job is retried.
    pub retries: u32,
    /// The delay before the first retry.
    pub retry_delay: Duration,
    /// The longest delay between retries.
    pub max_retry_delay: Duration,
    /// How long one attempt may run.
    pub timeout: Option<Duration>,
    /// How many jobs may run at the same time in the whole cluster.
    pub concurrency: u32,
    /// How long a finished job is kept.
    pub keep_for: Duration,
    /// How many successful jobs are kept. The same number of failed jobs is kept too.
    pub keep_last: u32,
}

impl JobOptions {
    /// The defaults.
    pub const DEFAULT: JobOptions = JobOptions {
        retries: 3,
        retry_delay: Duration::from_secs(1),
        max_retry_delay: Duration::from_secs(600),
        timeout: None,
        concurrency: 16,
        keep_for: Duration::from_secs(3600),
        keep_last: 1000,
    };
}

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

/// Returns the node label for a job type or worker type.
pub fn offered_label(name: &str) -> Str {
    format!("{OFFERED}{name}").into()
}

/// Returns the queue of a Job or pod, if it is in one.
pub fn queue(metadata: &ObjectMeta) -> Option<&Str> {
    metadata.labels.get(QUEUE)
}

/// Returns whether a Job or pod gets only `Warning` Events. A busy queue would otherwise crowd out the cluster's other
/// Events, and each Event costs a write.
pub fn omits_normal_events(metadata: &ObjectMeta) -> bool {
    queue(metadata).is_some()
}

/// Returns the value of an annotation that holds a number.
pub fn number(metadata: &ObjectMeta, annotation: &str) -> Option<u64> {
    metadata.annotations.get(annotation)?.parse().ok()
}

/// Returns whether a Job is in a queue and has been cancelled.
pub fn is_cancelled(job: &Job) -> bool {
    queue(&job.metadata).is_some() && job.metadata.annotations.get(CANCELLED).is_some_and(|value| value == "true")
}

/// Returns whether a pod belongs to a Job.
pub fn is_job_pod(pod: &Pod) -> bool {
    pod.metadata.controller().is_some_and(|owner| owner.kind == "Job")
}

/// Returns whether a pod runs a typed job or worker, and therefore needs a node that offers its function.
pub fn needs_offer(pod: &Pod) -> bool {
    pod.spec.node_selector.keys().any(|label| label.starts_with(OFFERED))
}

/// Escapes a container argument, so that `$$` and `$(NAME)` reach the program unchanged.
pub fn escape_argument(text: &str) -> String {
    text.replace('$', "$$")
}
