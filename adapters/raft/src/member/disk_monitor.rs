//! Disk monitoring of a running member: keeps the log within its size limits, and resumes writing
//! after the disk was full.

use crate::member::Member;
use crate::rpc::messages::RaftResponse;
use crate::rpc::payloads::Change;
use crate::runtime::Runtime;
use openraft::ServerState;
use openraft::async_runtime::AsyncRuntime as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Check interval. The log grows by less than a segment in between.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum free disk space, in bytes, for a leader to accept all commands. The rest is kept for
/// votes, commands in flight, and deletions.
const MIN_FREE_BYTES: u64 = 32 << 20;

/// A log is quiet if it has grown by fewer bytes before each of this many checks. A busy one also rests for a second at times.
const QUIET_BYTES: u64 = 256 << 10;
const QUIET_CHECKS: u32 = 3;
/// A quiet log gets a new snapshot once it has this part of the size of the last one. A start reads both.
const QUIET_LOG_DIVISOR: u64 = 4;

/// The log since its snapshot, as of the last check.
#[derive(Default)]
struct Growth {
    bytes: u64,
    quiet_checks: u32,
}

impl Growth {
    fn record(&mut self, bytes: u64) {
        let is_quiet = bytes.abs_diff(self.bytes) < QUIET_BYTES;
        self.quiet_checks = if is_quiet { self.quiet_checks.saturating_add(1) } else { 0 };
        self.bytes = bytes;
    }

    fn is_worth_an_early_snapshot(&self, snapshot_bytes: u64) -> bool {
        self.quiet_checks >= QUIET_CHECKS && self.bytes > snapshot_bytes / QUIET_LOG_DIVISOR
    }
}

impl Member {
    /// Starts the disk monitoring task, which ends with the member.
    pub(crate) fn spawn_disk_monitor(&self) {
        let weak = Arc::downgrade(&self.0);
        let monitor = async move {
            let mut growth = Growth::default();
            loop {
                Runtime::sleep(CHECK_INTERVAL).await;
                let Some(member) = weak.upgrade().map(Member).filter(|member| member.stop_reason().is_none()) else {
                    return;
                };
                member.check_disk(&mut growth).await;
            }
        };
        drop(Runtime::spawn(monitor));
    }

    async fn check_disk(&self, growth: &mut Growth) {
        let log = &self.0.log;
        let timing = &self.0.settings.timing;
        let raft = &self.0.raft;
        let full = log.is_full() || self.0.settings.disk.free_space().is_ok_and(|left| left < MIN_FREE_BYTES);
        let server = &self.0.settings.peer.name;
        match (self.0.disk_full.swap(full, Ordering::Relaxed), full) {
            (false, true) => {
                tracing::error!(%server, "less than 32 MB of disk space left on this server: only deletions are \
                    accepted until space is freed")
            }
            (true, false) => tracing::warn!(%server, "this server has enough disk space again"),
            (false, false) | (true, true) => {}
        }
        log.retry();
        if let Some(reserve) = self.0.settings.disk.reserve() {
            reserve.fill();
        }
        if !self.is_only_voter() {
            // Restarted members query the commit index, even after a restart of this member. Errors
            // of the log are reported elsewhere.
            let _ignored = log.flush_committed();
        }
        let (meta, snapshot) = self.0.snapshots.current().unzip();
        let snapshot_end = meta.and_then(|meta| meta.last_log_id).map_or(0, |last| last.index + 1);
        growth.record(log.bytes_from(snapshot_end));
        let is_worth = snapshot.is_some_and(|file| growth.is_worth_an_early_snapshot(file.length()));
        self.0.snapshots.is_due_early.store(is_worth && !full, Ordering::Relaxed);
        // Triggers fail only while the member shuts down.
        if growth.bytes > timing.snapshot_after_bytes {
            let _ignored = raft.trigger().snapshot().await;
        }
        let first = log.first_index_within(timing.log_bytes_to_keep).min(snapshot_end);
        let left = log.index_range();
        if first > left.start && !left.is_empty() {
            let _ignored = raft.trigger().purge_log(first - 1).await;
        }
        if full && self.with_metrics(|metrics| metrics.state == ServerState::Leader) {
            self.step_down().await;
        }
    }

    /// Transfers the leadership to a member with enough disk space, if there is one.
    async fn step_down(&self) {
        let voters: Vec<_> = self.with_metrics(|metrics| metrics.membership_config.voter_ids().collect());
        for other in voters.into_iter().filter(|voter| *voter != self.0.settings.id) {
            if matches!(self.apply_change(Change::TransferLeader(other)).await, RaftResponse::Done) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
