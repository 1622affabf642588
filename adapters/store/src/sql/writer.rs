//! Writer task: combines all pending commits into a batch, which the database makes durable at
//! once.

use super::log::{Log, LogError, LogUpdate};
use super::migration::{Target, WriteNote};
use super::{MAX_QUEUED, SqlError};
use crate::keys::KeyRing;
use crate::memory::{CurrentState, MemoryStore, TimedChange};
use std::collections::VecDeque;
use std::sync::Arc;
use steersman_domain::Revision;
use steersman_domain::meter::Counter;
use steersman_domain::ports::{Committed, Rejected, Store as _, StoreError, Txn};
use tokio::sync::mpsc::Receiver;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::oneshot;

/// Number of rows to remove at once. This takes milliseconds, during which a commit may have to
/// wait.
const SWEEP_BATCH_ROWS: usize = 1024;

/// Maximum attempts to apply a batch. Other servers can write between two attempts. From the second
/// attempt with changes on they are locked out, unless the connection fails repeatedly.
const MAX_ATTEMPTS: usize = 8;

/// Results of the transactions in a commit.
type CommitResults = Vec<Result<Committed, Rejected>>;
type CommitResponse = Result<CommitResults, StoreError>;
type Commit = (Vec<Txn>, oneshot::Sender<CommitResponse>);

/// Requests to the writer.
pub(super) enum WriterRequest {
    Commit {
        txns: Vec<Txn>,
        reply: oneshot::Sender<CommitResponse>,
    },
    /// Fetches everything that other servers have written so far.
    CatchUp(oneshot::Sender<Result<(), StoreError>>),
    Compact {
        before: Revision,
        reply: oneshot::Sender<Result<Revision, StoreError>>,
    },
    SetTerm {
        term: u64,
        reply: oneshot::Sender<Result<(), StoreError>>,
    },
    RotateKey {
        reply: oneshot::Sender<Result<(), StoreError>>,
    },
    /// Migrates to another database.
    Migrate {
        to: Target,
        keys: KeyRing,
        note: WriteNote,
        reply: oneshot::Sender<Result<(), SqlError>>,
    },
    Close(oneshot::Sender<()>),
}

/// Requests that are served as one batch.
#[derive(Default)]
struct WriteBatch {
    commits: Vec<Commit>,
    readers: Vec<oneshot::Sender<Result<(), StoreError>>>,
}

impl WriteBatch {
    /// Adds a request if it can be batched, and otherwise returns it.
    fn try_add(&mut self, request: WriterRequest) -> Option<WriterRequest> {
        match request {
            WriterRequest::Commit { txns, reply } => self.commits.push((txns, reply)),
            WriterRequest::CatchUp(reply) => self.readers.push(reply),
            other => return Some(other),
        }
        None
    }

    fn len(&self) -> usize {
        self.commits.len() + self.readers.len()
    }
}

/// Metrics in addition to those of the in-memory store.
#[derive(Debug, Default)]
pub(super) struct WriterMetrics {
    pub(super) batches: Counter,
}

/// State of a writer that does not depend on its database.
pub(super) struct WriterState {
    view: MemoryStore,
    requests: Receiver<WriterRequest>,
    /// A request after a batch that could not be part of it.
    next: Option<WriterRequest>,
    /// Callers that wait for the writer to end.
    close_waiters: Vec<oneshot::Sender<()>>,
    metrics: Arc<WriterMetrics>,
}

impl WriterState {
    pub(super) fn new(view: MemoryStore, requests: Receiver<WriterRequest>, metrics: Arc<WriterMetrics>) -> Self {
        WriterState { view, requests, next: None, close_waiters: Vec::new(), metrics }
    }
}

pub(super) struct Writer<L> {
    log: L,
    state: WriterState,
    /// Rows to remove when the writer is idle.
    superseded: VecDeque<Revision>,
    /// True if the last removal was rejected. It is retried after the next successful write.
    sweep_paused: bool,
    /// Reason why writing has stopped.
    failure: Option<String>,
}

impl<L: Log> Writer<L> {
    pub(super) fn new(log: L, state: WriterState) -> Self {
        Writer { log, state, superseded: VecDeque::new(), sweep_paused: false, failure: None }
    }

    /// Adds rows to remove.
    pub(super) fn with_superseded(mut self, superseded: Vec<Revision>) -> Self {
        self.superseded.extend(superseded);
        self
    }

