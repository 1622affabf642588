//! The port that stores job queues. An adapter only reads and writes records: it knows nothing about retries, limits or
//! leases. `testing::jobs` has the conformance suite.

use super::job::{JobRecord, JobState, Position};
use super::queue::{QueueId, QueueState};
use crate::ports::StoreError;
use crate::{Object, Str, Time};

/// The jobs that a decision needs to see.
#[derive(Clone, Debug, Default)]
pub struct QueueRead {
    /// Selects these jobs, if they exist.
    pub ids: Vec<Str>,
    /// Asks for the parameters of the jobs in `ids`.
    pub with_parameters: bool,
    /// Selects all running jobs.
    pub running: bool,
    /// Selects this many of the queued jobs that are due, with their parameters.
    pub due: usize,
}

/// A consistent view of part of a queue.
#[derive(Clone, Debug, Default)]
pub struct QueueView {
    /// The current time. A database uses its own clock, so that all hosts agree on which jobs are due.
    pub now: Time,
    /// The queue's state. It is missing until a decision writes it, even if the queue has jobs.
    pub state: Option<QueueState>,
    /// The jobs that `ids` and `running` select, in any order. A job may appear twice.
    pub jobs: Vec<JobRecord>,
    /// The first jobs that are due, in the order of their positions.
    pub due: Vec<JobRecord>,
    /// When the next job that is not due yet becomes due. It is only set if the read asks for due jobs.
    pub next_due: Option<Time>,
}

/// The changes that a decision makes. Each job appears in at most one list.
#[derive(Clone, Debug, Default)]
pub struct QueueChanges {
    /// The queue's new state. If it is set, the changes apply only if the state has not been written since the read. A
    /// decision that changes existing jobs must therefore set it, even to the same value.
    pub state: Option<QueueState>,
    /// New jobs. The changes apply only if none of them exists.
    pub insert: Vec<JobRecord>,
    /// Changed jobs. Their parameters stay as they are.
    pub update: Vec<JobRecord>,
    /// Finished jobs that start over, with their parameters. They are stored even if they have just been trimmed.
    pub replace: Vec<JobRecord>,
    /// The IDs of jobs to delete.
    pub delete: Vec<Str>,
}

impl QueueChanges {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.state.is_none() && self.insert.is_empty()
    }

    /// Returns the jobs that these changes finish.
    pub fn finished(&self) -> impl Iterator<Item = &JobRecord> {
        self.insert.iter().chain(&self.update).filter(|job| job.state.is_final())
    }
}

/// A decision about a queue. It is called again with a newer view if another writer got in first.
pub type Decide<'a> = dyn FnMut(QueueView) -> QueueChanges + Send + 'a;

/// A page of the jobs in one state. Queued jobs are listed in the order in which they run, and all others newest first.
#[derive(Clone, Debug)]
pub struct Listing {
    /// The state.
    pub state: JobState,
    /// The position of the last job on the previous page.
    pub after: Option<Position>,
    /// The most jobs to return.
    pub limit: usize,
    /// Asks for the jobs' parameters.
    pub with_parameters: bool,
}

/// The size of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    /// The number of jobs in each state, in the order of [`JobState::ALL`].
    pub by_state: [u64; JobState::ALL.len()],
    /// The number of queued jobs that are due.
    pub due: u64,
    /// When the job that has waited longest became due.
    pub oldest_due: Option<Time>,
}

impl QueueCounts {
    /// Returns the number of jobs in a state.
    pub fn of(&self, state: JobState) -> u64 {
        self.by_state[state as usize]
    }
}

/// Which of the finished jobs in one state to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The state.
    pub state: JobState,
    /// Jobs that finished before this time are deleted.
    pub before: Time,
    /// Of the jobs without an idempotency key, only this many of the newest are kept.
    pub keep_last: u32,
    /// Jobs that finished at or after this time are kept even if they exceed `keep_last`.
    pub surplus_before: Time,
}

/// Says that a queue has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The queue.
    pub queue: QueueId,
    /// The jobs that finished or were deleted.
    pub ended: Vec<Str>,
}

/// The changes that other writers make. An adapter may report its own changes too.
#[async_trait::async_trait]
pub trait JobNotices: Send {
    /// Waits for at least one notice. After an error, the stream has ended and notices may have been missed.
    async fn next(&mut self) -> Result<Vec<Notice>, StoreError>;
}

/// Stores job queues.
#[async_trait::async_trait]
pub trait JobStore: Send + Sync + 'static {
    /// Reads part of a queue, and applies what `decide` returns, completely or not at all. The changes are durable when
    /// this returns. After [`StoreError::Late`], or if the future is dropped, they may or may not have been applied.
    async fn update(&self, queue: &QueueId, read: &QueueRead, decide: &mut Decide<'_>) -> Result<(), StoreError>;

    /// Returns a page of jobs.
    async fn list(&self, queue: &QueueId, listing: &Listing) -> Result<Vec<JobRecord>, StoreError>;

    /// Counts a queue's jobs. This takes time in proportion to their number.
    async fn counts(&self, queue: &QueueId) -> Result<QueueCounts, StoreError>;

    /// Returns the queues that have a state or queued jobs, in order.
    async fn queues(&self) -> Result<Vec<QueueId>, StoreError>;

    /// Deletes expired jobs.
    async fn trim(&self, queue: &QueueId, expiry: &Expiry) -> Result<(), StoreError>;

    /// Deletes a queue and all of its jobs.
    async fn remove(&self, queue: &QueueId) -> Result<(), StoreError>;

    /// Starts listening for changes.
    async fn notices(&self) -> Result<Box<dyn JobNotices>, StoreError>;

    /// Returns a consistent copy of all queues as [`StoredRecord`](super::StoredRecord) objects, for a backup. It is empty
    /// if the jobs are objects in the cluster's store already.
    async fn export(&self) -> Result<Vec<Object>, StoreError>;

    /// Returns true if the jobs exist only in this process, so that there are no other writers and nothing outlives it.
    fn is_in_memory(&self) -> bool;
}
