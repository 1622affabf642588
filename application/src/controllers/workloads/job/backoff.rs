//! Back-off of a Job after failed pods: ten seconds after the first, doubled after each consecutive
//! failure, up to ten minutes. With `backoffLimitPerIndex`, each index has its own back-off.

use super::counts::PodCounts;
use super::failure::terminated;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Backoff, Job, Pod, Time};

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(600));
/// Time by which the clock of a node may be ahead.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Returns the approximate end time of a pod.
fn finish_time(pod: &Pod) -> Option<Time> {
    let last = terminated(pod).filter_map(|(_, end)| end.finished_at).max();
    last.or(pod.metadata.deletion_timestamp).or(pod.metadata.creation_timestamp)
}

fn delay(failures: usize) -> Duration {
    match failures {
        0 => Duration::ZERO,
        n => BACKOFF.delay(n - 1),
    }
}

/// Returns the end of the back-off; `None`: no delay.
fn until<'a>(failures: impl Iterator<Item = &'a Arc<Pod>>, last_success: Option<Time>) -> Option<Time> {
    let mut times: Vec<Time> = failures.filter_map(|pod| finish_time(pod)).collect();
    times.retain(|time| last_success.is_none_or(|success| *time > success));
    let last = times.iter().max()?;
    Some(last.after(delay(times.len())))
}

/// Returns the rest of a back-off. A rest above the longest back-off dates from before the clock was set back.
fn rest(end: Time, now: Time) -> Duration {
    let rest = end.since(now);
    if rest > BACKOFF.max + MAX_CLOCK_SKEW { Duration::ZERO } else { rest }
}

/// Returns the back-off of the whole Job.
pub(super) fn of_job(job: &Job, counts: &PodCounts<'_>, now: Time) -> Duration {
    if job.spec.backoff_limit_per_index.is_some() {
        return Duration::ZERO;
    }
    let last_success = counts.successes.iter().filter_map(|pod| finish_time(pod)).max();
    // Failures before a suspension do not delay the resumed Job.
    let started = job.status.start_time;
    let failures = counts.failures.iter().copied().filter(|pod| pod.metadata.creation_timestamp >= started);
    until(failures, last_success).map_or(Duration::ZERO, |end| rest(end, now))
}

/// Returns the back-off of an index.
pub(super) fn of_index(job: &Job, counts: &PodCounts<'_>, index: i32, now: Time) -> Duration {
    if job.spec.backoff_limit_per_index.is_none() {
        return Duration::ZERO;
    }
    let failures = counts.failures.iter().copied().filter(|pod| pod.completion_index() == Some(index));
    until(failures, None).map_or(Duration::ZERO, |end| rest(end, now))
}
