//! When a watch is resumed after its connection has ended.

use std::time::Duration;

/// The shortest duration of a normal watch. Servers end each watch after some minutes, so a later end is no error.
const MIN_DURATION: Duration = Duration::from_secs(1);
/// The delay after an early end, multiplied by the number of such ends.
const DELAY: Duration = Duration::from_millis(100);

/// The count of a watch's connections that have ended early since its last event.
#[derive(Debug, Default)]
pub(super) struct Disconnects(u32);

impl Disconnects {
    /// The early ends in a row after which a watch is still resumed.
    pub(super) const MAX: u32 = 5;

    /// Records the end of a connection that has lasted this long. Returns the delay before the next connection, or
    /// `None` if the watch has failed.
    pub(super) fn record(&mut self, duration: Duration) -> Option<Duration> {
        self.0 = if duration < MIN_DURATION { self.0 + 1 } else { 0 };
        if self.0 > Self::MAX { None } else { Some(DELAY * self.0) }
    }

    /// Records an event, which shows that the server serves the watch.
    pub(super) fn reset(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_early_ends_in_a_row_fail_a_watch() {
        let mut disconnects = Disconnects::default();
        for count in 1..=Disconnects::MAX {
            assert_eq!(disconnects.record(Duration::ZERO), Some(DELAY * count));
        }
        assert_eq!(disconnects.record(Duration::ZERO), None);
        disconnects.reset();
        assert_eq!(disconnects.record(Duration::ZERO), Some(DELAY));
        assert_eq!(disconnects.record(MIN_DURATION), Some(Duration::ZERO));
    }
}
