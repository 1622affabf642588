//! Housekeeping: deletes old events, and decides up to which revision the store is compacted.
//! `driver::housekeeping` performs the compaction.

mod batches;

use crate::client::{DeleteOptions, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use batches::BatchedHousekeeping;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::healing::{HEALING_EVENT, MAX_HEALING_EVENTS};
use steersman_domain::ports::{Change, Head};
use steersman_domain::{Event, Key, Kind, Resource, Revision, Time};

/// Time after its last occurrence for which an event is kept, as in Kubernetes.
pub const EVENT_TTL: Duration = Duration::from_secs(3600);
/// Maximum number of expired events that a pass deletes, so that the group of writes does not delay others.
const MAX_DELETES_PER_PASS: usize = 500;
/// Minimum interval between two passes, so that events are deleted in batches.
const MIN_PASS_INTERVAL: Duration = Duration::from_secs(1);
/// Each pass looks at all events. Both limits above are multiplied for each time that there are this many, so that the
/// work per second and per deletion stays the same.
const EVENTS_PER_SCALE: usize = 50_000;

/// Deletes old events. Of healing events it keeps the last thousand, whatever their age.
#[derive(Clone, Copy, Debug)]
pub struct Housekeeping {
    event_ttl: Duration,
    max_events: usize,
    /// Monotonic time of the last pass.
    last_pass: Option<Duration>,
}

impl Housekeeping {
    /// Creates a controller that keeps events for this long.
    pub fn new(event_ttl: Duration) -> Self {
        Housekeeping { event_ttl, max_events: usize::MAX, last_pass: None }
    }

    /// Deletes the events that have not changed for the longest time while there are more than `count`.
    #[must_use]
    pub fn max_events(self, count: usize) -> Self {
        Housekeeping { max_events: count, ..self }
    }

    /// Returns a controller that spreads the deletions of each search over as many passes as they need.
    pub fn in_portions(self) -> Box<dyn Reconciler> {
        Box::new(BatchedHousekeeping::new(self))
    }

    fn events_key() -> Key {
        Key::cluster(Kind::Event, "")
    }
}

impl Default for Housekeeping {
    fn default() -> Self {
        Housekeeping::new(EVENT_TTL)
    }
}

impl Reconciler for Housekeeping {
    fn name(&self) -> &'static str {
        "housekeeping"
    }

    /// New events cannot expire before those already seen, but there may be too many of them.
    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change {
            Change::Put { before: None, after }
                if after
                    .typed::<Event>()
                    .is_some_and(|event| is_healing_event(event) || snapshot.count(Kind::Event) > self.max_events) =>
            {
                vec![Self::events_key()]
            }
            Change::Put { .. } | Change::Delete { .. } => Vec::new(),
        }
    }

    fn all(&self, _snapshot: &Snapshot) -> Vec<Key> {
        vec![Self::events_key()]
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if *key != Self::events_key() {
            return outcome;
        }
        let scale = snapshot.count(Kind::Event).div_ceil(EVENTS_PER_SCALE).max(1);
        let max_deletes = MAX_DELETES_PER_PASS * scale;
        let interval = MIN_PASS_INTERVAL * u32::try_from(scale).unwrap_or(u32::MAX);
        if let Some(remaining) =
            self.last_pass.and_then(|at| (at + interval).checked_sub(now.monotonic)).filter(|r| !r.is_zero())
        {
            outcome.requeue_after(remaining);
            return outcome;
        }
        self.last_pass = Some(now.monotonic);
        let Survey { healing, expired, fresh, mut next_expiry } = Survey::of(snapshot, self.event_ttl, now.time);
        let max_fresh = self.max_events.saturating_sub(healing.len());
        outcome.writes.extend(surplus(healing, MAX_HEALING_EVENTS).take(max_deletes).map(delete));
        if !outcome.writes.is_empty() {
            next_expiry = Duration::ZERO;
            outcome.why.push(format!("{} healing events above the limit", outcome.writes.len()));
        }
        let old = expired.len().min(max_deletes - outcome.writes.len());
        if old < expired.len() {
            next_expiry = Duration::ZERO;
        }
        if old > 0 {
            outcome.writes.extend(expired.into_iter().take(old).map(delete));
            outcome.why.push(format!("{old} events are older than {} s", self.event_ttl.as_secs()));
        }
        if fresh.len() > max_fresh {
            next_expiry = Duration::ZERO;
            outcome.why.push(format!("there are more than {} events", self.max_events));
            // The room keeps the next event from causing another pass over all of them.
            let room = (max_fresh / 8).min(max_deletes);
            // The whole surplus goes, since a limited rate would fall behind a large rollout.
            outcome.writes.extend(surplus(fresh, max_fresh - room).map(delete));
        }
        outcome.requeue_after(next_expiry.max(interval));
        outcome
    }
}