    /// Handles requests until all senders are dropped.
    pub(super) async fn run(mut self) {
        while let Some(request) = self.next_request().await {
            match request {
                request @ (WriterRequest::Commit { .. } | WriterRequest::CatchUp(_)) => self.serve(request).await,
                WriterRequest::Compact { before, reply } => {
                    let _ignored = reply.send(self.compact(before).await);
                }
                WriterRequest::SetTerm { term, reply } => {
                    let _ignored = reply.send(self.set_term(term).await);
                }
                WriterRequest::RotateKey { reply } => {
                    let _ignored = reply.send(self.rotate_key().await);
                }
                WriterRequest::Migrate { to, keys, note, reply } => {
                    match to.migrate(keys, &self.state.view, note).await {
                        Ok(writer) => {
                            self.log.close().await;
                            let _ignored = reply.send(Ok(()));
                            return writer.run(self.state).await;
                        }
                        Err(error) => {
                            let _ignored = reply.send(Err(error));
                        }
                    }
                }
                WriterRequest::Close(reply) => {
                    self.state.close_waiters.push(reply);
                    self.state.requests.close();
                }
            }
            // Always removes a few rows. Otherwise the log of a busy or short-lived store would
            // only grow.
            self.sweep().await;
        }
        self.log.close().await;
        for reply in self.state.close_waiters {
            let _ignored = reply.send(());
        }
    }

    /// Returns the next request. While there is none, removes unreadable rows.
    async fn next_request(&mut self) -> Option<WriterRequest> {
        if let Some(next) = self.state.next.take() {
            return Some(next);
        }
        while !self.superseded.is_empty() && !self.sweep_paused {
            match self.state.requests.try_recv() {
                Ok(request) => return Some(request),
                Err(TryRecvError::Disconnected) => return None,
                Err(TryRecvError::Empty) => self.sweep().await,
            }
        }
        self.state.requests.recv().await
    }

    /// Returns the batch that starts with this request.
    async fn collect_batch(&mut self, first: WriterRequest) -> WriteBatch {
        let mut batch = WriteBatch::default();
        let mut next = batch.try_add(first);
        // Callers that just got a response may have further commits. Yielding lets them join this
        // batch.
        tokio::task::yield_now().await;
        while next.is_none() && batch.len() < MAX_QUEUED {
            match self.state.requests.try_recv() {
                Ok(request) => next = batch.try_add(request),
                Err(_) => break,
            }
        }
        self.state.next = next;
        batch
    }

    async fn serve(&mut self, first: WriterRequest) {
        let WriteBatch { mut commits, readers } = self.collect_batch(first).await;
        let outcome = self.apply_commits(&mut commits).await;
        // The caller may have been cancelled.
        for reader in readers {
            let _ignored = reader.send(outcome.as_ref().map(drop).map_err(Clone::clone));
        }
        match outcome {
            Ok(results) => {
                for ((_, reply), result) in commits.into_iter().zip(results) {
                    let _ignored = reply.send(Ok(result));
                }
            }
            Err(error) => {
                for (_, reply) in commits {
                    let _ignored = reply.send(Err(error.clone()));
                }
            }
        }
    }

    /// Applies pending commits to the newest state and stores their changes. Afterwards all earlier
    /// writes by any server are visible.
    async fn apply_commits(&mut self, commits: &mut [Commit]) -> Result<Vec<CommitResults>, StoreError> {
        let mut caught_up = !L::SHARED;
        for _ in 0..MAX_ATTEMPTS {
            let (next, changes, results) = self.apply_to_copy(commits);
            if changes.is_empty() && caught_up {
                self.log.release().await;
                return Ok(results);
            }
            // A rejection may be outdated, since other servers may have written what it lacked. If
            // they were faster, they are locked out for the next attempt.
            let exclusive = !changes.is_empty();
            // Other servers may have compacted the record of a completed request, which creates no
            // revision.
            let is_reliable =
                caught_up || !results.iter().flatten().any(|one| matches!(one, Err(Rejected::Done { .. })));
            if exclusive && is_reliable && self.append(next, changes).await? {
                return Ok(results);
            }
            self.catch_up(exclusive).await?;
            caught_up = true;
        }
        Err(StoreError::Unavailable("too many concurrent writes by other servers: retry".into()))
    }

    /// Applies commits to a copy of the current state.
    fn apply_to_copy(&self, commits: &mut [Commit]) -> (CurrentState, Vec<TimedChange>, Vec<CommitResults>) {
        let mut next = self.state.view.current_state();
        let mut changes = Vec::new();
        let mut results = Vec::with_capacity(commits.len());
        for (txns, _) in commits {
            // With other writers, the transactions may have to be applied again.
            let txns = if L::SHARED { txns.clone() } else { std::mem::take(txns) };
            results.push(txns.into_iter().map(|txn| next.apply(txn, &mut changes)).collect());
        }
        (next, changes, results)
    }

