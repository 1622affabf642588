//! Writes the pods and nodes of any store through to the repositories of a host program.
//!
//! A transaction is tried on a copy of the objects that it concerns, then saved in the repositories object by
//! object, and only then applied to the store. Readers therefore never see what a repository lacks.
//!
//! The changes of a failed transaction are rolled back at once or after the next write, then at
//! intervals, and when the cluster stops.

mod error;

use super::calls::{CallError, Repositories, port_of};
use super::content::Content;
use super::failures::{Failure, Failures, SLOW_CALL, Subject};
use super::turns::{Turn, Turns};
use crate::memory::CurrentState;
use async_trait::async_trait;
use error::{WriteError, describe};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_domain::ports::{
    Clock, Committed, Head, ListPage, ListQuery, NodeRepository, Op, PodRepository, Precondition, Rejected,
    RepositoryLock, Scope, Store, StoreError, Txn, TxnError, WatchStream,
};
use steersman_domain::{Backoff, Key, Kind, Object, Revision, Stored, Time};
use tokio::sync::{oneshot, watch};

/// The interval between attempts to take back failed writes, and between checks of the lock.
const REPAIR: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(30));
const LOST_LOCK: &str = "another cluster has taken over the repositories: stop this one";

fn has_repository(key: &Key) -> bool {
    matches!(key.kind, Kind::Pod | Kind::Node)
}

fn repository_ops(txn: &Txn) -> impl Iterator<Item = &Op> {
    txn.ops.iter().filter(|op| has_repository(op.key()))
}

/// Returns the objects that transactions write, and their workloads.
fn subjects(txns: &[Txn]) -> Vec<Subject> {
    txns.iter().flat_map(repository_ops).flat_map(|op| [Subject::Object(op.key().clone()), Subject::of(op)]).collect()
}

/// Selects the changes to revert after failed writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Settle {
    /// Those that have not been tried yet.
    New,
    All,
    /// All of them, with the full timeout, because no other write is waiting.
    AllBeforeStop,
}

/// The state that the transactions of one `commit_each` share.
struct Batch {
    timeouts: watch::Receiver<String>,
    /// Subjects that are likely to hang, and would delay the rest.
    skipped: Vec<Failure>,
    /// The error for all remaining transactions, once the store or the whole repository has failed.
    aborted: OnceLock<TxnError>,
}

/// A store whose pods and nodes are also in repositories.
pub struct WriteThroughStore {
    inner: Arc<dyn Store>,
    pods: Arc<dyn PodRepository>,
    clock: Arc<dyn Clock>,
    content: Content,
    /// Orders the commits that have pods or nodes. Other commits do not wait.
    turns: Turns,
    failures: parking_lot::Mutex<Failures>,
    /// Announces a call that has timed out. The commits that wait behind it fail with it, instead of
    /// using up their time one after the other.
    timeouts: watch::Sender<String>,
    /// The lock that keeps other clusters away. `None` after the store is closed.
    lock: parking_lot::Mutex<Option<Box<dyn Send + Sync>>>,
}

impl std::fmt::Debug for WriteThroughStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteThroughStore").finish_non_exhaustive()
    }
}

impl WriteThroughStore {
    /// Locks the repositories for this cluster, and also returns their objects. The caller must put them into the
    /// underlying store.
    ///
    /// # Errors
    /// When a repository fails, or another cluster uses it.
    pub async fn open(
        inner: Arc<dyn Store>,
        pods: Arc<dyn PodRepository>,
        nodes: Arc<dyn NodeRepository>,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, Vec<Object>), StoreError> {
        let repositories = Repositories { pods: pods.clone(), nodes, clock: clock.clone() };
        let lock = repositories.lock().await.map_err(|error| {
            let hint = match error {
                CallError::TimedOut => ": if another cluster uses these `repositories`, stop it first",
                _ => "",
            };
            StoreError::Unavailable(format!("cannot acquire the lock on the PodRepository, which {error}{hint}"))
        })?;
        let mut objects = Vec::new();
        for kind in [Kind::Node, Kind::Pod] {
            objects.extend(repositories.list(kind).await.map_err(|error| {
                StoreError::Unavailable(format!("cannot list the objects of the {}, which {error}", port_of(kind)))
            })?);
        }
        let store = WriteThroughStore {
            inner,
            pods,
            clock,
            content: Content::new(repositories, &objects),
            turns: Turns::default(),
            failures: parking_lot::Mutex::default(),
            timeouts: watch::Sender::default(),
            lock: parking_lot::Mutex::new(Some(lock)),
        };
        Ok((store, objects))
    }

