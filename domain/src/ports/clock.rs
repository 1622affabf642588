//! Ports for time and randomness.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Time, Uid};
use std::time::Duration;

/// The source of time. In production this is the system clock. In the simulator, time only advances when no task can
/// run.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait Clock: Send + Sync + 'static {
    /// Returns the wall-clock time.
    fn now(&self) -> Time;

    /// Returns the time since an arbitrary starting point. It never goes backwards, and is unaffected by wall-clock
    /// changes.
    fn monotonic(&self) -> Duration;

    /// Waits for a duration. Cancel safe.
    async fn sleep(&self, duration: Duration);
}

/// Source of randomness: the operating system in production, seeded in simulations.
#[cfg_attr(feature = "testing", mockall::automock)]
pub trait Entropy: Send + Sync + 'static {
    /// Returns 64 random bits.
    fn random(&self) -> u64;

    /// Returns a new UID.
    fn uid(&self) -> Uid {
        Uid::from_random(u128::from(self.random()) << 64 | u128::from(self.random()))
    }
}
