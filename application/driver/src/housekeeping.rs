//! Compacts the history of the store periodically. The function `compaction` in the application's
//! `controllers::cluster::housekeeping` decides what to compact.

mod size;

pub use self::size::limit_size;
use crate::leadership::term_of;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::housekeeping::{Retention, compaction};
use steersman_domain::Time;
use steersman_domain::ports::{Clock, Store, StoreError};

/// Compaction interval. With it, a store with ten thousand writes per second holds at most twice
/// the configured number of revisions.
const INTERVAL: Duration = Duration::from_secs(10);

/// Default limit of the retained history in bytes of JSON, on a machine with enough memory.
pub const MAX_HISTORY_BYTES: u64 = 128 << 20;

/// Compacts the store periodically and when its history is full, for the leader of a term, until the future is dropped or the
/// term ends. Retries if the store does not respond.
pub async fn compact(store: Arc<dyn Store>, clock: Arc<dyn Clock>, retention: Retention, term: u64) {
    compact_within(store, clock, retention, term, MAX_HISTORY_BYTES).await;
}

/// Like [`compact`], with another limit for the bytes of JSON in the history.
pub async fn compact_within(store: Arc<dyn Store>, clock: Arc<dyn Clock>, retention: Retention, term: u64, bytes: u64) {
    tokio::select! {
        biased;
        () = expire(store.clone(), clock.clone(), retention, term) => {}
        () = limit_size(store.clone(), clock.clone(), bytes, |_| {}) => {}
    }
}

/// Like [`compact`], but only by the age and the number of revisions.
pub async fn expire(store: Arc<dyn Store>, clock: Arc<dyn Clock>, retention: Retention, term: u64) {
    loop {
        match compact_once(&*store, &*clock, retention, term).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => tracing::warn!(%error, "compacting the store failed"),
        }
        clock.sleep(INTERVAL).await;
    }
}

/// Compacts once. Returns `false` if another server leads, whose settings then apply.
async fn compact_once(
    store: &dyn Store,
    clock: &dyn Clock,
    retention: Retention,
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
    if let Some(before) = compaction(store.head().await?, aged, retention) {
        // Checked after the decision: what a leader may compact during its term stays valid to
        // compact later.
        if term_of(store, clock).await? != term {
            return Ok(false);
        }
        let oldest = store.compact(before).await?;
        tracing::debug!(%oldest, "compacted the store");
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU64, Ordering};
    use steersman_domain::ports::{Committed, Head, ListPage, ListQuery, Rejected, Scope, Txn, WatchStream};
    use steersman_domain::testing::ManualClock;
    use steersman_domain::{Key, Revision, Stored};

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

    #[tokio::test]
    async fn unavailable_store_is_not_compacted() {
        let (clock, store) = fake_store(true);
        clock.advance(Duration::from_secs(1_000));
        assert!(compact_once(&*store, &*clock, Retention::default(), 1).await.is_err());
        assert_eq!(store.oldest(), Revision(0));
    }

    #[tokio::test]
    async fn stale_leader_does_not_compact() {
        let (clock, store) = fake_store(false);
        let retention = Retention { time: Duration::from_secs(60), revisions: 1_000 };
        clock.advance(Duration::from_secs(100));
        assert_eq!(compact_once(&*store, &*clock, retention, 1).await, Ok(true));
        assert_eq!(store.oldest(), Revision(40));
        store.set_term(2).await.expect("it is kept");
        clock.advance(Duration::from_secs(3_600));
        // Returns by itself.
        compact(store.clone(), clock.clone(), retention, 1).await;
        assert_eq!(store.oldest(), Revision(40));
    }
}
