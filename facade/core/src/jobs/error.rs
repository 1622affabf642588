//! The errors of submitting a job, and of running it.

use super::options::{MAX_BATCH_BYTES, MAX_BATCH_JOBS};
use steersman_application::client::ApiError;
use steersman_domain::jobs::MAX_PAYLOAD_BYTES;

/// Why a job, a schedule or a set of workers was not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The parameters exceed [`MAX_PAYLOAD_BYTES`].
    #[error(
        "the parameters are {bytes} bytes of JSON, but the limit is {MAX_PAYLOAD_BYTES}: store the data elsewhere, and \
            pass a reference to it"
    )]
    TooLarge {
        /// The size of the parameters as JSON.
        bytes: usize,
    },
    /// A batch exceeds [`MAX_BATCH_JOBS`] or [`MAX_BATCH_BYTES`]. None of its jobs were submitted.
    #[error("a batch is limited to {MAX_BATCH_JOBS} jobs and {MAX_BATCH_BYTES} bytes of parameters: split it up")]
    BatchTooLarge,
    /// A [`Producer`](super::Producer) could not find the table of jobs.
    #[cfg(feature = "postgres")]
    #[error(
        "the table steersman_job does not exist: start a cluster with this database as its `store` first, or pass the \
            cluster's schema to `Producer::in_schema`"
    )]
    NoTable,
    /// A [`Producer`](super::Producer)'s statement failed.
    #[cfg(feature = "postgres")]
    #[error("inserting the job failed: {0}")]
    Database(#[source] sqlx::Error),
    /// The parameters cannot be converted to JSON and back, for example because they contain NaN.
    #[error("the parameters cannot be converted to JSON and back: {0}")]
    Json(#[source] serde_json::Error),
    /// The cluster keeps only its pods and nodes in PostgreSQL, so it would lose the job on the next restart.
    #[error(
        "the `repositories` setting saves only pods and nodes, so a restart would lose this job: pass the PostgreSQL \
            URL as `store` instead"
    )]
    NotDurable,
    /// The API rejected the request, or is unavailable. After [`ApiError::Late`], the job may have been accepted anyway.
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Why a job did not return a result. `E` is the job type's permanent error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError<E = String> {
    /// The function returned [`Failure::permanent`](super::Failure::permanent).
    #[error("the job failed permanently: {0:?}")]
    Permanent(E),
    /// The job ran out of retries, or returned a result that cannot be stored.
    #[error("the job failed on attempt {attempts}: {message}")]
    Failed {
        /// The number of attempts.
        attempts: u32,
        /// The error or panic message of the last attempt.
        message: String,
    },
    /// The job ran out of retries, and its last attempt exceeded the timeout.
    #[error("the job timed out on attempt {attempts}")]
    TimedOut {
        /// The number of attempts.
        attempts: u32,
    },
    /// The job was cancelled.
    #[error("the job was cancelled")]
    Cancelled,
    /// The job was deleted before this host saw its outcome.
    #[error("the job was deleted before its outcome was known")]
    Deleted,
    /// This host's cluster stopped first. The job itself is not affected: if the store is durable, it runs on another host
    /// or after a restart. Use [`JobQueue::get`](super::JobQueue::get) to find it again.
    #[error("the cluster stopped before the job finished")]
    Stopped,
    /// The job finished, but its result or error does not match the Rust type, which has probably changed since.
    #[error("the job finished, but its outcome cannot be read: {0}")]
    Unreadable(String),
}
