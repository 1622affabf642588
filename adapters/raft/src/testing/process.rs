//! One lifetime of a simulated server. Its tasks and disk operations end with it and pause together.

use crate::{IoQueue, Work};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;
use steersman_domain::ports::{Clock, SpawnHandle, Spawner, Task};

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
pub struct TaskGroup {
    inner: Arc<dyn Spawner>,
    tasks: Arc<Mutex<Tasks>>,
}

impl std::fmt::Debug for TaskGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskGroup").finish_non_exhaustive()
    }
}

impl TaskGroup {
    /// Creates a group whose tasks run on another spawner.
    pub fn new(inner: impl Spawner + 'static) -> Self {
        TaskGroup { inner: Arc::new(inner), tasks: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock()
    }

    /// Ends all tasks, including those that are spawned later.
    pub fn kill(&self) {
        let handles = {
            let mut tasks = self.lock();
            tasks.killed = true;
            std::mem::take(&mut tasks.handles)
        };
        drop(handles);
    }

    /// Pauses all tasks, like a suspended machine; clocks continue.
    pub fn pause(&self) {
        self.lock().paused = true;
    }

    /// Returns whether the tasks are paused.
    pub fn is_paused(&self) -> bool {
        self.lock().paused
    }

    /// Resumes all tasks.
    pub fn resume(&self) {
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

/// Performs disk operations with a delay, in order within each queue.
pub fn slow_disk(
    spawner: TaskGroup,
    clock: Arc<dyn Clock>,
    delay: impl Fn() -> Duration + Send + Sync + 'static,
) -> impl Fn(IoQueue, Work) + Send + Sync + 'static {
    let free = Mutex::new([Duration::ZERO; 2]);
    move |queue, work| {
        let at = {
            let mut free = free.lock();
            let free = &mut free[usize::from(queue == IoQueue::Snapshots)];
            *free = clock.monotonic().max(*free) + delay() + Duration::from_micros(1);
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
