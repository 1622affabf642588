//! Keeps the fault of an adapter from spreading. A panic is caught at the smallest unit that can be
//! tried again: a probe, a call of a runtime, an object of a controller, a pod of the scheduler. If
//! there is none, the [`Supervisor`] starts the whole loop again.
//!
//! A blocked thread cannot be ended, and a call that hangs may still take effect. The supervisor reports
//! those faults instead (`hangs`).
//!
//! Nothing is caught in virtual time. A panic there is a failed assertion or the unexpected call of a
//! mock, and has to fail the test.

mod hangs;
mod ports;

use crate::spawner::Task;
use crate::virtual_time;
use hangs::Activities;
use parking_lot::Mutex;
use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;
use steersman_domain::ports::Clock;
use steersman_domain::{Backoff, Condition, Node, Time};
use tokio::sync::watch;

/// Delay before a loop that has panicked starts again.
const RESTART: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));
/// Time without a panic after which the delay is reset.
const RESET_TIME: Duration = Duration::from_secs(600);

/// The message of a panic.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Panic(String);

/// Calls a function, and returns its panic as an error. The caller must not rely on state that the
/// function was changing.
pub(crate) fn catch<T>(call: impl FnOnce() -> T) -> Result<T, Panic> {
    if virtual_time::is_running() {
        return Ok(call());
    }
    catch_unwind(AssertUnwindSafe(call)).map_err(|payload| {
        let literal = payload.downcast_ref::<&str>().copied();
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        Panic(literal.or(formatted).unwrap_or("no message").to_owned())
    })
}

/// Runs a future, and returns its panic as an error.
pub(crate) fn catch_async<F: Future + Unpin>(mut future: F) -> impl Future<Output = Result<F::Output, Panic>> {
    poll_fn(move |context| match catch(|| Pin::new(&mut future).poll(context)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
}

/// Calls an adapter whose result the caller can do without. Returns `None`, with an error in the log,
/// if the call panics or exceeds the time limit.
pub(crate) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    adapter: &str,
    call: impl Future<Output = T>,
) -> Option<T> {
    let call = pin!(call);
    let result = tokio::select! {
        biased;
        result = catch_async(call) => result,
        () = async { clock.sleep(limit).await } => {
            tracing::error!(adapter, ?limit, "an adapter did not respond in time");
            return None;
        }
    };
    result.inspect_err(|panic| tracing::error!(adapter, %panic, "an adapter panicked")).ok()
}

/// Runs the loops of a server, an agent or a network, and knows which of them do not run. Clones share that knowledge.
#[derive(Clone)]
pub struct Supervisor {
    clock: Arc<dyn Clock>,
    problems: Arc<Mutex<Vec<Weak<str>>>>,
    /// The first fault that nothing in this process can mend. Its receivers also see each change of the hangs.
    failure: watch::Sender<Option<Arc<str>>>,
    activities: Arc<Mutex<Activities>>,
    /// Set once the executor has dropped the loops.
    ended: Arc<OnceLock<Problem>>,
}

impl std::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Supervisor").field("problems", &self.problems()).finish_non_exhaustive()
    }
}

/// A reason why the server is not live. Dropping it withdraws the reason.
#[derive(Debug)]
#[must_use = "dropping the problem withdraws it"]
pub struct Problem {
    _text: Arc<str>,
}

struct ReportOnDrop {
    supervisor: Supervisor,
    text: &'static str,
}

impl Drop for ReportOnDrop {
    fn drop(&mut self) {
        self.supervisor.ended.get_or_init(|| self.supervisor.report(self.text));
    }
}

