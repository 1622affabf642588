//! In-memory lease renewals on top of a store. Nodes renew their leases in `kube-node-lease` as
//! heartbeats. These renewals never reach the log of the underlying store. All other writes pass
//! through.
//!
//! Leases are created, changed and deleted like any object. A renewal is an update that changes
//! only `renewTime` and the node's usage (the annotation `steersman.io/usage`). It creates no
//! revision: the lease keeps its revision, readers see the latest time, and watches deliver a
//! change. Renewals are lost when the process ends, so every node then has its full grace period.
//! Reads of past revisions return leases as last written, not as renewed.
//!
//! If several servers share the underlying store, the leader detects silent nodes. A renewal then
//! counts once the leader has received it, and the leader distributes it to the other servers. A
//! server that has no connection to the leader writes its renewals to the underlying store instead.

use crate::signal::{Signal, Subscriber};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::ports::{
    Change, Committed, Head, ListPage, ListQuery, Op, Precondition, Rejected, Scope, Store, StoreError, Txn, TxnError,
    WatchStream,
};
use steersman_domain::usage::USAGE;
use steersman_domain::{Key, Kind, Lease, Object, Revision, Stored, Time};

/// Namespace of node leases.
const NAMESPACE: &str = "kube-node-lease";

fn is_heartbeat(key: &Key) -> bool {
    key.kind == Kind::Lease && key.namespace == NAMESPACE
}

/// Returns whether a transaction changes a lease that exists. New leases need no lock, for which thousands of joining
/// nodes would wait one after the other, and all renewals behind them.
fn changes_lease(txn: &Txn) -> bool {
    let is_new = |key: &Key| txn.preconditions.contains(&Precondition::Absent(key.clone()));
    txn.ops.iter().map(Op::key).any(|key| is_heartbeat(key) && !is_new(key))
}

/// Receives lease renewals to detect silent nodes.
#[async_trait]
pub trait LeaseObserver: Send + Sync + 'static {
    /// Reports a renewal and returns once it is received. The node relies on this to regard its
    /// lease as renewed.
    async fn on_renewal(&self, lease: &Arc<Stored>) -> Result<(), StoreError>;

    /// Returns whether renewals can be reported at all. If not, they are written to the underlying
    /// store like any other update.
    fn accepts_renewals(&self) -> bool {
        true
    }
}

/// A store that keeps lease renewals in memory.
pub struct HeartbeatStore {
    inner: Arc<dyn Store>,
    /// `None`: readers of this store detect silent nodes themselves.
    observer: Option<Arc<dyn LeaseObserver>>,
    shared: Arc<Shared>,
    /// Held while leases are written or renewed, so that no renewal overtakes a deletion.
    write_lock: tokio::sync::Mutex<()>,
}

struct Shared {
    renewals: Mutex<Renewals>,
    /// Number of the latest renewal.
    newest: Signal,
}

/// Latest renewal of each lease.
#[derive(Default)]
struct Renewals {
    number: u64,
    by_key: BTreeMap<Key, (u64, Arc<Stored>)>,
    by_number: BTreeMap<u64, Key>,
}

impl Renewals {
    fn put(&mut self, lease: Arc<Stored>) -> u64 {
        self.number += 1;
        self.remove(&lease.key);
        self.by_number.insert(self.number, lease.key.clone());
        self.by_key.insert(lease.key.clone(), (self.number, lease));
        self.number
    }

    fn remove(&mut self, key: &Key) {
        if let Some((number, _)) = self.by_key.remove(key) {
            self.by_number.remove(&number);
        }
    }

    /// Returns the renewed lease, unless it was written since.
    fn renewed(&self, stored: &Stored) -> Option<Arc<Stored>> {
        let (_, lease) = self.by_key.get(&stored.key)?;
        (lease.revision == stored.revision).then(|| lease.clone())
    }

    /// Returns the renewals after a number, oldest first.
    fn after(&self, number: u64) -> impl Iterator<Item = (u64, &Arc<Stored>)> {
        let newer = self.by_number.range(number + 1..);
        newer.filter_map(|(number, key)| self.by_key.get(key).map(|(_, lease)| (*number, lease)))
    }
}

impl std::fmt::Debug for HeartbeatStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatStore").finish_non_exhaustive()
    }
}

