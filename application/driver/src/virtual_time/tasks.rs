//! The task list of a virtual executor: live tasks, and the ready ones with the step that woke
//! them. Tasks woken by one step are ordered by their spawn order, so the order of wake-ups does
//! not matter.

use crate::spawner::{SpawnHandle, Spawner, Task};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Wake, Waker};

/// Id of the root future of a run; spawned tasks start at 1.
pub(super) const ROOT: u64 = 0;

struct TaskEntry {
    name: &'static str,
    /// `None` during a poll, and for the root.
    future: Option<Task>,
    waker: Waker,
    /// Step at which the task became ready, if it is.
    ready: Option<u64>,
}

#[derive(Default)]
struct State {
    live: BTreeMap<u64, TaskEntry>,
    /// Ready tasks: step and id. Entries of tasks that were aborted or polled since are skipped.
    ready: VecDeque<(u64, u64)>,
    /// Tasks woken by the last step, unordered.
    woken: Vec<u64>,
    /// Aborted tasks. Their destructors run between two steps, in the order of aborts.
    aborted: Vec<Task>,
    spawned: u64,
    steps: u64,
    closed: bool,
}

impl State {
    fn make_ready(&mut self, id: u64) {
        let now = self.steps;
        if let Some(live) = self.live.get_mut(&id).filter(|live| live.ready.is_none()) {
            live.ready = Some(now);
            self.woken.push(id);
        }
    }

    fn remove(&mut self, id: u64) -> Option<TaskEntry> {
        self.live.remove(&id)
    }

    /// Takes the next ready task. `choose` selects an index if there are several.
    fn take_ready(&mut self, choose: &mut impl FnMut(usize) -> usize) -> Option<u64> {
        self.woken.sort_unstable();
        let now = self.steps;
        self.ready.extend(self.woken.drain(..).map(|id| (now, id)));
        loop {
            let count = self.ready.len();
            let at = if count < 2 { 0 } else { choose(count) };
            // Index 0 keeps the order of the others; any other index is replaced by the last entry.
            let (since, id) = if at == 0 { self.ready.pop_front() } else { self.ready.swap_remove_back(at) }?;
            if self.live.get(&id).is_some_and(|live| live.ready == Some(since)) {
                return Some(id);
            }
        }
    }
}

/// All tasks of one executor.
#[derive(Clone, Default)]
pub(super) struct Tasks(Arc<Mutex<State>>);

/// The next task to poll.
pub(super) struct ReadyTask {
    pub(super) id: u64,
    /// `None` for the root.
    pub(super) future: Option<Task>,
    pub(super) waker: Waker,
}

impl Tasks {
    fn lock(&self) -> MutexGuard<'_, State> {
        // Only code of this file runs under the lock, and it leaves the state consistent.
        self.0.lock()
    }

    fn waker(&self, id: u64) -> Waker {
        Waker::from(Arc::new(TaskWaker { tasks: self.clone(), id }))
    }

    /// Adds the root future of a run as ready, and returns its waker.
    pub(super) fn add_root(&self) -> Waker {
        let waker = self.waker(ROOT);
        let mut state = self.lock();
        state.live.insert(ROOT, TaskEntry { name: "root", future: None, waker: waker.clone(), ready: None });
        state.make_ready(ROOT);
        waker
    }

    /// Removes the root future of a run.
    pub(super) fn remove_root(&self) {
        let root = self.lock().remove(ROOT);
        drop(root);
    }

    fn spawn(&self, name: &'static str, task: Task) -> u64 {
        let mut state = self.lock();
        if state.closed {
            drop(state);
            // The task would never be polled. Dropped outside the lock.
            drop(task);
            return ROOT;
        }
        state.spawned += 1;
        let id = state.spawned;
        let waker = self.waker(id);
        state.live.insert(id, TaskEntry { name, future: Some(task), waker, ready: None });
        state.make_ready(id);
        id
    }

    fn abort(&self, id: u64) {
        let mut state = self.lock();
        let Some(live) = state.remove(id) else { return };
        // A task that aborts itself has no future here; it is dropped after its poll.
        state.aborted.extend(live.future);
    }

    /// Returns the next task to poll; `None` if none is ready. `choose` selects an index if several
    /// tasks are ready.
    pub(super) fn next(&self, mut choose: impl FnMut(usize) -> usize) -> Option<ReadyTask> {
        self.drop_aborted();
        let mut state = self.lock();
        let id = state.take_ready(&mut choose)?;
        state.steps += 1;
        let live = state.live.get_mut(&id).expect("ready tasks are alive");
        live.ready = None;
        Some(ReadyTask { id, future: live.future.take(), waker: live.waker.clone() })
    }

    /// Puts a pending task back, or drops it if it was aborted meanwhile.
    pub(super) fn park(&self, id: u64, future: Task) {
        let mut state = self.lock();
        match state.live.get_mut(&id) {
            Some(live) => live.future = Some(future),
            None => state.aborted.push(future),
        }
    }

    /// Removes a completed task.
    pub(super) fn complete(&self, id: u64) {
        let live = self.lock().remove(id);
        drop(live);
    }

    /// Runs the destructors of aborted tasks, which may abort others.
    fn drop_aborted(&self) {
        loop {
            let aborted = std::mem::take(&mut self.lock().aborted);
            if aborted.is_empty() {
                return;
            }
            drop(aborted);
        }
    }

    /// Returns the number of steps so far.
    pub(super) fn steps(&self) -> u64 {
        self.lock().steps
    }

    /// Returns the number of live spawned tasks by name.
    pub(super) fn names(&self) -> BTreeMap<&'static str, usize> {
        let mut names = BTreeMap::new();
        for (_, live) in self.lock().live.iter().filter(|(id, _)| **id != ROOT) {
            *names.entry(live.name).or_default() += 1;
        }
        names
    }

    /// Drops all tasks in spawn order, and all that are spawned from now on.
    pub(super) fn close(&self) {
        let live = {
            let mut state = self.lock();
            state.closed = true;
            state.ready.clear();
            state.woken.clear();
            std::mem::take(&mut state.live)
        };
        drop(live);
        self.drop_aborted();
    }
}

struct TaskWaker {
    tasks: Tasks,
    id: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.tasks.lock().make_ready(self.id);
    }
}

/// Spawns tasks onto a virtual executor. They run only while the executor runs.
#[derive(Clone)]
pub struct TaskSpawner(pub(super) Tasks);

impl std::fmt::Debug for TaskSpawner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskSpawner").field("tasks", &self.0.names()).finish()
    }
}

impl Spawner for TaskSpawner {
    fn spawn(&self, name: &'static str, task: Task) -> SpawnHandle {
        let id = self.0.spawn(name, task);
        let tasks = self.0.clone();
        SpawnHandle::new(move || {
            if id != ROOT {
                tasks.abort(id);
            }
        })
    }
}
