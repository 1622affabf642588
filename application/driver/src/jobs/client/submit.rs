//! Submits jobs, and finds them again.

use super::{JobClient, stopped_error};
use crate::jobs::local_queue::{Batch, Batches, Inbox, LocalQueue, QueueCheck, Subscription};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, WriteOptions};
use steersman_application::jobs::{Admission, JobEnd, NewJob, queue_object, requests, submit};
use steersman_domain::jobs::{JobOptions, QUEUE, QueueId, QueueRead};
use steersman_domain::ports::Scope;
use steersman_domain::selector::Selector;
use steersman_domain::{Backoff, Job, Key, Kind, Map, Str};
use tokio::sync::{mpsc, oneshot};

/// How long a submission keeps trying while the store is unavailable. This covers a leader election or a database failover.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// How long a check of the queue's object stays valid. Checking for each job would cost more than storing the job.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// An accepted job.
#[derive(Debug)]
pub struct Submission {
    /// The job's outcome.
    pub subscription: Subscription,
    /// True if a job with this idempotency key existed already.
    pub is_duplicate: bool,
}

impl JobClient {
    /// Returns the sequence number of a new job: the time in microseconds, but never the same number twice.
    pub fn next_sequence(&self) -> i64 {
        let now = self.0.ports.clock.now().micros();
        self.0.last_sequence.fetch_max(now - 1, Ordering::Relaxed);
        self.0.last_sequence.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Adds jobs to a queue, either all of them or none. A job whose ID exists already is left out, so a request with an
    /// unknown outcome is retried safely.
    ///
    /// # Errors
    /// Fails if the API rejects the queue, or if the store stays unavailable. After [`ApiError::Late`], the jobs may exist.
    pub async fn submit(
        &self,
        api: &dyn Client,
        queue: &QueueId,
        options: &JobOptions,
        jobs: Arc<[NewJob]>,
    ) -> Result<Vec<Submission>, ApiError> {
        self.start_listening();
        let clock = &self.0.ports.clock;
        let queue = self.local(queue);
        let subscriptions = Vec::from_iter(jobs.iter().map(|job| queue.subscribe(&job.id)));
        let mut deadline = None;
        let mut delay = RETRY.first;
        let mut may_exist = false;
        loop {
            let started = clock.monotonic();
            let error = match self.try_submit(api, &queue, options, &jobs, deadline.is_some()).await {
                Ok(admissions) => return Ok(accept(subscriptions, admissions, may_exist)),
                Err(error @ (ApiError::Unavailable(_) | ApiError::Late(_))) => error,
                Err(error) => return Err(error),
            };
            may_exist |= matches!(error, ApiError::Late(_));
            if self.is_stopped() || clock.monotonic() + delay > *deadline.get_or_insert(started + SUBMIT_TIMEOUT) {
                let first = jobs.first().map(|job| job.id.as_str()).unwrap_or_default();
                let unknown = || ApiError::Late(format!("job {first} may or may not have been accepted: {error}"));
                return Err(if may_exist { unknown() } else { error });
            }
            clock.sleep(delay).await;
            delay = RETRY.after(delay);
        }
    }

    async fn try_submit(
        &self,
        api: &dyn Client,
        queue: &Arc<LocalQueue>,
        options: &JobOptions,
        jobs: &Arc<[NewJob]>,
        is_retry: bool,
    ) -> Result<Vec<Outcome>, ApiError> {
        if self.is_stopped() {
            return Err(stopped_error());
        }
        let check = self.check_queue(api, queue).await?;
        if check.has_new_requests
            && let [job] = &jobs[..]
            && job.is_keyed
            && let Some(request) = new_request(api, &queue.id, &job.id).await?
        {
            return Ok(vec![Outcome::Requested(requests::end(&request))]);
        }
        // A retry goes alone, in case the error came from another job in the same transaction.
        let admissions = match is_retry || self.0.ports.store.is_in_memory() {
            true => self.store_jobs(queue, options, jobs.iter()).await?,
            false => self.store_with_others(queue, options, jobs).await?,
        };
        Ok(admissions.into_iter().map(Outcome::Stored).collect())
    }

    async fn store_jobs<'a>(
        &self,
        queue: &LocalQueue,
        options: &JobOptions,
        jobs: impl Iterator<Item = &'a NewJob>,
    ) -> Result<Vec<Admission>, ApiError> {
        let jobs = Vec::from_iter(jobs);
        let read = QueueRead { ids: jobs.iter().map(|job| job.id.clone()).collect(), ..QueueRead::default() };
        Ok(self.decide(queue, &read, |view| submit(view, options, jobs.iter().copied())).await?)
    }

    /// Stores jobs in one transaction with whatever else is waiting.
    async fn store_with_others(
        &self,
        queue: &Arc<LocalQueue>,
        options: &JobOptions,
        jobs: &Arc<[NewJob]>,
    ) -> Result<Vec<Admission>, ApiError> {
        // A key may be locked by another program's open transaction, and a large batch is slow. Neither may hold up a
        // runner, which has a lease to renew.
        let is_quick = matches!(&jobs[..], [job] if !job.is_keyed);
        let runner = if is_quick { queue.runner.lock().clone() } else { None };
        let (reply, response) = oneshot::channel();
        let mut batch = Some(Batch { jobs: jobs.clone(), options: *options, reply });
        if let Some(runner) = runner {
            batch = batch.and_then(|batch| runner.send(batch).err()).map(|unsent| unsent.0);
        }
        if let Some(batch) = batch {
            self.submitter(queue).send(batch).map_err(|_| stopped_error())?;
        }
        response.await.unwrap_or_else(|_| Err(ApiError::Late("the host stopped before the store responded".into())))
    }

