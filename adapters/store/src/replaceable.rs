//! A store that can be replaced while it is in use. Writes wait during the replacement, and watches
//! resume in the new store at the same revision.

use crate::store_lease::StoreLease;
use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use std::future::Future;
use std::sync::Arc;
use steersman_domain::ports::{
    Change, Committed, Head, ListPage, ListQuery, Meter, Page, Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::{Key, Revision, Stored, Time};

/// A [`Store`] that forwards to the current one. Clones share the same state.
#[derive(Clone)]
pub struct ReplaceableStore(Arc<Inner>);

/// A store and its metrics.
type MeteredStore = (Arc<dyn Store>, Option<Arc<dyn Meter>>);

struct Inner {
    current: RwLock<MeteredStore>,
    /// Read-locked by each write, write-locked by a replacement.
    gate: tokio::sync::RwLock<()>,
    /// Resources of the store that replaced the first one.
    lease: Mutex<Option<StoreLease>>,
}

impl std::fmt::Debug for ReplaceableStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplaceableStore").finish_non_exhaustive()
    }
}

impl ReplaceableStore {
    /// Wraps a store and its metrics.
    pub fn new(store: Arc<dyn Store>, meter: Option<Arc<dyn Meter>>) -> Self {
        let current = RwLock::new((store, meter));
        let gate = tokio::sync::RwLock::default();
        let lease = Mutex::default();
        ReplaceableStore(Arc::new(Inner { current, gate, lease }))
    }

    fn current(&self) -> Arc<dyn Store> {
        self.0.current.read().0.clone()
    }

    /// Replaces the store with the one that `next` opens. Writes wait until it is open.
    ///
    /// # Errors
    /// Returns the error from `next`. In that case, the old store stays in use.
    pub async fn replace<E>(
        &self,
        next: impl Future<Output = Result<(MeteredStore, StoreLease), E>> + Send,
    ) -> Result<(), E> {
        let _exclusive = self.0.gate.write().await;
        let (store, lease) = next.await?;
        *self.0.lease.lock() = Some(lease);
        *self.0.current.write() = store;
        Ok(())
    }

    /// Releases the replacement's resources. The caller is responsible for closing the first store.
    pub async fn release(&self) {
        let lease = self.0.lease.lock().take();
        if let Some(mut lease) = lease {
            lease.release().await;
        }
    }
}

impl Meter for ReplaceableStore {
    fn read(&self, page: &mut dyn Page) {
        let meter = self.0.current.read().1.clone();
        if let Some(meter) = meter {
            meter.read(page);
        }
    }
}

#[async_trait]
impl Store for ReplaceableStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        let _shared = self.0.gate.read().await;
        self.current().commit(txns).await
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.current().get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.current().list(query).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        let store = self.current();
        let changes = store.watch(scope.clone(), after).await?;
        Ok(Box::new(Watch { replaceable: self.clone(), scope, store, changes }))
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        self.current().fresh().await
    }

    async fn head(&self) -> Result<Head, StoreError> {
        self.current().head().await
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        let _shared = self.0.gate.read().await;
        self.current().compact(before).await
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.current().revision_at(time).await
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.current().time_of(revision).await
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        let _shared = self.0.gate.read().await;
        self.current().set_term(term).await
    }
}

/// A watch that resumes in the new store when the old one closes it.
struct Watch {
    replaceable: ReplaceableStore,
    scope: Scope,
    store: Arc<dyn Store>,
    changes: Box<dyn WatchStream>,
}

#[async_trait]
impl WatchStream for Watch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            let next = self.changes.next().await;
            let store = self.replaceable.current();
            if next.is_ok() || Arc::ptr_eq(&store, &self.store) {
                return next;
            }
            self.changes = store.watch(self.scope.clone(), self.changes.progress()).await?;
            self.store = store;
        }
    }

    fn progress(&self) -> Revision {
        self.changes.progress()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InitialState, Replica};
    use std::sync::atomic::{AtomicBool, Ordering};
    use steersman_domain::ports::Op;
    use steersman_domain::{ConfigMap, ObjectMeta, Resource as _};

    async fn put(store: &dyn Store, name: &str) -> Revision {
        let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let ops = vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))];
        let txn = Txn { preconditions: Vec::new(), ops, at: Time::from_secs(9), by: "me".into() };
        let answers = store.commit(vec![txn]).await.expect("it takes writes");
        answers.into_iter().next().expect("one").expect("nothing is required").revision()
    }

    #[tokio::test]
    async fn writes_wait_and_watches_resume() {
        let first = Replica::default();
        let replaceable = ReplaceableStore::new(Arc::new(first.view().clone()), None);
        put(&replaceable, "a").await;
        let mut watch = replaceable.watch(Scope::default(), Revision(0)).await.expect("retained");
        assert_eq!(watch.next().await.expect("open").len(), 1);

        let failed: Result<(), &str> = replaceable.replace(async { Err("there is no space") }).await;
        assert_eq!((failed, put(&replaceable, "b").await), (Err("there is no space"), Revision(2)));

        let followed = AtomicBool::new(false);
        let next = async {
            tokio::task::yield_now().await;
            let beginning: InitialState = first.view().initial_state();
            followed.store(true, Ordering::Relaxed);
            let store: Arc<dyn Store> = Arc::new(Replica::from(beginning).view().clone());
            Ok::<_, StoreError>(((store, None), StoreLease::default()))
        };
        let write = async {
            let revision = put(&replaceable, "c").await;
            assert!(followed.load(Ordering::Relaxed), "it has waited");
            revision
        };
        let (done, revision) = tokio::join!(biased; replaceable.replace(next), write);
        done.expect("it has everything");
        first.view().close();
        assert_eq!(revision, Revision(3));
        for expected in [2, 3] {
            let changes = watch.next().await.expect("it goes on");
            assert_eq!(changes.iter().map(|change| change.revision().0).collect::<Vec<_>>(), [expected]);
        }
    }
}