    /// Stores changes and publishes them. Returns whether they directly followed the database's
    /// newest revision.
    async fn append(&mut self, next: CurrentState, changes: Vec<TimedChange>) -> Result<bool, StoreError> {
        self.check_writable()?;
        let appended = self.log.append(&changes).await;
        #[cfg(feature = "postgres")]
        if appended == Err(LogError::Outdated) {
            return Ok(false);
        }
        let is_unknown = appended.as_ref().is_err_and(LogError::is_outcome_unknown);
        self.check_result(appended).map_err(|error| match error {
            StoreError::Unavailable(reason) if is_unknown => StoreError::Late(reason),
            error => error,
        })?;
        self.state.metrics.batches.inc();
        self.state.view.publish(next, changes);
        self.sweep_paused = false;
        Ok(true)
    }

    /// Fetches and publishes the changes of other servers.
    async fn catch_up(&mut self, exclusive: bool) -> Result<(), StoreError> {
        if !L::SHARED {
            return Ok(());
        }
        self.check_writable()?;
        let before = self.state.view.revision();
        let update = self.log.updates(before, exclusive).await;
        match self.check_result(update)? {
            LogUpdate::Since { mut txns, term, oldest } => {
                self.state.view.prepare(&mut txns);
                let mut next = self.state.view.current_state();
                let mut changes = Vec::with_capacity(txns.len());
                for txn in txns {
                    let applied = next.apply(txn, &mut changes).map(drop);
                    self.check_result(
                        applied.map_err(|error| LogError::Fatal(format!("the store is damaged: {error}"))),
                    )?;
                }
                if next.revision > before || term > next.term {
                    next.term = next.term.max(term);
                    self.state.view.publish(next, changes);
                }
                if self.state.view.head().await?.oldest < oldest {
                    self.state.view.compact(oldest).await?;
                }
            }
            #[cfg(feature = "postgres")]
            LogUpdate::Reload(loaded) => {
                self.superseded = loaded.superseded.into();
                self.state.view.replace_state(loaded.state);
            }
        }
        Ok(())
    }

    async fn compact(&mut self, before: Revision) -> Result<Revision, StoreError> {
        self.catch_up(false).await?;
        if let Some(compaction) = self.state.view.compaction(before) {
            self.check_writable()?;
            let stored = self.log.set_oldest(compaction.oldest, compaction.time).await;
            self.check_result(stored)?;
            self.superseded.extend(compaction.revisions);
        }
        self.state.view.compact(before).await
    }

    async fn set_term(&mut self, term: u64) -> Result<(), StoreError> {
        if term > self.state.view.current_state().term {
            self.check_writable()?;
            let stored = self.log.set_term(term).await;
            self.check_result(stored)?;
        }
        // Another server may have started a later term.
        self.catch_up(false).await?;
        self.state.view.set_term(term).await
    }

    async fn rotate_key(&mut self) -> Result<(), StoreError> {
        // Other servers may have changed the key.
        self.catch_up(false).await?;
        self.check_writable()?;
        let rotated = self.log.rotate_key().await;
        self.check_result(rotated)
    }

    /// Removes some unreadable rows.
    async fn sweep(&mut self) {
        if self.superseded.is_empty() || self.sweep_paused || self.failure.is_some() {
            return;
        }
        let count = self.superseded.len().min(SWEEP_BATCH_ROWS);
        let batch: Vec<Revision> = self.superseded.drain(..count).collect();
        let swept = self.log.delete_rows(&batch).await;
        if self.check_result(swept).is_err() {
            self.superseded.extend(batch);
            self.sweep_paused = true;
        }
    }

    fn check_writable(&self) -> Result<(), StoreError> {
        match &self.failure {
            None => Ok(()),
            Some(reason) => Err(StoreError::Unavailable(reason.clone())),
        }
    }

    /// Converts a database error. If the outcome is unknown until a restart, the writer stops.
    fn check_result<T>(&mut self, result: Result<T, LogError>) -> Result<T, StoreError> {
        result.map_err(|error| match error {
            LogError::Refused(reason) => StoreError::Unavailable(reason),
            #[cfg(feature = "postgres")]
            LogError::OutcomeUnknown(reason) => StoreError::Unavailable(reason),
            #[cfg(feature = "postgres")]
            LogError::Outdated => StoreError::Unavailable("other servers have written in the meantime: retry".into()),
            LogError::Fatal(reason) => {
                self.sweep_paused = true;
                StoreError::Unavailable(self.failure.insert(reason).clone())
            }
        })
    }
}
