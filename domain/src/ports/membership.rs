//! Port for managing the members of a server group with a replicated store.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use super::Member;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A server's role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerRole {
    /// Leader of the group.
    Leader,
    /// Follower with a vote.
    Voter,
    /// Follower without a vote, which does not count towards the quorum.
    Learner,
}

/// Status of a server in the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerStatus {
    /// Unique ID, which is never reused in the group.
    pub id: u64,
    /// Name and API address.
    pub member: Member,
    /// Role of the server.
    pub role: ServerRole,
    /// Replication lag in log entries; `None` if unknown.
    pub behind: Option<u64>,
    /// The time since the server last responded to the leader, or `None` if it has not responded yet.
    pub heard: Option<Duration>,
}

/// Snapshot of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// Current term.
    pub term: u64,
    /// All servers, sorted by ID.
    pub servers: Vec<ServerStatus>,
}

/// Data that a server needs before it can join the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinBundle {
    /// Private files from the data directory, by name: the certificate authority keys and the Secret encryption keys.
    pub files: Vec<(String, String)>,
    /// Current servers: ID, name and API address.
    pub servers: Vec<(u64, String, String)>,
}

/// An error from a membership change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// No server has this name.
    #[error("no server {0:?} in the cluster: run `steer cluster members` to list them")]
    NotFound(String),
    /// The change is impossible or would reduce fault tolerance. The message says what to do instead.
    #[error("{0}")]
    Refused(String),
    /// There is no quorum, so the outcome is unknown.
    #[error("{0}")]
    Unavailable(String),
}

/// Manages the members of this server's group. Any member accepts requests, and the leader executes them.
///
/// - **Order**: changes run one at a time.
/// - **Idempotence**: a change that is already in effect succeeds.
/// - **Cancellation**: once a change has started, it continues, and a retry waits for it.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait Membership: fmt::Debug + Send + Sync + 'static {
    /// Returns the members and their health. If there is no leader, the result only reflects what this server knows.
    async fn status(&self) -> GroupStatus;

    /// Returns problems that servers report, such as a full disk, by server ID.
    async fn troubles(&self) -> BTreeMap<u64, String> {
        BTreeMap::new()
    }

    /// Returns the keys and addresses that a new server needs to join. They grant full access to the cluster.
    async fn inheritance(&self) -> Result<JoinBundle, MembershipError>;

    /// Removes a server, even one that is already down. Unless `force` is set, this fails if the group would lose its
    /// quorum or end up with an even number of voters.
    async fn remove(&self, name: &str, force: bool) -> Result<(), MembershipError>;

    /// Promotes a learner to a voter.
    async fn promote(&self, name: &str) -> Result<(), MembershipError>;

    /// Transfers leadership to a server.
    async fn transfer_leader(&self, name: &str) -> Result<(), MembershipError>;

    /// Hands leadership to another server before this one stops, if this server is the leader and is not alone. Returns
    /// promptly whether or not the transfer succeeds.
    async fn resign(&self);

    /// Waits until this server is removed from the group, which may never happen. After a removal, the server's data is
    /// stale and its watches end with an error.
    async fn dismissed(&self);

    /// Returns the failure that made this server stop participating in the group. Returns `None` if it is still
    /// participating, or if it was removed.
    fn failure(&self) -> Option<String> {
        None
    }
}
