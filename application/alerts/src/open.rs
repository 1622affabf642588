//! The rules by which a finding opens and closes an alert.

use crate::labels::MAX_FINDINGS;
use std::time::Duration;
use steersman_diagnosis::{Finding, Survey, Tracker};

/// The intervals for which a finding stays open after it was last seen.
const HELD_INTERVALS: u32 = 2;
/// The longest wait of a finding for the end of an intended event. A release may take five minutes to fail, and as long
/// again to be undone.
const PATIENCE: Duration = Duration::from_secs(600);
/// The longest interval while a finding waits for the end of an intended event, so that its alert follows soon.
const WAITING_INTERVAL: Duration = Duration::from_secs(10);

/// The result of a series of diagnoses.
#[derive(Debug)]
pub struct OpenFindings {
    interval: Duration,
    pub(crate) tracker: Tracker,
    pub(crate) placed: Vec<Finding>,
}

impl OpenFindings {
    /// Starts a series of diagnoses that run at an interval.
    pub fn new(interval: Duration) -> Self {
        let tracker = Tracker::new(interval.saturating_mul(HELD_INTERVALS)).patient(PATIENCE);
        OpenFindings { interval, tracker, placed: Vec::new() }
    }

    /// Takes the next diagnosis, with its time on a monotonic clock.
    pub fn update(&mut self, survey: Survey, now: Duration) {
        self.tracker.update(survey, now);
        self.placed = self.tracker.placed(MAX_FINDINGS);
    }

    /// Returns all open findings.
    pub fn all(&self) -> impl Iterator<Item = &Finding> {
        self.tracker.open()
    }

    /// Returns the open findings that have a metric series and an alert of their own.
    pub fn placed(&self) -> &[Finding] {
        &self.placed
    }

    /// Returns the time for which a finding stays open after it was last seen.
    pub fn hold(&self) -> Duration {
        self.interval.saturating_mul(HELD_INTERVALS)
    }

    /// Returns the time from the last diagnosis to the next one.
    pub fn next_interval(&self) -> Duration {
        if self.tracker.is_waiting() { self.interval.min(WAITING_INTERVAL) } else { self.interval }
    }
}
