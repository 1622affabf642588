//! The memory that a server spends on the past: earlier revisions, Events, and the Raft log.

use std::time::Duration;
use steersman_application::controllers::Reconciler;
use steersman_application::controllers::cluster::housekeeping::{EVENT_TTL, Housekeeping};
use steersman_driver::housekeeping::MAX_HISTORY_BYTES;

/// The default size of the history is the memory divided by this. Decoded objects, their cached JSON, the Events and
/// the Raft log take several times that size, and twice as much while a follower loads a snapshot.
const MEMORY_DIVISOR: u64 = 32;

/// The smallest size. With less, watchers would fall behind the history after every large object.
const MIN_SIZE: u64 = 1 << 20;

/// One Event is kept for this many bytes of the size, which is about the length of its JSON.
const BYTES_PER_EVENT: u64 = 1 << 10;

/// The settings and the machine from which the limits follow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryLimits {
    /// The configured size in bytes of JSON.
    pub(crate) size: Option<u64>,
    /// The memory of the server. `None` in a simulation, which must not depend on its machine.
    pub(crate) memory: Option<u64>,
    pub(crate) event_ttl: Duration,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        HistoryLimits { size: None, memory: None, event_ttl: EVENT_TTL }
    }
}

impl HistoryLimits {
    /// Returns the configured size, or else the share of the memory.
    fn budget(&self) -> Option<u64> {
        let share = self.memory.map(|memory| memory / MEMORY_DIVISOR);
        self.size.or(share).map(|bytes| bytes.max(MIN_SIZE))
    }

    /// Returns the limit of the history in bytes of JSON.
    pub(crate) fn bytes(&self) -> u64 {
        let budget = self.budget().unwrap_or(MAX_HISTORY_BYTES);
        // Every snapshot contains the history, so a large machine gets no more unless it is asked for.
        if self.size.is_some() { budget } else { budget.min(MAX_HISTORY_BYTES) }
    }

    fn events(&self) -> usize {
        self.budget().and_then(|bytes| usize::try_from(bytes / BYTES_PER_EVENT).ok()).unwrap_or(usize::MAX)
    }

    /// Returns the controller that deletes Events.
    pub(crate) fn housekeeping(&self) -> Box<dyn Reconciler> {
        Housekeeping::new(self.event_ttl).max_events(self.events()).in_portions()
    }

    /// Returns the limits of Raft. Those of the log shrink with a history below the usual size.
    #[cfg(feature = "replication")]
    pub(crate) fn raft_timing(&self) -> steersman_raft::Timing {
        let usual = steersman_raft::Timing::default();
        let scaled = |bytes: u64| bytes * self.bytes().min(MAX_HISTORY_BYTES) / MAX_HISTORY_BYTES;
        steersman_raft::Timing {
            snapshot_after_bytes: scaled(usual.snapshot_after_bytes),
            log_bytes_to_keep: scaled(usual.log_bytes_to_keep),
            log_cache_bytes: usize::try_from(scaled(usual.log_cache_bytes as u64)).unwrap_or(usual.log_cache_bytes),
            ..usual
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn limits(size: Option<u64>, memory: Option<u64>) -> HistoryLimits {
        HistoryLimits { size, memory, ..HistoryLimits::default() }
    }

    #[test]
    fn limits_follow_the_memory_unless_a_size_is_set() {
        let cases = [
            (None, Some(512 * MIB), 16 * MIB, 16_384),
            (None, Some(16_384 * MIB), 128 * MIB, 524_288),
            (None, Some(MIB), MIB, 1024),
            (None, None, 128 * MIB, usize::MAX),
            (Some(2 * MIB), Some(16_384 * MIB), 2 * MIB, 2048),
            (Some(256 * MIB), Some(512 * MIB), 256 * MIB, 262_144),
        ];
        for (size, memory, bytes, events) in cases {
            let limits = limits(size, memory);
            assert_eq!((limits.bytes(), limits.events()), (bytes, events), "{limits:?}");
        }
    }

    #[cfg(feature = "replication")]
    #[test]
    fn the_raft_log_shrinks_with_the_history_but_does_not_grow() {
        let small = limits(None, Some(512 * MIB)).raft_timing();
        assert_eq!((small.log_cache_bytes, small.log_bytes_to_keep), (2 << 20, 4 * MIB));
        assert_eq!(small.snapshot_after_bytes, 8 * MIB);
        assert_eq!(limits(Some(u64::MAX), None).raft_timing(), steersman_raft::Timing::default());
    }
}
