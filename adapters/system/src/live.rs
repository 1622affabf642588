//! Live implementations of the clock, randomness and task spawning, which a simulation replaces.
//! None of them is global.

use std::cell::RefCell;
use std::pin::Pin;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use steersman_domain::Time;
use steersman_domain::ports::{Clock, Entropy, SpawnHandle, Spawner, Task};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// The system clock, with tokio's timer. If a test has paused tokio's clock, this one jumps ahead with it.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts now.
    pub fn new() -> Self {
        SystemClock { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait::async_trait]
impl Clock for SystemClock {
    fn now(&self) -> Time {
        let micros = match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_micros()).unwrap_or(i64::MAX),
            // A system clock before 1970 is reported as it is.
            Err(before) => -i64::try_from(before.duration().as_micros()).unwrap_or(i64::MAX),
        };
        Time::from_micros(micros).after(skipped_time())
    }

    fn monotonic(&self) -> Duration {
        tokio::time::Instant::now().into_std().max(Instant::now()).saturating_duration_since(self.start)
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}

/// Returns the time by which tokio's clock is ahead. It is read first, so that this is zero unless it was paused.
fn skipped_time() -> Duration {
    tokio::time::Instant::now().into_std().saturating_duration_since(Instant::now())
}

/// Returns whether a test has paused the clock of the current runtime.
pub fn is_time_paused() -> bool {
    let before = tokio::time::Instant::now();
    let real = Instant::now();
    while Instant::now() == real {
        std::hint::spin_loop();
    }
    tokio::time::Instant::now() == before
}

/// The random number generator of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsEntropy;

/// Number of random values that a thread fetches in one system call. One call per value took a
/// twentieth of the time to create a pod.
const BATCH_SIZE: usize = 64;

thread_local! {
    /// The unused values. Each is used once.
    static POOL: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

impl Entropy for OsEntropy {
    fn random(&self) -> u64 {
        POOL.with_borrow_mut(|pool| {
            pool.pop().unwrap_or_else(|| {
                let mut bytes = [[0; 8]; BATCH_SIZE];
                let filled = getrandom::fill(bytes.as_flattened_mut());
                filled.expect("the random number generator of the operating system is available after boot");
                let [first, rest @ ..] = bytes;
                pool.extend(rest.map(u64::from_ne_bytes));
                u64::from_ne_bytes(first)
            })
        })
    }
}

/// Spawns tasks on a tokio runtime.
#[derive(Clone, Debug)]
pub struct TokioSpawner(Handle);

impl TokioSpawner {
    /// Creates a spawner for this runtime.
    pub fn new(runtime: Handle) -> Self {
        TokioSpawner(runtime)
    }
}

impl Spawner for TokioSpawner {
    fn spawn(&self, _name: &'static str, task: Task) -> SpawnHandle {
        let task = self.0.spawn(task);
        SpawnHandle::new(move || task.abort())
    }
}

/// Spawns a task on the current runtime. The runtime is compiled again for each type of future that
/// it runs, so it gets a boxed one.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::testing;

    #[tokio::test]
    async fn clock_entropy_and_spawner_conform() {
        let clock = SystemClock::new();
        testing::clock::conformance(&clock, |_| {}).await;
        testing::randomness::conformance(&OsEntropy);
        testing::spawner::conformance(&TokioSpawner::new(Handle::current()), &clock).await;
    }

    #[test]
    fn uids_differ_and_are_version_four() {
        let a = OsEntropy.uid();
        let b = OsEntropy.uid();
        assert_ne!(a, b);
        assert_eq!((a.as_str().len(), &a.as_str()[14..15]), (36, "4"));
    }
}
