//! Internal state of members, for tests that compare them.

use crate::member::Member;
use crate::runtime::Runtime;
use crate::types::MemberId;
use openraft::ServerState;
use openraft::async_runtime::AsyncRuntime as _;
use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Range;
use std::time::Duration;
use steersman_store::Replica;

/// State of a member at one moment.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// Current term.
    pub term: u64,
    /// True if the member regards itself as the leader.
    pub is_leader: bool,
    /// Number of applied entries.
    pub applied: u64,
    /// The applied state. It stays live and follows the member.
    pub replica: Replica,
}

/// A log entry of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryDigest {
    /// Log index, from 0.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
    /// Hash of the content.
    pub hash: u64,
}

impl Member {
    /// Returns the current state.
    pub fn inspect(&self) -> Inspection {
        let metrics = self.metrics();
        let applied = self.0.results.applied_count();
        let replica = self.0.replica.clone();
        Inspection { term: metrics.current_term, is_leader: metrics.state == ServerState::Leader, applied, replica }
    }

    /// Waits until another member has reported what this one had acknowledged before its restart.
    pub async fn wait_recovered_from(&self, other: MemberId) {
        self.0.recovery.wait_can_follow(other).await;
    }

    /// Creates a snapshot of the applied state, unless there is one, and waits for it.
    pub async fn snapshot_now(&self) {
        let applied = self.0.results.applied_count();
        let snapshot_end = || {
            let last = self.0.snapshots.current().and_then(|(meta, _)| meta.last_log_id);
            last.map_or(0, |last| last.index + 1)
        };
        if snapshot_end() >= applied {
            return;
        }
        self.0.snapshots.request();
        let work = async {
            while snapshot_end() < applied && self.stop_reason().is_none() {
                let _ignored = self.0.raft.trigger().snapshot().await;
                Runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        Box::pin(self.0.settings.host.run(work)).await;
    }

    /// Returns the applied entries from an index on that are still in the log.
    pub fn applied(&self, from: u64) -> Vec<EntryDigest> {
        self.digests(from..self.0.results.applied_count().max(from))
    }

    /// Returns the last applied entry, if it is still in the log, and the entries after it, which
    /// may never be committed.
    pub fn pending(&self) -> Vec<EntryDigest> {
        self.digests(self.0.results.applied_count().saturating_sub(1).max(self.0.log.index_range().start)..u64::MAX)
    }

    fn digests(&self, range: Range<u64>) -> Vec<EntryDigest> {
        // A disk that cannot be read has no entries.
        let entries = self.0.log.read_range(range).unwrap_or_default();
        let digests = entries.iter().map(|entry| {
            let mut hasher = DefaultHasher::new();
            hasher.write(format!("{:?}", entry.payload).as_bytes());
            EntryDigest { index: entry.log_id.index, term: entry.log_id.leader_id.term, hash: hasher.finish() }
        });
        digests.collect()
    }
}
