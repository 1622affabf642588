//! Async runtime for openraft: time, tasks and random numbers come from the current [`Host`].
//! Channels are tokio's, which work without tokio's executor.

use crate::host::Host;
use openraft::async_runtime::{AsyncRuntime, Instant};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioWatch};
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use steersman_domain::ports::Entropy;
use tokio::sync::oneshot;

/// Offset of the clock. Host clocks start at 0, and openraft subtracts up to this much from the
/// current time.
const CLOCK_OFFSET: Duration = Duration::from_secs(365 * 24 * 3600);

/// An instant on the current host's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostInstant(Duration);

impl Instant for HostInstant {
    fn now() -> Self {
        HostInstant(CLOCK_OFFSET + Host::current().clock().monotonic())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(HostInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(HostInstant)
    }
}

impl Add<Duration> for HostInstant {
    type Output = HostInstant;

    fn add(self, by: Duration) -> HostInstant {
        HostInstant(self.0.saturating_add(by))
    }
}

impl AddAssign<Duration> for HostInstant {
    fn add_assign(&mut self, by: Duration) {
        *self = *self + by;
    }
}

impl Sub<Duration> for HostInstant {
    type Output = HostInstant;

    fn sub(self, by: Duration) -> HostInstant {
        HostInstant(self.0.saturating_sub(by))
    }
}

impl SubAssign<Duration> for HostInstant {
    fn sub_assign(&mut self, by: Duration) {
        *self = *self - by;
    }
}

impl Sub<HostInstant> for HostInstant {
    type Output = Duration;

    fn sub(self, earlier: HostInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// A sleep on the host's clock.
pub(crate) struct Sleep(Pin<Box<dyn Future<Output = ()> + Send>>);

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}

/// Error of an expired timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("timeout expired")
    }
}

/// A future with a timeout.
pub(crate) struct Timeout<F>(Pin<Box<F>>, Sleep);

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.0.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => Pin::new(&mut self.1).poll(context).map(|()| Err(Elapsed)),
        }
    }
}

/// Error of a task that ended without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TaskError {
    panicked: bool,
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.panicked { "the task panicked" } else { "the task was cancelled" })
    }
}

/// Join handle of a task. The task continues if the handle is dropped.
pub(crate) struct TaskHandle<T>(oneshot::Receiver<Result<T, TaskError>>);

impl<T> Future for TaskHandle<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|result| result.unwrap_or(Err(TaskError { panicked: false })))
    }
}

/// Sends the result of a task, also after a panic.
struct ResultSender<T>(Option<oneshot::Sender<Result<T, TaskError>>>);

impl<T> ResultSender<T> {
    fn send(&mut self, result: Result<T, TaskError>) {
        // The join handle may have been dropped.
        let _ignored = self.0.take().map(|sender| sender.send(result));
    }
}

impl<T> Drop for ResultSender<T> {
    fn drop(&mut self) {
        self.send(Err(TaskError { panicked: std::thread::panicking() }));
    }
}

/// Random number generator of a host, with the interface that openraft needs.
pub(crate) struct HostRng(Arc<dyn Entropy>);

impl rand::TryRng for HostRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.0.random() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.random())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for part in bytes.chunks_mut(8) {
            part.copy_from_slice(&self.0.random().to_le_bytes()[..part.len()]);
        }
        Ok(())
    }
}

/// Openraft's runtime, bound to the caller's host.
#[derive(Debug)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = TaskError;
    type JoinHandle<T: Send + 'static> = TaskHandle<T>;
    type Sleep = Sleep;
    type Instant = HostInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = HostRng;
    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: Send + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> TaskHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let host = Host::current();
        let (sender, receiver) = oneshot::channel();
        let mut result_sender = ResultSender(Some(sender));
        let spawner = host.spawner().clone();
        let task = async move {
            let output = host.run(future).await;
            result_sender.send(Ok(output));
        };
        spawner.spawn("raft", Box::pin(task)).detach();
        TaskHandle(receiver)
    }

    fn sleep(duration: Duration) -> Sleep {
        Self::sleep_until(HostInstant::now() + duration)
    }

    fn sleep_until(deadline: HostInstant) -> Sleep {
        let clock = Host::current().clock().clone();
        Sleep(Box::pin(async move {
            // The duration counts from the first poll of the sleep.
            let remaining = deadline.0.saturating_sub(CLOCK_OFFSET + clock.monotonic());
            clock.sleep(remaining).await;
        }))
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout(Box::pin(future), Self::sleep(duration))
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: HostInstant, future: F) -> Timeout<F> {
        Timeout(Box::pin(future), Self::sleep_until(deadline))
    }

    fn is_panic(error: &TaskError) -> bool {
        error.panicked
    }

    fn thread_rng() -> HostRng {
        HostRng(Host::current().entropy().clone())
    }

    fn new(_threads: usize) -> Self {
        Runtime
    }

    /// Runs a future to completion on this thread. Tasks that it spawns run where the current host
    /// spawns them.
    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        let mut future = pin!(future);
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            std::thread::park();
        }
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;

    type Suite = openraft::testing::runtime::Suite<Runtime>;

    /// The parts of openraft's suite for what is implemented here. The suite as a whole blocks its
    /// thread, so it needs the real clock, on which a delay of 10 ms fails it.
    #[tokio::test(start_paused = true)]
    async fn tasks_time_and_random_numbers_conform() {
        let suite = async {
            Suite::test_spawn_join_handle().await;
            Suite::test_thread_rng().await;
            Suite::test_sleep().await;
            Suite::test_instant().await;
            Suite::test_instant_arithmetic().await;
            Suite::test_instant_sub_instant().await;
            Suite::test_instant_saturating_duration_since().await;
            Suite::test_instant_ord().await;
            Suite::test_sleep_until().await;
            Suite::test_timeout().await;
            Suite::test_timeout_at().await;
            Suite::test_watch_changed_marks_as_seen().await;
            Suite::test_watch_wait_loop_pattern().await;
            Suite::test_oneshot_send_from_another_task().await;
            Suite::test_mutex_contention().await;
            Suite::test_task_local().await;
        };
        host(1).run(Box::pin(suite)).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn block_on_waits_for_a_task_of_the_host() {
        let host = host(1);
        let task = async {
            Runtime::sleep(Duration::from_millis(1)).await;
            7
        };
        let blocked = move || host.in_scope(|| Runtime::new(1).block_on(Runtime::spawn(task)));
        assert_eq!(tokio::task::spawn_blocking(blocked).await.expect("no panic"), Ok(7));
    }
}
