//! The one place through which a server reads and writes jobs, so that everyone in the process hears of a change at once.

mod commands;
mod listen;
mod submit;

use super::local_queue::LocalQueue;
use super::logs::RunLogs;
use super::meter;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use steersman_application::client::ApiError;
use steersman_domain::jobs::{JobStore, QueueChanges, QueueId, QueueRead, QueueView};
use steersman_domain::ports::{Clock, Entropy, Meter, Page, SpawnHandle, Spawner, StoreError, Task};
pub use submit::Submission;
pub(super) use submit::create_queue_object;
use tokio::sync::watch;

/// The dependencies of a [`JobClient`].
#[derive(Clone)]
pub struct JobPorts {
    /// The store of the jobs.
    pub store: Arc<dyn JobStore>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of IDs and jitter.
    pub entropy: Arc<dyn Entropy>,
    /// Runs the tasks that talk to the store, including the runners. It should not be the executor of the functions,
    /// because a function that blocks its threads would stop the leases from being renewed.
    pub spawner: Arc<dyn Spawner>,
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

struct Shared {
    ports: JobPorts,
    queues: Mutex<BTreeMap<QueueId, Arc<LocalQueue>>>,
    /// Marked whenever any queue changes.
    activity: watch::Sender<()>,
    logs: RunLogs,
    last_sequence: AtomicI64,
    is_listening: AtomicBool,
    is_stopped: AtomicBool,
    /// They hold clones of the client, so only [`JobClient::stop`] ends them.
    tasks: Mutex<Vec<SpawnHandle>>,
}

/// Submits jobs, delivers their outcomes and carries out commands. Clones share their state.
#[derive(Clone)]
pub struct JobClient(Arc<Shared>);

impl std::fmt::Debug for JobClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobClient").finish_non_exhaustive()
    }
}

/// The result of a decision whose changes are stored.
pub(super) struct Decided<T> {
    pub(super) value: T,
    /// The number that this change got among the queue's changes. `None` if nothing was written.
    pub(super) change: Option<u64>,
}

impl JobClient {
    /// Creates a client. It starts no tasks until it is used.
    pub fn new(ports: JobPorts) -> Self {
        JobClient(Arc::new(Shared {
            ports,
            queues: Mutex::default(),
            activity: watch::Sender::new(()),
            logs: RunLogs::default(),
            last_sequence: AtomicI64::new(0),
            is_listening: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            tasks: Mutex::default(),
        }))
    }

    /// Returns the client's ports.
    pub fn ports(&self) -> &JobPorts {
        &self.0.ports
    }

    /// Ends the client's tasks, and every wait for a result.
    pub fn stop(&self) {
        self.0.is_stopped.store(true, Ordering::SeqCst);
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        drop(tasks);
        self.local_queues().iter().for_each(|queue| queue.stop());
    }

    fn is_stopped(&self) -> bool {
        self.0.is_stopped.load(Ordering::SeqCst)
    }

    fn spawn(&self, name: &'static str, task: Task) {
        let mut tasks = self.0.tasks.lock();
        if !self.is_stopped() {
            tasks.push(self.0.ports.spawner.spawn(name, task));
        }
    }

    pub(super) fn local(&self, queue: &QueueId) -> Arc<LocalQueue> {
        let mut queues = self.0.queues.lock();
        if let Some(local) = queues.get(queue) {
            return local.clone();
        }
        let local = Arc::new(LocalQueue::new(queue.clone(), self.is_stopped()));
        queues.insert(queue.clone(), local.clone());
        local
    }

    pub(super) fn local_queues(&self) -> Vec<Arc<LocalQueue>> {
        self.0.queues.lock().values().cloned().collect()
    }

    /// Forgets a deleted queue, unless something in this process still uses it.
    pub(super) fn forget(&self, queue: &QueueId) {
        let mut queues = self.0.queues.lock();
        if queues.get(queue).is_some_and(|local| Arc::strong_count(local) == 1) {
            queues.remove(queue);
        }
    }

    pub(super) fn logs(&self) -> &RunLogs {
        &self.0.logs
    }

    /// Returns a receiver that is marked whenever any queue changes, here or on another host.
    pub(super) fn activity(&self) -> watch::Receiver<()> {
        self.start_listening();
        self.0.activity.subscribe()
    }

    fn announce(&self, queue: &LocalQueue) -> u64 {
        let change = queue.wake();
        self.0.activity.send_replace(());
        change
    }

    /// Runs a decision on the client's store.
    pub(super) async fn decide<T: Send>(
        &self,
        queue: &LocalQueue,
        read: &QueueRead,
        decide: impl FnMut(QueueView) -> (QueueChanges, T) + Send,
    ) -> Result<T, StoreError> {
        Ok(self.decide_on(&*self.0.ports.store, queue, read, decide).await?.value)
    }

    /// Runs a decision, and then tells the rest of this process what it changed.
    pub(super) async fn decide_on<T: Send>(
        &self,
        store: &dyn JobStore,
        queue: &LocalQueue,
        read: &QueueRead,
        mut decide: impl FnMut(QueueView) -> (QueueChanges, T) + Send,
    ) -> Result<Decided<T>, StoreError> {
        let mut last = None;
        let mut record = |view| {
            let (changes, value) = decide(view);
            last = Some((value, changes.is_empty(), LocalQueue::endings(&changes)));
            changes
        };
        store.update(&queue.id, read, &mut record).await?;
        let (value, is_empty, endings) = last.expect("a successful update has called the decision");
        if is_empty {
            return Ok(Decided { value, change: None });
        }
        queue.deliver(&endings);
        Ok(Decided { value, change: Some(self.announce(queue)) })
    }

    /// Reads part of a queue.
    pub(super) async fn view(&self, queue: &LocalQueue, read: &QueueRead) -> Result<QueueView, StoreError> {
        self.decide(queue, read, |view| (QueueChanges::default(), view)).await
    }
}

impl Meter for JobClient {
    fn read(&self, page: &mut dyn Page) {
        let queues = self.local_queues();
        meter::read(&Vec::from_iter(queues.iter().map(|queue| (&queue.id, &queue.meter))), page);
    }
}
