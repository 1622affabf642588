//! Configuration of a member, and the errors of starting one.

use crate::disk::Disk;
use crate::host::Host;
use crate::log::LogError;
use crate::rpc::network::Peers;
use crate::types::{MemberId, Peer};
use openraft::{Config, SnapshotPolicy};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_store::{KeyError, KeyRing};

/// Raft timeouts, and limits for snapshots and the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Heartbeat interval of the leader.
    pub heartbeat: Duration,
    /// Minimum election timeout. The maximum is twice that, chosen at random.
    pub election: Duration,
    /// Timeout of requests while there is no leader or no quorum.
    pub request_timeout: Duration,
    /// Number of entries after which a snapshot is created.
    pub snapshot_after_entries: u64,
    /// Log size in bytes after which a snapshot is created at the latest.
    pub snapshot_after_bytes: u64,
    /// Number of entries to keep after a snapshot, for followers that are slightly behind.
    pub log_entries_to_keep: u64,
    /// Maximum size of these kept entries, in bytes.
    pub log_bytes_to_keep: u64,
    /// Maximum size of entries in memory, in bytes. Older ones are read from disk.
    pub log_cache_bytes: usize,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(500),
            request_timeout: Duration::from_secs(10),
            snapshot_after_entries: 50_000,
            snapshot_after_bytes: 64 << 20,
            log_entries_to_keep: 20_000,
            log_bytes_to_keep: 32 << 20,
            log_cache_bytes: 16 << 20,
        }
    }
}

impl Timing {
    pub(crate) fn config(&self) -> Result<Config, MemberError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "steersman".into(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election),
            election_timeout_max: millis(self.election) * 2,
            install_snapshot_timeout: millis(self.request_timeout),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_after_entries),
            max_in_snapshot_log_to_keep: self.log_entries_to_keep,
            // Messages are limited by bytes instead.
            max_payload_entries: 10_000,
            replication_lag_threshold: self.snapshot_after_entries.saturating_mul(2),
            // With pre-vote, a member that was partitioned does not disrupt a healthy cluster.
            enable_pre_vote: Some(true),
            // A restarted leader must be elected again: a power failure may have removed the end of
            // its log.
            enable_leader_restore: Some(false),
            // A restarted member first learns from the others which entries it must have.
            enable_elect: false,
            // A member may have lost the end of its log. The leader sends the missing entries, and
            // the member does not vote until it has them.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| MemberError::Timing(error.to_string()))
    }

    /// Returns the leader lease: how long a leader is certain to stay the leader after a quorum has
    /// acknowledged it. Clock rates may differ by a quarter before an old leader trusts its lease
    /// for too long.
    pub(crate) fn lease(&self) -> Duration {
        self.election * 2 * 3 / 4
    }
}

/// Configuration of a member.
#[derive(Clone)]
pub struct Settings {
    /// ID of the member. No other member of the cluster may ever have had it with other files.
    pub id: MemberId,
    /// Name and address for other members.
    pub peer: Peer,
    /// Storage for its files.
    pub disk: Arc<dyn Disk>,
    /// Keys that encrypt Secrets on disk, identical on all members. `None` stores them in plain
    /// text, for storage that is not a real disk.
    pub keys: Option<KeyRing>,
    /// Clock, spawner and random numbers.
    pub host: Host,
    /// Network to the other members.
    pub peers: Arc<dyn Peers>,
    /// Timeouts and limits.
    pub timing: Timing,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Settings { id, peer, timing, .. } = self;
        f.debug_struct("Settings").field("id", id).field("peer", peer).field("timing", timing).finish_non_exhaustive()
    }
}

/// Errors of starting a member and of membership changes.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The log is unusable.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshot is unusable.
    #[error(
        "the state snapshot is unusable: {0}; for a single server, restore a copy of its whole data directory, or \
         load a saved state; in a cluster, rejoin this server as a new member with an empty data directory"
    )]
    Snapshot(io::Error),
    /// The encryption keys are unusable.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The timeouts are inconsistent.
    #[error("invalid Raft timeouts: {0}")]
    Timing(String),
    /// Openraft failed to start, the cluster is already initialized, or a change was not committed
    /// within the timeout.
    #[error("Raft: {0}")]
    Raft(String),
    /// The request can never succeed.
    #[error("{0}")]
    Impossible(String),
}
