//! The errors of messages between members. Their texts travel in responses, and reach users.

use crate::types::MemberId;
use std::io;
use std::time::Duration;

/// The reason why a message cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("empty message")]
    Empty,
    #[error("truncated message")]
    Truncated,
    #[error("unsupported message format {found}: this version reads {supported}")]
    Format { found: u8, supported: u8 },
    #[error("unknown request type {0}")]
    RequestType(u8),
    #[error("unknown response type {0}")]
    ResponseType(u8),
    #[error("unknown entry type {0}")]
    EntryType(u8),
    #[error("{0} is not an AppendEntries result")]
    AppendResult(u64),
    /// The JSON, the command or the membership inside the message is invalid.
    #[error("{0}")]
    Payload(String),
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RpcError {
    /// The request was not sent.
    #[error(transparent)]
    NoLeader(#[from] NoLeader),
    /// The transport has failed. The member may still have received the request.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    #[error("member {member} did not respond within {timeout:?}")]
    TimedOut { member: MemberId, timeout: Duration },
    #[error("invalid response from member {member}: {error}")]
    InvalidResponse { member: MemberId, error: DecodeError },
    /// This member is the leader, and could not commit a change of the membership in time.
    #[error(
        "the membership change was not committed in time: there is no quorum, or the new member is still far behind"
    )]
    NotCommitted,
}

/// The reason why a member has no leader to send a request to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoLeader {
    #[error("no leader elected")]
    NotElected,
    /// The member cannot work until a restart, for this reason.
    #[error("{0}")]
    Stopped(String),
}

/// The reason why a frame of a snapshot is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("the snapshot must be resent from the beginning")]
    OutOfOrder,
    /// The snapshot contradicts an applied entry, so the member has shut down for this reason.
    #[error("{0}")]
    Halted(String),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// Part of the text of [`Unreachable`] if a server answers at the member's address, but cannot prove that it is the member.
pub(crate) const NOT_A_MEMBER: &str = "the server at this address is not that member";

/// An RPC to a member failed. The member may still have received it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreachable(pub String);
