//! Classifies a backend's error rate: whether its requests are still failing, and whether the failures are new.
//!
//! The request history is split at every significant change in the error rate, and the last segment is the current
//! state. A fixed window would dilute an outage with the successes before it, and would keep reporting it after it
//! ended.

use super::{DELAY, RECENT, Slice};
use std::time::Duration;
use steersman_application::traffic::{Count, Thresholds};
use steersman_domain::Time;

/// Fewer failures than this may be a one-off, for example while a pod is replaced.
const MIN_FAILURES: u64 = 3;
/// The lowest error rate that is reported.
const MIN_SHARE: f64 = 0.05;
/// The error rate at which new failures are reported as an error.
const SEVERE_SHARE: f64 = 0.2;
/// A change must double or halve the error rate. The required evidence occurs by chance once in 100,000 tests, because
/// alerts test many split points many times a day. An unbroken run of failures needs less evidence, since it has only
/// one split point.
const THRESHOLDS: Thresholds = Thresholds {
    min_failures: MIN_FAILURES,
    min_rise: 0.0,
    min_factor: 2.0,
    min_evidence: 12.0,
    min_evidence_of_outage: 7.0,
};
/// The evidence needed to conclude that failures have stopped: one success after an outage, or fifty after a 10% error
/// rate.
const MIN_RECOVERY_EVIDENCE: f64 = 5.0;
/// How long failures must continue. Shorter bursts are normal while a pod is replaced.
pub(crate) const LASTING: Duration = Duration::from_secs(10);
/// The minimum time without requests before failures count as stopped.
const MIN_QUIET_TIME: Duration = Duration::from_secs(60);
/// How long an error rate must persist before it counts as usual.
const MAX_NEW_FAILURE_AGE: Duration = Duration::from_secs(24 * 3600);
/// The number of requests that a single slice needs to show an outage.
const MIN_OUTAGE_REQUESTS: u64 = 10;

fn sum<'a>(slices: impl IntoIterator<Item = &'a Slice>) -> Count {
    let mut sum = Count::default();
    for slice in slices {
        sum.add(Count { requests: slice.requests, failures: slice.failures.min(slice.requests) });
    }
    sum
}

/// Returns whether most requests of a slice failed, and there were enough of them to tell.
fn is_outage(slice: &Slice) -> bool {
    slice.requests >= MIN_OUTAGE_REQUESTS && sum([slice]).is_down(&THRESHOLDS)
}

/// Returns the index of the first slice after the most significant change in the error rate, if there is one.
fn clearest_change(slices: &[Slice]) -> Option<usize> {
    let all = sum(slices);
    let mut before = Count::default();
    let mut changes = Vec::new();
    for (index, slice) in slices.iter().enumerate() {
        let requests = all.requests - before.requests;
        let after = Count { requests, failures: (all.failures - before.failures).min(requests) };
        if before.requests > 0 && before.changes_to(after, &THRESHOLDS) {
            changes.push((index, before.contrast(after)));
        }
        before.add(sum([slice]));
    }
    changes.into_iter().max_by(|one, other| one.1.total_cmp(&other.1)).map(|(index, _)| index)
}

/// Returns the end of the slice before a change, if the failures began in that slice. Such a slice also contains the
/// last successes, so it looks like a separate segment.
fn mixed_start(before: &[Slice], first: &Slice) -> Option<Time> {
    let (mixed, earlier) = before.split_last()?;
    let has_risen = sum([mixed]).share() > 2.0 * sum(earlier).share();
    (has_risen && first.end.since(mixed.end) <= DELAY).then_some(mixed.end)
}

/// An ongoing run of failed requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Failures {
    /// The number of requests since the failures began, and how many of them failed.
    pub(crate) requests: u64,
    pub(crate) failures: u64,
    /// The end times of the slices with the first and the last failure.
    pub(crate) began: Time,
    pub(crate) last: Time,
    /// The earlier requests, excluding outages.
    pub(crate) past: Count,
    pub(crate) is_severe: bool,
    /// True if most requests fail.
    pub(crate) is_down: bool,
    /// False while the failures could still be the brief gap caused by replacing a pod.
    pub(crate) is_lasting: bool,
}

/// The error rate of a backend with recent failures, compared with its history.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ErrorRate {
    /// Too few requests failed to report.
    Healthy,
    /// The failures have stopped. Holds the time of the last one.
    Stopped(Time),
    /// This percentage of requests fails, which is not clearly worse than before.
    Usual(u64),
    Failing(Failures),
}

