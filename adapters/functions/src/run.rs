//! One run of a function to its end: as a future with measured polls, or blocking. Panics are caught.

use super::activity::Activity;
use super::context::Context;
use super::registry::{FunctionFuture, StartAsync, StartBlocking};
use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

/// Exit code of a function that returned an error.
const FAILED: i32 = 1;
/// Exit code of a function that panicked, as for Rust programs.
const PANICKED: i32 = 101;
/// Exit code of a killed function: 128 + 9.
pub(crate) const KILLED: i32 = 137;

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunResult {
    pub(crate) code: i32,
    pub(crate) message: String,
}

impl RunResult {
    pub(crate) fn failed(message: String) -> Self {
        RunResult { code: FAILED, message }
    }

    fn new(outcome: FunctionOutcome) -> Self {
        match outcome {
            Ok(Ok(())) => RunResult { code: 0, message: String::new() },
            Ok(Err(message)) => RunResult::failed(message),
            Err(panic) => RunResult { code: PANICKED, message: format!("panicked: {}", panic_message(&*panic)) },
        }
    }
}

/// The return value of a function, or its panic.
type FunctionOutcome = Result<Result<(), String>, Box<dyn Any + Send>>;

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

/// Runs an async function to its end, and returns the result. `measured` is false in virtual time,
/// in which polls take no time.
pub(crate) async fn asynchronous(
    start: StartAsync,
    context: Context,
    activity: Arc<Activity>,
    measured: bool,
) -> RunResult {
    RunResult::new(match catch_unwind(AssertUnwindSafe(|| start(context))) {
        Ok(future) => MeasuredFuture { future: Some(future), activity, measured }.await,
        Err(panic) => Err(panic),
    })
}

/// Runs a blocking function on this thread, and returns the result.
pub(crate) fn blocking(start: StartBlocking, context: Context) -> RunResult {
    RunResult::new(catch_unwind(AssertUnwindSafe(|| start(context))))
}

/// A future that catches panics and measures polls.
struct MeasuredFuture {
    future: Option<FunctionFuture>,
    activity: Arc<Activity>,
    measured: bool,
}

/// Returns the kernel's coarse clock in nanoseconds, which costs a tenth of the exact one. It
/// advances by ticks, so a short poll counts as one tick or none. Over many polls, the sum is
/// right.
fn coarse_nanos() -> u64 {
    #[cfg(target_os = "linux")]
    let time = rustix::time::clock_gettime(rustix::time::ClockId::MonotonicCoarse);
    #[cfg(not(target_os = "linux"))]
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000_000 + u64::try_from(time.tv_nsec).unwrap_or(0)
}

impl Future for MeasuredFuture {
    type Output = FunctionOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let Some(future) = &mut this.future else { return Poll::Pending };
        this.activity.record_poll_edge();
        let started = this.measured.then(coarse_nanos);
        // After a panic, the future is dropped at once and never polled again.
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        if let Some(started) = started {
            this.activity.add_busy(coarse_nanos().saturating_sub(started));
        }
        let outcome = match polled {
            Ok(Poll::Pending) => {
                this.activity.record_poll_edge();
                return Poll::Pending;
            }
            Ok(Poll::Ready(outcome)) => Ok(outcome),
            Err(panic) => Err(panic),
        };
        // Its destructors may panic, too.
        let rest = this.future.take();
        let dropped = catch_unwind(AssertUnwindSafe(move || drop(rest)));
        this.activity.record_poll_edge();
        Poll::Ready(outcome.and_then(|outcome| dropped.map(|()| outcome)))
    }
}
