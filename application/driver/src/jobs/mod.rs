//! The client side of typed background jobs: submits Jobs, and waits for their outcomes.
//!
//! Parameters and results are JSON text here. The facade adds the types.

mod outcomes;

use outcomes::Outcomes;
pub use outcomes::{Ending, Subscription};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, WriteOptions};
use steersman_application::jobs::unique_name;
use steersman_domain::ports::{Clock, Entropy, Spawner};
use steersman_domain::{Backoff, Job, Key, Object, Resource as _, Stored, Str};
use tokio::sync::watch;

/// How long a submission keeps trying while the API is unavailable. This covers a leader election or a database failover.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// What a [`JobClient`] needs.
#[derive(Clone)]
pub struct JobPorts {
    /// The API.
    pub client: Arc<dyn Client>,
    /// The clock for retries.
    pub clock: Arc<dyn Clock>,
    /// The source of job names.
    pub entropy: Arc<dyn Entropy>,
    /// Runs one watch for each namespace in use.
    pub spawner: Arc<dyn Spawner>,
    /// Becomes true when the cluster has stopped.
    pub is_stopped: watch::Receiver<bool>,
}

impl std::fmt::Debug for JobPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobPorts").finish_non_exhaustive()
    }
}

/// Returns the error for a request that needs a running cluster.
pub fn stopped_error() -> ApiError {
    ApiError::Unavailable("the cluster has stopped".into())
}

/// An accepted job.
#[derive(Debug)]
pub struct Submission {
    /// The job's outcome.
    pub subscription: Subscription,
    /// True if a Job with this name existed already.
    pub is_duplicate: bool,
}

/// Submits jobs, and delivers their outcomes.
#[derive(Debug)]
pub struct JobClient {
    ports: JobPorts,
    outcomes: Mutex<BTreeMap<Str, Arc<Outcomes>>>,
}

impl JobClient {
    /// Creates a client. It starts no tasks until it is used.
    pub fn new(ports: JobPorts) -> Self {
        JobClient { ports, outcomes: Mutex::default() }
    }

    /// Returns a name for a new job.
    pub fn new_name(&self, job_type: &str) -> Str {
        unique_name(job_type, self.ports.clock.now(), self.ports.entropy.random())
    }

    fn outcomes(&self, namespace: &Str) -> Arc<Outcomes> {
        let mut all = self.outcomes.lock();
        all.entry(namespace.clone()).or_insert_with(|| Outcomes::start(&self.ports, namespace)).clone()
    }

    /// Creates a Job, unless one with its name exists. Because of that rule, a request with an unknown outcome can be
    /// retried safely.
    ///
    /// # Errors
    /// Fails if the API rejects the Job or stays unavailable. After [`ApiError::Late`], the Job may exist.
    pub async fn submit(&self, job: Job, options: &WriteOptions) -> Result<Submission, ApiError> {
        let JobPorts { client, clock, is_stopped, .. } = &self.ports;
        let key = job.key();
        let job = Object::Job(Arc::new(job));
        let outcomes = self.outcomes(&key.namespace);
        let deadline = clock.monotonic() + SUBMIT_TIMEOUT;
        let mut delay = RETRY.first;
        let mut may_exist = false;
        loop {
            if *is_stopped.borrow() && !may_exist {
                return Err(stopped_error());
            }
            let attempt = async {
                let subscription = outcomes.subscribe(&key.name).await?;
                let (stored, is_duplicate) = match client.create(job.clone(), options).await {
                    Err(ApiError::AlreadyExists(_)) => (self.existing(&key).await?, !may_exist),
                    created => (created?, false),
                };
                subscription.attach(&stored);
                Ok(Submission { subscription, is_duplicate })
            };
            let error = match attempt.await {
                Err(error @ (ApiError::Unavailable(_) | ApiError::Late(_) | ApiError::Conflict { .. })) => error,
                result => return result,
            };
            may_exist |= matches!(error, ApiError::Late(_));
            if clock.monotonic() + delay > deadline {
                if may_exist {
                    let message = format!("job {} may or may not have been accepted: {error}", key.name);
                    return Err(ApiError::Late(message));
                }
                return Err(error);
            }
            clock.sleep(delay).await;
            delay = RETRY.after(delay);
        }
    }

    /// Returns the Job that has taken a name. If that Job is on its way out, the caller should try again.
    async fn existing(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        match self.ports.client.get(key).await {
            Ok(stored) if stored.object.meta().is_deleting() => Err(being_deleted(key)),
            Err(ApiError::NotFound(_)) => Err(being_deleted(key)),
            result => result,
        }
    }

    /// Subscribes to the outcome of an existing Job, and returns the Job too.
    ///
    /// # Errors
    /// Returns [`ApiError::NotFound`] if the Job does not exist.
    pub async fn follow(&self, key: &Key) -> Result<(Arc<Stored>, Subscription), ApiError> {
        let subscription = self.outcomes(&key.namespace).subscribe(&key.name).await?;
        let stored = self.ports.client.get(key).await?;
        subscription.attach(&stored);
        Ok((stored, subscription))
    }
}

/// Returns the error for a job whose key is still held by a job that is being deleted.
fn being_deleted(key: &Key) -> ApiError {
    ApiError::Conflict { key: key.clone(), message: "a job with this key is being deleted".into() }
}