impl Supervisor {
    /// Creates a supervisor without loops.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Supervisor {
            clock,
            problems: Arc::default(),
            failure: watch::Sender::new(None),
            activities: Arc::default(),
            ended: Arc::default(),
        }
    }

    /// Returns the clock.
    pub fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    /// Returns a task that runs the loop of `start`, and after each panic a new one. The server is not
    /// live during the backoff between them.
    pub fn restarting(&self, name: &'static str, start: impl Fn() -> Task + Send + Sync + 'static) -> Task {
        let this = self.clone();
        Box::pin(async move {
            let mut pause = RESTART.first;
            loop {
                let started = this.clock.monotonic();
                let run = pin!(async { start().await });
                let Err(panic) = catch_async(this.watch_polls(name, run)).await else { return };
                if this.clock.monotonic().saturating_sub(started) > RESET_TIME {
                    pause = RESTART.first;
                }
                tracing::error!(name, %panic, ?pause, "a loop panicked: restarting it");
                let _problem = this.report(&format!("the loop {name} panicked and is waiting to restart"));
                this.clock.sleep(pause).await;
                pause = RESTART.after(pause);
            }
        })
    }

    /// Returns a task that runs a loop which cannot start again. After its panic, the server is not live.
    pub fn once(&self, name: &'static str, task: Task) -> Task {
        let this = self.clone();
        Box::pin(async move {
            let Err(panic) = catch_async(this.watch_polls(name, task)).await else { return };
            tracing::error!(name, %panic, "a loop panicked and cannot be restarted in this process");
            this.give_up(&format!("the loop {name} panicked and stopped")).await;
        })
    }

    /// Returns a task that only waits. Once it is dropped, as with its executor, the server is not live for this reason.
    pub fn report_when_dropped(&self, text: &'static str) -> Task {
        let guard = ReportOnDrop { supervisor: self.clone(), text };
        Box::pin(async move {
            let _guard = guard;
            pending().await
        })
    }

    /// Records why the server is not live. Anyone may read the text.
    pub fn report(&self, text: &str) -> Problem {
        let text = Arc::from(text);
        let mut problems = self.problems.lock();
        problems.retain(|problem| problem.strong_count() > 0);
        problems.push(Arc::downgrade(&text));
        Problem { _text: text }
    }

    /// Logs a fault that nothing in this process can mend, and reports it until the future is dropped.
    pub async fn give_up(&self, text: &str) {
        tracing::error!("{text}");
        let _problem = self.report(text);
        self.failure.send_modify(|failure| _ = failure.get_or_insert_with(|| text.into()));
        pending().await
    }

    /// Returns the first fault on which a task has given up, even if that task was dropped since.
    pub fn failure(&self) -> Option<Arc<str>> {
        self.failure.borrow().clone()
    }

    /// Returns a receiver of the [failure](Self::failure), which is also woken when a hang begins or ends.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.failure.subscribe()
    }

    /// Returns a condition [`Node::PART_DOWN`] for each problem.
    pub fn conditions(&self) -> Vec<Condition> {
        self.problems().iter().map(|problem| part_down(true, problem)).collect()
    }

    /// Returns the reasons why the server is not live.
    pub fn problems(&self) -> Vec<Arc<str>> {
        self.problems.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// Returns the condition [`Node::PART_DOWN`]. The agent sets the time of a change.
pub(crate) fn part_down(is_down: bool, message: &str) -> Condition {
    let reason = if is_down { "EndedOrHangs" } else { "NoneDown" };
    Condition {
        last_transition_time: None,
        ..Condition::new(Node::PART_DOWN, is_down, reason, message, Time::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::virtual_time::{Executor, Order};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Waker};
    use steersman_domain::testing::ManualClock;

    fn poll(task: &mut Task) -> Poll<()> {
        task.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_loop_restarts_with_a_backoff_during_which_the_server_is_not_live() {
        let clock = Arc::new(ManualClock::default());
        let supervisor = Supervisor::new(clock.clone());
        let starts = Arc::new(AtomicUsize::new(0));
        let count = starts.clone();
        let mut task = supervisor.restarting("faulty", move || {
            assert!(count.fetch_add(1, Ordering::Relaxed) >= 2, "the first two starts panic");
            Box::pin(pending())
        });
        let mut seen = Vec::new();
        for _ in 0..4 {
            assert!(poll(&mut task).is_pending());
            seen.push((starts.load(Ordering::Relaxed), supervisor.problems().len()));
            clock.advance(RESTART.first);
        }
        assert_eq!(seen, [(1, 1), (2, 1), (2, 1), (3, 0)]);
    }

    #[test]
    fn a_loop_that_cannot_restart_leaves_the_server_dead() {
        let supervisor = Supervisor::new(Arc::new(ManualClock::default()));
        assert!(poll(&mut supervisor.once("done", Box::pin(async {}))).is_ready());
        let mut task = supervisor.once("faulty", Box::pin(async { panic!("a secret") }));
        assert!(poll(&mut task).is_pending());
        assert_eq!(supervisor.problems(), [Arc::from("the loop faulty panicked and stopped")]);
        drop(task);
        assert_eq!(supervisor.failure().as_deref(), Some("the loop faulty panicked and stopped"));
    }

    #[test]
    fn a_panic_in_virtual_time_fails_the_test() {
        let run = || Executor::new(Order::Arrival).run(async { catch(|| panic!("unexpected call")).is_ok() });
        assert_eq!(catch(run).expect_err("not caught inside").to_string(), "unexpected call");
    }
}
