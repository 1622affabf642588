//! One submitted job.

use super::{JobError, JobPhase};
use crate::{Handle, Query};
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::jobs::{JobEnd, end, phase};
use steersman_domain::jobs::{ATTEMPT, CANCELLED, number};
use steersman_domain::{JOB_NAME, Job, Pod, Str};
use steersman_driver::jobs::{Ending, Subscription};

/// A submitted job. Use it to wait for the result, check progress or cancel the job.
///
/// Dropping the handle does not affect the job. The handle remembers the outcome, so you can still read it after the
/// finished job has been cleaned up.
pub struct JobHandle<R = (), E = String> {
    cluster: Handle,
    namespace: Str,
    subscription: Arc<Subscription>,
    is_duplicate: bool,
    types: PhantomData<fn() -> Result<R, E>>,
}

impl<R, E> Clone for JobHandle<R, E> {
    fn clone(&self) -> Self {
        JobHandle {
            cluster: self.cluster.clone(),
            namespace: self.namespace.clone(),
            subscription: self.subscription.clone(),
            ..*self
        }
    }
}

impl<R, E> fmt::Debug for JobHandle<R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobHandle").field("namespace", &self.namespace).field("id", &self.id()).finish_non_exhaustive()
    }
}

fn decode<T: DeserializeOwned, E>(json: &str) -> Result<T, JobError<E>> {
    serde_json::from_str(json).map_err(|error| JobError::Unreadable(error.to_string()))
}

impl<R, E> JobHandle<R, E> {
    pub(super) fn new(cluster: Handle, namespace: Str, subscription: Subscription, is_duplicate: bool) -> Self {
        JobHandle { cluster, namespace, subscription: Arc::new(subscription), is_duplicate, types: PhantomData }
    }

    /// Returns the job's ID, which is the name of its Job. Save it to find the job again with
    /// [`JobQueue::get`](super::JobQueue::get).
    pub fn id(&self) -> &str {
        self.subscription.name()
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
            Ending::Finished(end) => end,
            Ending::Deleted => return Err(JobError::Deleted),
            Ending::Stopped => return Err(JobError::Stopped),
        };
        Err(match end {
            JobEnd::Succeeded(Some(json)) => return decode(&json),
            JobEnd::Succeeded(None) => JobError::Unreadable(
                "the leader did not record the result: upgrade every server before using typed jobs".into(),
            ),
            JobEnd::Rejected(json) => JobError::Permanent(decode(&json)?),
            JobEnd::TimedOut { attempts } => JobError::TimedOut { attempts },
            JobEnd::Failed { attempts, message } => JobError::Failed { attempts, message: message.into() },
            JobEnd::Cancelled => JobError::Cancelled,
        })
    }

    /// Returns the job's progress.
    ///
    /// # Errors
    /// Fails if the API is unavailable, or if the job was deleted before it finished.
    pub async fn phase(&self) -> Result<JobPhase, ApiError> {
        match self.subscription.ending() {
            Some(Ending::Finished(end)) => Ok(end.phase()),
            _ => Ok(phase(&*self.cluster.get::<Job>(&self.namespace, self.id()).await?)),
        }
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
        match self.cluster.edit(&self.namespace, self.id(), mark_cancelled).await {
            Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the logs of all runs so far, oldest first. Logs are kept in memory, so a run from another host or from
    /// before a restart appears as one line that says its log is unavailable.
    ///
    /// # Errors
    /// Fails if the job has been cleaned up, or if the API is unavailable.
    pub async fn logs(&self) -> Result<String, ApiError> {
        self.cluster.get::<Job>(&self.namespace, self.id()).await?;
        let query = Query::namespace(&self.namespace).label(&format!("{JOB_NAME}={}", self.id()));
        let mut pods = self.cluster.list::<Pod>(&query).await?;
        pods.retain(|pod| pod.status.container_statuses.iter().any(|status| status.state.waiting.is_none()));
        pods.sort_by_key(|pod| (number(&pod.metadata, ATTEMPT), pod.metadata.creation_timestamp));
        let mut logs = String::new();
        for pod in pods {
            let name = &pod.metadata.name;
            match self.cluster.logs(&self.namespace, name).await {
                Ok(log) => logs += &log,
                Err(error) => {
                    tracing::debug!(%error, pod = %name, "failed to read a job's log");
                    logs += &format!("(the log of pod {name} on node {} is unavailable)\n", pod.spec.node_name);
                }
            }
        }
        Ok(logs)
    }
}

/// Marks a Job as cancelled, unless it has already ended.
fn mark_cancelled(job: &mut Job) {
    if end(job).is_none() {
        job.metadata.annotations.insert(CANCELLED, "true".into());
    }
}
