//! Exponential backoff.

use std::time::Duration;

/// A delay that doubles up to a maximum.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// For polling a condition that usually holds within milliseconds.
    pub const POLL: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(50));

    /// Creates a backoff.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Backoff { first, max }
    }

    /// Returns the delay after this many doublings.
    pub fn delay(self, doublings: impl TryInto<u32>) -> Duration {
        let factor = doublings.try_into().ok().and_then(|doublings| 1_u32.checked_shl(doublings));
        self.first.saturating_mul(factor.unwrap_or(u32::MAX)).min(self.max)
    }

    /// Returns the delay that comes after `delay`.
    pub fn after(self, delay: Duration) -> Duration {
        delay.saturating_mul(2).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(60));
        assert_eq!([0, 1, 2, 3, 32, u64::MAX].map(|n| backoff.delay(n).as_secs()), [10, 20, 40, 60, 60, 60]);
        assert!((0..40).all(|n| backoff.after(backoff.delay(n)) == backoff.delay(n + 1)));
    }
}
