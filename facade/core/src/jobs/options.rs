//! The options of a single job.

use super::SubmitError;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_application::jobs::{NewJob, Start, keyed_id, unique_id};
use steersman_domain::Time;

/// The most jobs that one call submits.
pub const MAX_BATCH_JOBS: usize = 10_000;

/// The most bytes of parameters, as JSON, that one call submits.
pub const MAX_BATCH_BYTES: usize = 8 << 20;

/// When and how urgently one job runs. Pass it to [`JobQueue::submit_with`](super::JobQueue::submit_with).
///
/// ```
/// use std::time::Duration;
/// use steersman::jobs::SubmitOptions;
///
/// let reminder = SubmitOptions::new().delay(Duration::from_secs(3600)).key("cart-7").priority(-1);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubmitOptions {
    key: Option<String>,
    start: Start,
    priority: i8,
}

impl Default for SubmitOptions {
    fn default() -> Self {
        SubmitOptions::new()
    }
}

impl SubmitOptions {
    /// Returns the defaults: no idempotency key, no delay, and priority 0.
    pub const fn new() -> Self {
        SubmitOptions { key: None, start: Start::After(Duration::ZERO), priority: 0 }
    }

    /// Sets an idempotency key, as in [`JobQueue::submit_once`](super::JobQueue::submit_once).
    #[must_use]
    pub fn key(self, key: impl Into<String>) -> Self {
        SubmitOptions { key: Some(key.into()), ..self }
    }

    /// Starts the job no earlier than `delay` from now. It holds no place while it waits. This replaces [`at`](Self::at).
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        SubmitOptions { start: Start::After(delay), ..self }
    }

    /// Starts the job no earlier than `time`. This replaces [`delay`](Self::delay).
    #[must_use]
    pub fn at(self, time: SystemTime) -> Self {
        let time = Time::default().after(time.duration_since(UNIX_EPOCH).unwrap_or_default());
        SubmitOptions { start: Start::At(time), ..self }
    }

    /// Sets the priority. Of the jobs that are due, those with the highest priority start first. Running jobs are never
    /// interrupted for it.
    #[must_use]
    pub fn priority(self, priority: i8) -> Self {
        SubmitOptions { priority, ..self }
    }

    pub(super) fn job(&self, job_type: &str, parameters: String, sequence: i64, random: u64) -> NewJob {
        let id = match &self.key {
            Some(key) => keyed_id(job_type, key),
            None => unique_id(job_type, sequence, random),
        };
        let SubmitOptions { start, priority, .. } = *self;
        NewJob { id, is_keyed: self.key.is_some(), parameters: parameters.into(), priority, start, sequence }
    }
}

/// Converts the parameters of a batch to JSON. It stops at the first job that exceeds a limit.
pub(super) fn encode_batch<P>(parameters: impl IntoIterator<Item = P>) -> Result<Vec<String>, SubmitError>
where
    P: serde::Serialize + serde::de::DeserializeOwned,
{
    let mut bytes = 0;
    let mut encoded = Vec::new();
    for parameters in parameters {
        let json = super::encode(parameters)?;
        bytes += json.len();
        if bytes > MAX_BATCH_BYTES || encoded.len() == MAX_BATCH_JOBS {
            return Err(SubmitError::BatchTooLarge);
        }
        encoded.push(json);
    }
    Ok(encoded)
}
