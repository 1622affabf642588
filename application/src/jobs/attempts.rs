//! Decides whether a job succeeds, fails or is retried when a run ends.

use super::submission::MAX_DELAY;
use std::time::Duration;
use steersman_domain::jobs::{FailureKind, JobOptions, JobRecord, JobState, RunOutcome};
use steersman_domain::{Backoff, MicroTime, Str, Time};

/// The delay after a run that failed through no fault of the job. Such runs don't use up attempts, so without a delay
/// they would cause a busy loop.
const DEFERRAL: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// How many crashes make a job a suspect. One crash says nothing, because it hits every job on the host.
const SUSPECT_CRASHES: u32 = 2;

/// How many crashes a job may be involved in. Past that, the job itself is almost certainly causing them.
const MAX_CRASHES: u32 = 10;

/// How many nodes a job remembers as unable to read it.
const MAX_UNREADABLE_NODES: usize = 16;

/// How long a node that could not read a job leaves it to the other nodes, once it is due again. It is longer than the
/// interval at which runners poll. After that the node tries again, since it may have been upgraded.
const OTHER_NODES_FIRST: Duration = Duration::from_secs(3);

/// Returns whether a job may be what crashes its hosts. A host runs only one suspect at a time, so the jobs that crashed
/// alongside a poison job never share a host with it again.
pub fn is_suspect(job: &JobRecord) -> bool {
    job.details.crashes >= SUSPECT_CRASHES
}

/// Returns whether a node should skip a job for now, because it could not read the parameters last time.
pub(super) fn is_left_to_others(job: &JobRecord, node: &Str, now: Time) -> bool {
    job.details.unreadable_on.contains(node) && now < job.run_at.0.after(OTHER_NODES_FIRST)
}

/// Adds up to a quarter to a delay, so that jobs that failed together don't all retry together.
fn with_jitter(delay: Duration, random: u64) -> Duration {
    let delay = delay.min(MAX_DELAY);
    delay + delay / 4096 * (random % 1024) as u32
}

pub(super) fn set_state(job: &mut JobRecord, state: JobState, now: Time) {
    job.state = state;
    job.changed_at = MicroTime(now);
    job.details.runner = Str::default();
    job.details.is_cancelling = false;
}

/// Puts a job back in its queue, unless it was cancelled. Without a delay, it keeps its place near the front.
pub(super) fn requeue(job: &mut JobRecord, delay: Option<Duration>, now: Time) {
    if job.details.is_cancelling {
        return set_state(job, JobState::Cancelled, now);
    }
    set_state(job, JobState::Queued, now);
    if let Some(delay) = delay {
        job.run_at = MicroTime(now.after(delay.min(MAX_DELAY)));
    }
}

fn set_error(job: &mut JobRecord, kind: FailureKind, message: &Str) {
    job.details.failure_kind = Some(kind);
    job.details.error = Some(message.clone());
}

fn fail_attempt(job: &mut JobRecord, options: &JobOptions, retry_after: Option<Duration>, now: Time, random: u64) {
    let backoff = Backoff::new(options.retry_delay, options.max_retry_delay).delay(job.details.failures);
    job.details.failures = job.details.failures.saturating_add(1);
    if job.details.failures > options.retries && !job.details.is_cancelling {
        return set_state(job, JobState::Failed, now);
    }
    requeue(job, Some(retry_after.unwrap_or_else(|| with_jitter(backoff, random))), now);
}

fn defer(job: &mut JobRecord, now: Time, random: u64) {
    let delay = with_jitter(DEFERRAL.delay(job.details.deferrals), random);
    job.details.deferrals = job.details.deferrals.saturating_add(1);
    requeue(job, Some(delay), now);
}

/// Records the outcome of a job's run.
pub(super) fn apply_outcome(job: &mut JobRecord, outcome: &RunOutcome, options: &JobOptions, now: Time, random: u64) {
    match outcome {
        RunOutcome::Succeeded(result) => {
            job.details.output = Some(result.clone());
            set_state(job, JobState::Succeeded, now);
        }
        RunOutcome::Rejected(error) => {
            job.details.output = Some(error.clone());
            job.details.failures = job.details.failures.saturating_add(1);
            set_state(job, JobState::Rejected, now);
        }
        RunOutcome::InvalidResult(message) => {
            set_error(job, FailureKind::Error, message);
            job.details.failures = job.details.failures.saturating_add(1);
            set_state(job, JobState::Failed, now);
        }
        RunOutcome::Failed { message, retry_after } => {
            set_error(job, FailureKind::Error, message);
            fail_attempt(job, options, *retry_after, now, random);
        }
        RunOutcome::TimedOut(message) => {
            set_error(job, FailureKind::TimedOut, message);
            fail_attempt(job, options, None, now, random);
        }
        RunOutcome::Interrupted => requeue(job, None, now),
        RunOutcome::ClusterUnavailable(message) => {
            set_error(job, FailureKind::Error, message);
            defer(job, now, random);
        }
        RunOutcome::Unreadable(message) => {
            set_error(job, FailureKind::Unreadable, message);
            let details = &mut job.details;
            if !details.unreadable_on.contains(&details.node) {
                details.unreadable_on.insert(0, details.node.clone());
                details.unreadable_on.truncate(MAX_UNREADABLE_NODES);
            }
            defer(job, now, random);
        }
    }
}

/// Records that a job's host was lost while it ran.
pub(super) fn apply_crash(job: &mut JobRecord, now: Time) {
    job.details.crashes = job.details.crashes.saturating_add(1);
    if job.details.crashes < MAX_CRASHES || job.details.is_cancelling {
        return requeue(job, None, now);
    }
    let message = format!("the host program crashed {MAX_CRASHES} times while running this job");
    set_error(job, FailureKind::Error, &message.into());
    job.details.failures = job.details.failures.saturating_add(1);
    set_state(job, JobState::Failed, now);
}
