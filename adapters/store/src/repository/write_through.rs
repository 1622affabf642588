//! Writes the pods and nodes of any store through to the repositories of a host program.
//!
//! A commit is tried on a copy of the objects that it concerns, then saved in the repositories object by
//! object, and only then applied to the store. Readers therefore never see what a repository lacks.
//!
//! Repositories have no transactions. If a commit fails halfway, or its caller drops it, they may be ahead
//! of the store. Its keys then stay *unsettled* until the repositories have the store's version again. That
//! is attempted at once, after each later write of a pod or node, and when the cluster stops.

use super::calls::{CallError, Repositories, port_of};
use crate::memory::CurrentState;
use async_trait::async_trait;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::ports::{
    Clock, Committed, Head, ListPage, ListQuery, NodeRepository, Op, PodRepository, Precondition, Rejected, Scope,
    Store, StoreError, Txn, WatchStream,
};
use steersman_domain::{Key, Kind, Object, Revision, Stored, Time};
use tokio::sync::{Mutex, watch};

fn has_repository(key: &Key) -> bool {
    matches!(key.kind, Kind::Pod | Kind::Node)
}

/// What is known about the content of the repositories.
#[derive(Default)]
struct Content {
    /// The revisions that the repositories have assigned. They are unrelated to those of the store.
    revisions: BTreeMap<Key, Revision>,
    /// Keys for which a repository may have a change that the store lacks.
    unsettled: BTreeSet<Key>,
}

/// A store whose pods and nodes are also in repositories.
pub struct WriteThroughStore {
    inner: Arc<dyn Store>,
    repositories: Repositories,
    /// Locked during each commit with pods or nodes. Other commits do not wait for it.
    content: Mutex<Content>,
    /// Announces a call that has timed out. The commits that wait behind it fail with it, instead of
    /// using up their time one after the other.
    timeouts: watch::Sender<String>,
    /// The lock that keeps other clusters away. `None` before the store is opened and after it is closed.
    lock: parking_lot::Mutex<Option<Box<dyn Send + Sync>>>,
}

impl std::fmt::Debug for WriteThroughStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteThroughStore").finish_non_exhaustive()
    }
}

impl WriteThroughStore {
    /// Creates a store that accepts pods and nodes after [`WriteThroughStore::open`].
    pub fn new(
        inner: Arc<dyn Store>,
        pods: Arc<dyn PodRepository>,
        nodes: Arc<dyn NodeRepository>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        WriteThroughStore {
            inner,
            repositories: Repositories { pods, nodes, clock },
            content: Mutex::default(),
            timeouts: watch::Sender::default(),
            lock: parking_lot::Mutex::default(),
        }
    }

    /// Locks the repositories for this cluster, and returns their objects. The caller must put them into the
    /// underlying store.
    ///
    /// # Errors
    /// When a repository fails, or another cluster uses it.
    pub async fn open(&self) -> Result<Vec<Object>, StoreError> {
        let lock = self.repositories.lock().await.map_err(|error| {
            let hint = match error {
                CallError::TimedOut => ": if another cluster uses these `repositories`, stop it first",
                CallError::Returned(_) | CallError::Panicked(_) => "",
            };
            StoreError::Unavailable(format!("cannot take the lock of the PodRepository, which {error}{hint}"))
        })?;
        let mut objects = Vec::new();
        for kind in [Kind::Node, Kind::Pod] {
            let listed = self.repositories.list(kind).await;
            objects.extend(listed.map_err(|error| {
                StoreError::Unavailable(format!("cannot list the objects of the {}, which {error}", port_of(kind)))
            })?);
        }
        self.content.lock().await.revisions =
            objects.iter().map(|object| (object.key(), object.meta().resource_version)).collect();
        *self.lock.lock() = Some(lock);
        Ok(objects)
    }

    /// Waits for the running commit, and takes back what failed commits have left in the repositories.
    pub async fn flush(&self) {
        self.settle(&mut *self.content.lock().await).await;
    }

    /// Leaves the repositories to the next cluster. Later writes of pods and nodes are rejected.
    pub fn close(&self) {
        *self.lock.lock() = None;
    }

