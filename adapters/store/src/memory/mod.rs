//! In-memory store. The current state is in persistent ordered maps, one per kind. The retained
//! history is a log of changes per kind. A read takes a snapshot in constant time and works on it
//! without a lock. A read of a past revision undoes the log backwards from the current state.
//! Watchers have no queue: each reads the log from its own cursor.
//!
//! Nothing survives the process, unless the store has a journal (`MemoryStore::open`). Database
//! stores also read through this one, which they update with durable changes.

mod bound_pods;
mod by_node;
mod current_state;
mod entry;
#[cfg(feature = "sql")]
mod feed;
mod journal;
mod meter;
mod replica;
mod requests;
mod restore;
mod snapshot_reader;
mod state;
mod stored_formats;
mod watch;

pub(crate) use self::current_state::CurrentState;
#[cfg(feature = "sql")]
pub(crate) use self::current_state::TimedChange;
use self::journal::Journal;
pub use self::replica::{Replica, ReplicaSnapshot};
pub use self::snapshot_reader::SnapshotReader;
pub(crate) use self::state::State;
#[cfg(feature = "sqlite")]
pub(crate) use self::stored_formats::has_plain_secrets;
use crate::keys::KeyRing;
use crate::lines::{JournalError, Syncer};
use crate::signal::Signal;
use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;
use steersman_domain::ports::{
    Committed, Head, ListPage, ListQuery, Op, Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::sharing::Sharing;
use steersman_domain::{Key, Revision, Stored, Time};

/// Initial content for an empty store: objects, optionally with their history.
#[derive(Debug)]
pub struct InitialState(pub(crate) State);

impl InitialState {
    /// Returns the term of the last leader that wrote to the source.
    pub fn term(&self) -> u64 {
        self.0.current.term
    }
}

/// An in-memory store. Cheap to clone; clones share the objects.
#[derive(Clone, Debug)]
pub struct MemoryStore {
    shared: Arc<Shared>,
    /// Set if writes wait until the journal is on the disk.
    syncer: Option<Arc<Syncer>>,
}

/// The state, and the signal that wakes watchers with the newest revision.
#[derive(Debug)]
struct Shared {
    state: RwLock<State>,
    /// Locked only while the state is locked for writing, so that lines are in the order of
    /// revisions.
    journal: Option<Mutex<Journal>>,
    newest: Signal,
    /// True if this copy no longer receives changes, although the data may change elsewhere.
    closed: AtomicBool,
    /// How many times the state was replaced by one with a different history. Each time invalidates all watches.
    rewinds: AtomicU64,
    /// Deduplication of equal parts of objects.
    sharing: Mutex<Sharing>,
    metrics: meter::StoreMetrics,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryStore {
    /// Creates an empty store at revision 0.
    pub fn new() -> Self {
        Self::from_parts(State::default(), None)
    }

    /// Opens the store in a journal file, and creates the file if it does not exist. All
    /// acknowledged writes survive a crash or a power failure. Secrets are encrypted with the keys in the same directory
    /// ([`KeyRing::beside`]).
    ///
    /// # Errors
    /// If the file cannot be read or written, is damaged before its last line, or needs other keys.
    /// It then stays unchanged.
    pub fn open(path: &Path) -> Result<Self, JournalError> {
        Self::open_with(path, KeyRing::beside(path)?)
    }

    /// Like [`MemoryStore::open`], with these keys.
    ///
    /// # Errors
    /// As [`MemoryStore::open`].
    pub fn open_with(path: &Path, keys: KeyRing) -> Result<Self, JournalError> {
        let (journal, state) = Journal::open(path, keys)?;
        Ok(Self::from_parts(state, Some(journal)))
    }

    /// Creates a store with a new journal and this initial content.
    ///
    /// # Errors
    /// As [`MemoryStore::open`], and if the journal already exists.
    pub fn open_from(path: &Path, keys: KeyRing, initial: InitialState) -> Result<Self, JournalError> {
        if path.exists() {
            return Err(JournalError::Occupied { path: path.to_owned() });
        }
        let journal = Journal::create(path, keys, &initial.0)?;
        Ok(Self::from_parts(initial.0, Some(journal)))
    }

    /// Acknowledges writes before the journal is on the disk. They still survive a crash of the process, but a power
    /// failure can lose the last few seconds.
    #[must_use]
    pub fn without_sync(self) -> Self {
        MemoryStore { syncer: None, ..self }
    }

    /// Returns the content of this store, including its history, as the initial content of another
    /// one.
    pub fn initial_state(&self) -> InitialState {
        InitialState(self.shared.state.read().clone())
    }

    /// Rotates the key that encrypts Secrets, and re-encrypts those in the journal. Without a
    /// journal nothing is encrypted, and this has no effect.
    ///
    /// # Errors
    /// If the keys or the journal cannot be written. The next start completes the rotation.
    pub fn rotate_keys(&self) -> Result<(), StoreError> {
        let state = self.shared.state.write();
        self.shared.journal.as_ref().map_or(Ok(()), |journal| journal.lock().rotate_keys(&state))
    }

    /// Ends all watches, since this copy receives no more changes. Reads still work.
    pub fn close(&self) {
        self.shared.closed.store(true, Ordering::Release);
        self.shared.newest.notify_all(self.shared.state.read().current.revision.0);
    }

    fn from_parts(state: State, journal: Option<Journal>) -> Self {
        let newest = Signal::new(state.current.revision.0);
        let state = RwLock::new(state);
        let syncer = journal.as_ref().map(Journal::syncer);
        let journal = journal.map(Mutex::new);
        let closed = AtomicBool::new(false);
        let sharing = Mutex::default();
        let metrics = meter::StoreMetrics::default();
        let shared = Shared { state, journal, newest, closed, rewinds: AtomicU64::new(0), sharing, metrics };
        MemoryStore { shared: Arc::new(shared), syncer }
    }

    async fn sync(&self) -> Result<(), StoreError> {
        let Some(syncer) = &self.syncer else { return Ok(()) };
        Box::pin(syncer.sync()).await.map_err(|error| StoreError::Unavailable(error.to_string()))
    }

    /// Shares equal parts between new objects and stored ones, before the state is locked.
    fn share(&self, txns: &mut [Txn]) {
        let mut sharing = self.shared.sharing.lock();
        for op in txns.iter_mut().flat_map(|txn| &mut txn.ops) {
            if let Op::Put(_, object) = op {
                sharing.share(object);
            }
        }
    }

    fn commit_now(&self, mut txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        let started = Instant::now();
        let metrics = &self.shared.metrics;
        self.share(&mut txns);
        let (results, topics, after) = {
            let mut state = self.shared.state.write();
            let mut journal = self.shared.journal.as_ref().map(|j| j.lock());
            if let Some(journal) = &journal {
                journal.check_writable()?;
            }
            let before = state.current.revision;
            let mut results = Vec::with_capacity(txns.len());
            for txn in txns {
                let result = state.apply(txn);
                if let (Ok(committed), Some(journal)) = (&result, &mut journal) {
                    journal.push(committed, state.current.time, state.current.requests.at(committed.revision()));
                }
                results.push(result);
            }
            if let Some(Err(error)) = journal.as_mut().map(|journal| journal.write()) {
                // No reader has seen the change, since the lock is still held.
                state.revert(before);
                return Err(error);
            }
            let after = state.current.revision;
            (results, state.topics_since(before), (after > before).then_some(after))
        };
        if let Some(after) = after {
            // Called after the lock is released. Watchers read under the lock, so they never see a
            // partial transaction.
            self.shared.newest.notify(after.0, &topics);
        }
        metrics.record_commit(&results, started.elapsed());
        Ok(results)
    }

    fn compact_now(&self, before: Revision) -> Result<Revision, StoreError> {
        let mut state = self.shared.state.write();
        state.compact(before);
        let oldest = state.oldest;
        let newest = state.current.revision;
        if let Some(journal) = &self.shared.journal {
            journal.lock().compact(&state)?;
        }
        drop(state);
        self.shared.metrics.compactions.inc();
        // Watchers of everything that have fallen behind get the error now, not at the next change.
        // Watchers of one kind or node have missed only changes for which they were already
        // notified.
        self.shared.newest.notify(newest.0, &BTreeSet::new());
        Ok(oldest)
    }

    fn set_term_now(&self, term: u64) -> Result<(), StoreError> {
        let mut state = self.shared.state.write();
        state.current.term = state.current.term.max(term);
        match &self.shared.journal {
            Some(journal) => journal.lock().write_term(state.current.term),
            None => Ok(()),
        }
    }
}

impl MemoryStore {
    fn snapshot(&self, query: &ListQuery) -> Result<state::Snapshot, StoreError> {
        let state = self.shared.state.read();
        query.at.map_or(Ok(()), |at| state.check_readable(at))?;
        Ok(state.snapshot(query))
    }
}

#[async_trait]
impl Store for MemoryStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        let results = self.commit_now(txns)?;
        // A rejection waits too. For example, "this job exists already" must still be true after a power failure.
        self.sync().await?;
        Ok(results)
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        let state = self.shared.state.read();
        match at {
            None => Ok(state.current(key).cloned()),
            Some(at) => {
                state.check_readable(at)?;
                Ok(state.get_at(key, at))
            }
        }
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        Ok(self.snapshot(&query)?.page(&query))
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.shared.state.read().check_readable(after)?;
        Ok(Box::new(watch::Watcher::new(self.shared.clone(), scope, after)))
    }

    async fn head(&self) -> Result<Head, StoreError> {
        let state = self.shared.state.read();
        Ok(Head { revision: state.current.revision, oldest: state.oldest })
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.compact_now(before)
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.shared.state.read().revision_at(time)
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.shared.state.read().time_of(revision)
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.set_term_now(term)?;
        self.sync().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU32;
    use std::task::{Context, Poll, Wake, Waker};

    #[tokio::test]
    async fn conforms_with_a_journal() {
        let dir = tempfile::tempdir().expect("a directory");
        let count = AtomicU32::new(0);
        let open = || async {
            let n = count.fetch_add(1, Ordering::Relaxed);
            let store = MemoryStore::open(&dir.path().join(format!("journal-{n}"))).expect("a new journal");
            Arc::new(store) as Arc<dyn Store>
        };
        steersman_domain::testing::store::conformance(open).await;
    }

    /// A watch is not woken for changes outside its scope, and a compaction while it sleeps loses
    /// nothing.
    #[tokio::test]
    async fn watches_are_not_woken_by_changes_out_of_scope() {
        use steersman_domain::ports::Change;
        use steersman_domain::{ConfigMap, Kind, Object, Pod, Resource as _, Str};
        let store = MemoryStore::new();
        let put = async |object: Object, key: Key| {
            let ops = vec![Op::Put(key, object)];
            let txn = Txn { preconditions: Vec::new(), ops, at: Time::default(), by: Str::default() };
            store.commit(vec![txn]).await.expect("in memory").pop().expect("one").expect("free").revision()
        };
        let bind = async |name: &str, node: &str| {
            let mut pod = Pod::default();
            (pod.metadata.name, pod.spec.node_name) = (name.into(), node.into());
            put(Pod::into_object(pod.clone().into()), pod.key()).await
        };
        let woken = Arc::new(WakeCounter(AtomicU32::new(0)));
        let waker = Waker::from(woken.clone());
        let poll = |watch: &mut Box<dyn WatchStream>| match std::pin::pin!(watch.next())
            .poll(&mut Context::from_waker(&waker))
        {
            Poll::Ready(changes) => {
                Some(changes.expect("nothing is lost").iter().map(Change::revision).collect::<Vec<_>>())
            }
            Poll::Pending => None,
        };
        let of_node = Scope { node: Some("a".into()), ..Scope::kind(Kind::Pod) };
        let mut of_node = store.watch(of_node, Revision(0)).await.expect("retained");
        let mut of_kind = store.watch(Scope::kind(Kind::ConfigMap), Revision(0)).await.expect("retained");
        assert_eq!((poll(&mut of_node), poll(&mut of_kind)), (None, None));
        for number in 0..10 {
            bind(&format!("b-{number}"), "b").await;
        }
        let newest = store.head().await.expect("in memory").revision;
        store.compact(newest).await.expect("in memory");
        assert_eq!(woken.0.load(Ordering::Relaxed), 0, "nothing was for them");
        assert_eq!((of_node.progress(), of_kind.progress()), (newest, newest), "they know how far they are");
        let pod = bind("a", "a").await;
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        let map = ConfigMap::default();
        let map = put(ConfigMap::into_object(map.clone().into()), map.key()).await;
        assert_eq!(woken.0.load(Ordering::Relaxed), 2);
        assert_eq!((poll(&mut of_node), poll(&mut of_kind)), (Some(vec![pod]), Some(vec![map])));
        // A watcher that has missed compacted changes gets an error.
        bind("a", "a").await;
        store.compact(store.head().await.expect("in memory").revision).await.expect("in memory");
        assert!(matches!(of_node.next().await, Err(StoreError::Compacted { .. })));
    }

    struct WakeCounter(AtomicU32);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn conforms() {
        steersman_domain::testing::store::conformance(|| async { Arc::new(MemoryStore::new()) as Arc<dyn Store> })
            .await;
    }
}
