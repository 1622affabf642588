//! Runs a task on a thread of its own. Decisions are synchronous, so one of the host program that never
//! returns keeps its thread. If that were a thread of the runtime, the API and the other loops could stop too.
//!
//! The task still uses the timers and sockets of the runtime. A thread cannot be killed: a blocked one is
//! left behind, and ends when the decision returns.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Time without a return to the executor after which a task counts as blocked. A slow scheduler may need
/// seconds for a batch of pods.
const BLOCKED_AFTER: Duration = Duration::from_secs(30);
/// Interval at which the thread is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Unoptimised builds of deeply nested async code need more than the default stack.
const STACK_SIZE: usize = 16 << 20;

/// Returns a task that stands for `task` on another thread: it ends and panics with it, and dropping it drops
/// `task`. The server is not live while that thread is blocked.
///
/// A simulation has no runtime and must stay on one thread, so there `task` runs in place.
pub(crate) fn on_own_thread(name: &'static str, task: Task, supervisor: Supervisor) -> Task {
    Box::pin(async move {
        let Ok(runtime) = Handle::try_current() else { return task.await };
        let busy_since = Arc::new(Mutex::new(None));
        let task = note_polls(task, supervisor.clone(), busy_since.clone());
        let mut ended = start_thread(name, task, runtime);
        let clock = supervisor.clock();
        let mut problem = None;
        loop {
            tokio::select! {
                biased;
                result = &mut ended => match result {
                    Ok(Err(panic)) => resume_unwind(panic),
                    Ok(Ok(())) | Err(_) => return,
                },
                () = clock.sleep(CHECK_INTERVAL) => {}
            }
            let since = *busy_since.lock();
            let is_blocked = since.is_some_and(|since| clock.monotonic().saturating_sub(since) >= BLOCKED_AFTER);
            if !is_blocked {
                problem = None;
            } else if problem.is_none() {
                tracing::error!(name, "a loop is blocked: a decision of the host program does not return");
                problem = Some(supervisor.report(&format!("the loop {name} is blocked in a decision")));
            }
        }
    })
}

/// Returns a task that keeps the start of its current poll in `busy_since`.
fn note_polls(mut task: Task, supervisor: Supervisor, busy_since: Arc<Mutex<Option<Duration>>>) -> Task {
    Box::pin(poll_fn(move |context| {
        *busy_since.lock() = Some(supervisor.clock().monotonic());
        let polled = task.as_mut().poll(context);
        *busy_since.lock() = None;
        polled
    }))
}

/// Runs a task until it ends or the receiver of its result is dropped.
fn start_thread(name: &str, task: Task, runtime: Handle) -> oneshot::Receiver<std::thread::Result<()>> {
    let (mut sender, ended) = oneshot::channel();
    let body = move || {
        let until_dropped = async {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                () = task => {}
            }
        };
        let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(until_dropped)));
        drop(sender.send(result));
    };
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_SIZE);
    // The caller handles this like a panic of the task.
    thread.spawn(body).expect("a thread can be started");
    ended
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use std::task::{Context, Waker};
    use steersman_domain::testing::ManualClock;

    #[tokio::test]
    async fn the_server_is_not_live_while_a_thread_is_blocked() {
        let clock = Arc::new(ManualClock::default());
        let supervisor = Supervisor::new(clock.clone());
        let (block, blocked) = oneshot::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (alive, dropped) = oneshot::channel::<()>();
        let decide = async move {
            let _alive = alive;
            block.send(()).expect("it is awaited");
            released.recv().expect("it is released");
            pending().await
        };
        let mut task = on_own_thread("slow", Box::pin(decide), supervisor.clone());
        let mut problems_after = |time| {
            clock.advance(time);
            assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            supervisor.problems()
        };
        problems_after(Duration::ZERO);
        blocked.await.expect("it starts");
        assert!(problems_after(BLOCKED_AFTER - CHECK_INTERVAL).is_empty());
        assert_eq!(problems_after(CHECK_INTERVAL), [Arc::from("the loop slow is blocked in a decision")]);

        release.send(()).expect("it waits");
        while !problems_after(CHECK_INTERVAL).is_empty() {
            tokio::task::yield_now().await;
        }
        drop(task);
        dropped.await.expect_err("the task on the thread is dropped too");
    }
}
