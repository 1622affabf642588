//! Jumps of the wall clock.
//!
//! Timers run on the monotonic clock, which ignores a change of the date and stands still while the machine is
//! suspended. A timer that was computed from a wall-clock time, such as the next run of a CronJob, is wrong after
//! either. So every such wait is divided into parts of [`CHECK_INTERVAL`].

use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock;

/// Longest time for which a wait for a wall-clock time does not read that clock. Two waits in a row, such as those for
/// a node's certificate and for the tokens of its pods, still end within a minute.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(20);

/// Largest difference between the two clocks that counts as drift.
const MAX_DRIFT: Duration = Duration::from_secs(2);

/// A change of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Jump {
    /// The clock was set forward, or the machine was suspended.
    Forward(Duration),
    /// The clock was set back.
    Back(Duration),
}

/// Compares the progress of the wall clock with that of the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct JumpDetector {
    time: Time,
    monotonic: Duration,
}

impl JumpDetector {
    /// Creates a detector for the jumps from now on.
    pub fn new(clock: &dyn Clock) -> Self {
        JumpDetector { time: clock.now(), monotonic: clock.monotonic() }
    }

    /// Returns the jump since the last call, if there was one.
    pub fn check(&mut self, clock: &dyn Clock) -> Option<Jump> {
        let before = std::mem::replace(self, JumpDetector::new(clock));
        let expected = before.time.after(self.monotonic.saturating_sub(before.monotonic));
        if self.time.since(expected) > MAX_DRIFT {
            Some(Jump::Forward(self.time.since(expected)))
        } else if expected.since(self.time) > MAX_DRIFT {
            Some(Jump::Back(expected.since(self.time)))
        } else {
            None
        }
    }
}

/// Returns the time a duration before another.
pub fn before(time: Time, by: Duration) -> Time {
    Time::from_micros(time.micros().saturating_sub(i64::try_from(by.as_micros()).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::testing::ManualClock;

    #[test]
    fn each_jump_is_reported_once_and_passing_time_is_none() {
        let clock = ManualClock::default();
        let mut detector = JumpDetector::new(&clock);
        clock.advance(Duration::from_secs(3600));
        assert_eq!(detector.check(&clock), None);
        clock.set(90);
        assert_eq!(detector.check(&clock), Some(Jump::Forward(Duration::from_secs(90))));
        assert_eq!(detector.check(&clock), None);
        clock.set(-30);
        assert_eq!(detector.check(&clock), Some(Jump::Back(Duration::from_secs(30))));
    }
}
