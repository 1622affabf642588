//! The clock of one simulated server.

use parking_lot::Mutex;
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock;
use steersman_driver::virtual_time::VirtualClock;

/// Longer waits are split, so that scaling them cannot overflow.
const MAX_WAIT: Duration = Duration::from_secs(1 << 30);

#[derive(Clone, Copy)]
struct Deviation {
    /// Error of the wall-clock time in microseconds.
    offset: i64,
    rate: f64,
    /// The true time at which the rate was set.
    since: Duration,
    /// The monotonic time that the clock showed then.
    shown: Duration,
}

/// A clock that may run fast or slow, and whose wall-clock time may jump.
pub(super) struct SkewedClock {
    clock: VirtualClock,
    deviation: Mutex<Deviation>,
}

impl SkewedClock {
    pub(super) fn new(clock: VirtualClock) -> Self {
        let deviation = Deviation { offset: 0, rate: 1.0, since: Duration::ZERO, shown: Duration::ZERO };
        SkewedClock { clock, deviation: Mutex::new(deviation) }
    }

    pub(super) fn set_offset(&self, seconds: f64) {
        self.deviation.lock().offset = (seconds * 1e6) as i64;
    }

    pub(super) fn set_rate(&self, rate: f64) {
        let shown = self.monotonic();
        let mut deviation = self.deviation.lock();
        *deviation = Deviation { rate, since: self.clock.monotonic(), shown, ..*deviation };
    }
}

#[async_trait::async_trait]
impl Clock for SkewedClock {
    fn now(&self) -> Time {
        Time::from_micros(self.clock.now().micros().saturating_add(self.deviation.lock().offset))
    }

    fn monotonic(&self) -> Duration {
        let Deviation { rate, since, shown, .. } = *self.deviation.lock();
        let passed = self.clock.monotonic() - since;
        shown + if rate == 1.0 { passed } else { passed.mul_f64(rate) }
    }

    async fn sleep(&self, duration: Duration) {
        let deadline = self.monotonic().saturating_add(duration);
        let mut rest = duration;
        // The rate may fall during a wait.
        loop {
            let rate = self.deviation.lock().rate;
            self.clock.sleep(rest.min(MAX_WAIT).div_f64(rate) + Duration::from_micros(1)).await;
            rest = deadline.saturating_sub(self.monotonic());
            if rest.is_zero() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_driver::virtual_time::{Executor, Order};

    #[test]
    fn a_change_of_the_rate_neither_moves_the_clock_nor_shortens_a_wait() {
        let mut executor = Executor::new(Order::Seeded(0));
        let truth = executor.clock().clone();
        let clock = SkewedClock::new(truth.clone());
        let slow_down = async {
            truth.sleep(Duration::from_secs(4)).await;
            clock.set_rate(0.5);
            assert_eq!(clock.monotonic(), Duration::from_secs(4));
        };
        executor.run(async { tokio::join!(clock.sleep(Duration::from_secs(10)), slow_down) }).expect("ends");
        assert_eq!([clock.monotonic().as_secs(), truth.monotonic().as_secs()], [10, 16]);
    }
}
