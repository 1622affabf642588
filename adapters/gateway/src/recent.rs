//! The requests of the last minutes. The counters of a route alone do not tell whether its failures are recent.

use std::time::Duration;

/// The time between two samples, and their number. So the oldest sample is between two and three minutes old.
const MARK_INTERVAL: Duration = Duration::from_secs(60);
const SAMPLES: usize = 3;

/// Numbers of requests by the class of their status, or by their outcome.
pub(crate) type Counts = [u64; 5];

/// Earlier values of a route's counters.
#[derive(Debug, Default)]
pub(crate) struct CounterHistory {
    /// The newest comes first.
    counts: [Counts; SAMPLES],
    age_of_newest: Duration,
}

impl CounterHistory {
    /// Notes that some time has passed, after which the counters have these values.
    pub(crate) fn advance(&mut self, elapsed: Duration, totals: Counts) {
        self.age_of_newest += elapsed;
        if self.age_of_newest >= MARK_INTERVAL {
            self.age_of_newest = Duration::ZERO;
            self.counts.rotate_right(1);
            self.counts[0] = totals;
        }
    }

    /// Returns the requests since the oldest mark.
    pub(crate) fn recent(&self, totals: Counts) -> Counts {
        std::array::from_fn(|class| totals[class].saturating_sub(self.counts[SAMPLES - 1][class]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_recent_for_at_most_three_minutes() {
        let mut history = CounterHistory::default();
        let totals = [0, 2, 0, 0, 7];
        for _ in 0..36 {
            assert_eq!(history.recent(totals), totals);
            history.advance(Duration::from_secs(5), totals);
        }
        assert_eq!(history.recent([0, 3, 0, 0, 7]), [0, 1, 0, 0, 0]);
    }
}
