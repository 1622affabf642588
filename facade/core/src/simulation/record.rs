//! The store of a simulated cluster: in memory, with a record of every revision and its time.

use super::trace::{Entry, Trace};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::{
    Change, Clock, Committed, Head, ListPage, ListQuery, Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::{Key, Revision, Stored, Time};
use steersman_driver::virtual_time::VirtualClock;
use steersman_store::MemoryStore;
use tokio::sync::Notify;

/// Called for every revision as it is committed, with the time of the commit.
pub(super) type Observer = Arc<dyn Fn(Duration, &Change) + Send + Sync>;

/// The consumers of committed revisions.
#[derive(Clone)]
pub(super) struct RecorderOptions {
    /// Keeps all revisions for the trace.
    pub(super) trace: bool,
    pub(super) observer: Option<Observer>,
}

#[derive(Default)]
struct Record {
    /// Number of revisions so far.
    count: usize,
    entries: Vec<Entry>,
    current: BTreeMap<Key, Arc<Stored>>,
    snapshot: Snapshot,
}

impl Record {
    fn append(&mut self, committed: &Committed, clock: &VirtualClock, options: &RecorderOptions) {
        let at = clock.monotonic();
        for (stored, removed) in committed.results.iter().zip(&committed.removed) {
            let change = match removed {
                false => {
                    let before = self.current.insert(stored.key.clone(), stored.clone());
                    Change::Put { before, after: stored.clone() }
                }
                true => {
                    let before = self.current.remove(&stored.key).unwrap_or_else(|| stored.clone());
                    Change::Delete { before, last: stored.clone() }
                }
            };
            self.snapshot.apply(&change);
            self.count += 1;
            if let Some(observer) = &options.observer {
                observer(at, &change);
            }
            if options.trace {
                self.entries.push(Entry { at, change, ends_transaction: false });
            }
        }
        if let Some(last) = self.entries.last_mut() {
            last.ends_transaction = true;
        }
    }
}

/// A store that records all revisions.
pub(super) struct Recorder {
    inner: MemoryStore,
    clock: VirtualClock,
    options: RecorderOptions,
    record: Mutex<Record>,
    pub(super) committed: Notify,
}

impl Recorder {
    pub(super) fn new(clock: VirtualClock, options: RecorderOptions) -> Self {
        Recorder { inner: MemoryStore::new(), clock, options, record: Mutex::default(), committed: Notify::new() }
    }

    /// Returns a snapshot of all objects.
    pub(super) fn snapshot(&self) -> Snapshot {
        self.record.lock().snapshot.clone()
    }

    /// Returns all committed revisions.
    pub(super) fn trace(&self) -> Trace {
        Trace::new(self.record.lock().entries.clone())
    }

    /// Returns the number of revisions so far.
    pub(super) fn len(&self) -> usize {
        self.record.lock().count
    }
}

#[async_trait::async_trait]
impl Store for Recorder {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        // The in-memory store never yields, so no other task runs between the commit and its
        // record.
        let results = self.inner.commit(txns).await?;
        let mut record = self.record.lock();
        for committed in results.iter().flatten().filter(|committed| !committed.results.is_empty()) {
            record.append(committed, &self.clock, &self.options);
        }
        drop(record);
        self.committed.notify_waiters();
        Ok(results)
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.inner.get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.inner.list(query).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.inner.watch(scope, after).await
    }

    async fn head(&self) -> Result<Head, StoreError> {
        self.inner.head().await
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.inner.compact(before).await
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.inner.revision_at(time).await
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.inner.time_of(revision).await
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.inner.set_term(term).await
    }
}
