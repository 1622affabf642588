//! The work queue of one controller. Each key is queued once, and keys are taken in circular order,
//! so that none starves. A key can be held until the snapshot contains its writes, or delayed after
//! a failure. Pure data; the driver supplies the time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;
use steersman_domain::{Backoff, Key, Revision};

/// Back-off after a failure, as in Kubernetes' work queues.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(60));
/// Maximum time that a key waits for the snapshot to catch up. A watch that lags more is faulty.
/// Reconciling then is safe, because every write has a precondition.
const MAX_HOLD: Duration = Duration::from_secs(5);

/// A key waits for a revision of the snapshot, or until a time.
#[derive(Clone, Copy, Debug)]
struct Deferral {
    revision: Revision,
    until: Duration,
}

/// The work queue of one controller. All times are monotonic.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    ready: BTreeSet<Key>,
    held: BTreeMap<Key, Deferral>,
    timers: BTreeMap<Key, Duration>,
    deadlines: BTreeSet<(Duration, Key)>,
    failures: BTreeMap<Key, u32>,
    last: Option<Key>,
}

impl Queue {
    /// Queues a key.
    pub fn add(&mut self, key: Key) {
        self.ready.insert(key);
    }

    /// Returns the number of queued keys, including held ones, but not those that only wait for a
    /// timer.
    pub fn len(&self) -> usize {
        self.ready.len()
    }

    /// Returns whether no key is queued.
    pub fn is_empty(&self) -> bool {
        self.ready.is_empty()
    }

    /// Queues a key at this time at the latest.
    pub fn add_at(&mut self, key: &Key, at: Duration) {
        if self.timers.get(key).is_some_and(|&old| old <= at) {
            return;
        }
        self.cancel(key);
        self.timers.insert(key.clone(), at);
        self.deadlines.insert((at, key.clone()));
    }

    fn cancel(&mut self, key: &Key) {
        if let Some(at) = self.timers.remove(key) {
            self.deadlines.remove(&(at, key.clone()));
        }
    }

    /// Queues the keys whose timers have expired.
    pub fn tick(&mut self, now: Duration) {
        while self.deadlines.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.deadlines.pop_first()
        {
            self.timers.remove(&key);
            self.ready.insert(key);
        }
    }

    /// Queues all keys that wait for a timer.
    pub(super) fn expire_timers(&mut self) {
        self.tick(Duration::MAX);
    }

    fn is_held(&self, key: &Key, seen: Revision, now: Duration) -> bool {
        self.held.get(key).is_some_and(|hold| hold.revision > seen && hold.until > now)
    }

    /// Takes up to `limit` ready keys that are not held, starting after the last one taken. Clears
    /// their timers: each reconciliation sets its own.
    pub fn take(&mut self, limit: usize, seen: Revision, now: Duration) -> Vec<Key> {
        self.tick(now);
        let from = self.last.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let tail = self.ready.range((from, Bound::Unbounded));
        let head = self.ready.iter().take_while(|k| self.last.as_ref().is_some_and(|last| *k <= last));
        let free = tail.chain(head).filter(|k| !self.is_held(k, seen, now));
        let taken: Vec<Key> = free.take(limit).cloned().collect();
        for key in &taken {
            self.ready.remove(key);
            self.held.remove(key);
            self.cancel(key);
        }
        if let Some(last) = taken.last() {
            self.last = Some(last.clone());
        }
        taken
    }

    /// Holds a key until its writes are reported as written, stale or failed.
    pub(super) fn suspend(&mut self, key: &Key) {
        self.held.insert(key.clone(), Deferral { revision: Revision(u64::MAX), until: Duration::MAX });
    }

    /// Reports successful writes for this key: it is reconciled again once the snapshot contains
    /// them.
    pub fn written(&mut self, key: &Key, newest: Revision, now: Duration) {
        self.failures.remove(key);
        self.held.insert(key.clone(), Deferral { revision: newest, until: now + MAX_HOLD });
        self.ready.insert(key.clone());
    }

    /// Reports that this key needed no write.
    pub fn converged(&mut self, key: &Key) {
        self.failures.remove(key);
    }

    /// Reports a stale snapshot for this key: it is retried when the snapshot reaches `revision`,
    /// or after a back-off.
    pub fn stale(&mut self, key: &Key, revision: Revision, now: Duration) {
        let until = now + self.backoff(key);
        self.held.insert(key.clone(), Deferral { revision, until });
        self.ready.insert(key.clone());
    }