    fn submitter<'a>(&self, queue: &'a Arc<LocalQueue>) -> &'a mpsc::UnboundedSender<Batch> {
        queue.submitter.get_or_init(|| {
            let (sender, inbox) = mpsc::unbounded_channel();
            self.spawn("job-submitter", Box::pin(self.clone().store_batches(Arc::downgrade(queue), inbox)));
            sender
        })
    }

    async fn store_batches(self, queue: Weak<LocalQueue>, mut inbox: Inbox) {
        let mut batches = Batches::default();
        while let Some(first) = inbox.recv().await
            && let Some(queue) = queue.upgrade()
        {
            let options = first.options;
            batches.push(first);
            batches.fill(&mut inbox);
            let jobs = Vec::from_iter(batches.jobs());
            let result = self.store_jobs(&queue, &options, jobs.into_iter()).await;
            batches.reply(result);
        }
    }

    /// Makes sure that the queue has its object, which also checks the namespace.
    pub(super) async fn check_queue(&self, api: &dyn Client, queue: &LocalQueue) -> Result<QueueCheck, ApiError> {
        let at = self.0.ports.clock.monotonic();
        match &mut *queue.check.lock() {
            Some(check) if at < check.at + CHECK_INTERVAL => return Ok(*check),
            // Other submitters rely on the last result while this one checks again.
            Some(check) => check.at = at,
            None => {}
        }
        let checked = Box::pin(check_objects(api, &queue.id)).await;
        let check = checked.map(|has_new_requests| QueueCheck { at, has_new_requests });
        *queue.check.lock() = check.as_ref().ok().copied();
        check
    }

    /// Subscribes to an existing job. Returns `None` if there is no such job.
    ///
    /// # Errors
    /// Fails if the store is unavailable.
    pub async fn follow(&self, api: &dyn Client, queue: &QueueId, id: &Str) -> Result<Option<Subscription>, ApiError> {
        self.start_listening();
        let subscription = self.local(queue).subscribe(id);
        // The Job comes first. If it is submitted in between, the job is then found in the store.
        let request = new_request(api, queue, id).await?;
        match (self.get(queue, id).await?, request) {
            (Some(job), _) => subscription.accept(true, JobEnd::of(&job)),
            (None, Some(request)) => subscription.accept(false, requests::end(&request)),
            (None, None) => return Ok(None),
        }
        Ok(Some(subscription))
    }
}

/// The outcome of a submission.
enum Outcome {
    Stored(Admission),
    /// A Job object with the same idempotency key is still on its way to the queue. If it has finished, this is how.
    Requested(Option<JobEnd>),
}

/// `may_exist` says that an earlier attempt may have stored the jobs, in which case they are not duplicates.
fn accept(subscriptions: Vec<Subscription>, outcomes: Vec<Outcome>, may_exist: bool) -> Vec<Submission> {
    let accept_one = |(subscription, outcome): (Subscription, Outcome)| {
        let is_duplicate = !may_exist && !matches!(outcome, Outcome::Stored(Admission::New));
        match outcome {
            Outcome::Stored(Admission::New) => subscription.accept(true, None),
            Outcome::Stored(Admission::Duplicate(end)) => subscription.accept(true, end),
            Outcome::Requested(end) => subscription.accept(false, end),
        }
        Submission { subscription, is_duplicate }
    };
    subscriptions.into_iter().zip(outcomes).map(accept_one).collect()
}

/// Returns the Job object for a job, if it has not been added to the queue yet.
pub(super) async fn new_request(api: &dyn Client, queue: &QueueId, id: &str) -> Result<Option<Arc<Job>>, ApiError> {
    match api.get(&Key::new(Kind::Job, &queue.namespace, id)).await {
        Ok(stored) => {
            let is_ours = |job: &&Arc<Job>| requests::is_new(job) && requests::queue_of(job).as_ref() == Some(queue);
            Ok(stored.typed::<Job>().filter(is_ours).cloned())
        }
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates the queue's object if it is missing. Returns whether some Job objects have not been added to the queue yet.
async fn check_objects(api: &dyn Client, queue: &QueueId) -> Result<bool, ApiError> {
    let key = queue_object::key(queue);
    match api.get(&key).await {
        Ok(stored) if stored.object.meta().is_deleting() => {
            return Err(ApiError::Conflict { key, message: "the queue is being deleted: try again later".into() });
        }
        Ok(_) => {}
        Err(ApiError::NotFound(_)) => create_queue_object(api, queue).await?,
        Err(error) => return Err(error),
    }
    let labels = Selector::from_map(&Map::from_iter([(QUEUE, queue.name.clone())]));
    let jobs = Selection { scope: Scope::namespaced(Kind::Job, &queue.namespace), labels, ..Selection::default() };
    Ok(api.list(&jobs).await?.items.iter().filter_map(|stored| stored.typed::<Job>()).any(|job| requests::is_new(job)))
}

/// Creates a queue's object, and the definitions that it needs, unless they exist.
pub(in crate::jobs) async fn create_queue_object(api: &dyn Client, queue: &QueueId) -> Result<(), ApiError> {
    let options = WriteOptions { field_manager: "job-queues".into(), ..WriteOptions::default() };
    for object in queue_object::definitions().into_iter().chain([queue_object::object(queue)]) {
        match api.create(object, &options).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
