//! Payloads of RPCs about the cluster itself: membership changes, the status for administrators, and
//! the recovery of restarted members. They travel as JSON.

use crate::types::{MemberId, Peer};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A membership change. Changes are idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds a voter.
    #[serde(rename = "Admit")]
    AddVoter(MemberId, Peer),
    /// Adds a learner.
    #[serde(rename = "Learn")]
    AddLearner(MemberId, Peer),
    /// Makes a learner a voter.
    Promote(MemberId),
    /// Removes a member.
    #[serde(rename = "Dismiss")]
    RemoveMember(MemberId),
    /// Updates the address or the name of a member.
    #[serde(rename = "Move")]
    UpdatePeer(MemberId, Peer),
    /// Transfers the leadership to a member.
    #[serde(rename = "Lead")]
    TransferLeader(MemberId),
}

/// Role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupRole {
    /// The leader.
    Leader,
    /// A follower with a vote.
    Voter,
    /// A follower without a vote.
    Learner,
}

/// Status of a member as seen by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// ID of the member.
    pub id: MemberId,
    /// Name and address.
    pub peer: Peer,
    /// Role in the cluster.
    pub role: GroupRole,
    /// Number of log entries that the member lacks, if known.
    #[serde(rename = "behind")]
    pub lag: Option<u64>,
    /// Time since the last response to this leader, if there was one.
    #[serde(rename = "heard")]
    pub last_contact: Option<Duration>,
}

/// Status of a cluster at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// Member that reported this status: the leader, unless it did not respond.
    #[serde(rename = "told_by")]
    pub reported_by: MemberId,
    /// Current term.
    pub term: u64,
    /// The leader, if it has a quorum.
    pub leader: Option<MemberId>,
    /// All members, ordered by ID.
    pub members: Vec<MemberStatus>,
}

/// State of a member's disk when it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restart {
    pub(crate) member: MemberId,
    /// Start count, including this start.
    pub(crate) started: u64,
    pub(crate) term: u64,
    /// Term and index of its last entry.
    pub(crate) last: Option<(u64, u64)>,
}

/// Another member's view of the cluster and of a restarted member. All fields are
/// optional, since versions can add some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecoveryInfo {
    pub(crate) term: u64,
    /// Last entry that is known to be committed.
    pub(crate) committed: Option<(u64, u64)>,
    /// Last entry that the restarted member had acknowledged to this one, with the term.
    pub(crate) acknowledged: Option<(u64, (u64, u64))>,
    /// Latest start count of the restarted member with an applied command.
    pub(crate) started: u64,
    /// True if this member is the leader and has committed an entry in its term. It then knows all
    /// committed entries.
    #[serde(rename = "leads")]
    pub(crate) is_leader: bool,
}
