//! One run of a function to its end: as a future with measured polls, or blocking. Panics are caught.

use super::activity::Activity;
use super::context::Context;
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

/// The signal that is reported if a function returned because it was asked to stop.
pub(crate) const TERMINATED_SIGNAL: i32 = 15;

/// The maximum length of an error message, in bytes. It matches Kubernetes' limit for termination messages.
const MAX_ERROR_BYTES: usize = 4096;

/// The future of a running function.
pub(crate) type FunctionFuture = Pin<Box<dyn Future<Output = RunResult> + Send>>;
/// Starts an async function.
pub(crate) type StartAsync = Box<dyn FnOnce(Context) -> FunctionFuture + Send>;
/// Runs a blocking function.
pub(crate) type StartBlocking = Box<dyn FnOnce(Context) -> RunResult + Send>;

/// Cuts an error message down to [`MAX_ERROR_BYTES`].
pub(crate) fn shortened(mut message: String) -> String {
    if message.len() > MAX_ERROR_BYTES {
        message.truncate(message.floor_char_boundary(MAX_ERROR_BYTES - '…'.len_utf8()));
        message.push('…');
    }
    message
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunResult {
    pub(crate) code: i32,
    pub(crate) message: String,
}

impl RunResult {
    pub(crate) fn error(code: i32, message: String) -> Self {
        RunResult { code, message: shortened(message) }
    }

    pub(crate) fn failed(message: String) -> Self {
        RunResult::error(FAILED, message)
    }

    pub(crate) fn of(outcome: Result<(), String>) -> Self {
        outcome.map_or_else(RunResult::failed, |()| RunResult::error(0, String::new()))
    }

    fn panicked(panic: &(dyn Any + Send)) -> Self {
        RunResult::error(PANICKED, format!("panicked: {}", panic_message(panic)))
    }
}

/// The return value of a function, or its panic.
type FunctionOutcome = Result<RunResult, Box<dyn Any + Send>>;

/// Where an async function runs. Virtual time is only used in tests, so some panics fail the test instead of the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting {
    Live,
    /// Failed assertions and violated mocks fail the test. Existing tests use other panics to simulate a crash.
    VirtualTime,
    /// Every panic fails the test, including an assertion with a custom message.
    StrictVirtualTime,
}

/// Returns whether a panic message comes from an `assert!` macro or from mockall.
fn is_test_failure(message: &str) -> bool {
    message.starts_with("assertion ") || is_mock_failure(message)
}

/// Returns whether a panic message comes from mockall, whose messages begin with the mock and its method.
pub(crate) fn is_mock_failure(message: &str) -> bool {
    message.starts_with("Mock") && message.contains("::")
}

/// Returns the result of a function that panicked, or fails the test. `owner` is the function's pod or job.
pub(crate) fn panicked(panic: &(dyn Any + Send), setting: Setting, owner: &str) -> RunResult {
    if setting == Setting::Live {
        return RunResult::panicked(panic);
    }
    let mut message = panic_message(panic).to_owned();
    if message.contains("no reactor running") {
        message += ". Virtual time has no tokio runtime: use `ctx.sleep` or `ctx.clock()` for timers, or test with a live \
            cluster under `#[tokio::test(start_paused = true)]`";
    }
    let fails_test = setting == Setting::StrictVirtualTime || is_test_failure(&message);
    assert!(!fails_test, "the function in {owner} panicked: {message}");
    RunResult::panicked(&message)
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

/// Runs an async function to its end, and returns the result.
pub(crate) async fn asynchronous(
    start: StartAsync,
    context: Context,
    activity: Arc<Activity>,
    setting: Setting,
) -> RunResult {
    let pod = context.pod().name.clone();
    // Polls take no time in virtual time.
    let measured = setting == Setting::Live;
    let outcome = match catch_unwind(AssertUnwindSafe(|| start(context))) {
        Ok(future) => MeasuredFuture { future: Some(future), activity, measured }.await,
        Err(panic) => Err(panic),
    };
    outcome.unwrap_or_else(|panic| panicked(&*panic, setting, &format!("pod {pod}")))
}

/// Runs a blocking function on this thread, and returns the result.
pub(crate) fn blocking(start: StartBlocking, context: Context) -> RunResult {
    catch_unwind(AssertUnwindSafe(|| start(context))).unwrap_or_else(|panic| RunResult::panicked(&*panic))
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
