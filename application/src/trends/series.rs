//! Figures over time, in buckets that grow with their age: minutes for an hour, quarters of an hour for a day, and
//! hours for a week.

use super::backend::Slice;
use super::report::{Point, WEEK};
use serde::{Deserialize, Serialize};
use steersman_domain::Time;

const QUARTER: u32 = 15;
const HOUR: u32 = 60;
const DAY: u32 = 24 * HOUR;
/// A week takes at most 315 buckets. The others are room for those that a wrong clock has dated in the future.
const MAX_BUCKETS: usize = 330;

/// Returns the minutes since the Unix epoch.
pub(super) fn minute_of(time: Time) -> u32 {
    u32::try_from(time.secs() / 60).unwrap_or(0)
}

pub(super) fn start_of(minute: u32) -> Time {
    Time::from_secs(i64::from(minute) * 60)
}

/// Returns the length in minutes of the buckets that are so many minutes old.
pub(super) fn width_at(age: u32) -> u32 {
    match age {
        0..=HOUR => 1,
        _ if age <= DAY => QUARTER,
        _ => HOUR,
    }
}

pub(super) fn saturated(amount: u64) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

/// The figures of some minutes. It is stored as an array, since names would take most of the file.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(from = "[u64; 9]", into = "[u64; 9]")]
pub(super) struct Bucket {
    /// Its first minute, and its length in minutes.
    pub(super) minute: u32,
    pub(super) width: u32,
    pub(super) requests: u32,
    pub(super) failures: u32,
    pub(super) restarts: u32,
    /// The time that the samples of usage cover.
    pub(super) seconds: u32,
    pub(super) pod_seconds: u32,
    pub(super) memory_kib: u32,
    pub(super) cpu_micros: u64,
}

impl From<[u64; 9]> for Bucket {
    fn from(stored: [u64; 9]) -> Self {
        let [minute, width, requests, failures, restarts, seconds, pod_seconds, memory_kib, _] = stored.map(saturated);
        Bucket { minute, width, requests, failures, restarts, seconds, pod_seconds, memory_kib, cpu_micros: stored[8] }
    }
}

impl From<Bucket> for [u64; 9] {
    fn from(it: Bucket) -> Self {
        let small =
            [it.minute, it.width, it.requests, it.failures, it.restarts, it.seconds, it.pod_seconds, it.memory_kib];
        std::array::from_fn(|index| small.get(index).map_or(it.cpu_micros, |field| u64::from(*field)))
    }
}

impl Bucket {
    fn absorb(&mut self, other: &Bucket) {
        self.requests = self.requests.saturating_add(other.requests);
        self.failures = self.failures.saturating_add(other.failures);
        self.restarts = self.restarts.saturating_add(other.restarts);
        self.seconds = self.seconds.saturating_add(other.seconds);
        self.pod_seconds = self.pod_seconds.saturating_add(other.pod_seconds);
        self.memory_kib = self.memory_kib.max(other.memory_kib);
        self.cpu_micros = self.cpu_micros.saturating_add(other.cpu_micros);
    }

    fn widened(self, width: u32) -> Self {
        Bucket { minute: self.minute - self.minute % width, width, ..self }
    }

    /// Returns whether it is time to widen the bucket to `width`. All parts of a wider bucket are widened together,
    /// when its last minute is old enough.
    fn is_due(&self, width: u32, now: u32) -> bool {
        width_at(now.saturating_sub(self.widened(width).end())) >= width
    }

    fn end(&self) -> u32 {
        self.minute.saturating_add(self.width)
    }

    fn point(&self) -> Point {
        Point {
            time: start_of(self.minute),
            requests: self.requests.into(),
            errors: self.failures.into(),
            restarts: self.restarts.into(),
            cpu_nano_cores: self.cpu_micros.saturating_mul(1000) / u64::from(self.seconds.max(1)),
            memory_bytes: u64::from(self.memory_kib) * 1024,
            pod_seconds: self.pod_seconds.into(),
        }
    }
}

/// Combines neighbours with the same start.
fn combine(buckets: &mut Vec<Bucket>) {
    buckets.dedup_by(|later, earlier| {
        let is_same = later.minute == earlier.minute;
        if is_same {
            earlier.absorb(later);
        }
        is_same
    });
}

/// Buckets in the order of their starts. Times without figures have none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Series(Vec<Bucket>);

impl Series {
    /// Adds figures to the minute of a time, which is not the last one after the clock was set back.
    pub(super) fn add(&mut self, time: Time, figures: Bucket) {
        let minute = minute_of(time);
        let next = self.0.partition_point(|bucket| bucket.minute <= minute);
        match self.0[..next].last_mut() {
            Some(bucket) if minute < bucket.end() => bucket.absorb(&figures),
            _ => {
                // Doubling would leave much of the stated size unused.
                self.0.reserve_exact(1);
                self.0.insert(next, Bucket { minute, width: 1, ..figures });
                self.0.truncate(MAX_BUCKETS);
            }
        }
    }

    /// Widens the buckets that have grown old, and drops those that are older than a week.
    pub(super) fn age(&mut self, now: Time) {
        let now = minute_of(now);
        self.0.retain(|bucket| u64::from(now.saturating_sub(bucket.end())) < WEEK.as_secs() / 60);
        for bucket in &mut self.0 {
            if let Some(width) = [HOUR, QUARTER].into_iter().find(|width| bucket.is_due(*width, now)) {
                *bucket = bucket.widened(width.max(bucket.width));
            }
        }
        combine(&mut self.0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the figures between two times, in steps of some minutes.
    pub(super) fn points(&self, from: Time, to: Time, step: u32) -> Vec<Point> {
        let minutes = minute_of(from)..=minute_of(to);
        let within = self.0.iter().filter(|bucket| minutes.contains(&bucket.minute));
        let mut steps = within.map(|bucket| bucket.widened(step)).collect();
        combine(&mut steps);
        steps.iter().map(Bucket::point).collect()
    }

    /// Returns the requests before a minute.
    pub(super) fn slices_before(&self, minute: u32) -> impl Iterator<Item = Slice> {
        self.0.iter().filter(move |bucket| bucket.end() <= minute).map(|bucket| Slice {
            end: start_of(bucket.end()),
            requests: bucket.requests.into(),
            failures: bucket.failures.into(),
        })
    }
}
