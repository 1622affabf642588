//! Leases: how long they last, when a runner counts as lost, and how runners share a queue's concurrency limit.
//!
//! Counting from the moment at which a runner sent its last successful renewal, it signals its functions after 8 seconds
//! and drops them after 9. Another host takes over no earlier than after 11. The gap covers clocks that run at different
//! speeds, and a host that is briefly stalled.

use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::jobs::QueueState;

/// How often a runner renews its lease and looks at the other leases.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// How long a runner keeps its functions running without a renewal.
pub const STOP_AFTER: Duration = Duration::from_secs(8);
/// How long a function may continue after it has lost its job, whether to a cancellation or to another host.
pub const STOP_GRACE: Duration = Duration::from_secs(1);
/// How long a lease must stay unchanged before its jobs are taken over.
pub const LEASE_DURATION: Duration = Duration::from_secs(11);

/// The longest gap between two observations that still counts as continuous. After a longer one, the store may have been
/// down, and then nobody could renew.
const MAX_OBSERVATION_GAP: Duration = Duration::from_secs(6);

/// A lease that has not been renewed in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    /// The runner's ID.
    pub runner: Str,
    /// The last renewal. If the lease has a different one by now, it is alive after all.
    pub renewal: u64,
}

/// Measures how long each lease has stayed unchanged. Times are on the observer's own monotonic clock.
#[derive(Debug, Default)]
pub struct LeaseObserver {
    /// Each runner's last renewal, and when it was first seen.
    seen: BTreeMap<Str, (u64, Duration)>,
    observed_at: Duration,
}

impl LeaseObserver {
    /// Records the leases that a read has just returned.
    pub fn observe(&mut self, state: Option<&QueueState>, now: Duration) {
        let is_continuous = now.saturating_sub(self.observed_at) <= MAX_OBSERVATION_GAP;
        self.observed_at = now;
        let Some(QueueState { leases, .. }) = state else { return self.seen.clear() };
        let is_unchanged = |runner: &Str, renewal: u64| leases.get(runner).is_some_and(|it| it.renewal == renewal);
        self.seen.retain(|runner, (renewal, _)| is_continuous && is_unchanged(runner, *renewal));
        for (runner, lease) in leases {
            self.seen.entry(runner.clone()).or_insert((lease.renewal, now));
        }
    }

    /// Returns the leases that have expired.
    pub fn expired(&self, now: Duration) -> Vec<Expired> {
        if now.saturating_sub(self.observed_at) > MAX_OBSERVATION_GAP {
            return Vec::new();
        }
        let expired = self.seen.iter().filter(|(_, (_, since))| now >= *since + LEASE_DURATION);
        expired.map(|(runner, (renewal, _))| Expired { runner: runner.clone(), renewal: *renewal }).collect()
    }

    /// Returns when the next lease expires, unless it is renewed.
    pub fn next_expiry(&self) -> Option<Duration> {
        self.seen.values().map(|(_, since)| *since + LEASE_DURATION).min()
    }
}

/// One runner's part of a queue's concurrency limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Share {
    /// The places that the other runners leave.
    pub(super) available: u32,
    /// An equal part of the limit, rounded up. Without it, the first host would keep every place for as long as there is
    /// a backlog, and adding hosts would not help.
    pub(super) fair: u32,
    /// True if another runner holds more than its part, and so will give up places.
    pub(super) is_owed: bool,
}

impl Share {
    pub(super) fn of(state: &QueueState, runner: &Str) -> Self {
        let others = || state.leases.iter().filter(|(id, _)| *id != runner).map(|(_, lease)| lease);
        let limit = state.concurrency();
        let runners = 1 + others().filter(|lease| !lease.is_leaving).count();
        let fair = limit.div_ceil(u32::try_from(runners).unwrap_or(u32::MAX));
        let available = others().fold(limit, |left, lease| left.saturating_sub(lease.places));
        Share { available, fair, is_owed: others().any(|lease| lease.places > fair && !lease.is_leaving) }
    }
}
