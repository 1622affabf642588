//! A host: keeps a runner going for each queue whose job type the program has registered, and shuts them down.

use super::client::JobClient;
use super::runner::{HostPhase, HostPorts, HostState, Runner};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::jobs::{JobOptions, JobState, QueueId, QueueRead};
use steersman_domain::ports::SpawnHandle;
use tokio::sync::watch;

/// The registered job types, by name.
pub type JobTypes = BTreeMap<Str, JobOptions>;

/// How often the store is asked for its queues. Notices normally announce a new queue much sooner.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping host tries to record its last outcomes. After that, other hosts wait for its leases to expire.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_millis(1200);

/// How often a host that is emptying its queues checks whether it is done.
const EMPTY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The queues that have a runner, and the runners' tasks.
#[derive(Default)]
struct Runners {
    active: watch::Sender<BTreeSet<QueueId>>,
    tasks: Mutex<BTreeMap<QueueId, SpawnHandle>>,
}

/// Runs jobs. Dropping it is like a crash: its functions stop, and its leases stay until they expire.
#[derive(Debug)]
pub struct JobHost {
    control: HostControl,
    _discovery: SpawnHandle,
}

/// Shuts a host down. Unlike the [`JobHost`] itself, it does not keep the host running.
#[derive(Clone)]
pub struct HostControl {
    client: JobClient,
    state: Arc<HostState>,
    types: watch::Receiver<JobTypes>,
    runners: Arc<Runners>,
}

impl std::fmt::Debug for HostControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostControl").field("state", &self.state).finish_non_exhaustive()
    }
}

impl JobHost {
    /// Starts a host. It does nothing until a job type is registered.
    pub fn start(client: &JobClient, ports: HostPorts, types: watch::Receiver<JobTypes>) -> Self {
        let state = Arc::new(HostState::new(ports));
        let control = HostControl { client: client.clone(), state, types, runners: Arc::default() };
        let task = client.ports().spawner.spawn("job-host", Box::pin(control.clone().discover()));
        JobHost { control, _discovery: task }
    }

    /// Returns the handle that shuts this host down.
    pub fn control(&self) -> HostControl {
        self.control.clone()
    }
}

impl HostControl {
    async fn within(&self, limit: Duration, work: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = work => {}
            () = self.client.ports().clock.sleep(limit) => {}
        }
    }

    /// Stops taking jobs, and waits up to `deadline` for the running ones. The rest are put back in their queues.
    pub async fn drain(&self, deadline: Duration) {
        self.state.phase.send_replace(HostPhase::Draining);
        self.within(deadline, self.idle()).await;
        self.stop(Duration::ZERO).await;
    }

    /// Keeps running jobs until the queues are empty or `deadline` has passed, and warns about the jobs that are left.
    /// This is the shutdown for a store that disappears with the process.
    pub async fn empty_queues(&self, deadline: Duration) {
        let clock = &self.client.ports().clock;
        let end = clock.monotonic().saturating_add(deadline);
        let emptied = async {
            let mut activity = self.client.activity();
            loop {
                self.idle().await;
                activity.mark_unchanged();
                // A job can submit to a queue that has just been checked.
                if !self.has_work(end.saturating_sub(clock.monotonic())).await
                    && !activity.has_changed().unwrap_or(false)
                {
                    return;
                }
                clock.sleep(EMPTY_POLL_INTERVAL).await;
            }
        };
        self.within(deadline, emptied).await;
        self.stop(Duration::ZERO).await;
        let store = &self.client.ports().store;
        for queue in store.queues().await.unwrap_or_default() {
            let counts = store.counts(&queue).await.unwrap_or_default();
            let jobs = counts.of(JobState::Queued) + counts.of(JobState::Running);
            if jobs > 0 {
                tracing::warn!(%queue, jobs, "unfinished jobs are lost, because they were only kept in memory");
            }
        }
    }

    /// Returns whether this host could still run a job within the time that is left.
    async fn has_work(&self, time_left: Duration) -> bool {
        let types = self.types.borrow().clone();
        for queue in self.client.local_queues().iter().filter(|queue| types.contains_key(&queue.id.name)) {
            let Ok(view) = self.client.view(queue, &QueueRead { due: 1, ..QueueRead::default() }).await else {
                continue;
            };
            let state = view.state.unwrap_or_default();
            let has_jobs = !view.due.is_empty() || view.next_due.is_some_and(|due| due.since(view.now) < time_left);
            if has_jobs && !state.is_paused || !state.leases.is_empty() {
                return true;
            }
        }
        false
    }

    async fn idle(&self) {
        drop(self.state.held.subscribe().wait_for(|held| *held == 0).await);
    }

    /// Sends the stop signal to all running jobs, drops them after `grace`, and records their outcomes.
    pub async fn stop(&self, grace: Duration) {
        self.state.phase.send_replace(HostPhase::Stopping { grace });
        self.within(grace, self.idle()).await;
        let mut active = self.runners.active.subscribe();
        self.within(FINAL_WRITE_TIMEOUT, async { drop(active.wait_for(BTreeSet::is_empty).await) }).await;
        self.runners.abort();
    }
}

