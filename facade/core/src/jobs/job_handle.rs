//! One submitted job.

use super::{JobError, JobPhase, Progress};
use crate::Handle;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::jobs::JobEnd;
use steersman_domain::jobs::{JobRecord, StoredRecord};
use steersman_driver::jobs::{Ending, Subscription};

/// A submitted job. Use it to wait for the result, check progress or cancel the job.
///
/// Dropping the handle does not affect the job. The handle remembers the outcome, so you can still read it after the
/// finished job has been cleaned up.
pub struct JobHandle<R = (), E = String> {
    cluster: Handle,
    subscription: Arc<Subscription>,
    is_duplicate: bool,
    types: PhantomData<fn() -> Result<R, E>>,
}

impl<R, E> Clone for JobHandle<R, E> {
    fn clone(&self) -> Self {
        JobHandle { cluster: self.cluster.clone(), subscription: self.subscription.clone(), ..*self }
    }
}

impl<R, E> fmt::Debug for JobHandle<R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobHandle")
            .field("queue", self.subscription.queue())
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}

fn decode<T: DeserializeOwned, E>(json: &str) -> Result<T, JobError<E>> {
    serde_json::from_str(json).map_err(|error| JobError::Unreadable(error.to_string()))
}

impl<R, E> JobHandle<R, E> {
    pub(super) fn new(cluster: Handle, subscription: Subscription, is_duplicate: bool) -> Self {
        JobHandle { cluster, subscription: Arc::new(subscription), is_duplicate, types: PhantomData }
    }

    /// Returns the job's ID. Save it to find the job again with
    /// [`JobQueue::get`](super::JobQueue::get).
    pub fn id(&self) -> &str {
        self.subscription.id()
    }

    /// Returns whether [`JobQueue::submit_once`](super::JobQueue::submit_once) found an existing job instead of creating one.
    pub fn is_duplicate(&self) -> bool {
        self.is_duplicate
    }

    /// Waits for the job to finish, including any retries, and returns its result. This method is cancel safe, and you
    /// can call it more than once.
    ///
    /// # Errors
    /// Fails if the job fails or is cancelled, or if the cluster stops first.
    pub async fn result(&self) -> Result<R, JobError<E>>
    where
        R: DeserializeOwned,
        E: DeserializeOwned,
    {
        let end = match self.subscription.wait().await {
            Ending::Finished(end) => end.clone(),
            Ending::Deleted => return Err(JobError::Deleted),
            Ending::Stopped => return Err(JobError::Stopped),
        };
        Err(match end {
            JobEnd::Succeeded(json) => return decode(&json),
            JobEnd::Rejected(json) => JobError::Permanent(decode(&json)?),
            JobEnd::TimedOut { attempts } => JobError::TimedOut { attempts },
            JobEnd::Failed { attempts, message } => JobError::Failed { attempts, message: message.into() },
            JobEnd::Cancelled => JobError::Cancelled,
        })
    }

    /// Reads the job. Returns `None` while a schedule's job is still on its way to the queue.
    async fn record(&self) -> Result<Option<JobRecord>, ApiError> {
        let subscription = &self.subscription;
        let was_stored = subscription.is_stored();
        match self.cluster.job_client()?.get(subscription.queue(), subscription.id()).await? {
            None if was_stored => Err(ApiError::NotFound(StoredRecord::job_key(subscription.queue(), self.id()))),
            job => Ok(job),
        }
    }

    /// Returns the job's phase.
    ///
    /// # Errors
    /// Fails if the API is unavailable, or if the job was deleted before it finished.
    pub async fn phase(&self) -> Result<JobPhase, ApiError> {
        match self.subscription.ending() {
            Some(Ending::Finished(end)) => Ok(end.phase()),
            _ => Ok(self.record().await?.map_or(JobPhase::Queued, |job| JobPhase::of(job.state))),
        }
    }

    /// Returns the last value that the job passed to [`report_progress`](super::JobContext::report_progress), on whichever
    /// host it runs. It is up to about two seconds old, and starts over with each run.
    ///
    /// # Errors
    /// Fails if the API is unavailable, or if the job has been deleted.
    pub async fn progress(&self) -> Result<Option<Progress>, ApiError> {
        Ok(self.record().await?.and_then(|job| job.details.progress))
    }

    /// Cancels the job. A queued job never starts. A running function gets the stop signal, and its future is dropped one
    /// second later.
    ///
    /// This returns as soon as the request is stored. Await [`result`](Self::result) to wait until the function has
    /// stopped. If the job finishes first, it keeps its result.
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn cancel(&self) -> Result<(), ApiError> {
        // After that, the name may belong to a new job with the same idempotency key.
        if matches!(self.subscription.ending(), Some(Ending::Finished(_) | Ending::Deleted)) {
            return Ok(());
        }
        let subscription = &self.subscription;
        self.cluster.job_client()?.cancel(&*self.cluster.client(), subscription).await
    }

    /// Returns the logs of all runs so far, oldest first. Logs are kept in memory, so a run from another host or from
    /// before a restart appears as one line that says its log is unavailable.
    ///
    /// # Errors
    /// Fails if the job has been cleaned up, or if the API is unavailable.
    pub async fn logs(&self) -> Result<String, ApiError> {
        let client = self.cluster.job_client()?;
        Ok(self.record().await?.map(|job| client.logs_of(self.subscription.queue(), &job)).unwrap_or_default())
    }
}
