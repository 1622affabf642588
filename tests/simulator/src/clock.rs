//! The clock of a server.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock;
use steersman_driver::virtual_time::VirtualClock;

/// A clock with drift and a wrong wall-clock time, which may jump.
pub(crate) struct DriftingClock {
    pub(crate) clock: VirtualClock,
    /// Drift in thousandths.
    pub(crate) drift: i32,
    /// Offset of the wall clock in microseconds.
    pub(crate) offset: Arc<AtomicI64>,
}

impl DriftingClock {
    fn scaled(duration: Duration, by: i32, of: i32) -> Duration {
        let by = by.unsigned_abs();
        let of = of.unsigned_abs();
        duration.saturating_mul(by) / of
    }
}

#[async_trait::async_trait]
impl Clock for DriftingClock {
    fn now(&self) -> Time {
        Time::from_micros(self.clock.now().micros().saturating_add(self.offset.load(Ordering::Relaxed)))
    }

    fn monotonic(&self) -> Duration {
        Self::scaled(self.clock.monotonic(), 1000 + self.drift, 1000)
    }

    async fn sleep(&self, duration: Duration) {
        // Rounded up, so that the deadline has passed when the wait ends.
        let real = Self::scaled(duration, 1000, 1000 + self.drift) + Duration::from_micros(1);
        self.clock.sleep(real.min(Duration::from_secs(1 << 30))).await;
    }
}
