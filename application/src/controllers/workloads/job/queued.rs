//! The additional rules for a Job in a queue: cancellation, retry delays, crash loops and the recorded outcome.

use super::counts::PodCounts;
use super::failure::terminated;
use super::verdict::{Cause, Verdict};
use crate::pod::STATUS_UNKNOWN;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs::{self, CANCELLED_REASON, EXIT_CODE, MAX_RETRY_DELAY, OUTPUT, RETRY_DELAY};
use steersman_domain::{Backoff, ContainerStateTerminated, Job, Pod};

/// How long a cancelled function may keep running. Zero would force the deletion, and free the job's place before the
/// function has stopped.
pub(super) const CANCEL_GRACE_SECS: i64 = 1;

/// The delay before an interrupted job runs again. Interruptions don't use up attempts, so without a delay, a node that
/// cannot run the function would cause a busy loop.
pub(super) const INTERRUPTION_DELAY: Duration = Duration::from_secs(1);

/// How many host crashes a job may be involved in. Past that, the job itself is probably causing them.
const MAX_CRASHES: usize = 10;

pub(super) fn is_queued(job: &Job) -> bool {
    jobs::queue(&job.metadata).is_some()
}

/// Returns the retry backoff of a Job that sets its own.
pub(super) fn backoff(job: &Job) -> Option<Backoff> {
    jobs::queue(&job.metadata)?;
    let delay = |annotation| jobs::number(&job.metadata, annotation).map(Duration::from_millis);
    Some(Backoff::new(delay(RETRY_DELAY)?, delay(MAX_RETRY_DELAY)?))
}

/// Returns why a queued Job fails even though it has attempts left.
pub(super) fn failure_cause(job: &Job, counts: &PodCounts<'_>) -> Option<Cause> {
    if !is_queued(job) || counts.succeeded > 0 {
        return None;
    }
    if jobs::is_cancelled(job) {
        return Some(Cause { reason: CANCELLED_REASON.into(), message: "the job was cancelled".into() });
    }
    if counts.ignored.iter().filter(|pod| has_crashed(pod)).count() < MAX_CRASHES {
        return None;
    }
    let message = format!("the host program crashed {MAX_CRASHES} times while running this job");
    Some(Cause { reason: "TooManyCrashes".into(), message })
}

/// Returns whether the host program crashed while it was running this pod.
fn has_crashed(pod: &Pod) -> bool {
    terminated(pod).any(|(_, end)| end.reason == STATUS_UNKNOWN)
}

/// Copies the deciding attempt's result or error to the Job, where it outlives the pod and its node.
pub(super) fn record_output(job: &mut Job, counts: &PodCounts<'_>, verdict: &Verdict) {
    if !is_queued(job) || job.metadata.annotations.contains_key(OUTPUT) {
        return;
    }
    let pods = match verdict {
        Verdict::Succeeded(_) => &counts.successes,
        Verdict::Failed(cause) if matches!(&*cause.reason, "PodFailurePolicy" | "BackoffLimitExceeded") => {
            &counts.failures
        }
        Verdict::Failed(_) | Verdict::Running => return,
    };
    let Some(end) = last_exit(pods) else { return };
    job.metadata.annotations.insert(OUTPUT, end.message.clone());
    if end.exit_code.0 != 0 {
        job.metadata.annotations.insert(EXIT_CODE, end.exit_code.0.to_string().into());
    }
}

fn last_exit<'a>(pods: &[&'a Arc<Pod>]) -> Option<&'a ContainerStateTerminated> {
    let last = pods.iter().max_by_key(|pod| jobs::number(&pod.metadata, jobs::ATTEMPT))?;
    terminated(last).map(|(_, end)| end).last()
}
