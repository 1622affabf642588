//! Callers that wait for applied entries: those with a proposal, by its ID, and those with a
//! linearizable read, by log index.

use super::applied_requests::AppliedRequests;
use crate::command::ProposalId;
use crate::types::{LogId, MemberId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_domain::Revision;
use steersman_domain::ports::{Committed, Rejected};
use tokio::sync::{Notify, oneshot};

/// Result of an applied command.
#[derive(Debug)]
pub(crate) enum ApplyResult {
    Commit(Vec<Result<Committed, Rejected>>),
    /// Oldest revision that is left.
    Compact(Revision),
    Done,
    /// Log index of the entry.
    Appended(u64),
}

/// All waiting callers, and the progress of the state machine.
#[derive(Debug)]
pub(crate) struct PendingResults {
    member: u64,
    start_count: AtomicU64,
    waiting: Mutex<(u64, BTreeMap<u64, oneshot::Sender<ApplyResult>>)>,
    /// Removed members.
    removed: Mutex<BTreeSet<MemberId>>,
    /// Latest start count of each member with an applied command.
    start_counts: Mutex<BTreeMap<MemberId, u64>>,
    /// Number of applied entries.
    applied: AtomicU64,
    /// Notified when `applied` changes.
    changed: Notify,
}

/// A pending result. Dropping it stops waiting.
pub(crate) struct PendingResult<'a> {
    results: &'a PendingResults,
    pub(crate) id: ProposalId,
    pub(crate) receiver: oneshot::Receiver<ApplyResult>,
}

impl Drop for PendingResult<'_> {
    fn drop(&mut self) {
        self.results.waiting.lock().1.remove(&self.id.number);
    }
}

impl PendingResults {
    /// Creates the list for a member with this start count.
    pub(crate) fn new(member: u64, start_count: u64) -> Self {
        let waiting = Mutex::default();
        let removed = Mutex::default();
        let start_counts = Mutex::default();
        let start_count = AtomicU64::new(start_count);
        let applied = AtomicU64::new(0);
        PendingResults { member, start_count, waiting, removed, start_counts, applied, changed: Notify::new() }
    }

    fn start_count(&self) -> u64 {
        self.start_count.load(Ordering::Relaxed)
    }

    /// Changes the start count for new proposal IDs. None may be in use yet.
    pub(crate) fn set_start_count(&self, start_count: u64) {
        self.start_count.store(start_count, Ordering::Relaxed);
    }

    /// Returns the latest start count of a member with an applied command, or 0.
    pub(crate) fn last_start_count(&self, member: MemberId) -> u64 {
        self.start_counts.lock().get(&member).copied().unwrap_or_default()
    }

    /// Updates the start counts with applied commands.
    pub(super) fn set_start_counts(&self, start_counts: BTreeMap<MemberId, u64>) {
        *self.start_counts.lock() = start_counts;
    }

    /// Returns an ID for a new proposal, with a receiver for its result.
    pub(crate) fn register(&self) -> PendingResult<'_> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.0 += 1;
        let number = waiting.0;
        waiting.1.insert(number, sender);
        let completed_below = waiting.1.first_key_value().map_or(number, |(first, _)| *first);
        PendingResult {
            results: self,
            id: ProposalId { member: self.member, start_count: self.start_count(), number, completed_below },
            receiver,
        }
    }

    /// Delivers a result to the caller with this proposal ID, if this member issued it.
    pub(super) fn complete(&self, id: ProposalId, result: ApplyResult) {
        if (id.member, id.start_count) != (self.member, self.start_count()) {
            return;
        }
        let sender = self.waiting.lock().1.remove(&id.number);
        // The caller may have been cancelled.
        let _ignored = sender.map(|sender| sender.send(result));
    }

    /// Drops callers whose commands were applied as part of a snapshot, since their results are
    /// unknown. The others keep waiting.
    pub(super) fn drop_skipped(&self, requests: &AppliedRequests) {
        let member = self.member;
        let start_count = self.start_count();
        let is_applied =
            |number| requests.contains(ProposalId { member, start_count, number, completed_below: number });
        self.waiting.lock().1.retain(|number, _| !is_applied(*number));
    }

    /// Updates the set of removed members.
    pub(super) fn update_removed(&self, requests: &AppliedRequests) {
        *self.removed.lock() = requests.removed();
    }

    /// Returns whether a member was removed from the cluster.
    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.removed.lock().contains(&id)
    }

    pub(super) fn set_applied(&self, upto: Option<LogId>) {
        self.applied.store(upto.map_or(0, |upto| upto.index + 1), Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Returns the number of applied entries.
    pub(crate) fn applied_count(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Waits until this number of entries is applied.
    pub(crate) async fn wait_applied(&self, count: u64) {
        loop {
            // Registered before the check, so that no change is missed.
            let changed = self.changed.notified();
            if self.applied_count() >= count {
                return;
            }
            changed.await;
        }
    }
}
