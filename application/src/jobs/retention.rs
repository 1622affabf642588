//! Retention rules for finished jobs.

use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::jobs::{Expiry, JobOptions, JobState};

/// How many failed jobs a queue keeps, and how many that returned a permanent error. It is far more than an outage
/// normally leaves behind, but stops a job type that always fails from filling the store.
const MAX_FAILED_JOBS: u32 = 100_000;

/// How long every finished job is kept if other hosts may be waiting for its result. It also outlasts the retries of a
/// submission, which could otherwise add a finished job again.
const RESULT_GRACE: Duration = Duration::from_secs(30);

/// Returns which of a queue's finished jobs have expired. `is_shared` says whether other hosts use the store.
pub fn expiries(options: &JobOptions, now: Time, is_shared: bool) -> [Expiry; 4] {
    let grace = if is_shared { RESULT_GRACE } else { Duration::ZERO };
    let ago = |age: Duration| {
        let age = i64::try_from(age.max(grace).as_micros()).unwrap_or(i64::MAX);
        Time::from_micros(now.micros().saturating_sub(age).max(0))
    };
    let expiry =
        |state, keep_for, keep_last| Expiry { state, before: ago(keep_for), keep_last, surplus_before: ago(grace) };
    let keep_failed_for = options.keep_failed_for.max(options.keep_for);
    let keep_last_failed = options.keep_last.max(MAX_FAILED_JOBS);
    [
        expiry(JobState::Succeeded, options.keep_for, options.keep_last),
        expiry(JobState::Cancelled, options.keep_for, options.keep_last),
        expiry(JobState::Failed, keep_failed_for, keep_last_failed),
        expiry(JobState::Rejected, keep_failed_for, keep_last_failed),
    ]
}
