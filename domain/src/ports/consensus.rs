//! Port for consensus: leader election and a replicated log.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Str, Time};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// A member's role in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsensusRole {
    /// Leads the group for as long as a majority confirms its leadership.
    Leader,
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Requests votes in an election.
    Candidate,
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogEntry {
    /// Term of the leader that created it.
    pub term: u64,
    /// Log index, starting at 1. The group may use some indexes internally.
    pub index: u64,
    /// Payload.
    pub data: Value,
}

/// A server in the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Unique name.
    pub name: Str,
    /// The API address that other members use, as `https://HOST:PORT`. Empty if there is none.
    pub address: Str,
}

/// A member's view of the current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Current term of the member.
    pub term: u64,
    /// The leader for this term, or `None` if there is no known leader.
    pub leader: Option<Member>,
    /// True if this member is the leader.
    pub is_self: bool,
}

/// Consensus state of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsensusState {
    /// Name of the member.
    pub member: Str,
    /// Role of the member.
    pub role: ConsensusRole,
    /// The current term. A higher term means a different leader, or none.
    pub term: u64,
    /// The candidate that this member voted for in this term, if any. Always `None` if a database elects the leader.
    pub voted_for: Option<Str>,
    /// The members that voted for this member in this term, including itself. Empty if a database elects the leader.
    pub votes: BTreeSet<Str>,
    /// Leader, if known.
    pub leader: Option<Str>,
    /// Last committed index; 0 if there is none.
    pub commit_index: u64,
    /// Last applied index; never above `commit_index`.
    pub last_applied: u64,
    /// Oldest readable index; 0 if there is none.
    pub oldest: u64,
    /// How long the member waits for a heartbeat from the leader before starting an election.
    pub election_timeout: Duration,
    /// When the member last received a heartbeat from a leader. On the leader itself, this is always the current time.
    pub last_heard: Time,
}

/// An error from a consensus operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// Another member is the leader.
    #[error("this member is not the leader{}", .leader.as_ref().map(|name| format!(": ask {name}")).unwrap_or_default())]
    NotLeader {
        /// Name of the leader, if known.
        leader: Option<Str>,
    },
    /// The requested log entries were compacted.
    #[error("the log was compacted: the oldest entry is {oldest}")]
    Compacted {
        /// Oldest readable index.
        oldest: u64,
    },
    /// The entry is too large. The log is meant for decisions, not bulk data.
    #[error(
        "the entry is {bytes} bytes, but the maximum is {most}: store the data elsewhere and append a reference to it"
    )]
    TooLarge {
        /// The entry's size as JSON.
        bytes: usize,
        /// Maximum size.
        most: usize,
    },
    /// There is no quorum, or the log cannot be written. If this was an append, its outcome is unknown.
    #[error("no quorum: {0}")]
    Unavailable(String),
}

/// A member of a consensus group with an elected leader and a replicated log.
///
/// - **Accuracy**: the reported state reflects real votes and terms.
/// - **Leadership**: each term has at most one leader. A member only reports itself as leader as long as no other
///   member could have taken over. It measures that time with a clock that keeps running while its process is
///   suspended. Leaders must still make the term a precondition of their writes (`Store::set_term`), because any amount
///   of time can pass between the check and the write.
/// - **Order**: entries have ascending indexes, are identical on all members, and never change once
///   committed.
/// - **Durability**: acknowledged entries survive a member restart. So does the term, which never decreases.
/// - **Bounds**: members compact old entries, and each decides how many to keep. A reader that needs older entries must
///   keep its own copy.
/// - **Cancellation**: if you drop an append future, its outcome is unknown.
///
/// See `testing::consensus` for the conformance suite.
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use serde_json::Value;
/// use steersman::domain::ports::*;
///
/// /// The only member, which always leads and keeps no log.
/// struct Alone(Member);
///
/// #[async_trait::async_trait]
/// impl Consensus for Alone {
///     async fn state(&self) -> ConsensusState {
///         let name = self.0.name.clone();
///         ConsensusState {
///             member: name.clone(),
///             role: ConsensusRole::Leader,
///             term: 1,
///             voted_for: Some(name.clone()),
///             votes: [name.clone()].into(),
///             leader: Some(name),
///             commit_index: 0,
///             last_applied: 0,
///             oldest: 0,
///             election_timeout: Default::default(),
///             last_heard: Default::default(),
///         }
///     }
///
///     fn leadership(&self) -> Leadership {
///         Leadership { term: 1, leader: Some(self.0.clone()), is_self: true }
///     }
///
///     async fn changed(&self, known: &Leadership) -> Leadership {
///         if *known == self.leadership() { std::future::pending().await } else { self.leadership() }
///     }
///
///     async fn members(&self) -> Vec<Member> {
///         vec![self.0.clone()]
///     }
///
///     async fn append(&self, _: Value) -> Result<u64, ConsensusError> {
///         Err(ConsensusError::Unavailable("there is no log".into()))
///     }
///
///     async fn entries(&self, _: u64, _: usize) -> Result<Vec<LogEntry>, ConsensusError> {
///         Ok(Vec::new())
///     }
/// }
///
/// # let example = async {
/// let alone = Alone(Member { name: "a".into(), address: "".into() });
/// let unknown = Leadership { term: 0, leader: None, is_self: false };
/// assert!(alone.changed(&unknown).await.is_self);
/// # };
/// # let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// # assert!(std::pin::pin!(example).poll(&mut context).is_ready());
/// ```
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Returns the current state of this member.
    async fn state(&self) -> ConsensusState;

    /// Returns the leader that this member last heard of, without any I/O.
    fn leadership(&self) -> Leadership;

    /// Waits until the leadership differs from `known`, and returns the new value. This method is cancel safe.
    async fn changed(&self, known: &Leadership) -> Leadership;

    /// Returns the current members that this member knows about, including itself.
    async fn members(&self) -> Vec<Member>;

    /// Appends an entry and returns its index once it is committed. Only the leader can do this.
    async fn append(&self, data: Value) -> Result<u64, ConsensusError>;

    /// Returns up to `limit` committed entries after an index, in order. Fails with [`ConsensusError::Compacted`] if
    /// any entries after that index have been compacted.
    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError>;
}