pub(crate) fn error_rate_of(slices: &[Slice], now: Time) -> ErrorRate {
    let Some(last) = slices.iter().rposition(|slice| slice.failures > 0) else { return ErrorRate::Healthy };
    let last_failure = slices[last].end;
    let recent = sum(slices.iter().filter(|slice| now.since(slice.end) < RECENT));
    let stopped = if recent.failures >= MIN_FAILURES { ErrorRate::Stopped(last_failure) } else { ErrorRate::Healthy };
    let mut from = 0;
    // Ignore the successes after the last failure. They would hide a short outage and make it look like the usual error
    // rate.
    while let Some(index) = clearest_change(&slices[from..=last]) {
        from += index;
    }
    let Some(first) = slices[from..].iter().find(|slice| slice.failures > 0) else { return stopped };
    let failing = sum(&slices[from..=last]);
    if failing.failures < MIN_FAILURES || failing.share() < MIN_SHARE {
        return ErrorRate::Healthy;
    }
    let duration = last_failure.since(first.end);
    let mean_gap = duration / u32::try_from(failing.failures - 1).unwrap_or(u32::MAX);
    let is_quiet = now.since(last_failure) > (mean_gap * 3).clamp(MIN_QUIET_TIME, RECENT);
    if is_quiet || -sum(&slices[last + 1..]).log_likelihood(failing.share()) >= MIN_RECOVERY_EVIDENCE {
        return stopped;
    }
    let present = sum(&slices[from..]);
    if present.share() < MIN_SHARE {
        return stopped;
    }
    let past = sum(slices[..from].iter().filter(|slice| !is_outage(slice)));
    let is_new = past.requests > 0 && past.has_risen_to(present, &THRESHOLDS);
    if !present.is_down(&THRESHOLDS) && (!is_new || now.since(first.end) > MAX_NEW_FAILURE_AGE) {
        // An outage that was followed by successes does not count as the usual error rate.
        return if failing.is_down(&THRESHOLDS) {
            stopped
        } else {
            ErrorRate::Usual((present.share() * 100.0).round() as u64)
        };
    }
    let began = mixed_start(&slices[..from], first).unwrap_or(first.end);
    ErrorRate::Failing(Failures {
        requests: present.requests,
        failures: present.failures,
        began,
        last: last_failure,
        past,
        is_severe: present.share() >= SEVERE_SHARE,
        is_down: present.is_down(&THRESHOLDS),
        is_lasting: last_failure.since(began) >= LASTING
            || (present.is_down(&THRESHOLDS) && now.since(began) >= LASTING),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Classifies a history of `[slices, requests, failures]` phases followed by `silence` seconds. Each slice lasts
    /// five seconds.
    fn error_rate(phases: &[[u64; 3]], silence: i64) -> ErrorRate {
        let all =
            phases.iter().flat_map(|&[slices, requests, failures]| (0..slices).map(move |_| [requests, failures]));
        let slices: Vec<Slice> = (1..)
            .zip(all)
            .map(|(index, [requests, failures])| Slice { end: Time::from_secs(index * 5), requests, failures })
            .collect();
        error_rate_of(&slices, Time::from_secs(slices.len() as i64 * 5 + silence))
    }

    fn failures(phases: &[[u64; 3]]) -> Failures {
        match error_rate(phases, 0) {
            ErrorRate::Failing(failures) => failures,
            other => panic!("{phases:?}: {other:?}"),
        }
    }

    #[test]
    fn an_outage_counts_from_its_first_error_whatever_came_before() {
        let pasts: [&[[u64; 3]]; 4] =
            [&[[100, 1000, 0]], &[[100, 50, 5]], &[[40, 50, 0], [30, 50, 50], [30, 50, 0]], &[[100, 1, 0]]];
        for past in pasts {
            let found = failures(&[past, &[[3, 20, 20]]].concat());
            assert_eq!((found.began.secs(), found.failures, found.requests), (505, 60, 60), "{past:?}");
            assert!(found.is_severe && found.is_lasting);
        }
    }

    #[test]
    fn a_site_whose_requests_all_fail_needs_no_past_and_little_traffic() {
        assert_eq!(failures(&[[200, 10, 10]]).past, Count::default());
        assert!(failures(&[[2, 1, 0], [3, 1, 1]]).is_down);
        assert!(failures(&[[3, 1, 1], [10, 1, 0], [6, 1, 1]]).is_down);
        assert_eq!(error_rate(&[[2, 1, 1]], 0), ErrorRate::Healthy);
    }

    #[test]
    fn a_share_counts_only_if_it_is_new() {
        assert_eq!(error_rate(&[[100, 50, 5]], 0), ErrorRate::Usual(10));
        assert_eq!(error_rate(&[[100, 50, 5], [10, 50, 7]], 0), ErrorRate::Usual(10));
        assert_eq!(error_rate(&[[50, 50, 5], [10, 50, 50], [3, 50, 5]], 0), ErrorRate::Usual(10));
        assert_eq!(error_rate(&[[100, 100, 0], [10, 100, 2]], 0), ErrorRate::Healthy);
        assert!(!failures(&[[100, 50, 0], [6, 50, 5]]).is_severe);
        assert_eq!(failures(&[[100, 50, 5], [6, 50, 25]]).past, Count { requests: 5000, failures: 500 });
    }

    #[test]
    fn failures_stop_with_the_first_successes_or_with_the_requests() {
        let stopped = ErrorRate::Stopped(Time::from_secs(100));
        assert_eq!(error_rate(&[[20, 50, 50], [1, 1, 0]], 0), stopped);
        assert_eq!(error_rate(&[[10, 50, 0], [10, 50, 25], [1, 20, 0]], 0), stopped);
        assert_eq!(error_rate(&[[20, 50, 50]], 61), stopped);
        assert_eq!(error_rate(&[[20, 50, 50]], 700), ErrorRate::Healthy);
    }

    #[test]
    fn a_short_outage_never_becomes_a_usual_share() {
        for slices in 1..30 {
            for past in [&[[25, 4, 0]][..], &[]] {
                let found = error_rate(&[past, &[[2, 4, 4], [slices, 3, 0]]].concat(), 0);
                assert!(!matches!(found, ErrorRate::Usual(_)), "{past:?} {slices}: {found:?}");
            }
        }
    }

    #[test]
    fn an_outage_begins_in_the_slice_that_also_has_the_last_successes() {
        for failed in 1..10 {
            assert_eq!(failures(&[[20, 10, 0], [1, 10, failed], [3, 10, 10]]).began.secs(), 105, "{failed}");
        }
    }

    #[test]
    fn the_gap_of_a_replaced_pod_does_not_last() {
        assert!(!failures(&[[100, 50, 0], [1, 50, 10]]).is_lasting);
        assert!(!failures(&[[100, 50, 0], [1, 50, 50]]).is_lasting);
    }
}