impl HeartbeatStore {
    /// Keeps the lease renewals of this store in memory.
    pub fn new(inner: Arc<dyn Store>) -> Self {
        let shared = Shared { renewals: Mutex::default(), newest: Signal::new(0) };
        HeartbeatStore { inner, observer: None, shared: Arc::new(shared), write_lock: tokio::sync::Mutex::new(()) }
    }

    /// Like [`HeartbeatStore::new`], for a cluster in which another server may detect silent nodes.
    pub fn with_observer(inner: Arc<dyn Store>, observer: Arc<dyn LeaseObserver>) -> Self {
        HeartbeatStore { observer: Some(observer), ..HeartbeatStore::new(inner) }
    }

    /// Applies a renewal from another server. Renewals that are older than the known one are
    /// ignored.
    pub fn apply_renewal(&self, lease: &Arc<Stored>) {
        let renewed = |stored: &Stored| stored.typed::<Lease>().and_then(|lease| lease.spec.renew_time);
        if !is_heartbeat(&lease.key) {
            return;
        }
        let number = {
            let mut renewals = self.shared.renewals.lock();
            let known = renewals.by_key.get(&lease.key).map(|(_, known)| (known.revision, renewed(known)));
            if known.is_some_and(|known| known >= (lease.revision, renewed(lease))) {
                return;
            }
            renewals.put(lease.clone())
        };
        self.shared.newest.notify(number, &BTreeSet::new());
    }

    /// Applies a transaction that only renews a lease. Returns `None` for any other transaction,
    /// without effect.
    async fn renew(&self, txn: &Txn) -> Result<Option<Committed>, StoreError> {
        let [Op::Put(key, Object::Lease(update))] = txn.ops.as_slice() else { return Ok(None) };
        if !is_heartbeat(key) || self.observer.as_ref().is_some_and(|observer| !observer.accepts_renewals()) {
            return Ok(None);
        }
        let Some(stored) = self.inner.get(key, None).await? else { return Ok(None) };
        let at = |p: &Precondition| match p {
            Precondition::Revision(at, revision) => at == key && *revision == stored.revision,
            // Renewals are idempotent.
            Precondition::Once(_) => true,
            _ => false,
        };
        let Some(lease) = stored.typed::<Lease>().filter(|_| txn.preconditions.iter().all(at)) else { return Ok(None) };
        let mut renewed = Lease::clone(lease);
        renewed.spec.renew_time = update.spec.renew_time;
        renewed.metadata.resource_version = update.metadata.resource_version;
        match update.metadata.annotations.get(USAGE) {
            Some(usage) => drop(renewed.metadata.annotations.insert(USAGE, usage.clone())),
            None => drop(renewed.metadata.annotations.remove(USAGE)),
        }
        if renewed != **update {
            return Ok(None);
        }
        let renewed =
            Arc::new(Stored::new(key.clone(), stored.revision, Object::Lease(Arc::new(renewed))).written_by(&txn.by));
        let number = self.shared.renewals.lock().put(renewed.clone());
        self.shared.newest.notify(number, &BTreeSet::new());
        Ok(Some(Committed { results: vec![renewed], removed: vec![false] }))
    }

    /// Forwards transactions to the underlying store, and drops renewals of the leases that they
    /// write.
    async fn forward(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        if txns.is_empty() {
            return Ok(Vec::new());
        }
        for key in txns.iter().flat_map(|txn| &txn.ops).map(Op::key).filter(|key| is_heartbeat(key)) {
            self.shared.renewals.lock().remove(key);
        }
        self.inner.commit(txns).await
    }
}

impl HeartbeatStore {
    fn with_renewals(&self, mut page: ListPage, is_current: bool) -> ListPage {
        if is_current {
            let renewals = self.shared.renewals.lock();
            for item in page.items.iter_mut().filter(|item| is_heartbeat(&item.key)) {
                if let Some(renewed) = renewals.renewed(item) {
                    *item = renewed;
                }
            }
        }
        page
    }
}

