//! Submits and schedules the jobs of one type.

use super::options::encode_batch;
use super::{Cron, JobHandle, JobType, SubmitError, SubmitOptions, create_or_update, delete_ours, encode};
use crate::Handle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use steersman_application::client::ApiError;
use steersman_application::jobs::cron_job;
use steersman_domain::jobs::{QueueId, queue};
use steersman_domain::{CronJob, ObjectMeta};

/// The jobs of one type in one namespace. Get it from [`Handle::jobs`]. It is cheap to clone, so you can keep it in your
/// service's state.
///
/// Jobs with the same priority start in the order in which they became due. A job waits until some host has registered its function, so one
/// host can submit jobs that only other hosts run.
pub struct JobQueue<P, R = (), E = String> {
    pub(super) cluster: Handle,
    pub(super) job_type: JobType<P, R, E>,
    pub(super) id: QueueId,
}

impl<P, R, E> Clone for JobQueue<P, R, E> {
    fn clone(&self) -> Self {
        JobQueue::new(self.cluster.clone(), self.job_type, &self.id.namespace)
    }
}

impl<P, R, E> fmt::Debug for JobQueue<P, R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobQueue").field("job_type", &self.job_type).field("namespace", &self.id.namespace).finish()
    }
}

impl<P, R, E> JobQueue<P, R, E> {
    pub(super) fn new(cluster: Handle, job_type: JobType<P, R, E>, namespace: &str) -> Self {
        JobQueue { cluster, job_type, id: QueueId::new(namespace, job_type.name()) }
    }

    /// Returns the queue for the same job type in another namespace, which must exist. Each namespace has its own
    /// concurrency limit and idempotency keys.
    #[must_use]
    pub fn in_namespace(self, namespace: &str) -> Self {
        JobQueue::new(self.cluster, self.job_type, &super::namespace_or_default(namespace))
    }

    fn is_ours(&self, metadata: &ObjectMeta) -> bool {
        queue(metadata).is_some_and(|name| name == self.job_type.name())
    }

    /// Finds a job by its [ID](JobHandle::id), for example after a restart. Returns `None` if there is no such job of this
    /// type, or if it has been cleaned up.
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn get(&self, id: &str) -> Result<Option<JobHandle<R, E>>, ApiError> {
        let subscription = self.cluster.job_client()?.follow(&*self.cluster.client(), &self.id, &id.into()).await?;
        Ok(subscription.map(|subscription| JobHandle::new(self.cluster.clone(), subscription, false)))
    }

    fn schedule_name(&self, name: &str) -> String {
        format!("{}-{name}", self.job_type.name())
    }

    /// Removes a schedule, together with its unfinished job, even if that is running. Returns whether the
    /// schedule existed.
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn unschedule(&self, name: &str) -> Result<bool, ApiError> {
        let name = self.schedule_name(name);
        delete_ours(&self.cluster, &self.id.namespace, &name, |cron: &CronJob| self.is_ours(&cron.metadata)).await
    }
}

impl<P: Serialize + DeserializeOwned, R, E> JobQueue<P, R, E> {
    /// Submits a job, and returns once it is stored. If the API is unavailable, for example during a failover, this
    /// retries for 15 seconds without creating duplicates.
    ///
    /// # Errors
    /// Fails if the parameters are too large, or if the API rejects the job or stays unavailable.
    pub async fn submit(&self, parameters: P) -> Result<JobHandle<R, E>, SubmitError> {
        self.submit_with(parameters, &SubmitOptions::new()).await
    }

    /// Submits a job, unless this queue already has one with the same idempotency key. In that case, it returns the
    /// existing job, even if that job has failed or has different parameters.
    ///
    /// A key can be any string. It stays in use until its job has finished and [`JobType::keep_for`] has passed.
    ///
    /// # Errors
    /// Same as [`submit`](Self::submit). It is always safe to retry.
    pub async fn submit_once(&self, key: &str, parameters: P) -> Result<JobHandle<R, E>, SubmitError> {
        self.submit_with(parameters, &SubmitOptions::new().key(key)).await
    }

    /// Submits a job with an idempotency key, a delay or a priority.
    ///
    /// # Errors
    /// Same as [`submit`](Self::submit).
    pub async fn submit_with(&self, parameters: P, options: &SubmitOptions) -> Result<JobHandle<R, E>, SubmitError> {
        let mut handles = self.submit_json(vec![encode(parameters)?], options).await?;
        Ok(handles.pop().expect("each job gets a handle"))
    }

    /// Submits several jobs in one transaction, so either all of them are accepted or none is. This is much faster than
    /// submitting them one after another.
    ///
    /// # Errors
    /// Same as [`submit`](Self::submit). It also fails if the batch exceeds [`MAX_BATCH_JOBS`](super::MAX_BATCH_JOBS) or
    /// [`MAX_BATCH_BYTES`](super::MAX_BATCH_BYTES).
    pub async fn submit_all(
        &self,
        parameters: impl IntoIterator<Item = P>,
    ) -> Result<Vec<JobHandle<R, E>>, SubmitError> {
        self.submit_json(encode_batch(parameters)?, &SubmitOptions::new()).await
    }

    async fn submit_json(
        &self,
        all: Vec<String>,
        options: &SubmitOptions,
    ) -> Result<Vec<JobHandle<R, E>>, SubmitError> {
        if self.cluster.loses_jobs() {
            return Err(SubmitError::NotDurable);
        }
        let client = self.cluster.job_client()?;
        let job =
            |json| options.job(self.job_type.name(), json, client.next_sequence(), client.ports().entropy.random());
        let jobs = all.into_iter().map(job).collect();
        let accepted = client.submit(&*self.cluster.client(), &self.id, self.job_type.options(), jobs).await?;
        Ok(accepted
            .into_iter()
            .map(|job| JobHandle::new(self.cluster.clone(), job.subscription, job.is_duplicate))
            .collect())
    }

    /// Submits a job on a schedule, or updates the schedule with this name. It is safe to call on every start of every
    /// host: each scheduled time creates one job in the whole cluster.
    ///
    /// Runs of one schedule never overlap. If scheduled times pass while a job is still running or while no host is up,
    /// one job runs afterwards to catch up. A time that the clocks skip runs right after the change.
    ///
    /// The schedule is a CronJob named `TYPE-NAME`, which can have at most 52
    /// lowercase letters, digits and `-`.
    ///
    /// # Errors
    /// Fails if the name, the schedule or the time zone is invalid, or if an unrelated CronJob has the same name.
    pub async fn schedule(&self, name: &str, when: impl Into<Cron>, parameters: P) -> Result<(), SubmitError> {
        let when = when.into();
        let mut cron = cron_job(self.job_type.name(), &when.expression, &when.time_zone, &encode(parameters)?);
        cron.metadata.name = self.schedule_name(name).into();
        cron.metadata.namespace = self.id.namespace.clone();
        Ok(create_or_update(&self.cluster, cron, |cron| self.is_ours(&cron.metadata), update_schedule).await?)
    }
}

/// Copies the schedule and the job template. Other fields stay as they are, so a restart does not resume a schedule
/// that an operator has suspended.
fn update_schedule(existing: &mut CronJob, new: &CronJob) {
    existing.spec.schedule = new.spec.schedule.clone();
    existing.spec.time_zone = new.spec.time_zone.clone();
    existing.spec.job_template = new.spec.job_template.clone();
}
