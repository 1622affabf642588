//! Detects when a host has lost contact with the cluster, so that its state may be stale.

use std::time::Duration;

/// Longer than a Raft election, so that a leader change does not count as lost contact.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(4);
/// After an API outage, this gives the owner time to reconnect before another host challenges it.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// A host's recent contact with the API.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    first: Duration,
    last: Duration,
}

impl Contact {
    /// Starts with a successful request.
    pub fn new(now: Duration) -> Self {
        Contact { first: now, last: now }
    }

    /// Records a successful request.
    pub fn renew(&mut self, now: Duration) {
        if self.is_lost(now) {
            self.first = now;
        }
        self.last = now;
    }

    pub(super) fn is_lost(self, now: Duration) -> bool {
        now.saturating_sub(self.last) > CONTACT_TIMEOUT
    }

    pub(super) fn is_stable(self, now: Duration) -> bool {
        !self.is_lost(now) && self.last.saturating_sub(self.first) >= STABLE_AFTER
    }
}
