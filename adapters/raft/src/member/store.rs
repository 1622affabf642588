//! A member as a [`Store`]. Writes go through the log and return once this member has applied them.
//! Reads use the local state, which includes all acknowledged writes after [`Store::fresh`] has
//! returned. Watches continue from there.

use crate::command::Operation;
use crate::member::Member;
use crate::state_machine::ApplyResult;
use async_trait::async_trait;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use steersman_domain::ports::{
    Committed, Head, ListPage, ListQuery, Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::{Key, Revision, Stored, Time};

impl Member {
    async fn execute(&self, operation: Operation) -> Result<ApplyResult, StoreError> {
        self.propose(operation).await
    }

    /// Waits for a revision that a client may have seen on another member, so that clients never go
    /// back in time when they switch. A revision that is already applied needs no wait.
    async fn wait_for_revision(&self, revision: Revision) -> Result<(), StoreError> {
        if revision <= self.0.replica.revision() { Ok(()) } else { self.fresh().await.map(drop) }
    }
}

fn unexpected<T>(result: &ApplyResult) -> Result<T, StoreError> {
    Err(StoreError::Unavailable(format!("unexpected result from the log: {result:?}")))
}

#[async_trait]
impl Store for Member {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        match self.execute(Operation::Commit(txns)).await? {
            ApplyResult::Commit(results) => Ok(results),
            result => unexpected(&result),
        }
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        if let Some(at) = at {
            self.wait_for_revision(at).await?;
        }
        self.0.replica.view().get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        if let Some(at) = query.at {
            self.wait_for_revision(at).await?;
        }
        self.0.replica.view().list(query).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.wait_for_revision(after).await?;
        self.0.replica.view().watch(scope, after).await
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        // A single voter acknowledges every write itself. Once it has reapplied its log after the
        // start, its state is current.
        if self.0.caught_up.load(Ordering::Relaxed) && self.is_only_voter() {
            return Ok(false);
        }
        self.catch_up().await?;
        self.0.caught_up.store(true, Ordering::Relaxed);
        if self.is_only_member() {
            // Without other members, the leader needs neither heartbeats nor elections, so its
            // timer can stop. Membership changes start it again.
            self.0.raft.runtime_config().tick(false);
        }
        Ok(true)
    }

    async fn head(&self) -> Result<Head, StoreError> {
        self.0.replica.view().head().await
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        match self.execute(Operation::Compact(before)).await? {
            ApplyResult::Compact(oldest) => Ok(oldest),
            result => unexpected(&result),
        }
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.0.replica.view().revision_at(time).await
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.wait_for_revision(revision).await?;
        self.0.replica.view().time_of(revision).await
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.execute(Operation::SetTerm(term)).await.map(drop)
    }
}