/// All events by their fate. Each is read once, since a million of them are far larger than the processor's cache.
struct Survey<'a> {
    healing: Vec<(Revision, &'a Event)>,
    expired: Vec<&'a Event>,
    fresh: Vec<(Revision, &'a Event)>,
    /// The time until the first of the fresh ones expires.
    next_expiry: Duration,
}

impl<'a> Survey<'a> {
    fn of(snapshot: &'a Snapshot, ttl: Duration, now: Time) -> Self {
        let mut survey = Survey { healing: Vec::new(), expired: Vec::new(), fresh: Vec::new(), next_expiry: ttl };
        for event in snapshot.all::<Event>().map(Arc::as_ref).filter(|event| !event.metadata.is_deleting()) {
            let left = ttl.saturating_sub(now.since(last_seen(event, now)));
            if is_healing_event(event) {
                survey.healing.push((event.metadata.resource_version, event));
            } else if left.is_zero() {
                survey.expired.push(event);
            } else {
                survey.next_expiry = survey.next_expiry.min(left);
                survey.fresh.push((event.metadata.resource_version, event));
            }
        }
        survey
    }
}

fn is_healing_event(event: &Event) -> bool {
    event.metadata.labels.contains_key(HEALING_EVENT)
}

/// Returns the oldest events above a limit.
fn surplus(mut events: Vec<(Revision, &Event)>, limit: usize) -> impl Iterator<Item = &Event> {
    let count = events.len().saturating_sub(limit);
    events.sort_unstable_by_key(|(revision, _)| *revision);
    events.into_iter().take(count).map(|(_, event)| event)
}

/// Returns the last occurrence of an event. A time in the future is a clock error and is ignored.
fn last_seen(event: &Event, now: Time) -> Time {
    let times = [event.metadata.creation_timestamp, event.last_timestamp, event.event_time.map(|t| t.0)];
    times.into_iter().flatten().filter(|t| *t <= now).max().unwrap_or(now)
}

/// The precondition keeps an event that occurs again meanwhile.
fn delete(event: &Event) -> Write {
    let options = DeleteOptions {
        uid: Some(event.metadata.uid.clone()),
        resource_version: Some(event.metadata.resource_version),
        ..DeleteOptions::default()
    };
    Write::Delete(event.key(), options)
}

/// Retention of the store's history; the shorter limit applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Maximum age of a revision.
    pub time: Duration,
    /// Maximum number of revisions.
    pub revisions: u64,
}

impl Default for Retention {
    /// One hour, so that recent changes can be examined, or 100,000 revisions, which limits the
    /// memory.
    fn default() -> Self {
        Retention { time: Duration::from_secs(3600), revisions: 100_000 }
    }
}

