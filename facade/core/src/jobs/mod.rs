//! Typed background jobs and long-lived workers.
//!
//! Define a [`JobType`], register its function with [`Registry::register_job`](crate::functions::Registry::register_job),
//! and submit jobs through [`Handle::jobs`](crate::Handle::jobs).
//!
//! ```
//! use steersman::jobs::JobType;
//!
//! const COUNT_WORDS: JobType<String, usize> = JobType::new("count-words").retries(5).concurrency(4);
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! let cluster = steersman::Cluster::builder().start().await?;
//! cluster.functions().register_job(COUNT_WORDS, async |_job, text| Ok(text.split_whitespace().count()))?;
//!
//! let job = cluster.jobs(COUNT_WORDS).submit("to be or not to be".into()).await?;
//! assert_eq!(job.result().await?, 6);
//! cluster.shutdown(std::time::Duration::from_secs(30)).await;
//! # Ok(()) }
//! ```
//!
//! Each queue is a JobQueue object, each schedule is a CronJob, and each set of [`Workers`] is a Deployment, so they all show up in
//! `kubectl` and in [`Handle::diagnose`](crate::Handle::diagnose).
//!
//! # Delivery guarantee
//!
//! Jobs run **at least once**. When `submit` returns, the job is in the cluster's store, and it stays there until it
//! succeeds, fails permanently or is cancelled. Once its result is recorded, it never runs again. If the host crashes or
//! is partitioned after the function has started and before its result is recorded, the job runs again without using up
//! an attempt, so make its effects idempotent with [`JobContext::id`]. Jobs only survive a restart if the store does:
//! the default store is in memory. See [`Storage`](crate::Storage).

mod cron;
mod error;
mod job_handle;
mod job_info;
mod manage;
mod options;
#[cfg(feature = "postgres")]
mod producer;
mod queue;
mod workers;

use crate::Handle;
use crate::handle::typed_with_defaults;
pub use cron::Cron;
pub use error::{JobError, SubmitError};
pub use job_handle::JobHandle;
pub use job_info::{JobInfo, QueueStats};
pub use options::{MAX_BATCH_BYTES, MAX_BATCH_JOBS, SubmitOptions};
#[cfg(feature = "postgres")]
pub use producer::{Produced, Producer};
pub use queue::JobQueue;
use serde::Serialize;
use serde::de::DeserializeOwned;
use steersman_application::client::ApiError;
pub use steersman_application::jobs::JobPhase;
pub use steersman_domain::jobs::{MAX_PAYLOAD_BYTES, Progress};
use steersman_domain::{Resource, Str};
pub use steersman_functions::{Failure, JobContext, JobType, WorkerType};
pub use workers::Workers;

/// The namespace of jobs and workers, unless the caller picks another.
const DEFAULT_NAMESPACE: &str = "default";

impl Handle {
    /// Returns the queue for one type of job, in the `default` namespace. See [`jobs`](crate::jobs) for an example.
    pub fn jobs<P, R, E>(&self, job_type: JobType<P, R, E>) -> JobQueue<P, R, E> {
        JobQueue::new(self.clone(), job_type, DEFAULT_NAMESPACE)
    }

    /// Returns the workers of one type, in the `default` namespace. See [`Workers`] for an example.
    pub fn workers<P>(&self, worker_type: WorkerType<P>) -> Workers<P> {
        Workers::new(self.clone(), worker_type, DEFAULT_NAMESPACE.into())
    }
}

fn namespace_or_default(namespace: &str) -> Str {
    if namespace.is_empty() { DEFAULT_NAMESPACE.into() } else { namespace.into() }
}

/// Converts parameters to JSON. They are parsed again, because some values, such as NaN, serialize to JSON that the
/// function could not read. The caller should hear about that now, not after several failed attempts.
fn encode<P: Serialize + DeserializeOwned>(parameters: P) -> Result<String, SubmitError> {
    let json = serde_json::to_string(&parameters).map_err(SubmitError::Json)?;
    if json.len() > MAX_PAYLOAD_BYTES {
        return Err(SubmitError::TooLarge { bytes: json.len() });
    }
    serde_json::from_str::<P>(&json).map_err(SubmitError::Json)?;
    Ok(json)
}

/// Creates an object, or calls `update` with the existing one and the new one. An existing object that fails `is_ours`
/// belongs to someone else, and is left alone.
async fn create_or_update<T: Resource>(
    handle: &Handle,
    object: T,
    is_ours: impl Fn(&T) -> bool,
    update: impl Fn(&mut T, &T),
) -> Result<(), ApiError> {
    let object = typed_with_defaults(object)?;
    let key = match handle.create(object.clone()).await {
        Err(ApiError::AlreadyExists(key)) => key,
        created => return created.map(drop),
    };
    let update_ours = |existing: &mut T| {
        if is_ours(existing) {
            update(existing, &object);
        }
    };
    let stored = handle.edit(&key.namespace, &key.name, update_ours).await?;
    if stored.meta().is_deleting() {
        return Err(ApiError::Conflict { key, message: "it is being deleted: try again later".into() });
    }
    if is_ours(&stored) { Ok(()) } else { Err(ApiError::AlreadyExists(key)) }
}

/// Deletes an object if it exists and passes `is_ours`. Returns whether it did.
async fn delete_ours<T: Resource>(
    handle: &Handle,
    namespace: &str,
    name: &str,
    is_ours: impl Fn(&T) -> bool,
) -> Result<bool, ApiError> {
    if !handle.find::<T>(namespace, name).await?.is_some_and(|object| is_ours(&object)) {
        return Ok(false);
    }
    match handle.delete::<T>(namespace, name).await {
        Err(ApiError::NotFound(_)) => Ok(false),
        deleted => deleted.and(Ok(true)),
    }
}
