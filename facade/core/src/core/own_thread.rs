//! Runs a task on a thread of its own. Decisions are synchronous, so one of the host program that never
//! returns keeps its thread. If that were a thread of the runtime, the API and the other loops could stop too.
//!
//! The task still uses the timers and sockets of the runtime. A thread cannot be killed: a blocked one is
//! left behind, and ends when the decision returns.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use steersman_system::is_time_paused;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Unoptimised builds of deeply nested async code need more than the default stack.
const STACK_SIZE: usize = 16 << 20;

/// Returns a task that stands for `task` on another thread: it ends and panics with it, and dropping it drops
/// `task`. The server is not live while that thread is blocked.
///
/// A simulation has no runtime and must stay on one thread, so there `task` runs in place. So it does under tokio's
/// paused clock, which would jump ahead while the thread works.
pub(crate) fn on_own_thread(name: &'static str, task: Task, supervisor: Supervisor) -> Task {
    Box::pin(async move {
        let Ok(runtime) = Handle::try_current() else { return task.await };
        if is_time_paused() {
            return task.await;
        }
        let task = Box::pin(supervisor.watch_polls(name, task));
        if let Ok(Err(panic)) = start_thread(name, task, runtime).await {
            resume_unwind(panic);
        }
    })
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
    use std::sync::Arc;
    use std::task::{Context, Waker};
    use std::time::Duration;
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
        let mut context = Context::from_waker(Waker::noop());
        assert!(task.as_mut().poll(&mut context).is_pending());
        let mut checks = supervisor.find_hangs();
        let mut problems_after = |seconds| {
            for _ in 0..seconds {
                assert!(checks.as_mut().poll(&mut context).is_pending());
                clock.advance(Duration::from_secs(1));
            }
            supervisor.problems()
        };
        blocked.await.expect("it starts");
        assert!(problems_after(29).is_empty());
        assert_eq!(problems_after(2), [Arc::from("the loop slow is blocked")]);

        release.send(()).expect("it waits");
        while !problems_after(1).is_empty() {
            tokio::task::yield_now().await;
        }
        drop(task);
        dropped.await.expect_err("the task on the thread is dropped too");
    }
}