/// Returns the revision before which the history may be compacted; `None`: nothing to do.
///
/// `aged` is the newest retained revision that exceeds the maximum age. The state at that revision
/// stays readable.
pub fn compaction(head: Head, aged: Option<Revision>, retention: Retention) -> Option<Revision> {
    let by_count = Revision(head.revision.0.saturating_sub(retention.revisions));
    let before = by_count.max(aged.unwrap_or_default()).min(head.revision);
    (before > head.oldest).then_some(before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Stored;

    const NOW: Moment = Moment { time: Time::from_secs(100_000), monotonic: Duration::ZERO };

    fn snapshot_with(ages: impl IntoIterator<Item = i64>) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for (at, age) in ages.into_iter().enumerate() {
            let mut event = Event::default();
            event.metadata.name = format!("e{at}").into();
            event.metadata.namespace = "default".into();
            event.metadata.uid = event.metadata.name.as_str().into();
            event.metadata.creation_timestamp = Some(Time::from_secs(1));
            event.metadata.resource_version = Revision(at as u64 + 1);
            event.last_timestamp = Some(Time::from_secs(NOW.time.secs() - age));
            snapshot.put(&Stored::new(event.key(), Revision(at as u64 + 1), Event::into_object(Arc::new(event))));
        }
        snapshot
    }

    fn reconcile(snapshot: &Snapshot) -> Outcome {
        Housekeeping::default().reconcile(snapshot, &Housekeeping::events_key(), NOW)
    }

    #[test]
    fn expired_events_are_deleted_and_the_next_expiry_is_scheduled() {
        let outcome = reconcile(&snapshot_with([3_600, 3_599, 0, 9_999]));
        let gone: Vec<String> = outcome
            .writes
            .iter()
            .map(|w| match w {
                Write::Delete(key, options) => format!("{} at {:?}", key.name, options.resource_version.map(|r| r.0)),
                other => panic!("only deletions: {other:?}"),
            })
            .collect();
        assert_eq!(gone, ["e0 at Some(1)", "e3 at Some(4)"]);
        assert_eq!(outcome.requeue_after, Some(Duration::from_secs(1)));
        let settled = reconcile(&snapshot_with([600]));
        assert!(settled.is_converged());
        assert_eq!(settled.requeue_after, Some(Duration::from_secs(3_000)));
        assert_eq!(reconcile(&Snapshot::default()).requeue_after, Some(EVENT_TTL));
    }

    #[test]
    fn the_last_thousand_healing_events_stay_however_old() {
        let mut snapshot = Snapshot::default();
        for at in 1..=1_003 {
            let mut event = Event::default();
            event.metadata.name = format!("h{}", 2_000 - at).into();
            event.metadata.uid = event.metadata.name.as_str().into();
            event.metadata.labels.insert(HEALING_EVENT, "pod_restart".into());
            event.metadata.resource_version = Revision(at);
            event.last_timestamp = Some(Time::from_secs(1));
            snapshot.put(&Stored::new(event.key(), Revision(at), Event::into_object(Arc::new(event))));
        }
        let outcome = reconcile(&snapshot);
        let gone = outcome.writes.iter().map(|w| match w {
            Write::Delete(key, _) => key.name.to_string(),
            other => panic!("only deletions: {other:?}"),
        });
        assert_eq!(gone.collect::<Vec<_>>(), ["h1999", "h1998", "h1997"]);
        let mut housekeeping = Housekeeping::default();
        assert_eq!(housekeeping.reconcile(&snapshot, &Housekeeping::events_key(), NOW).writes.len(), 3);
        let rests = housekeeping.reconcile(&snapshot, &Housekeeping::events_key(), NOW);
        assert_eq!(
            (rests.is_converged(), rests.requeue_after),
            (true, Some(MIN_PASS_INTERVAL)),
            "not with every event"
        );
    }

    #[test]
    fn the_oldest_events_above_the_limit_are_deleted_before_they_expire() {
        let snapshot = snapshot_with((0..10).rev());
        let newest = snapshot.objects(Kind::Event).last().expect("there are ten");
        let after = Arc::new(Stored::new(newest.key(), Revision(10), newest.clone()));
        let created = Change::Put { before: None, after };
        assert_eq!(Housekeeping::default().max_events(10).triggers(&created, &snapshot), []);

        let mut housekeeping = Housekeeping::default().max_events(8);
        assert_eq!(housekeeping.triggers(&created, &snapshot), [Housekeeping::events_key()]);
        let outcome = housekeeping.reconcile(&snapshot, &Housekeeping::events_key(), NOW);
        let gone = outcome.writes.iter().map(|w| match w {
            Write::Delete(key, _) => key.name.to_string(),
            other => panic!("only deletions: {other:?}"),
        });
        assert_eq!(gone.collect::<Vec<_>>(), ["e0", "e1", "e2"]);
    }

    #[test]
    fn a_large_surplus_is_deleted_in_portions_without_a_pause() {
        let snapshot = snapshot_with(std::iter::repeat_n(0, 3200));
        let mut housekeeping = Housekeeping::default().max_events(800).in_portions();
        let passes = [(); 4].map(|()| housekeeping.reconcile(&snapshot, &Housekeeping::events_key(), NOW));
        assert_eq!(passes.each_ref().map(|outcome| outcome.writes.len()), [1000, 1000, 500, 0]);
        assert_eq!(passes[3].requeue_after, Some(MIN_PASS_INTERVAL));
    }

    #[test]
    fn one_event_above_a_large_limit_costs_few_others() {
        let snapshot = snapshot_with(std::iter::repeat_n(0, 8001));
        let outcome = Housekeeping::default().max_events(8000).reconcile(&snapshot, &Housekeeping::events_key(), NOW);
        assert_eq!(outcome.writes.len(), 1 + MAX_DELETES_PER_PASS);
    }

    #[test]
    fn portions_grow_with_the_surplus() {
        let snapshot = snapshot_with(std::iter::repeat_n(0, 40_000));
        let mut housekeeping = Housekeeping::default().max_events(0).in_portions();
        let passes = [(); 2].map(|()| housekeeping.reconcile(&snapshot, &Housekeeping::events_key(), NOW));
        assert_eq!(passes.map(|outcome| outcome.writes.len()), [1250, 1250]);
    }

    #[test]
    fn a_pass_is_bounded() {
        let outcome = reconcile(&snapshot_with(std::iter::repeat_n(4_000, MAX_DELETES_PER_PASS + 1)));
        assert_eq!((outcome.writes.len(), outcome.requeue_after), (MAX_DELETES_PER_PASS, Some(MIN_PASS_INTERVAL)));
    }

    #[test]
    fn passes_over_many_events_are_rarer_and_delete_more() {
        let outcome = reconcile(&snapshot_with(std::iter::repeat_n(4_000, EVENTS_PER_SCALE + 1)));
        assert_eq!(outcome.writes.len(), MAX_DELETES_PER_PASS * 2);
        assert_eq!(outcome.requeue_after, Some(MIN_PASS_INTERVAL * 2));
    }

    #[test]
    fn a_time_in_the_future_does_not_keep_an_event_for_ever() {
        assert_eq!(reconcile(&snapshot_with([-1_000_000])).writes.len(), 1, "it was created long ago");
    }

    #[test]
    fn history_retention_uses_the_shorter_limit() {
        let retention = Retention::default();
        let head = |revision, oldest| Head { revision: Revision(revision), oldest: Revision(oldest) };
        let check = |head, aged: Option<u64>, expect: Option<u64>| {
            assert_eq!(compaction(head, aged.map(Revision), retention), expect.map(Revision));
        };
        check(head(50, 0), None, None);
        check(head(50, 0), Some(20), Some(20));
        check(head(50, 20), Some(20), None);
        check(head(150_000, 0), None, Some(50_000));
        check(head(150_000, 0), Some(20), Some(50_000));
        check(head(150_000, 0), Some(140_000), Some(140_000));
        check(head(150_000, 60_000), None, None);
    }
}
