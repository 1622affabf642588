//! Compacts the history of the store periodically. The function `compaction` in the application's
//! `controllers::cluster::housekeeping` decides what to compact.

use crate::leadership::term_of;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::housekeeping::{Retention, compaction};
use steersman_domain::ports::{Change, Clock, Scope, Store, StoreError, WatchStream};
use steersman_domain::{Revision, Time};

/// Compaction interval. With it, a store with ten thousand writes per second holds at most twice
/// the configured number of revisions.
const INTERVAL: Duration = Duration::from_secs(10);

/// Maximum size of the retained history in bytes of JSON, whatever the other limits allow. In
/// memory it takes about three times as much.
const MAX_HISTORY_BYTES: u64 = 128 << 20;

/// Pause between two measurements while objects change.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);

/// Up to this number of changes per measurement each is measured; above it, a sample.
const MAX_MEASURED_CHANGES: usize = 20;

/// Size of the history.
struct HistorySize {
    limit: u64,
    /// The changes that are not measured yet.
    changes: Option<Box<dyn WatchStream>>,
    /// Size in bytes by revision, oldest first.
    sizes: VecDeque<(Revision, u64)>,
    total: u64,
}

impl HistorySize {
    fn new(limit: u64) -> Self {
        HistorySize { limit, changes: None, sizes: VecDeque::new(), total: 0 }
    }

    /// Measures the changes as they come, until the history is too large. Cancel-safe.
    async fn until_full(&mut self, store: &dyn Store, clock: &dyn Clock) -> Result<(), StoreError> {
        let mut text = Vec::new();
        loop {
            let Some(changes) = &mut self.changes else {
                // What earlier leaders have left counts too.
                let measured = self.sizes.back().map(|(revision, _)| *revision).unwrap_or_default();
                self.changes = Some(store.watch(Scope::default(), store.head().await?.oldest.max(measured)).await?);
                continue;
            };
            let measured = changes.progress();
            let mut batch = changes.next().await?;
            let progress = changes.progress();
            // Renewals of leases have no revision of their own.
            batch.retain(|change| change.revision() > measured);
            let step = batch.len().div_ceil(MAX_MEASURED_CHANGES);
            for change in batch.iter().step_by(step.max(1)) {
                if let Change::Put { after, .. } = change {
                    text.clear();
                    after.write_json(&mut text);
                    self.record(after.revision, (text.len() * step) as u64);
                }
            }
            if self.total > self.limit {
                return Ok(());
            }
            if !batch.is_empty() && progress >= store.head().await?.revision {
                clock.sleep(MEASURE_INTERVAL).await;
            }
        }
    }

    fn record(&mut self, revision: Revision, bytes: u64) {
        self.sizes.push_back((revision, bytes));
        self.total += bytes;
    }

    /// Drops the oldest revisions until the size is within the limit. Returns the newest dropped
    /// one.
    fn trim_to_limit(&mut self) -> Option<Revision> {
        let mut last = None;
        // With room, so that the next write does not exceed the limit again.
        let limit = if self.total > self.limit { self.limit / 8 * 7 } else { self.limit };
        while self.total > limit
            && let Some((revision, bytes)) = self.sizes.pop_front()
        {
            self.total -= bytes;
            last = Some(revision);
        }
        last
    }

    /// Drops revisions that the store has compacted.
    fn drop_compacted(&mut self, oldest: Revision) {
        while let Some(&(revision, bytes)) = self.sizes.front()
            && revision <= oldest
        {
            self.total -= bytes;
            self.sizes.pop_front();
        }
    }
}

/// Compacts the store periodically and when its history is full, for the leader of a term, until the future is dropped or the
/// term ends. Retries if the store does not respond.
pub async fn compact(store: Arc<dyn Store>, clock: Arc<dyn Clock>, retention: Retention, term: u64) {
    compact_within(store, clock, retention, term, MAX_HISTORY_BYTES).await;
}

/// Like [`compact`], with another limit for the bytes of JSON in the history.
#[doc(hidden)]
pub async fn compact_within(store: Arc<dyn Store>, clock: Arc<dyn Clock>, retention: Retention, term: u64, bytes: u64) {
    let mut size = HistorySize::new(bytes);
    loop {
        match compact_once(&*store, &*clock, retention, &mut size, term).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => tracing::warn!(%error, "compacting the store failed"),
        }
        let full = async {
            // After an error the other limits still apply, and the next interval measures from there.
            if size.until_full(&*store, &*clock).await.is_err() {
                size.changes = None;
                std::future::pending().await
            }
        };
        tokio::select! {
            biased;
            () = clock.sleep(INTERVAL) => {}
            () = full => {}
        }
    }
}

