//! Jobs and queues as they were when they were read.

use super::{JobPhase, Progress};
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_application::jobs::JobSummary;
use steersman_application::jobs::queue_object::QueueStatus;
use steersman_domain::Time;
use steersman_domain::jobs::{JobRecord, Position};

/// A job in a list. See [`JobQueue::list`](super::JobQueue::list).
pub struct JobInfo<P> {
    summary: JobSummary,
    pub(super) position: Position,
    parameters: PhantomData<fn() -> P>,
}

impl<P> Clone for JobInfo<P> {
    fn clone(&self) -> Self {
        JobInfo { summary: self.summary.clone(), position: self.position.clone(), parameters: PhantomData }
    }
}

impl<P> fmt::Debug for JobInfo<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JobInfo").field(&self.summary).finish()
    }
}

impl<P> JobInfo<P> {
    pub(super) fn of(job: &JobRecord) -> Self {
        JobInfo { summary: JobSummary::of(job), position: job.position(), parameters: PhantomData }
    }

    /// Returns the job's ID.
    pub fn id(&self) -> &str {
        &self.summary.id
    }

    /// Returns the job's phase.
    pub fn phase(&self) -> JobPhase {
        self.summary.phase
    }

    /// Returns the parameters.
    ///
    /// # Errors
    /// Fails if they don't match `P`, for example because another release of your program submitted the job.
    pub fn parameters(&self) -> Result<P, serde_json::Error>
    where
        P: DeserializeOwned,
    {
        serde_json::from_str(self.summary.parameters.as_deref().unwrap_or_default())
    }

    /// Returns the number of the current or next attempt, or of the last one if the job has finished.
    pub fn attempt(&self) -> u32 {
        self.summary.attempt
    }

    /// Returns the priority.
    pub fn priority(&self) -> i8 {
        self.summary.priority
    }

    /// Returns when a queued job is due, or when any other job entered its phase.
    pub fn since(&self) -> SystemTime {
        UNIX_EPOCH + self.position.time.0.since(Time::default())
    }

    /// Returns the message of the last error. A permanent error is returned as JSON.
    pub fn last_error(&self) -> Option<&str> {
        self.summary.error.as_deref()
    }

    /// Returns the last progress that the function reported.
    pub fn progress(&self) -> Option<Progress> {
        self.summary.progress
    }
}

/// A queue's settings and counts. See [`JobQueue::stats`](super::JobQueue::stats).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStats {
    /// The jobs that are due, and are waiting for a place.
    pub waiting: u64,
    /// The jobs that are waiting for their start time or their next retry.
    pub delayed: u64,
    /// The running jobs.
    pub running: u64,
    /// The jobs that ran out of retries, and are still kept.
    pub failed: u64,
    /// The jobs that returned a permanent error, and are still kept.
    pub rejected: u64,
    /// How long the oldest of the waiting jobs has been due.
    pub oldest_age: Option<Duration>,
    /// The concurrency limit in effect.
    pub concurrency: u32,
    /// True if the queue is paused.
    pub is_paused: bool,
}

impl QueueStats {
    pub(super) fn of(status: &QueueStatus, now: Time) -> Self {
        let QueueStatus { waiting, delayed, running, failed, rejected, concurrency, paused, .. } = *status;
        let oldest_age = status.waiting_since.map(|since| now.since(since));
        QueueStats { waiting, delayed, running, failed, rejected, oldest_age, concurrency, is_paused: paused }
    }
}
