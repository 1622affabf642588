//! One process's state for a queue: the callers that wait for results, and the tasks that subscribe to changes.

use super::meter::QueueMeter;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::jobs::{Admission, JobEnd, NewJob};
use steersman_domain::Str;
use steersman_domain::jobs::{JobOptions, JobRecord, QueueChanges, QueueId};
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// How the wait for a job ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The job finished.
    Finished(JobEnd),
    /// The job was deleted before its outcome was seen.
    Deleted,
    /// The cluster stopped first.
    Stopped,
}

/// Jobs on their way to the store. They are added together or not at all.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) jobs: Arc<[NewJob]>,
    /// Used if the queue does not exist yet.
    pub(super) options: JobOptions,
    pub(super) reply: oneshot::Sender<Result<Vec<Admission>, ApiError>>,
}

/// The most jobs from different submitters that share a transaction, and the most bytes of their parameters.
const MAX_COMBINED_JOBS: usize = 512;
const MAX_COMBINED_BYTES: usize = 2 << 20;

/// Receives batches. The channel has no limit of its own, because each sender waits for its reply.
pub(super) type Inbox = mpsc::UnboundedReceiver<Batch>;

/// The batches that share a transaction.
#[derive(Debug, Default)]
pub(super) struct Batches(Vec<Batch>);

impl Batches {
    /// Adds the batches that are waiting, up to the limits.
    pub(super) fn fill(&mut self, inbox: &mut Inbox) {
        let mut count = self.jobs().count();
        let mut bytes: usize = self.jobs().map(|job| job.parameters.len()).sum();
        while count < MAX_COMBINED_JOBS
            && bytes < MAX_COMBINED_BYTES
            && let Ok(batch) = inbox.try_recv()
        {
            count += batch.jobs.len();
            bytes += batch.jobs.iter().map(|job| job.parameters.len()).sum::<usize>();
            self.0.push(batch);
        }
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.0.push(batch);
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = &NewJob> + Clone {
        self.0.iter().flat_map(|batch| batch.jobs.iter())
    }

    /// Gives each submitter its part of the result, and empties the list.
    pub(super) fn reply(&mut self, result: Result<Vec<Admission>, ApiError>) {
        let mut result = result.map(Vec::into_iter);
        for batch in self.0.drain(..) {
            let part = result.as_mut().map(|admissions| admissions.take(batch.jobs.len()).collect());
            drop(batch.reply.send(part.map_err(|error| error.clone())));
        }
    }
}

/// The last check that a queue may be used.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueueCheck {
    /// When it was made, on the monotonic clock.
    pub(super) at: Duration,
    /// True if some Job objects had not been added to the queue yet.
    pub(super) has_new_requests: bool,
}

#[derive(Debug, Default)]
struct Slot {
    ending: OnceLock<Ending>,
    ended: Notify,
    /// True once the job has been accepted. Until then, the store may hold an earlier job with the same expired key.
    is_accepted: AtomicBool,
    /// True once the job is known to be in the store. Until then, not finding it does not mean that it was deleted.
    is_stored: AtomicBool,
    /// How many callers are waiting for the result right now.
    waiters: AtomicUsize,
}

impl Slot {
    /// Only the first ending counts, because a finished job is deleted later.
    fn settle(&self, ending: Ending) {
        if self.ending.set(ending).is_ok() {
            self.ended.notify_waiters();
        }
    }
}

/// The subscriptions that are not settled yet, by job ID and a number that tells them apart.
#[derive(Debug, Default)]
struct Subscribers {
    slots: BTreeMap<(Str, u64), Arc<Slot>>,
    next_number: u64,
    is_stopped: bool,
}

impl Subscribers {
    fn of<'a>(&'a self, id: &Str) -> impl Iterator<Item = (&'a (Str, u64), &'a Arc<Slot>)> + use<'a> {
        self.slots.range((id.clone(), 0)..=(id.clone(), u64::MAX))
    }

    fn settle(&mut self, id: &Str, ending: &Ending) {
        let all = self.slots.extract_if((id.clone(), 0)..=(id.clone(), u64::MAX), |_, _| true);
        all.for_each(|(_, slot)| slot.settle(ending.clone()));
    }
}

/// A queue, as one process sees it.
#[derive(Debug)]
pub(super) struct LocalQueue {
    pub(super) id: QueueId,
    /// Counts the changes that this process has made or heard of.
    pub(super) changes: watch::Sender<u64>,
    /// The inbox of a runner in this process, which stores new jobs as part of its turns.
    pub(super) runner: Mutex<Option<mpsc::UnboundedSender<Batch>>>,
    /// The inbox of the task that stores all other new jobs.
    pub(super) submitter: OnceLock<mpsc::UnboundedSender<Batch>>,
    pub(super) check: Mutex<Option<QueueCheck>>,
    pub(super) meter: QueueMeter,
    subscribers: Mutex<Subscribers>,
}

impl LocalQueue {
    pub(super) fn new(id: QueueId, is_stopped: bool) -> Self {
        LocalQueue {
            id,
            changes: watch::Sender::new(0),
            runner: Mutex::default(),
            submitter: OnceLock::new(),
            check: Mutex::default(),
            meter: QueueMeter::default(),
            subscribers: Mutex::new(Subscribers { is_stopped, ..Subscribers::default() }),
        }
    }

    /// Wakes the queue's runners, and returns the new number of changes.
    pub(super) fn wake(&self) -> u64 {
        let mut number = 0;
        self.changes.send_modify(|changes| {
            *changes += 1;
            number = *changes;
        });
        number
    }