impl Runners {
    fn abort(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        drop(tasks);
        self.active.send_replace(BTreeSet::new());
    }
}

impl Drop for JobHost {
    fn drop(&mut self) {
        self.control.state.phase.send_replace(HostPhase::Stopping { grace: Duration::ZERO });
        self.control.runners.abort();
    }
}

impl HostControl {
    /// Starts a runner for each queue that appears.
    async fn discover(mut self) {
        if self.types.wait_for(|types| !types.is_empty()).await.is_err() {
            return;
        }
        let clock = self.client.ports().clock.clone();
        let mut activity = self.client.activity();
        loop {
            self.types.mark_unchanged();
            let queues = self.state.ports.store.queues().await;
            queues.iter().flatten().for_each(|queue| self.start_runner(queue));
            let mut timer = clock.sleep(if queues.is_ok() { DISCOVERY_INTERVAL } else { DISCOVERY_INTERVAL / 10 });
            let mut seen = BTreeMap::new();
            loop {
                self.start_runners_for_changes(&mut seen);
                tokio::select! {
                    biased;
                    Ok(()) = self.types.changed() => break,
                    () = &mut timer => break,
                    _ = activity.changed() => {}
                }
            }
        }
    }

    /// Starts runners for the queues that have changed since `seen` was updated.
    fn start_runners_for_changes(&self, seen: &mut BTreeMap<QueueId, u64>) {
        for queue in self.client.local_queues() {
            if self.runners.active.borrow().contains(&queue.id) {
                continue;
            }
            let changes = *queue.changes.borrow();
            if seen.insert(queue.id.clone(), changes).unwrap_or(0) != changes {
                self.start_runner(&queue.id);
            }
        }
    }

    fn start_runner(&self, queue: &QueueId) {
        let Some(options) = self.types.borrow().get(&queue.name).copied() else { return };
        let mut tasks = self.runners.tasks.lock();
        let is_stopping = matches!(*self.state.phase.borrow(), HostPhase::Stopping { .. });
        if is_stopping || !self.runners.active.send_if_modified(|active| active.insert(queue.clone())) {
            return;
        }
        let runner = Runner::new(self.client.clone(), self.client.local(queue), options, self.state.clone());
        let active = self.runners.active.clone();
        let id = queue.clone();
        let task = async move {
            runner.run().await;
            active.send_modify(|active| _ = active.remove(&id));
        };
        let active = self.runners.active.borrow().clone();
        tasks.retain(|queue, _| active.contains(queue));
        tasks.insert(queue.clone(), self.client.ports().spawner.spawn("job-runner", Box::pin(task)));
    }
}
