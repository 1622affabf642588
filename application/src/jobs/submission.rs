//! New jobs: their IDs, and deduplication.

use super::draft::Draft;
use super::state::JobEnd;
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use steersman_domain::jobs::{JobOptions, JobRecord, QueueChanges, QueueView};
use steersman_domain::{MicroTime, Str, Time};

/// The longest delay. A century is practically unlimited, and every database can store the resulting time.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Returns the ID of a new job. IDs sort by `sequence`, which keeps a database's index compact.
pub fn unique_id(job_type: &str, sequence: i64, random: u64) -> Str {
    format!("{job_type}-{:013x}{:010x}", sequence.max(0), random >> 24).into()
}

/// Returns the ID of the job with an idempotency key. Callers may take keys from their users, so the hash has to resist
/// collisions. The suffix is one character longer than that of [`unique_id`], so the two never clash.
pub fn keyed_id(job_type: &str, key: &str) -> Str {
    let hash = hex::encode(&Sha256::digest(key)[..12]);
    format!("{job_type}-{hash}").into()
}

/// When a new job may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// After a delay, which may be zero.
    After(Duration),
    /// At a time. If it has passed, the job joins the end of the queue like any other.
    At(Time),
}

impl Start {
    /// Returns the time at which the job is due.
    pub fn time(self, now: Time) -> Time {
        let delay = match self {
            Start::After(delay) => delay,
            Start::At(time) => time.since(now),
        };
        now.after(delay.min(MAX_DELAY))
    }
}

/// A job that is being submitted.
#[derive(Clone, Debug)]
pub struct NewJob {
    /// The ID. Submitting the same ID again is harmless, so a submission can be retried.
    pub id: Str,
    /// True if the ID comes from an idempotency key.
    pub is_keyed: bool,
    /// The parameters as JSON.
    pub parameters: Str,
    /// Jobs with a higher priority run first.
    pub priority: i8,
    /// When the job may start.
    pub start: Start,
    /// A number that grows with each job from the same submitter.
    pub sequence: i64,
}

impl NewJob {
    pub(super) fn record(&self, now: Time) -> JobRecord {
        JobRecord {
            id: self.id.clone(),
            parameters: Some(self.parameters.clone()),
            priority: self.priority,
            run_at: MicroTime(self.start.time(now)),
            sequence: self.sequence,
            submitted_at: MicroTime(now),
            changed_at: MicroTime(now),
            is_keyed: self.is_keyed,
            ..JobRecord::default()
        }
    }
}

/// The result of adding a job to its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The job was added.
    New,
    /// A job with this ID exists already. If it has finished, this is how.
    Duplicate(Option<JobEnd>),
}

/// Adds jobs to a queue. The view must have selected their IDs. `options` are used if the queue is new.
pub fn submit<'a>(
    view: QueueView,
    options: &JobOptions,
    jobs: impl IntoIterator<Item = &'a NewJob>,
) -> (QueueChanges, Vec<Admission>) {
    let mut draft = Draft::new(view, options);
    let admissions = jobs.into_iter().map(|job| admit(&mut draft, job)).collect();
    (draft.into_changes(), admissions)
}

pub(super) fn admit(draft: &mut Draft, job: &NewJob) -> Admission {
    if let Some(existing) = draft.get(&job.id) {
        // A job can outlive its key, because failed jobs are kept longer and cleanup only runs now and then.
        let key_expiry = existing.changed_at.0.after(draft.state.options.keep_for);
        let is_key_free = job.is_keyed && existing.state.is_final() && key_expiry <= draft.now;
        if !is_key_free {
            return Admission::Duplicate(JobEnd::of(existing));
        }
    }
    draft.put(job.record(draft.now));
    Admission::New
}
