//! One lifetime of a server. Its tasks, clock and disk operations end with it and pause together.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::{Clock, SpawnHandle, Spawner, Task};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner, VirtualClock};
use steersman_raft::{IoQueue, Work};

#[derive(Default)]
struct Tasks {
    killed: bool,
    paused: bool,
    /// Wakers of paused tasks.
    waiting: Vec<Waker>,
    spawned: u64,
    handles: BTreeMap<u64, SpawnHandle>,
}

/// Spawns tasks that end with the server, even if they are detached.
#[derive(Clone)]
pub(crate) struct TaskGroup {
    inner: TaskSpawner,
    tasks: Arc<Mutex<Tasks>>,
}

impl TaskGroup {
    pub(crate) fn new(inner: TaskSpawner) -> Self {
        TaskGroup { inner, tasks: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends all tasks, including those that are spawned later.
    pub(crate) fn kill(&self) {
        let handles = {
            let mut tasks = self.lock();
            tasks.killed = true;
            std::mem::take(&mut tasks.handles)
        };
        drop(handles);
    }

    /// Pauses all tasks, like a suspended machine; clocks continue.
    pub(crate) fn pause(&self) {
        self.lock().paused = true;
    }

    /// Resumes all tasks.
    pub(crate) fn resume(&self) {
        let waiting = {
            let mut tasks = self.lock();
            tasks.paused = false;
            std::mem::take(&mut tasks.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl Spawner for TaskGroup {
    fn spawn(&self, name: &'static str, mut task: Task) -> SpawnHandle {
        let id = {
            let mut tasks = self.lock();
            if tasks.killed {
                return SpawnHandle::new(|| {});
            }
            tasks.spawned += 1;
            tasks.spawned
        };
        let owner = self.clone();
        let ended = async move {
            poll_fn(|context| {
                {
                    let mut tasks = owner.lock();
                    if tasks.paused {
                        tasks.waiting.push(context.waker().clone());
                        return Poll::Pending;
                    }
                }
                task.as_mut().poll(context)
            })
            .await;
            let handle = owner.lock().handles.remove(&id);
            handle.into_iter().for_each(SpawnHandle::detach);
        };
        let handle = self.inner.spawn(name, Box::pin(ended));
        self.lock().handles.insert(id, handle);
        let owner = self.clone();
        SpawnHandle::new(move || {
            let handle = owner.lock().handles.remove(&id);
            drop(handle);
        })
    }
}

/// A clock with drift and a wrong wall-clock time, which may jump.
pub(crate) struct DriftingClock {
    pub(crate) clock: VirtualClock,
    /// Drift in thousandths.
    pub(crate) drift: i32,
    /// Offset of the wall clock in microseconds.
    pub(crate) offset: Arc<AtomicI64>,
}

impl DriftingClock {
    fn scaled(duration: Duration, by: i32, of: i32) -> Duration {
        let by = by.unsigned_abs();
        let of = of.unsigned_abs();
        duration.saturating_mul(by) / of
    }
}

#[async_trait::async_trait]
impl Clock for DriftingClock {
    fn now(&self) -> Time {
        Time::from_micros(self.clock.now().micros().saturating_add(self.offset.load(Ordering::Relaxed)))
    }

    fn monotonic(&self) -> Duration {
        Self::scaled(self.clock.monotonic(), 1000 + self.drift, 1000)
    }

    async fn sleep(&self, duration: Duration) {
        // Rounded up, so that the deadline has passed when the wait ends.
        let real = Self::scaled(duration, 1000, 1000 + self.drift) + Duration::from_micros(1);
        self.clock.sleep(real.min(Duration::from_secs(1 << 30))).await;
    }
}

/// Performs disk operations with a delay, in order within each queue.
pub(crate) fn slow_disk(
    spawner: TaskGroup,
    clock: VirtualClock,
    rng: SeededRng,
    max_delay: Duration,
) -> impl Fn(IoQueue, Work) + Send + Sync + 'static {
    let free = Mutex::new([Duration::ZERO; 2]);
    move |queue, work| {
        let at = {
            let mut free = free.lock().unwrap_or_else(PoisonError::into_inner);
            let free = &mut free[usize::from(queue == IoQueue::Snapshots)];
            *free = clock.monotonic().max(*free) + rng.duration(max_delay) + Duration::from_micros(1);
            *free
        };
        let clock = clock.clone();
        let task = async move {
            clock.sleep(at.saturating_sub(clock.monotonic())).await;
            work();
        };
        spawner.spawn("disk", Box::pin(task)).detach();
    }
}
