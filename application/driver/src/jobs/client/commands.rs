//! Reads jobs and queues, and carries out the commands of users and operators.

use super::JobClient;
use super::submit::new_request;
use crate::jobs::Subscription;
use std::cmp::Reverse;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, WriteOptions};
use steersman_application::jobs::queue_object::{MAX_LISTED_JOBS, QueueStatus};
use steersman_application::jobs::{JobCommand, JobPhase, QueueCommand, requests};
use steersman_domain::jobs::{JobOptions, JobRecord, JobState, Listing, Position, QueueId, QueueRead, QueueState};
use steersman_domain::{Job, Object, Str};

/// How many jobs one transaction of a command changes. A retry rewrites their parameters, so this keeps it to a few MiB.
const MAX_JOBS_PER_COMMAND: usize = 100;

impl JobClient {
    /// Returns a job, without its parameters.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn get(&self, queue: &QueueId, id: &Str) -> Result<Option<JobRecord>, ApiError> {
        let read = QueueRead { ids: possible_ids(std::slice::from_ref(id)), ..QueueRead::default() };
        Ok(self.view(&self.local(queue), &read).await?.jobs.pop())
    }

    /// Returns the logs of a job's runs. Those that did not run in this process are marked as unavailable.
    pub fn logs_of(&self, queue: &QueueId, job: &JobRecord) -> String {
        self.logs().of(&queue.namespace, job)
    }

    /// Returns a page of the jobs in a phase, with their parameters. See [`Listing`] for the order.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn list(
        &self,
        queue: &QueueId,
        phase: JobPhase,
        after: Option<Position>,
        limit: usize,
    ) -> Result<Vec<JobRecord>, ApiError> {
        let mut jobs = Vec::new();
        for state in JobState::ALL.into_iter().filter(|state| JobPhase::of(*state) == phase) {
            let listing = Listing { state, after: after.clone(), limit, with_parameters: true };
            jobs.extend(self.0.ports.store.list(queue, &listing).await?);
        }
        if phase == JobPhase::Failed {
            jobs.sort_by_cached_key(|job| Reverse(job.position()));
            jobs.truncate(limit);
        }
        Ok(jobs)
    }

    /// Applies a command to jobs. Returns the IDs of those that it applied to.
    ///
    /// # Errors
    /// Fails if the store is unavailable. The command may then have been applied to some of the jobs.
    pub async fn command(&self, queue: &QueueId, command: JobCommand, ids: &[Str]) -> Result<Vec<Str>, ApiError> {
        let queue = self.local(queue);
        let mut applied = Vec::new();
        for ids in possible_ids(ids).chunks(MAX_JOBS_PER_COMMAND) {
            applied.extend(self.decide(&queue, &command.read(ids), |view| command.decide(view, ids)).await?);
        }
        Ok(applied)
    }

    /// Cancels a job, even if it is still a Job object on its way to the queue.
    ///
    /// # Errors
    /// Fails if the store is unavailable, or if that Job changes at the same moment.
    pub async fn cancel(&self, api: &dyn Client, job: &Subscription) -> Result<(), ApiError> {
        if !job.is_stored()
            && let Some(request) = new_request(api, job.queue(), job.id()).await?
        {
            let mut request = Job::clone(&request);
            request.metadata.annotations.insert(requests::CANCELLED, "true".into());
            api.update(Object::Job(Arc::new(request)), Part::Main, &WriteOptions::default()).await?;
        }
        self.command(job.queue(), JobCommand::Cancel, std::slice::from_ref(job.id())).await.map(drop)
    }

    /// Applies a command to the jobs that have failed so far, and returns their number.
    ///
    /// # Errors
    /// Same as [`Self::command`].
    pub async fn command_failed(&self, queue: &QueueId, command: JobCommand) -> Result<u64, ApiError> {
        let mut count = 0;
        // A permanent error says that a retry cannot help.
        let rejected = (command != JobCommand::Retry).then_some(JobState::Rejected);
        for state in std::iter::once(JobState::Failed).chain(rejected) {
            // A retried job may fail again at once. It is then newer than the cursor, so this still ends.
            let mut listing = Listing { state, after: None, limit: MAX_JOBS_PER_COMMAND, with_parameters: false };
            loop {
                let page = self.0.ports.store.list(queue, &listing).await?;
                let Some(last) = page.last() else { break };
                listing.after = Some(last.position());
                let ids = Vec::from_iter(page.into_iter().map(|job| job.id));
                count += self.command(queue, command, &ids).await?.len() as u64;
            }
        }
        Ok(count)
    }

    /// Applies a command to a queue. `options` are used if the queue is new.
    ///
    /// # Errors
    /// Fails if the API rejects the queue, or if the store is unavailable.
    pub async fn configure(
        &self,
        api: &dyn Client,
        queue: &QueueId,
        options: &JobOptions,
        command: QueueCommand,
    ) -> Result<(), ApiError> {
        if command == QueueCommand::SetConcurrency(Some(0)) {
            return Err(ApiError::BadRequest(
                "the concurrency limit must be at least 1: pause the queue instead".into(),
            ));
        }
        let queue = self.local(queue);
        self.check_queue(api, &queue).await?;
        Ok(self.decide(&queue, &QueueRead::default(), |view| (command.decide(view, options), ())).await?)
    }

    /// Returns a queue's current status. `options` are shown if the queue is new.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn status(&self, queue: &QueueId, options: &JobOptions) -> Result<QueueStatus, ApiError> {
        let store = &self.0.ports.store;
        let state = self.view(&self.local(queue), &QueueRead::default()).await?.state;
        let newest = |state| Listing { state, after: None, limit: MAX_LISTED_JOBS, with_parameters: false };
        let running = store.list(queue, &newest(JobState::Running)).await?;
        let failed = store.list(queue, &newest(JobState::Failed)).await?;
        let state = state.unwrap_or_else(|| QueueState::new(*options));
        Ok(QueueStatus::new(&state, &store.counts(queue).await?, &running, &failed))
    }
}

/// Leaves out the IDs that no job can have. They come from users, and PostgreSQL rejects text that contains NUL.
fn possible_ids(ids: &[Str]) -> Vec<Str> {
    ids.iter().filter(|id| !id.contains('\0')).cloned().collect()
}