#[async_trait]
impl Store for HeartbeatStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        if !txns.iter().any(changes_lease) {
            return self.inner.commit(txns).await;
        }
        let guard = self.write_lock.lock().await;
        let mut renewals = Vec::new();
        let mut results = Vec::with_capacity(txns.len());
        let mut others = Vec::new();
        for txn in txns {
            if !txn.ops.iter().any(|op| is_heartbeat(op.key())) {
                others.push(txn);
                continue;
            }
            // A transaction must see the earlier ones.
            results.extend(self.forward(std::mem::take(&mut others)).await?);
            match self.renew(&txn).await? {
                Some(renewed) => {
                    renewals.extend(renewed.results.iter().cloned());
                    results.push(Ok(renewed));
                }
                None => others.push(txn),
            }
        }
        results.extend(self.forward(others).await?);
        drop(guard);
        if let Some(observer) = &self.observer {
            for renewal in &renewals {
                observer.on_renewal(renewal).await?;
            }
        }
        Ok(results)
    }

    async fn commit_each(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, TxnError>>, StoreError> {
        if !txns.iter().any(changes_lease) {
            return self.inner.commit_each(txns).await;
        }
        Ok(self.commit(txns).await?.into_iter().map(|result| result.map_err(TxnError::from)).collect())
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        let stored = self.inner.get(key, at).await?;
        if at.is_some() || !is_heartbeat(key) {
            return Ok(stored);
        }
        Ok(stored.map(|stored| self.shared.renewals.lock().renewed(&stored).unwrap_or(stored)))
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        let is_current = query.at.is_none();
        Ok(self.with_renewals(self.inner.list(query).await?, is_current))
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        let includes_leases = scope.kind.is_none_or(|kind| kind == Kind::Lease)
            && scope.namespace.as_deref().is_none_or(|namespace| namespace == NAMESPACE);
        // Subscribed first: a renewal between a list and its watch is then delivered twice instead
        // of never.
        let newest = self.shared.newest.subscribe(None);
        let inner = self.inner.watch(scope, after).await?;
        if !includes_leases {
            return Ok(inner);
        }
        Ok(Box::new(Watcher { inner, shared: self.shared.clone(), newest, seen: 0, last: BTreeMap::new() }))
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        self.inner.fresh().await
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

/// Watch of the underlying store, merged with renewals. If a lease is renewed faster than the
/// watcher reads, only the latest renewal is delivered.
struct Watcher {
    inner: Box<dyn WatchStream>,
    shared: Arc<Shared>,
    newest: Subscriber,
    /// Number of the last delivered renewal.
    seen: u64,
    /// Last delivered version of each lease.
    last: BTreeMap<Key, Arc<Stored>>,
}

impl Watcher {
    /// Returns the renewals to deliver: only of leases whose last write has been delivered.
    fn renewals(&mut self) -> Vec<Change> {
        let progress = self.inner.progress();
        let mut changes = Vec::new();
        let mut all_so_far = true;
        for (number, lease) in self.shared.renewals.lock().after(self.seen) {
            if lease.revision > progress {
                all_so_far = false;
                continue;
            }
            if all_so_far {
                self.seen = number;
            }
            let before = self.last.insert(lease.key.clone(), lease.clone());
            if before.as_ref().is_some_and(|before| Arc::ptr_eq(before, lease)) {
                continue;
            }
            changes.push(Change::Put { before: Some(before.unwrap_or_else(|| lease.clone())), after: lease.clone() });
        }
        changes
    }

    /// Updates the delivered versions and drops deleted leases.
    fn track(&mut self, changes: &[Change]) {
        for change in changes.iter().filter(|change| is_heartbeat(change.key())) {
            match change {
                Change::Put { after, .. } => drop(self.last.insert(after.key.clone(), after.clone())),
                Change::Delete { last, .. } => drop(self.last.remove(&last.key)),
            }
        }
    }
}

#[async_trait]
impl WatchStream for Watcher {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            // Subscribed before reading, so that a concurrent renewal ends the wait below.
            self.newest.mark_seen();
            let changes = self.renewals();
            if !changes.is_empty() {
                return Ok(changes);
            }
            tokio::select! {
                biased;
                changes = self.inner.next() => {
                    let changes = changes?;
                    self.track(&changes);
                    return Ok(changes);
                }
                () = self.newest.notified() => {}
            }
        }
    }

    fn progress(&self) -> Revision {
        self.inner.progress()
    }
}

#[cfg(test)]
#[path = "heartbeats/tests.rs"]
mod tests;
