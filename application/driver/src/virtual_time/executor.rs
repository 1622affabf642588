//! The virtual-time executor: runs one task at a time, and advances the clock when none is ready.
//! It runs on the calling thread without a runtime. That thread must not be running a task of
//! another executor, whose cooperative budget would apply here.

use super::clock::VirtualClock;
use super::rng::SeededRng;
use super::tasks::{ROOT, TaskSpawner, Tasks};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;
use steersman_domain::ports::Clock;

/// Maximum number of steps without advancing the clock. A burst of ten thousand pods takes about a
/// million; ten million indicate an endless loop.
const MAX_STEPS_WITHOUT_TIME: u64 = 10_000_000;

/// Interval at which a run looks for a timer of its future, in virtual time. It has to search all timers.
const WAIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

thread_local! {
    /// True while an executor runs on this thread.
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether the caller runs in virtual time.
pub(crate) fn is_running() -> bool {
    IS_RUNNING.get()
}

/// Execution order of tasks that are ready at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// In the order in which they became ready, then in the order of spawning.
    Arrival,
    /// Random by this seed: every seed is a different interleaving.
    Seeded(u64),
}

/// Reason that a run cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stalled {
    /// Deadlock: no task is ready and there is no timer.
    #[error(
        "deadlock at {at:?}: no task is ready and there is no timer; tasks that wait for something outside of the \
            simulation: {}", format_tasks(.tasks)
    )]
    Idle {
        /// Virtual time.
        at: Duration,
        /// Number of waiting tasks by name.
        tasks: BTreeMap<&'static str, usize>,
    },
    /// Livelock: tasks keep running without advancing the clock.
    #[error(
        "livelock at {at:?}: more than {MAX_STEPS_WITHOUT_TIME} steps without advancing the clock; running tasks: {}", format_tasks(.tasks)
    )]
    Circling {
        /// Virtual time.
        at: Duration,
        /// Number of tasks by name.
        tasks: BTreeMap<&'static str, usize>,
    },
    /// The run exceeds its time limit.
    #[error(
        "the simulation had not finished at {at:?} of virtual time (the limit is {limit:?}): it may be waiting for an \
         event that never happens"
    )]
    Late {
        /// Virtual time.
        at: Duration,
        /// The time limit.
        limit: Duration,
    },
}

fn format_tasks(tasks: &BTreeMap<&'static str, usize>) -> String {
    let each = tasks.iter().map(|(name, count)| if *count == 1 { (*name).into() } else { format!("{count} {name}") });
    let all: Vec<String> = each.collect();
    if all.is_empty() { "none".into() } else { all.join(", ") }
}

/// Runs tasks in virtual time. Dropping it drops its tasks.
pub struct Executor {
    tasks: Tasks,
    clock: VirtualClock,
    rng: Option<SeededRng>,
    limit: Duration,
    wait_limit: Option<Duration>,
}

/// Default time limit. Without it, a future that waits forever would run as long as any periodic
/// timer exists.
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(30 * 24 * 3600);

impl std::fmt::Debug for Executor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Executor").field("now", &self.clock.monotonic()).field("tasks", &self.tasks.names()).finish()
    }
}

impl Executor {
    /// Creates an executor without tasks, with its clock at the start.
    pub fn new(order: Order) -> Self {
        let rng = match order {
            Order::Arrival => None,
            Order::Seeded(seed) => Some(SeededRng::new(seed)),
        };
        Executor {
            tasks: Tasks::default(),
            clock: VirtualClock::default(),
            rng,
            limit: DEFAULT_TIME_LIMIT,
            wait_limit: None,
        }
    }

    /// Sets the limit of a run in virtual time; default 30 days.
    pub fn set_limit(&mut self, limit: Duration) {
        self.limit = limit;
    }

    /// Limits the virtual time for which the future of a run may wait without a timer of its own, that is,
    /// without a sleep or a timeout. By default only the limit of the run applies.
    pub fn set_wait_limit(&mut self, limit: Duration) {
        self.wait_limit = Some(limit);
    }

    /// Returns the clock.
    pub fn clock(&self) -> &VirtualClock {
        &self.clock
    }

    /// Returns a spawner for this executor.
    pub fn spawner(&self) -> TaskSpawner {
        TaskSpawner(self.tasks.clone())
    }

    /// Returns the number of steps so far; each polls one task.
    pub fn steps(&self) -> u64 {
        self.tasks.steps()
    }

    /// Runs a future and all tasks until the future completes. The tasks are then suspended, and
    /// continue in the next run. Panics of tasks propagate to the caller.
    ///
    /// # Errors
    /// If the future cannot complete: see [`Stalled`].
    pub fn run<F: Future>(&mut self, future: F) -> Result<F::Output, Stalled> {
        let mut root = pin!(future);
        let tasks = self.tasks.clone();
        let root_waker = tasks.add_root();
        // However this run ends, a later one must not find its root.
        let _leave = RootGuard { tasks: &tasks, was_running: IS_RUNNING.replace(true) };
        let mut last_advance = self.tasks.steps();
        let end = self.clock.monotonic().saturating_add(self.limit);
        let mut last_check = self.clock.monotonic();
        let mut last_timer = last_check;
        loop {
            let next = self.tasks.next(|count| self.rng.as_ref().map_or(0, |rng| rng.below(count)));
            let Some(ready) = next else {
                if let Some(limit) = self.wait_limit
                    && let Some(next) = self.clock.next()
                    && next.saturating_sub(last_check) >= WAIT_CHECK_INTERVAL
                {
                    last_check = next;
                    if self.clock.will_wake(&root_waker) {
                        last_timer = next;
                    } else if next.saturating_sub(last_timer) > limit {
                        return Err(Stalled::Late { at: self.clock.monotonic(), limit });
                    }
                }
                if !self.clock.jump() {
                    return Err(Stalled::Idle { at: self.clock.monotonic(), tasks: self.tasks.names() });
                }
                last_advance = self.tasks.steps();
                if self.clock.monotonic() > end {
                    return Err(Stalled::Late { at: self.clock.monotonic(), limit: self.limit });
                }
                continue;
            };
            if self.tasks.steps() - last_advance > MAX_STEPS_WITHOUT_TIME {
                return Err(Stalled::Circling { at: self.clock.monotonic(), tasks: self.tasks.names() });
            }
            let mut context = Context::from_waker(&ready.waker);
            match ready.future {
                None => {
                    assert_eq!(ready.id, ROOT, "only the root has no future here");
                    if let Poll::Ready(output) = root.as_mut().poll(&mut context) {
                        return Ok(output);
                    }
                }
                Some(mut task) => match task.as_mut().poll(&mut context) {
                    Poll::Ready(()) => {
                        // Its destructors run while it still counts as alive, like those of a
                        // completed future.
                        drop(task);
                        self.tasks.complete(ready.id);
                    }
                    Poll::Pending => self.tasks.park(ready.id, task),
                },
            }
        }
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        self.tasks.close();
    }
}

/// Clears the root when a run ends.
struct RootGuard<'a> {
    tasks: &'a Tasks,
    was_running: bool,
}

impl Drop for RootGuard<'_> {
    fn drop(&mut self) {
        IS_RUNNING.set(self.was_running);
        self.tasks.remove_root();
    }
}