    /// Takes back at intervals what failed commits have left in the repositories, which also notices the end of an
    /// outage. Returns the reason once the cluster has lost them.
    pub async fn repair(&self) -> &'static str {
        let mut pause = REPAIR.first;
        while !self.pods.has_lost_lock(RepositoryLock::Cluster) {
            self.clock.sleep(pause).await;
            let is_settled = self.settle(Settle::All).await;
            pause = if is_settled { REPAIR.first } else { REPAIR.after(pause) };
        }
        LOST_LOCK
    }

    /// Returns the last error of the repositories, unless its object has been written since, or it is long ago. After the
    /// loss of the repositories there is none: [`Self::repair`] reports that.
    pub fn recent_failure(&self) -> Option<String> {
        if self.pods.has_lost_lock(RepositoryLock::Cluster) {
            return None;
        }
        self.failures.lock().current(self.clock.monotonic()).next().map(|failure| failure.message.clone())
    }

    /// Returns whether no call of the repositories has succeeded since the last one that has failed.
    pub fn has_outage(&self) -> bool {
        self.failures.lock().is_outage
    }

    /// Waits for the running commits, and reverts what failed commits have left in the repositories.
    pub async fn flush(&self) {
        self.settle(Settle::AllBeforeStop).await;
    }

    /// Leaves the repositories to the next cluster. Later writes of pods and nodes are rejected.
    pub fn close(&self) {
        *self.lock.lock() = None;
    }

    fn ensure_owned(&self) -> Result<(), StoreError> {
        if self.lock.lock().is_none() {
            return Err(StoreError::Unavailable("the cluster has stopped and released its repositories".into()));
        }
        if self.pods.has_lost_lock(RepositoryLock::Cluster) {
            return Err(StoreError::Unavailable(LOST_LOCK.into()));
        }
        Ok(())
    }

    /// Fails if a commit must not use the turn that it has waited for.
    fn ensure_available(&self, timeouts: &watch::Receiver<String>) -> Result<(), StoreError> {
        if timeouts.has_changed().unwrap_or_default() {
            return Err(StoreError::Unavailable(timeouts.borrow().clone()));
        }
        self.ensure_owned()
    }

    async fn end(&self, timeouts: &watch::Receiver<String>) {
        // The caller has waited long enough for a repository that hangs.
        if !timeouts.has_changed().unwrap_or_default() && !self.idle_leftovers(Settle::New).is_empty() {
            self.settle(Settle::New).await;
        }
    }

    /// Applies transactions one by one, so that each can fail alone. Later ones overtake one that is overdue.
    async fn commit_singly(&self, batch: &Batch, txns: Vec<Txn>) -> Vec<Result<Committed, TxnError>> {
        let mut results = Vec::from_iter(txns.iter().map(|_| None));
        let mut running = FuturesUnordered::new();
        for (index, txn) in txns.into_iter().enumerate() {
            let (next, mut may_continue) = oneshot::channel();
            running.push(async move { (index, self.commit_one(batch, txn, next).await) });
            loop {
                tokio::select! {
                    biased;
                    Some((index, result)) = running.next() => results[index] = Some(result),
                    _dropped = &mut may_continue => break,
                }
            }
        }
        while let Some((index, result)) = running.next().await {
            results[index] = Some(result);
        }
        results.into_iter().flatten().collect()
    }

    async fn commit_one(&self, batch: &Batch, txn: Txn, next: oneshot::Sender<()>) -> Result<Committed, TxnError> {
        let txns = vec![txn];
        let mut turn = self.turns.take(subjects(&txns), Some(next)).await;
        if let Some(error) = repository_ops(&txns[0]).find_map(|op| self.known_failure(batch, op)) {
            return Err(error);
        }
        match self.commit_through(&mut turn, txns).await {
            Ok(mut applied) => Ok(applied.pop().expect("every transaction has a result")?),
            Err(WriteError::Call { key, error: error @ CallError::Rejected(_), .. }) => {
                let reason = format!("the {} {error}", port_of(key.kind));
                Err(TxnError::Refused { key, reason })
            }
            Err(WriteError::Call { key, error, is_stalled: false }) => {
                let error = StoreError::Unavailable(describe(&key, &error));
                Err(TxnError::Failed { key: Some(key), error })
            }
            Err(error) => {
                let error = TxnError::Failed { key: None, error: error.into() };
                batch.aborted.get_or_init(|| error.clone());
                Err(error)
            }
        }
    }

    /// Returns the error with which an operation fails without a call.
    fn known_failure(&self, batch: &Batch, op: &Op) -> Option<TxnError> {
        if let Some(error) = batch.aborted.get() {
            return Some(error.clone());
        }
        if let Err(error) = self.ensure_available(&batch.timeouts) {
            return Some(TxnError::Failed { key: None, error });
        }
        let subject = Subject::of(op);
        let failures = self.failures.lock();
        let failure = batch.skipped.iter().find(|failure| failure.subject == subject);
        let failure = failure.or_else(|| failures.too_soon(&subject, self.clock.monotonic()))?;
        Some(TxnError::Failed { key: Some(op.key().clone()), error: StoreError::Unavailable(failure.message.clone()) })
    }

    /// Returns the recent slow failures whose subjects a batch skips. A batch that has nothing else to write tries them.
    fn skipped_by(&self, txns: &[Txn]) -> Vec<Failure> {
        let mut slow: Vec<Failure> = self.failures.lock().current(self.clock.monotonic()).cloned().collect();
        slow.retain(|failure| failure.was_slow);
        if txns.iter().flat_map(repository_ops).all(|op| slow.iter().any(|it| it.subject == Subject::of(op))) {
            slow.clear();
        }
        slow
    }

    /// Applies transactions if the repositories take all their objects.
    async fn commit_through(
        &self,
        turn: &mut Turn<'_>,
        mut txns: Vec<Txn>,
    ) -> Result<Vec<Result<Committed, Rejected>>, WriteError> {
        let predicted = self.predict(&txns).await?;
        let accepted = txns.iter().zip(&predicted).filter(|(_, rejected)| rejected.is_none());
        let ops: Vec<&Op> = accepted.flat_map(|(txn, _)| repository_ops(txn)).collect();
        let mut written = Vec::new();
        for op in ops {
            let was_slow = self.failures.lock().was_slow(&Subject::of(op), self.clock.monotonic());
            let call = self.observe(op.key(), Subject::of(op), self.hurry(was_slow, self.content.write(op)));
            turn.run(call, self.short_timeout().map(drop)).await?;
            self.failures.lock().forget(&Subject::of(op));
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
            written.iter().for_each(|key| self.content.confirm(key));
            self.forget_settled();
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

    /// Completes once a call has taken unusually long. Returns that time.
    async fn short_timeout(&self) -> Duration {
        let timeout = self.failures.lock().short_timeout();
        self.clock.sleep(timeout).await;
        timeout
    }

    /// Gives calls only a short timeout if they are likely to hang, because their caller has other objects to write.
    /// Other overdue calls end together, when the first of them finds that the whole repository is down.
    async fn hurry(&self, may_hang: bool, calls: impl Future<Output = Result<(), CallError>>) -> Result<(), CallError> {
        let give_up = async {
            let timeout = self.short_timeout().await;
            if may_hang {
                return CallError::Abandoned(timeout);
            }
            // `self` owns the sender, so the channel cannot close.
            drop(self.timeouts.subscribe().changed().await);
            CallError::TimedOut
        };
        tokio::select! {
            biased;
            result = calls => result,
            error = give_up => Err(error),
        }
    }

    /// Runs calls for a key, notes their outcome, and passes a timeout on to the commits that wait.
    async fn observe(
        &self,
        key: &Key,
        subject: Subject,
        calls: impl Future<Output = Result<(), CallError>>,
    ) -> Result<(), WriteError> {
        let began = self.clock.monotonic();
        let responses = self.failures.lock().responses;
        let result = calls.await;
        let at = self.clock.monotonic();
        let was_slow = at.saturating_sub(began) >= SLOW_CALL;
        let mut failures = self.failures.lock();
        let others_succeeded = failures.responses != responses;
        match &result {
            Ok(()) | Err(CallError::Rejected(_)) => {
                failures.is_outage = false;
                failures.responses += 1;
                // A call that others have overtaken is an outlier.
                if !others_succeeded {
                    failures.usual_duration = at.saturating_sub(began);
                }
            }
            Err(CallError::Abandoned(_)) if failures.was_slow(&subject, at) => failures.add_attempt(&subject, at),
            Err(error) => {
                failures.add(Failure { subject, message: describe(key, error), was_slow, at, tried_at: at });
                failures.is_outage = !error.is_conflict() && !others_succeeded;
            }
        }
        if !others_succeeded && let Err(error @ CallError::TimedOut) = &result {
            self.timeouts.send_replace(format!("the {} {error}", port_of(key.kind)));
        }
        result.map_err(|error| WriteError::Call { key: key.clone(), error, is_stalled: was_slow && !others_succeeded })
    }

    /// Returns the unsettled keys that no overdue transaction is writing.
    fn idle_leftovers(&self, which: Settle) -> Vec<Key> {
        let mut keys = self.content.unsettled(which != Settle::New);
        keys.retain(|key| !self.turns.is_writing(key));
        keys
    }

    /// Gives the repositories the store's version of unsettled keys. Returns whether that has succeeded.
    async fn settle(&self, which: Settle) -> bool {
        let _turn = match which {
            Settle::AllBeforeStop => self.turns.take_exclusive().await,
            Settle::New | Settle::All => self.turns.take(Vec::new(), None).await,
        };
        let keys = self.idle_leftovers(which);
        if keys.is_empty() {
            return true;
        }
        let result = self.try_settle(&keys, which).await.map_err(StoreError::from);
        if let Err(error) = &result {
            tracing::warn!(%error, objects = keys.len(), "the repositories may still contain changes from failed writes");
        }
        result.is_ok()
    }

    /// Continues after a failure, unless that was slow.
    async fn try_settle(&self, keys: &[Key], which: Settle) -> Result<(), WriteError> {
        self.ensure_owned()?;
        // A commit whose caller has dropped it may still be in the queue of the store.
        self.inner.commit(Vec::new()).await?;
        let mut result = Ok(());
        for key in keys {
            let stored = self.inner.get(key, None).await?;
            let settled = self.content.settle(key, stored.as_ref().map(|stored| &stored.object));
            match self.observe(key, Subject::Leftovers, self.hurry(which != Settle::AllBeforeStop, settled)).await {
                Err(error @ WriteError::Call { is_stalled: true, .. }) => return Err(error),
                Err(error) => result = Err(error),
                Ok(()) => {}
            }
        }
        self.forget_settled();
        result
    }

    fn forget_settled(&self) {
        if self.content.unsettled(true).is_empty() {
            self.failures.lock().forget(&Subject::Leftovers);
        }
    }
}

#[async_trait]
impl Store for WriteThroughStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        if txns.iter().flat_map(repository_ops).next().is_none() {
            return self.inner.commit(txns).await;
        }
        let timeouts = self.timeouts.subscribe();
        let mut turn = self.turns.take(subjects(&txns), None).await;
        self.ensure_available(&timeouts)?;
        let results = self.commit_through(&mut turn, txns).await;
        drop(turn);
        self.end(&timeouts).await;
        Ok(results?)
    }

    async fn commit_each(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, TxnError>>, StoreError> {
        if txns.iter().flat_map(repository_ops).next().is_none() {
            return self.inner.commit_each(txns).await;
        }
        let batch =
            Batch { timeouts: self.timeouts.subscribe(), skipped: self.skipped_by(&txns), aborted: OnceLock::new() };
        let results = self.commit_singly(&batch, txns).await;
        self.end(&batch.timeouts).await;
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
mod tests;
