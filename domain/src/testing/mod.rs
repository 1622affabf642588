//! Test support for adapters: conformance suites, a manual clock and seeded randomness. Every effect port has a suite,
//! which panics with an explanation if it fails.

#[doc(hidden)]
pub mod backups;
pub mod clock;
pub mod consensus;
pub mod decisions;
mod differential;
pub mod directories;
mod fuzz;
pub mod health;
pub mod images;
#[doc(hidden)]
pub mod jobs;
pub mod messenger;
pub mod meter;
pub mod metrics;
mod objects;
pub mod provisioner;
pub mod randomness;
pub mod repository;
pub mod runtime;
pub mod spawner;
pub mod store;
mod time;
#[doc(hidden)]
pub mod volume_drivers;

use crate::ports::Clock;
pub use differential::differential;
#[doc(hidden)]
pub use fuzz::fuzz;
pub use objects::{node, pod};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
pub use time::{ManualClock, SeededEntropy};

/// Timeout for expected results, far above their usual duration.
const RESULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the output of a future, or `None` after a timeout.
async fn with_timeout<T>(clock: &dyn Clock, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut end = clock.sleep(limit);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => end.as_mut().poll(context).map(|()| None),
    })
    .await
}

/// Waits for a result that must arrive.
async fn wait_for<T>(clock: &dyn Clock, description: &str, future: impl Future<Output = T>) -> T {
    with_timeout(clock, RESULT_TIMEOUT, future)
        .await
        .unwrap_or_else(|| panic!("{description}: timed out after {} s", RESULT_TIMEOUT.as_secs()))
}