    async fn commit_through(
        &self,
        content: &mut Content,
        mut txns: Vec<Txn>,
    ) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        let predicted = self.predict(&txns).await?;
        let accepted = txns.iter().zip(&predicted).filter(|(_, rejected)| rejected.is_none());
        let ops: Vec<&Op> = accepted.flat_map(|(txn, _)| &txn.ops).filter(|op| has_repository(op.key())).collect();
        let mut written = Vec::new();
        for op in ops {
            self.write(content, op).await.map_err(|error| self.failed(op.key(), &error))?;
            written.push(op.key().clone());
        }
        // The store must not apply what the repositories lack. It still checks the preconditions, since
        // only the store knows that a request was done before.
        for (txn, _) in txns.iter_mut().zip(&predicted).filter(|(_, rejected)| rejected.is_some()) {
            txn.ops.clear();
        }
        let mut results = self.inner.commit(txns).await?;
        let mut is_as_predicted = true;
        for (result, rejected) in results.iter_mut().zip(predicted) {
            match rejected {
                None => is_as_predicted &= result.is_ok(),
                Some(rejected) if result.is_ok() => *result = Err(rejected),
                Some(_) => {}
            }
        }
        if is_as_predicted {
            for key in &written {
                content.unsettled.remove(key);
            }
        }
        Ok(results)
    }

    /// Returns for each transaction why the store would reject it now, judging by its objects only.
    async fn predict(&self, txns: &[Txn]) -> Result<Vec<Option<Rejected>>, StoreError> {
        let mut copy = CurrentState::default();
        copy.revision = self.inner.head().await?.revision;
        let guarded = txns.iter().flat_map(|txn| &txn.preconditions).filter_map(Precondition::key);
        let keys: BTreeSet<&Key> = txns.iter().flat_map(|txn| &txn.ops).map(Op::key).chain(guarded).collect();
        for key in keys {
            if let Some(stored) = self.inner.get(key, None).await? {
                copy.insert(Stored::new(key.clone(), stored.revision, stored.object.clone()));
            }
        }
        let mut predicted = Vec::with_capacity(txns.len());
        for mut txn in txns.iter().cloned() {
            txn.preconditions.retain(|precondition| precondition.key().is_some());
            predicted.push(copy.apply(txn, &mut Vec::new()).err());
        }
        Ok(predicted)
    }

    /// Performs an operation in its repository, and leaves the key unsettled unless nothing has changed.
    async fn write(&self, content: &mut Content, op: &Op) -> Result<(), CallError> {
        let key = op.key();
        let was_settled = content.unsettled.insert(key.clone());
        let object = match op {
            Op::Put(_, object) => Some(object),
            Op::Delete(_) => None,
        };
        match self.store(content, key, object).await {
            // The version in the repository belongs to another writer, and must not be taken back.
            Err(error) if error.is_conflict() && was_settled => {
                content.unsettled.remove(key);
                Err(error)
            }
            // An earlier write has taken effect although it was reported as failed.
            Err(error) if error.is_conflict() => {
                self.refresh(content, key).await?;
                self.store(content, key, object).await
            }
            result => result,
        }
    }

    /// Saves the object of a key, or removes it for `None`.
    async fn store(&self, content: &mut Content, key: &Key, object: Option<&Object>) -> Result<(), CallError> {
        match object {
            Some(object) => {
                let expected = content.revisions.get(key).copied().unwrap_or_default();
                content.revisions.insert(key.clone(), self.repositories.save(object.clone(), expected).await?);
            }
            None => {
                self.repositories.remove(key).await?;
                content.revisions.remove(key);
            }
        }
        Ok(())
    }

    /// Reads an object from its repository, and notes its revision.
    async fn refresh(&self, content: &mut Content, key: &Key) -> Result<Option<Object>, CallError> {
        let found = self.repositories.find(key).await?;
        match &found {
            Some(object) => content.revisions.insert(key.clone(), object.meta().resource_version),
            None => content.revisions.remove(key),
        };
        Ok(found)
    }

    /// Gives the repositories the store's version of the unsettled keys. It stops at the first failure.
    async fn settle(&self, content: &mut Content) {
        if !content.unsettled.is_empty()
            && let Err(error) = self.try_settle(content).await
        {
            let objects = content.unsettled.len();
            tracing::warn!(%error, objects, "the repositories may still have changes of failed writes");
        }
    }

    async fn try_settle(&self, content: &mut Content) -> Result<(), StoreError> {
        // A commit whose caller has dropped it may still be in the queue of the store.
        self.inner.commit(Vec::new()).await?;
        while let Some(key) = content.unsettled.first().cloned() {
            let stored = self.inner.get(&key, None).await?;
            let wanted = stored.as_ref().map(|stored| &stored.object);
            let found = self.refresh(content, &key).await.map_err(|error| self.failed(&key, &error))?;
            if found.as_ref().map(without_revision) != wanted.map(without_revision) {
                self.store(content, &key, wanted).await.map_err(|error| self.failed(&key, &error))?;
            }
            content.unsettled.remove(&key);
        }
        Ok(())
    }

    /// Returns the error for a failed call, and passes a timeout on to the commits that wait.
    fn failed(&self, key: &Key, error: &CallError) -> StoreError {
        let mut message = format!("cannot write {key} to the {}, which {error}", port_of(key.kind));
        if error.is_conflict() {
            message.push_str(
                ". A running cluster must be its only writer: restart the cluster to take over the other change",
            );
        }
        if matches!(error, CallError::TimedOut) {
            self.timeouts.send_replace(format!("the {} {error}", port_of(key.kind)));
        }
        StoreError::Unavailable(message)
    }
}