    /// Reports a rejected write for this key: it is retried after a back-off, or on a change after
    /// the snapshot has reached `newest`.
    pub fn failed(&mut self, key: &Key, newest: Revision, now: Duration) {
        let backoff = self.backoff(key);
        self.held.insert(key.clone(), Deferral { revision: newest, until: now + backoff });
        self.add_at(key, now + backoff);
    }

    fn backoff(&mut self, key: &Key) -> Duration {
        let failures = self.failures.entry(key.clone()).or_insert(0);
        let backoff = BACKOFF.delay(*failures);
        *failures = failures.saturating_add(1);
        backoff
    }

    /// Drops the state of a key whose object is gone.
    pub fn forget(&mut self, key: &Key) {
        self.failures.remove(key);
    }

    /// Returns the time until the next work; zero: now; `None`: until the next change.
    pub fn wait(&self, seen: Revision, now: Duration) -> Option<Duration> {
        let mut next = self.deadlines.first().map(|(at, _)| *at);
        for key in &self.ready {
            match self.held.get(key) {
                Some(hold) if self.is_held(key, seen, now) => {
                    next = Some(next.map_or(hold.until, |n| n.min(hold.until)));
                }
                Some(_) | None => return Some(Duration::ZERO),
            }
        }
        next.map(|at| at.saturating_sub(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Kind;

    const NOW: Duration = Duration::ZERO;

    fn key(name: &str) -> Key {
        Key::new(Kind::ReplicaSet, "d", name)
    }

    fn names(keys: &[Key]) -> Vec<&str> {
        keys.iter().map(|k| k.name.as_str()).collect()
    }

    #[test]
    fn round_robin_starves_no_key() {
        let mut queue = Queue::default();
        for name in ["a", "b", "c", "a"] {
            queue.add(key(name));
        }
        assert_eq!(names(&queue.take(2, Revision(0), NOW)), ["a", "b"]);
        queue.add(key("a"));
        queue.add(key("b"));
        assert_eq!(names(&queue.take(2, Revision(0), NOW)), ["c", "a"]);
        assert_eq!(names(&queue.take(2, Revision(0), NOW)), ["b"]);
        assert_eq!(queue.wait(Revision(0), NOW), None);
    }

    #[test]
    fn holds_a_key_until_its_writes_are_seen() {
        let mut queue = Queue::default();
        queue.written(&key("a"), Revision(7), NOW);
        queue.add(key("b"));
        assert_eq!(names(&queue.take(9, Revision(6), NOW)), ["b"], "others are not held up");
        assert_eq!(queue.wait(Revision(6), NOW), Some(MAX_HOLD));
        assert_eq!(queue.wait(Revision(7), NOW), Some(Duration::ZERO));
        assert_eq!(names(&queue.take(9, Revision(7), NOW)), ["a"]);
    }

    #[test]
    fn backs_off_doubling_until_it_succeeds() {
        let mut queue = Queue::default();
        let mut waits = Vec::new();
        for _ in 0..20 {
            queue.failed(&key("a"), Revision(0), NOW);
            waits.extend(queue.wait(Revision(0), NOW));
            assert_eq!(queue.take(1, Revision(0), BACKOFF.max).len(), 1);
        }
        assert_eq!((waits[0], waits[1], waits[19]), (BACKOFF.first, 2 * BACKOFF.first, BACKOFF.max));
        queue.converged(&key("a"));
        queue.failed(&key("a"), Revision(0), NOW);
        assert_eq!(queue.wait(Revision(0), NOW), Some(BACKOFF.first));
        queue.add(key("a"));
        assert_eq!(queue.take(1, Revision(0), NOW).len(), 1, "a change does not wait for the back-off");
        assert_eq!(queue.wait(Revision(0), NOW), None, "nor is the key looked at twice");
    }

    #[test]
    fn stale_key_waits_for_a_newer_snapshot() {
        let mut queue = Queue::default();
        queue.stale(&key("a"), Revision(4), NOW);
        assert!(queue.take(1, Revision(3), NOW).is_empty());
        assert_eq!(queue.wait(Revision(3), NOW), Some(BACKOFF.first));
        assert_eq!(queue.take(1, Revision(4), NOW).len(), 1);
    }

    #[test]
    fn the_earliest_timer_counts() {
        let mut queue = Queue::default();
        queue.add_at(&key("a"), Duration::from_secs(9));
        queue.add_at(&key("a"), Duration::from_secs(3));
        queue.add_at(&key("a"), Duration::from_secs(5));
        assert_eq!(queue.wait(Revision(0), NOW), Some(Duration::from_secs(3)));
        assert_eq!(queue.take(9, Revision(0), Duration::from_secs(4)).len(), 1);
        assert_eq!(queue.wait(Revision(0), NOW), None);
    }
}
