//! Raft state machine: the store's state, identical on all members. Each member returns the results
//! of its own proposals from its own state. Clients of a follower therefore read their own writes.

mod applied_requests;
mod pending_results;
mod snapshots;

pub(crate) use self::applied_requests::AppliedRequests;
pub(crate) use self::pending_results::{ApplyResult, PendingResults};
pub(crate) use self::snapshots::SnapshotFile;
pub(crate) use self::snapshots::SnapshotStore;
use crate::command::{Operation, ProposalId};
use crate::disk::is_full;
use crate::log::Log;
use crate::runtime::Runtime;
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership, Types};
use futures_util::{Stream, TryStreamExt as _};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::AsyncRuntime as _;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, Snapshot};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_store::{Replica, ReplicaSnapshot};

/// Delay before a snapshot is retried after the disk was full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Smaller snapshots, in bytes, are created whenever they are due.
const SMALL_SNAPSHOT_BYTES: u64 = 1 << 20;

/// Larger snapshots are created once the log has this many times their size. This halves the bytes
/// written for snapshots compared with the log. A start reads at most three times the size of a
/// snapshot.
const LOG_TO_SNAPSHOT_RATIO: u64 = 2;

/// State machine of a member.
pub(crate) struct StateMachine {
    replica: Replica,
    applied: Option<LogId>,
    members: StoredMembership,
    requests: AppliedRequests,
    log: Log,
    snapshots: Arc<SnapshotStore>,
    results: Arc<PendingResults>,
}

impl std::fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateMachine").field("applied", &self.applied).finish_non_exhaustive()
    }
}

impl StateMachine {
    /// Creates a state machine without applied entries.
    pub(crate) fn new(replica: Replica, log: Log, snapshots: Arc<SnapshotStore>, results: Arc<PendingResults>) -> Self {
        let applied = None;
        let members = StoredMembership::default();
        let requests = AppliedRequests::default();
        StateMachine { replica, applied, members, requests, log, snapshots, results }
    }

    /// Applies an entry and returns the results with their proposal IDs. Fails if this version
    /// cannot decode the entry, or if a key cannot be stored.
    pub(crate) fn apply_one(&mut self, entry: Entry) -> io::Result<Vec<(ProposalId, ApplyResult)>> {
        let log_id = entry.log_id;
        let unknown =
            |reason: String| io::Error::other(format!("this version cannot read log entry {log_id}: {reason}"));
        let operations = match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Membership(members) => {
                let removed = self.members.nodes().map(|(id, _)| *id).filter(|id| members.get_node(id).is_none());
                removed.for_each(|id| self.requests.mark_removed(id));
                self.results.update_removed(&self.requests);
                self.members = StoredMembership::new(Some(entry.log_id), members);
                Vec::new()
            }
            EntryPayload::Normal(command) => command.operations().map_err(unknown)?,
        };
        self.applied = Some(entry.log_id);
        let mut results = Vec::with_capacity(operations.len());
        let mut txn_counts = Vec::new();
        let mut txns = Vec::new();
        for (id, operation) in operations {
            // A command that was retried after a lost response is already applied.
            let is_new = id.is_some_and(|id| self.requests.starts_session(id));
            if id.is_some_and(|id| !self.requests.record(id)) {
                continue;
            }
            if is_new {
                self.results.set_start_counts(self.requests.start_counts());
            }
            let result = match operation {
                // Only transactions are combined in one entry. They are applied together.
                Operation::Commit(batch) => {
                    txn_counts.push((id, batch.len()));
                    txns.extend(batch);
                    continue;
                }
                Operation::Compact(before) => ApplyResult::Compact(self.replica.compact(before)),
                Operation::SetTerm(term) => {
                    self.replica.set_term(term);
                    ApplyResult::Done
                }
                Operation::RotateKey(key) => {
                    self.snapshots.activate_key(&key)?;
                    ApplyResult::Done
                }
                Operation::HostEntry(_) => ApplyResult::Appended(entry.log_id.index),
            };
            results.push((id, result));
        }
        if !txn_counts.is_empty() {
            let mut committed = self.replica.commit(txns).into_iter();
            let batch = txn_counts.into_iter().map(|(id, count)| (id, committed.by_ref().take(count).collect()));
            results.extend(batch.map(|(id, committed)| (id, ApplyResult::Commit(committed))));
        }
        Ok(results.into_iter().filter_map(|(id, result)| Some((id?, result))).collect())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let results = self.apply_one(entry)?;
            // Updated before results are delivered, so that callers then see the entry as applied.
            self.results.set_applied(self.applied);
            for (id, result) in results {
                self.results.complete(id, result);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        // Otherwise a write-heavy cluster with a large state would create snapshots all the time.
        let (meta, last) = self.snapshots.current().unzip();
        let index = meta.and_then(|meta| meta.last_log_id);
        let length = last.map_or(0, |last| last.length());
        let grown = || self.log.bytes_from(index.map_or(0, |last| last.index + 1)) > LOG_TO_SNAPSHOT_RATIO * length;
        let is_early = self.snapshots.is_due_early.load(Ordering::Relaxed);
        if force || length < SMALL_SNAPSHOT_BYTES || self.snapshots.take_requested() || is_early || grown() {
            Some(self.get_snapshot_builder().await)
        } else {
            None
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.members.clone() };
        Builder {
            meta,
            requests: self.requests.clone(),
            state: self.replica.snapshot(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: SnapshotFile) -> io::Result<()> {
        let (requests, restored) = self.snapshots.install(meta.clone(), file).await?;
        self.replica.replace(restored);
        (self.applied, self.members, self.requests) = (meta.last_log_id, meta.last_membership.clone(), requests);
        self.results.drop_skipped(&self.requests);
        self.results.update_removed(&self.requests);
        self.results.set_start_counts(self.requests.start_counts());
        self.results.set_applied(self.applied);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, SnapshotFile>>> {
        Ok(self.snapshots.current().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Writes a snapshot of one moment while the log continues.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    requests: AppliedRequests,
    state: ReplicaSnapshot,
    snapshots: Arc<SnapshotStore>,
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("meta", &self.meta).finish_non_exhaustive()
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotFile>> {
        loop {
            let written = self.snapshots.write(self.meta.clone(), self.requests.clone(), self.state.clone()).await;
            match written {
                // An error here would stop openraft. The log can continue without a snapshot.
                Err(error) if is_full(&error) => Runtime::sleep(RETRY_INTERVAL).await,
                written => return written.map(|(meta, snapshot)| Snapshot { meta, snapshot }),
            }
        }
    }
}