/// Compacts once. Returns `false` if another server leads, whose settings then apply.
async fn compact_once(
    store: &dyn Store,
    clock: &dyn Clock,
    retention: Retention,
    size: &mut HistorySize,
    term: u64,
) -> Result<bool, StoreError> {
    let now = clock.now();
    let micros = i64::try_from(retention.time.as_micros()).unwrap_or(i64::MAX);
    let aged = match store.revision_at(Time::from_micros(now.micros().saturating_sub(micros))).await {
        Ok(revision) => Some(revision),
        // All retained revisions are newer.
        Err(StoreError::Compacted { .. }) => None,
        Err(error) => return Err(error),
    };
    if let Some(before) = compaction(store.head().await?, aged.max(size.trim_to_limit()), retention) {
        // Checked after the decision: what a leader may compact during its term stays valid to
        // compact later.
        if term_of(store, clock).await? != term {
            return Ok(false);
        }
        let oldest = store.compact(before).await?;
        size.drop_compacted(oldest);
        tracing::debug!(%oldest, "compacted the store");
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU64, Ordering};
    use steersman_domain::ports::{Committed, Head, ListPage, ListQuery, Rejected, Txn};
    use steersman_domain::testing::ManualClock;
    use steersman_domain::{Key, Stored};

    /// A store that commits one revision per second from the start of its clock, and supports only
    /// compaction.
    struct FakeStore {
        clock: Arc<ManualClock>,
        start: Time,
        oldest: Mutex<Revision>,
        term: AtomicU64,
        fails: bool,
    }

    impl FakeStore {
        fn oldest(&self) -> Revision {
            *self.oldest.lock().expect("no holder panics")
        }

        fn newest(&self) -> Revision {
            Revision(self.clock.now().since(self.start).as_secs())
        }
    }

    fn none<T>() -> Result<T, StoreError> {
        Err(StoreError::Unavailable("nothing but the past is here".into()))
    }

    #[async_trait::async_trait]
    impl Store for FakeStore {
        async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
            let found = self.term.load(Ordering::Relaxed);
            Ok(txns.iter().map(|_| Err(Rejected::Term { expected: u64::MAX, found })).collect())
        }
        async fn get(&self, _: &Key, _: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
            none()
        }
        async fn list(&self, _: ListQuery) -> Result<ListPage, StoreError> {
            none()
        }
        async fn watch(&self, _: Scope, _: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
            none()
        }
        async fn head(&self) -> Result<Head, StoreError> {
            if self.fails { none() } else { Ok(Head { revision: self.newest(), oldest: self.oldest() }) }
        }
        async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
            *self.oldest.lock().expect("no holder panics") = before;
            Ok(before)
        }
        async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
            let wanted = Revision(time.since(self.start).as_secs());
            let oldest = self.oldest();
            if time < self.start || wanted < oldest {
                return Err(StoreError::Compacted { wanted, oldest });
            }
            Ok(wanted)
        }
        async fn time_of(&self, _: Revision) -> Result<Time, StoreError> {
            none()
        }
        async fn set_term(&self, term: u64) -> Result<(), StoreError> {
            self.term.store(term, Ordering::Relaxed);
            Ok(())
        }
    }

    fn fake_store(fails: bool) -> (Arc<ManualClock>, Arc<FakeStore>) {
        let clock = Arc::new(ManualClock::default());
        let start = clock.now();
        let term = AtomicU64::new(1);
        let past = FakeStore { clock: clock.clone(), start, oldest: Mutex::default(), term, fails };
        (clock, Arc::new(past))
    }

    #[tokio::test]
    async fn history_is_compacted_by_age() {
        let (clock, store) = fake_store(false);
        let retention = Retention { time: Duration::from_secs(60), revisions: 1_000 };
        let run = compact(store.clone(), clock.clone(), retention, 1);
        let drive = async {
            for (advance, expect) in [(60, 0), (10, 10), (10, 20), (5, 20), (5, 30)] {
                clock.advance(Duration::from_secs(advance));
                // One iteration of the loop runs between two yields, because it only waits for the
                // clock.
                tokio::task::yield_now().await;
                tokio::task::yield_now().await;
                assert_eq!(store.oldest(), Revision(expect), "at {:?}", clock.monotonic());
            }
        };
        tokio::select! {
            biased;
            () = run => panic!("it never ends"),
            () = drive => {}
        }
    }

    #[test]
    fn history_of_large_objects_is_compacted_sooner() {
        let mut size = HistorySize::new(MAX_HISTORY_BYTES);
        (1..=300).for_each(|revision| size.record(Revision(revision), 1 << 20));
        assert_eq!(size.trim_to_limit(), Some(Revision(300 - 112)));
        assert_eq!(size.trim_to_limit(), None);
        size.drop_compacted(Revision(299));
        assert_eq!(size.total, 1 << 20);
    }

    #[tokio::test]
    async fn unavailable_store_is_not_compacted() {
        let (clock, store) = fake_store(true);
        clock.advance(Duration::from_secs(1_000));
        assert!(
            compact_once(&*store, &*clock, Retention::default(), &mut HistorySize::new(MAX_HISTORY_BYTES), 1)
                .await
                .is_err()
        );
        assert_eq!(store.oldest(), Revision(0));
    }

    #[tokio::test]
    async fn stale_leader_does_not_compact() {
        let (clock, store) = fake_store(false);
        let retention = Retention { time: Duration::from_secs(60), revisions: 1_000 };
        clock.advance(Duration::from_secs(100));
        assert_eq!(
            compact_once(&*store, &*clock, retention, &mut HistorySize::new(MAX_HISTORY_BYTES), 1).await,
            Ok(true)
        );
        assert_eq!(store.oldest(), Revision(40));
        store.set_term(2).await.expect("it is kept");
        clock.advance(Duration::from_secs(3_600));
        // Returns by itself.
        compact(store.clone(), clock.clone(), retention, 1).await;
        assert_eq!(store.oldest(), Revision(40));
    }
}