/// Returns the JSON of an object without its revision. Times in memory are more precise than in JSON.
fn without_revision(object: &Object) -> Vec<u8> {
    let mut object = object.clone();
    object.meta_mut().resource_version = Revision(0);
    object.encode()
}

#[async_trait]
impl Store for WriteThroughStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        if !txns.iter().flat_map(|txn| &txn.ops).any(|op| has_repository(op.key())) {
            return self.inner.commit(txns).await;
        }
        let timeouts = self.timeouts.subscribe();
        let has_timed_out = || timeouts.has_changed().unwrap_or_default();
        let mut content = self.content.lock().await;
        if has_timed_out() {
            return Err(StoreError::Unavailable(timeouts.borrow().clone()));
        }
        if self.lock.lock().is_none() {
            return Err(StoreError::Unavailable("the cluster has stopped, and has left its repositories".into()));
        }
        let results = self.commit_through(&mut content, txns).await;
        // The caller has waited long enough for a repository that hangs.
        if !has_timed_out() {
            self.settle(&mut content).await;
        }
        results
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.inner.get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.inner.list(query).await
    }

    async fn list_before(&self, query: ListQuery, end: Key) -> Result<ListPage, StoreError> {
        self.inner.list_before(query, end).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.inner.watch(scope, after).await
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InMemoryNodeRepository, InMemoryPodRepository, MemoryStore};
    use steersman_domain::Resource as _;
    use steersman_domain::testing::{ManualClock, pod, store};

    async fn open(pods: Arc<InMemoryPodRepository>) -> WriteThroughStore {
        let nodes = Arc::new(InMemoryNodeRepository::new());
        let store = WriteThroughStore::new(Arc::new(MemoryStore::new()), pods, nodes, Arc::new(ManualClock::default()));
        store.open().await.expect("the repositories are free");
        store
    }

    fn create(name: &str) -> Txn {
        let pod = pod(name, 1);
        Txn::create(pod.key(), Object::Pod(Arc::new(pod)), Time::default())
    }

    #[tokio::test]
    async fn conforms() {
        store::conformance(|| async { Arc::new(open(Arc::default()).await) as Arc<dyn Store> }).await;
    }

    #[tokio::test]
    async fn rejected_transactions_leave_nothing_in_the_repository() {
        let pods = Arc::new(InMemoryPodRepository::new());
        let store = open(pods.clone()).await;
        let mut of_old_leader = create("b");
        of_old_leader.preconditions.push(Precondition::Term(7));
        let results = store.commit(vec![create("a"), create("a"), of_old_leader]).await.expect("available");
        assert!(matches!(results[..], [Ok(_), Err(Rejected::Exists(_)), Err(Rejected::Term { .. })]), "{results:?}");
        let saved = pods.list(None).await.expect("listed");
        assert_eq!(saved.iter().map(|pod| pod.metadata.name.as_str()).collect::<Vec<_>>(), ["a"]);
    }

    #[tokio::test]
    async fn the_object_of_another_writer_fails_the_whole_commit_and_stays() {
        let pods = Arc::new(InMemoryPodRepository::new());
        let store = open(pods.clone()).await;
        let foreign = pods.save(pod("b", 2)).await.expect("saved");
        let error = store.commit(vec![create("a"), create("b")]).await.expect_err("taken").to_string();
        assert!(error.contains("pod default/b") && error.contains("only writer"), "{error}");
        assert_eq!(pods.list(None).await, Ok(vec![foreign]));
        assert_eq!(store.head().await.expect("in memory").revision, Revision(0));
    }
}
