//! A job store on top of any [`Store`], such as Raft or SQLite. Each job is one object, and so is each queue's state.
//!
//! Reads come from tables in memory, which each request brings up to date from a watch.

use super::table::Tables;
use async_trait::async_trait;
use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::jobs::{
    Decide, Expiry, JOB_RECORD, JobNotices, JobRecord, JobStore, Listing, Notice, QueueChanges, QueueCounts, QueueId,
    QueueRead, StoredRecord,
};
use steersman_domain::ports::{Change, Clock, ListQuery, Op, Precondition, Store, StoreError, Txn, WatchStream};
use steersman_domain::{Key, Object, Revision, Stored, Str};
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

/// How often a decision is repeated. Each conflict means that another host made progress.
const MAX_ATTEMPTS: usize = 20;

/// How many jobs one commit deletes.
const MAX_DELETED_PER_STEP: usize = 500;

/// The copy of the records in memory.
struct Replica {
    tables: Tables,
    revisions: BTreeMap<Key, Revision>,
    watch: Box<dyn WatchStream>,
}

impl Replica {
    async fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let page = store.list(ListQuery { scope: JOB_RECORD.scope(), ..ListQuery::default() }).await?;
        let watch = store.watch(JOB_RECORD.scope(), page.revision).await?;
        let mut replica = Replica { tables: Tables::default(), revisions: BTreeMap::new(), watch };
        page.items.iter().for_each(|stored| replica.put(stored));
        Ok(replica)
    }

    fn put(&mut self, stored: &Stored) {
        self.revisions.insert(stored.key.clone(), stored.revision);
        self.tables.edit(&StoredRecord::parse_key(&stored.key).0, |table| match StoredRecord::of(&stored.object) {
            Some(StoredRecord::Queue(state)) => table.state = Some(state),
            Some(StoredRecord::Job(job)) => table.put(job),
            None => tracing::warn!(key = %stored.key, "ignoring a job record that this version cannot read"),
        });
    }

    fn remove(&mut self, key: &Key) {
        self.revisions.remove(key);
        let (queue, id) = StoredRecord::parse_key(key);
        self.tables.edit(&queue, |table| match id {
            Some(id) => drop(table.remove(id)),
            None => table.state = None,
        });
    }

    /// Applies the changes that the watch has ready.
    fn catch_up(&mut self) -> Result<(), StoreError> {
        while let Some(changes) = tokio::task::unconstrained(self.watch.next()).now_or_never() {
            for change in changes? {
                match &change {
                    Change::Put { after, .. } => self.put(after),
                    Change::Delete { last, .. } => self.remove(&last.key),
                }
            }
        }
        Ok(())
    }

    /// Returns the precondition that a record is still as this replica has it.
    fn unchanged(&self, key: Key) -> Precondition {
        match self.revisions.get(&key) {
            Some(revision) => Precondition::Revision(key, *revision),
            None => Precondition::Absent(key),
        }
    }
}

/// Jobs as objects in a cluster's store.
pub struct ObjectJobs {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    /// `None` until the first request, and after the watch has failed.
    replica: Mutex<Option<Replica>>,
}

impl std::fmt::Debug for ObjectJobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ObjectJobs").finish_non_exhaustive()
    }
}

impl ObjectJobs {
    /// Creates a job store that keeps its jobs in `store`.
    pub fn new(store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Self {
        ObjectJobs { store, clock, replica: Mutex::default() }
    }

    /// Returns the replica, with everything that has reached this server's store.
    async fn replica(&self) -> Result<MappedMutexGuard<'_, Replica>, StoreError> {
        let mut guard = self.replica.lock().await;
        let current = guard.take().and_then(|mut replica| replica.catch_up().is_ok().then_some(replica));
        let replica = match current {
            Some(replica) => replica,
            None => Replica::load(&*self.store).await?,
        };
        Ok(MutexGuard::map(guard, |slot| slot.insert(replica)))
    }

    fn txn(&self, preconditions: Vec<Precondition>, ops: Vec<Op>) -> Txn {
        Txn { preconditions, ops, at: self.clock.now(), by: Str::new_static("job-queues") }
    }

    fn txn_for(&self, replica: &Replica, queue: &QueueId, changes: QueueChanges) -> Txn {
        let QueueChanges { state, insert, mut update, replace, delete } = changes;
        for job in update.iter_mut().filter(|job| job.parameters.is_none()) {
            job.parameters = replica.tables.read(queue, |table| table.get(&job.id)?.parameters.clone());
        }
        let jobs = insert.into_iter().chain(update).chain(replace).map(StoredRecord::Job);
        let objects = state.map(StoredRecord::Queue).into_iter().chain(jobs).map(|record| record.object(queue));
        let mut ops = Vec::from_iter(objects.map(|object| Op::Put(object.key(), object)));
        ops.extend(delete.iter().map(|id| Op::Delete(StoredRecord::job_key(queue, id))));
        self.txn(ops.iter().map(|op| replica.unchanged(op.key().clone())).collect(), ops)
    }

