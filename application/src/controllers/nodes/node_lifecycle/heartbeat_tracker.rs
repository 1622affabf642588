//! Heartbeat tracker of one server: received directly while it leads, otherwise through the leader.
//! A new leader continues to count from there.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;
use steersman_domain::ports::Clock;
use steersman_domain::{Lease, MicroTime, Str};

/// The heartbeats that a server has observed. Silence counts only while it is listening.
#[derive(Debug, Default)]
pub struct HeartbeatTracker(Mutex<TrackerState>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for HeartbeatTracker {}
impl RefUnwindSafe for HeartbeatTracker {}

#[derive(Debug, Default)]
struct TrackerState {
    /// Newest lease renewal by node, and its arrival by the monotonic clock.
    renewals: BTreeMap<Str, (Option<MicroTime>, Duration)>,
    /// Time since which the server is not listening.
    paused_since: Option<Duration>,
}

/// The server listens until this guard is dropped.
pub struct ListenGuard<'a> {
    tracker: &'a HeartbeatTracker,
    clock: &'a dyn Clock,
}

impl std::fmt::Debug for ListenGuard<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenGuard").finish_non_exhaustive()
    }
}

impl Drop for ListenGuard<'_> {
    fn drop(&mut self) {
        self.tracker.lock().paused_since = Some(self.clock.monotonic());
    }
}

impl HeartbeatTracker {
    fn lock(&self) -> MutexGuard<'_, TrackerState> {
        self.0.lock()
    }

    /// Starts to listen. The time since the last listening does not count as silence of the nodes.
    pub fn listen<'a>(&'a self, clock: &'a dyn Clock) -> ListenGuard<'a> {
        let mut state = self.lock();
        if let Some(since) = state.paused_since.take() {
            let missed = clock.monotonic().saturating_sub(since);
            state.renewals.values_mut().for_each(|(_, at)| *at += missed);
        }
        ListenGuard { tracker: self, clock }
    }

    /// Records the current lease of a node. An unchanged lease is ignored.
    pub fn on_renewal(&self, lease: &Lease, now: Duration) {
        let mut state = self.lock();
        let renewed = lease.spec.renew_time;
        if state.renewals.get(&lease.metadata.name).is_none_or(|(known, _)| *known != renewed) {
            state.renewals.insert(lease.metadata.name.clone(), (renewed, now));
        }
    }

    /// Drops a deleted node.
    pub fn forget(&self, node: &str) {
        self.lock().renewals.remove(node);
    }

    /// Returns how long a lease has been unchanged; zero if unknown.
    pub(super) fn silence(&self, lease: &Lease, now: Duration) -> Duration {
        let state = self.lock();
        let known = state.renewals.get(&lease.metadata.name).filter(|(known, _)| *known == lease.spec.renew_time);
        known.map_or(Duration::ZERO, |(_, at)| state.paused_since.unwrap_or(now).saturating_sub(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Time;
    use steersman_domain::testing::ManualClock;

    #[test]
    fn silence_counts_only_while_listening_to_an_unchanged_lease() {
        let tracker = HeartbeatTracker::default();
        let clock = ManualClock::default();
        let renewed = |secs| {
            let mut lease = Lease::default();
            lease.metadata.name = "n".into();
            lease.spec.renew_time = Some(MicroTime(Time::from_secs(secs)));
            lease
        };
        let first = renewed(1);
        let second = renewed(2);
        let silence = |lease: &Lease| tracker.silence(lease, clock.monotonic()).as_secs();
        let pass = |secs| clock.advance(Duration::from_secs(secs));
        let listening = tracker.listen(&clock);
        tracker.on_renewal(&first, clock.monotonic());
        pass(10);
        tracker.on_renewal(&first, clock.monotonic());
        assert_eq!((silence(&first), silence(&second)), (10, 0), "an unobserved renewal has no silence");
        drop(listening);
        pass(100);
        assert_eq!(silence(&first), 10, "other servers may have received renewals since");
        let _listening = tracker.listen(&clock);
        pass(5);
        assert_eq!(silence(&first), 15);
        tracker.on_renewal(&second, clock.monotonic());
        pass(1);
        assert_eq!((silence(&first), silence(&second)), (0, 1));
        tracker.forget("n");
        assert_eq!(silence(&second), 0);
    }
}
