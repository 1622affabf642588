//! The metrics history of one workload, or of the requests that one route sends to one Service.

use super::backend::{RECENT, Slice};
use super::report::{Mark, WEEK};
use super::sample::WorkloadSample;
use super::series::{Bucket, Series, minute_of, saturated, start_of};
use crate::releases::Count;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::Time;

/// Maximum number of rollouts and releases kept for a workload.
const MAX_MARKS: usize = 50;
/// Maximum number of samples kept for a route: enough to cover [`RECENT`] at one sample every five seconds.
const MAX_SLICES: usize = 128;
/// A new revision that follows a release within this time is treated as part of the same change.
const CHANGE_WINDOW: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) series: Series,
    /// When the record was last updated.
    pub(super) updated: Time,
    pub(super) marks: Vec<Mark>,
    /// The workload's revision and release in the previous sample.
    revision: String,
    release: String,
    /// A route's most recent samples. They are also counted in `series`.
    slices: Vec<Slice>,
}

impl Record {
    pub(super) fn add_requests(&mut self, now: Time, count: Count) {
        let Count { requests, failures } = count;
        self.add(now, Bucket { requests: saturated(requests), failures: saturated(failures), ..Bucket::default() });
    }

    /// Adds a route's requests since the previous sample.
    pub(super) fn add_slice(&mut self, now: Time, count: Count) {
        self.add_requests(now, count);
        self.slices.retain(|slice| slice.end <= now);
        if self.slices.len() >= MAX_SLICES {
            self.slices.remove(0);
        }
        self.slices.push(Slice { end: now, requests: count.requests, failures: count.failures });
    }

    /// Adds a workload sample that covers `seconds`.
    pub(super) fn add_usage(&mut self, now: Time, workload: &WorkloadSample<'_>, seconds: u32, restarts: u32) {
        let figures = Bucket {
            restarts,
            seconds,
            pod_seconds: workload.pods.saturating_mul(seconds),
            memory_kib: saturated(workload.memory_bytes / 1024),
            cpu_micros: (workload.cpu_nano_cores / 1000).saturating_mul(seconds.into()),
            ..Bucket::default()
        };
        self.add(now, figures);
        self.mark_change(now, workload);
    }

    fn add(&mut self, now: Time, figures: Bucket) {
        self.series.add(now, figures);
        self.updated = now;
    }

    fn mark_change(&mut self, now: Time, workload: &WorkloadSample<'_>) {
        // Seeing an old workload for the first time does not count as a change.
        let is_known =
            !self.revision.is_empty() || workload.created.is_some_and(|time| now.since(time) < CHANGE_WINDOW);
        let mark = Mark {
            time: now,
            revision: update_if_changed(&mut self.revision, &workload.revision),
            release: update_if_changed(&mut self.release, &workload.release),
        };
        if !is_known || (mark.revision.is_empty() && mark.release.is_empty()) {
            return;
        }
        match self.marks.last_mut() {
            Some(last)
                if last.revision.is_empty() && mark.release.is_empty() && now.since(last.time) < CHANGE_WINDOW =>
            {
                last.revision = mark.revision;
            }
            _ => self.marks.push(mark),
        }
        if self.marks.len() > MAX_MARKS {
            self.marks.remove(0);
        }
    }

    /// Drops expired data, and returns whether any data remains.
    pub(super) fn age(&mut self, now: Time) -> bool {
        self.series.age(now);
        self.marks.retain(|mark| now.since(mark.time) < WEEK);
        self.slices.retain(|slice| now.since(slice.end) < RECENT);
        !self.series.is_empty()
    }

    pub(super) fn has_recent_failures(&self) -> bool {
        self.slices.iter().any(|slice| slice.failures > 0)
    }

    /// Returns a route's request history, oldest first. The last few minutes come from samples, and the rest from
    /// buckets.
    pub(super) fn slices(&self, now: Time) -> Vec<Slice> {
        let first_minute = minute_of(now).saturating_sub(saturated(RECENT.as_secs() / 60) - 1);
        let sampled = self.slices.iter().filter(|slice| slice.end >= start_of(first_minute));
        self.series.slices_before(first_minute).chain(sampled.copied()).collect()
    }
}

/// Stores `current` and returns it if it is non-empty and differs from `known`. Otherwise, returns an empty string.
fn update_if_changed(known: &mut String, current: &str) -> String {
    if current.is_empty() || known == current {
        return String::new();
    }
    current.clone_into(known);
    current.to_owned()
}