    /// Deletes records, unless they change first. Returns whether `select` found any.
    async fn delete(&self, select: impl FnOnce(&Tables) -> Vec<Key> + Send) -> Result<bool, StoreError> {
        let txns = {
            let replica = self.replica().await?;
            let delete = |key: Key| self.txn(vec![replica.unchanged(key.clone())], vec![Op::Delete(key)]);
            Vec::from_iter(select(&replica.tables).into_iter().map(delete))
        };
        Ok(!txns.is_empty() && self.store.commit(txns).await?.iter().any(Result::is_ok))
    }
}

#[async_trait]
impl JobStore for ObjectJobs {
    async fn update(&self, queue: &QueueId, read: &QueueRead, decide: &mut Decide<'_>) -> Result<(), StoreError> {
        for _ in 0..MAX_ATTEMPTS {
            // A server that is cut off must get an error. From stale data, it would conclude that other hosts are lost.
            self.store.fresh().await?;
            let txn = {
                let replica = self.replica().await?;
                let changes = decide(replica.tables.read(queue, |table| table.view(read, self.clock.now())));
                if changes.is_empty() {
                    return Ok(());
                }
                self.txn_for(&replica, queue, changes)
            };
            if self.store.commit(vec![txn]).await?.iter().all(Result::is_ok) {
                return Ok(());
            }
        }
        Err(StoreError::Unavailable(format!("too many hosts are changing the job queue {queue} at the same time")))
    }

    async fn list(&self, queue: &QueueId, listing: &Listing) -> Result<Vec<JobRecord>, StoreError> {
        self.store.fresh().await?;
        Ok(self.replica().await?.tables.read(queue, |table| table.list(listing)))
    }

    async fn counts(&self, queue: &QueueId) -> Result<QueueCounts, StoreError> {
        Ok(self.replica().await?.tables.read(queue, |table| table.counts(self.clock.now())))
    }

    async fn queues(&self) -> Result<Vec<QueueId>, StoreError> {
        Ok(self.replica().await?.tables.queues())
    }

    async fn trim(&self, queue: &QueueId, expiry: &Expiry) -> Result<(), StoreError> {
        let select = |tables: &Tables| {
            let ids = tables.read(queue, |table| table.expired(expiry, MAX_DELETED_PER_STEP));
            ids.iter().map(|id| StoredRecord::job_key(queue, id)).collect()
        };
        while self.delete(select).await? {}
        Ok(())
    }

    async fn remove(&self, queue: &QueueId) -> Result<(), StoreError> {
        // The state goes last, so that a removal that is interrupted leaves a queue that can still be found.
        let select = |tables: &Tables| {
            tables.read(queue, |table| {
                let jobs = table.ids().take(MAX_DELETED_PER_STEP).map(|id| StoredRecord::job_key(queue, id));
                let keys = Vec::from_iter(jobs);
                if keys.is_empty() && table.state.is_some() { vec![StoredRecord::state_key(queue)] } else { keys }
            })
        };
        for _ in 0..MAX_ATTEMPTS {
            self.store.fresh().await?;
            while self.delete(select).await? {}
            if self.replica().await?.tables.read(queue, |table| table.is_empty()) {
                return Ok(());
            }
        }
        Err(StoreError::Unavailable(format!("the job queue {queue} keeps changing while it is being deleted")))
    }

    async fn notices(&self) -> Result<Box<dyn JobNotices>, StoreError> {
        let revision = self.store.head().await?.revision;
        Ok(Box::new(Notices(self.store.watch(JOB_RECORD.scope(), revision).await?)))
    }

    fn is_in_memory(&self) -> bool {
        false
    }

    async fn export(&self) -> Result<Vec<Object>, StoreError> {
        Ok(Vec::new())
    }
}

struct Notices(Box<dyn WatchStream>);

#[async_trait]
impl JobNotices for Notices {
    async fn next(&mut self) -> Result<Vec<Notice>, StoreError> {
        let mut queues = BTreeMap::<QueueId, Vec<Str>>::new();
        for change in self.0.next().await? {
            let (queue, id) = StoredRecord::parse_key(change.key());
            let has_ended = match &change {
                Change::Put { after, .. } => {
                    matches!(StoredRecord::of(&after.object), Some(StoredRecord::Job(job)) if job.state.is_final())
                }
                Change::Delete { .. } => true,
            };
            let ended = queues.entry(queue).or_default();
            if has_ended {
                ended.extend(id.map(Str::from));
            }
        }
        Ok(queues.into_iter().map(|(queue, ended)| Notice { queue, ended }).collect())
    }
}