    /// Starts collecting a job's ending. Call this before the job is stored, so that the ending cannot be missed.
    pub(super) fn subscribe(self: &Arc<Self>, id: &Str) -> Subscription {
        let slot = Arc::<Slot>::default();
        let mut subscribers = self.subscribers.lock();
        subscribers.next_number += 1;
        let key = (id.clone(), subscribers.next_number);
        if subscribers.is_stopped {
            slot.settle(Ending::Stopped);
        } else {
            subscribers.slots.insert(key.clone(), slot.clone());
        }
        Subscription { queue: self.clone(), key, slot }
    }

    /// Returns the endings that a decision causes. They are delivered once its changes are stored.
    pub(super) fn endings(changes: &QueueChanges) -> Vec<(Str, Ending)> {
        let finished = changes.finished().filter_map(|job| Some((job.id.clone(), Ending::Finished(JobEnd::of(job)?))));
        finished.chain(changes.delete.iter().map(|id| (id.clone(), Ending::Deleted))).collect()
    }

    pub(super) fn deliver(&self, endings: &[(Str, Ending)]) {
        let mut subscribers = self.subscribers.lock();
        for (id, ending) in endings {
            subscribers.settle(id, ending);
        }
    }

    /// Returns the jobs among `ids` that someone is subscribed to, or with `None` all such jobs.
    pub(super) fn subscribed(&self, ids: Option<&[Str]>) -> Vec<SubscribedJob> {
        let subscribers = self.subscribers.lock();
        let describe = |(key, slot): (&(Str, u64), &Arc<Slot>)| SubscribedJob {
            id: key.0.clone(),
            was_stored: slot.is_stored.load(Ordering::Acquire),
            slot: slot.clone(),
        };
        match ids {
            Some(ids) => ids.iter().flat_map(|id| subscribers.of(id)).map(describe).collect(),
            None => subscribers
                .slots
                .iter()
                .filter(|(_, slot)| slot.is_accepted.load(Ordering::Acquire))
                .map(describe)
                .collect(),
        }
    }

    /// Returns up to `limit` jobs whose results someone is waiting for right now.
    pub(super) fn awaited(&self, limit: usize) -> Vec<Str> {
        let subscribers = self.subscribers.lock();
        let awaited = subscribers.slots.iter().filter(|(_, slot)| slot.waiters.load(Ordering::Relaxed) > 0);
        awaited.map(|((id, _), _)| id.clone()).take(limit).collect()
    }

    /// Settles subscriptions from a read that selected their jobs.
    pub(super) fn settle_from(&self, subscribed: &[SubscribedJob], found: &[JobRecord]) {
        let found: BTreeMap<&Str, &JobRecord> = found.iter().map(|job| (&job.id, job)).collect();
        for SubscribedJob { id, was_stored, slot } in subscribed {
            match found.get(id).map(|job| JobEnd::of(job)) {
                Some(Some(end)) => slot.settle(Ending::Finished(end)),
                Some(None) => slot.is_stored.store(true, Ordering::Release),
                None if *was_stored => slot.settle(Ending::Deleted),
                None => {}
            }
        }
        let mut subscribers = self.subscribers.lock();
        for SubscribedJob { id, .. } in subscribed {
            let range = (id.clone(), 0)..=(id.clone(), u64::MAX);
            subscribers.slots.extract_if(range, |_, slot| slot.ending.get().is_some()).for_each(drop);
        }
    }

    /// Ends all waits, including later ones.
    pub(super) fn stop(&self) {
        let mut subscribers = self.subscribers.lock();
        subscribers.is_stopped = true;
        std::mem::take(&mut subscribers.slots).values().for_each(|slot| slot.settle(Ending::Stopped));
    }
}

/// A subscription, as it was before a read.
#[derive(Debug)]
pub(super) struct SubscribedJob {
    pub(super) id: Str,
    was_stored: bool,
    slot: Arc<Slot>,
}

/// The future outcome of one job. It keeps the outcome in memory, so a caller can submit any number of jobs and collect
/// the results later, even after the finished jobs have been deleted.
#[derive(Debug)]
pub struct Subscription {
    queue: Arc<LocalQueue>,
    key: (Str, u64),
    slot: Arc<Slot>,
}

/// Counts a caller as waiting until it is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Subscription {
    /// Returns the job's queue.
    pub fn queue(&self) -> &QueueId {
        &self.queue.id
    }

    /// Returns the job's ID.
    pub fn id(&self) -> &Str {
        &self.key.0
    }

    /// Returns whether the job is known to have reached the store.
    pub fn is_stored(&self) -> bool {
        self.slot.is_stored.load(Ordering::Acquire)
    }

    /// Records that the job exists, either in the store or as a Job object on its way there, and how it has ended.
    pub(super) fn accept(&self, is_stored: bool, end: Option<JobEnd>) {
        self.slot.is_stored.fetch_or(is_stored, Ordering::Release);
        self.slot.is_accepted.store(true, Ordering::Release);
        if let Some(end) = end {
            self.slot.settle(Ending::Finished(end));
            self.queue.subscribers.lock().slots.remove(&self.key);
        }
    }

    /// Returns the ending, if it is known already.
    pub fn ending(&self) -> Option<&Ending> {
        self.slot.ending.get()
    }

    /// Waits for the ending. This method is cancel safe, and can be called repeatedly.
    pub async fn wait(&self) -> &Ending {
        self.slot.waiters.fetch_add(1, Ordering::Relaxed);
        let _waiter = Waiter(&self.slot.waiters);
        loop {
            let ended = self.slot.ended.notified();
            if let Some(ending) = self.ending() {
                return ending;
            }
            ended.await;
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if self.ending().is_none() {
            self.queue.subscribers.lock().slots.remove(&self.key);
        }
    }
}
