//! Inspects a queue, and changes it while it runs.

use super::{JobInfo, JobPhase, JobQueue, QueueStats};
use steersman_application::client::ApiError;
use steersman_application::jobs::{JobCommand, QueueCommand};
use steersman_domain::jobs::Position;

impl<P, R, E> JobQueue<P, R, E> {
    /// Returns up to `limit` of the jobs in a phase. Queued jobs come by priority and then in the order in which they are
    /// due, and all others newest first. Use [`list_after`](Self::list_after) for the next page.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn list(&self, phase: JobPhase, limit: usize) -> Result<Vec<JobInfo<P>>, ApiError> {
        self.page(phase, None, limit).await
    }

    /// Continues a [list](Self::list) after its last job.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn list_after(&self, last: &JobInfo<P>, limit: usize) -> Result<Vec<JobInfo<P>>, ApiError> {
        self.page(last.phase(), Some(last.position.clone()), limit).await
    }

    async fn page(&self, phase: JobPhase, after: Option<Position>, limit: usize) -> Result<Vec<JobInfo<P>>, ApiError> {
        Ok(self.cluster.job_client()?.list(&self.id, phase, after, limit).await?.iter().map(JobInfo::of).collect())
    }

    /// Returns the queue's settings and counts. On PostgreSQL, this takes time in proportion to the number of jobs.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn stats(&self) -> Result<QueueStats, ApiError> {
        let status = self.cluster.job_client()?.status(&self.id, self.job_type.options()).await?;
        Ok(QueueStats::of(&status, self.cluster.clock().now()))
    }

    async fn command(&self, command: JobCommand, id: &str) -> Result<bool, ApiError> {
        Ok(!self.cluster.job_client()?.command(&self.id, command, &[id.into()]).await?.is_empty())
    }

    /// Queues a failed or cancelled job again, under the same ID and with all of its attempts. Returns `false` if there is
    /// no such job. Existing handles keep the old outcome, so use [`get`](Self::get) to wait for the new one.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn retry(&self, id: &str) -> Result<bool, ApiError> {
        self.command(JobCommand::Retry, id).await
    }

    /// Deletes a job in any phase, and frees its idempotency key. A running function is stopped as if it were cancelled.
    /// Returns whether the job existed.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn delete(&self, id: &str) -> Result<bool, ApiError> {
        self.command(JobCommand::Delete, id).await
    }

    /// [Retries](Self::retry) all jobs that ran out of retries, and returns their number. It leaves out jobs that returned
    /// a permanent error.
    ///
    /// # Errors
    /// Fails if the store is unavailable. Some of the jobs may have been retried by then.
    pub async fn retry_failed(&self) -> Result<u64, ApiError> {
        self.cluster.job_client()?.command_failed(&self.id, JobCommand::Retry).await
    }

    /// Deletes all failed jobs, including those that returned a permanent error, and returns their number.
    ///
    /// # Errors
    /// Fails if the store is unavailable. Some of the jobs may have been deleted by then.
    pub async fn delete_failed(&self) -> Result<u64, ApiError> {
        self.cluster.job_client()?.command_failed(&self.id, JobCommand::DeleteFailed).await
    }

    async fn configure(&self, command: QueueCommand) -> Result<(), ApiError> {
        self.cluster.job_client()?.configure(&*self.cluster.client(), &self.id, self.job_type.options(), command).await
    }

    /// Stops starting jobs on all hosts, until [`resume`](Self::resume) is called. Running jobs continue, and you can still
    /// submit jobs. With a durable store, the pause outlasts restarts.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn pause(&self) -> Result<(), ApiError> {
        self.configure(QueueCommand::Pause).await
    }

    /// Ends a [pause](Self::pause).
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn resume(&self) -> Result<(), ApiError> {
        self.configure(QueueCommand::Resume).await
    }

    /// Overrides the job type's concurrency limit on all hosts. The override outlasts restarts and deploys, until you pass
    /// `None`. If more jobs are running than the new limit allows, they finish first.
    ///
    /// # Errors
    /// Fails if the limit is zero, or if the store is unavailable.
    pub async fn set_concurrency(&self, limit: Option<u32>) -> Result<(), ApiError> {
        self.configure(QueueCommand::SetConcurrency(limit)).await
    }
}
