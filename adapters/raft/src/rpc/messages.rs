//! RPCs between members: requests and responses.

use crate::command::Command;
use crate::log::MembersText;
use crate::rpc::codec::{Reader, Writer};
use crate::rpc::errors::DecodeError;
use crate::rpc::payloads::{Change, GroupStatus, RecoveryInfo, Restart};
use crate::types::{Entry, LogId, MemberId, SnapshotMeta, StoredMembership, Types, Vote};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

/// An RPC request.
pub(crate) enum RaftRequest {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    /// The same from a candidate to which the leader of the term before has transferred its leadership.
    VoteAfterTransfer(VoteRequest<Types>),
    /// Pre-vote: whether the member would grant this vote.
    PreVote(VoteRequest<Types>),
    /// A frame of a snapshot and its offset. `None` follows the last frame.
    InstallSnapshot {
        vote: Vote,
        meta: SnapshotMeta,
        offset: u64,
        frame: Option<Vec<u8>>,
    },
    TransferLeader(TransferLeaderRequest<Types>),
    /// Checks whether the member could lead, with enough disk space.
    CheckCanLead,
    /// Creates a snapshot now.
    CreateSnapshot,
    /// To the leader: changes the membership.
    Change(Change),
    /// To the leader: returns the status of the cluster.
    Status,
    /// To the leader: proposes commands.
    Propose(Vec<Command>),
    /// To the leader: returns the read index, the number of entries that a linearizable read must
    /// wait for.
    ReadIndex,
    /// Returns what the member knows about the cluster and about the restarted sender.
    Recover(Restart),
}

/// An RPC response.
#[derive(Clone)]
pub(crate) enum RaftResponse {
    Append(AppendOutcome),
    Vote(VoteResponse<Types>),
    /// A snapshot was installed. Contains the member's current vote.
    SnapshotInstalled(Vote),
    /// Success without a result.
    Done,
    /// Still in progress: poll again.
    Busy,
    ReadIndex(u64),
    Status(GroupStatus),
    Recovered(RecoveryInfo),
    /// The request can never succeed.
    Impossible(String),
    /// Nothing was done: the leader's disk is full.
    DiskFull(String),
    /// Nothing was done. Another member or a later retry may succeed.
    Refused(String),
    /// The outcome is unknown.
    OutcomeUnknown(String),
}

/// The response to [`RaftRequest::Append`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum AppendOutcome {
    /// The member has all entries of the request.
    Success,
    /// It has those up to this one.
    PartialSuccess(Option<LogId>),
    /// It lacks the entry before them.
    Conflict,
    HigherVote(Vote),
}

fn vote_request(kind: u8, request: &VoteRequest<Types>, is_transfer: bool) -> Writer {
    let mut out = Writer::new(kind, 0);
    out.vote(&request.vote);
    out.log_id(request.last_log_id);
    out.flag(is_transfer);
    out
}

/// Also returns whether it follows a transfer.
fn read_vote_request(message: &mut Reader<'_>) -> Result<(VoteRequest<Types>, bool), DecodeError> {
    Ok((VoteRequest::new(message.vote()?, message.log_id()?), message.flag()?))
}

fn size_hint(entries: &[Entry]) -> usize {
    let size_hint = |entry: &Entry| match &entry.payload {
        openraft::EntryPayload::Normal(command) => command.text().len() + 32,
        _ => 32,
    };
    entries.iter().map(size_hint).sum()
}

impl RaftRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let out = match self {
            RaftRequest::Append(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries }) => {
                let mut out = Writer::new(0, size_hint(entries));
                out.vote(vote);
                out.log_id(*prev_log_id);
                out.log_id(*leader_commit);
                out.list(entries, Writer::entry);
                out
            }
            RaftRequest::Vote(request) => vote_request(1, request, false),
            RaftRequest::VoteAfterTransfer(request) => vote_request(1, request, true),
            RaftRequest::PreVote(request) => vote_request(2, request, false),
            RaftRequest::InstallSnapshot { vote, meta, offset, frame } => {
                let mut out = Writer::new(3, frame.as_ref().map_or(0, Vec::len));
                out.vote(vote);
                out.log_id(meta.last_log_id);
                out.log_id(*meta.last_membership.log_id());
                out.json(&MembersText::from(meta.last_membership.membership()));
                out.number(*offset);
                out.bytes(frame.as_deref().unwrap_or_default());
                out
            }
            RaftRequest::TransferLeader(request) => {
                let mut out = Writer::new(4, 0);
                out.vote(request.from_leader());
                out.number(*request.to_node_id());
                out.log_id(request.last_log_id().copied());
                out
            }
            RaftRequest::CheckCanLead => Writer::new(5, 0),
            RaftRequest::Change(change) => {
                let mut out = Writer::new(6, 0);
                out.json(change);
                out
            }
            RaftRequest::Status => Writer::new(7, 0),
            RaftRequest::Propose(commands) => {
                let mut out = Writer::new(8, commands.iter().map(|command| command.text().len() + 16).sum());
                out.list(commands, Writer::command);
                out
            }
            RaftRequest::ReadIndex => Writer::new(9, 0),
            RaftRequest::CreateSnapshot => Writer::new(10, 0),
            RaftRequest::Recover(restart) => {
                let mut out = Writer::new(11, 0);
                out.json(restart);
                out
            }
        };
        out.finish()
    }

    /// Decodes a request, or returns what is invalid.
    pub(crate) fn decode(message: &[u8]) -> Result<Self, DecodeError> {
        let (kind, mut message) = Reader::new(message)?;
        let message = &mut message;
        Ok(match kind {
            0 => RaftRequest::Append(AppendEntriesRequest {
                vote: message.vote()?,
                prev_log_id: message.log_id()?,
                leader_commit: message.log_id()?,
                entries: message.list(Reader::entry)?,
            }),
            1 => match read_vote_request(message)? {
                (request, false) => RaftRequest::Vote(request),
                (request, true) => RaftRequest::VoteAfterTransfer(request),
            },
            2 => RaftRequest::PreVote(read_vote_request(message)?.0),
            3 => {
                let vote = message.vote()?;
                let last_log_id = message.log_id()?;
                let at = message.log_id()?;
                let members = message.json::<MembersText>()?.read().map_err(DecodeError::Payload)?;
                let last_membership = StoredMembership::new(at, members);
                let offset = message.number()?;
                let frame = message.bytes()?;
                let frame = Some(frame.to_vec()).filter(|frame| !frame.is_empty());
                RaftRequest::InstallSnapshot {
                    vote,
                    meta: SnapshotMeta { last_log_id, last_membership },
                    offset,
                    frame,
                }
            }
            4 => {
                let vote: Vote = message.vote()?;
                let to: MemberId = message.number()?;
                RaftRequest::TransferLeader(TransferLeaderRequest::new(vote, to, message.log_id()?))
            }
            5 => RaftRequest::CheckCanLead,
            6 => RaftRequest::Change(message.json()?),
            7 => RaftRequest::Status,
            8 => RaftRequest::Propose(message.list(Reader::command)?),
            9 => RaftRequest::ReadIndex,
            10 => RaftRequest::CreateSnapshot,
            11 => RaftRequest::Recover(message.json()?),
            kind => return Err(DecodeError::RequestType(kind)),
        })
    }
}

fn error_response(kind: u8, reason: &str) -> Writer {
    let mut out = Writer::new(kind, reason.len());
    out.bytes(reason.as_bytes());
    out
}

impl RaftResponse {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let out = match self {
            RaftResponse::Append(response) => {
                let mut out = Writer::new(0, 0);
                match response {
                    AppendOutcome::Success => out.number(0),
                    AppendOutcome::PartialSuccess(upto) => {
                        out.number(1);
                        out.log_id(*upto);
                    }
                    AppendOutcome::Conflict => out.number(2),
                    AppendOutcome::HigherVote(vote) => {
                        out.number(3);
                        out.vote(vote);
                    }
                }
                out
            }
            RaftResponse::Vote(VoteResponse { vote, vote_granted, last_log_id }) => {
                let mut out = Writer::new(1, 0);
                out.vote(vote);
                out.flag(*vote_granted);
                out.log_id(*last_log_id);
                out
            }
            RaftResponse::SnapshotInstalled(vote) => {
                let mut out = Writer::new(2, 0);
                out.vote(vote);
                out
            }
            RaftResponse::Done => Writer::new(3, 0),
            RaftResponse::Busy => Writer::new(4, 0),
            RaftResponse::ReadIndex(count) => {
                let mut out = Writer::new(5, 0);
                out.number(*count);
                out
            }
            RaftResponse::Status(status) => {
                let mut out = Writer::new(6, 0);
                out.json(status);
                out
            }
            RaftResponse::Impossible(reason) => error_response(7, reason),
            RaftResponse::DiskFull(reason) => error_response(8, reason),
            RaftResponse::Refused(reason) => error_response(9, reason),
            RaftResponse::OutcomeUnknown(reason) => error_response(10, reason),
            RaftResponse::Recovered(info) => {
                let mut out = Writer::new(11, 0);
                out.json(info);
                out
            }
        };
        out.finish()
    }

    /// Decodes a response, or returns what is invalid.
    pub(crate) fn decode(message: &[u8]) -> Result<Self, DecodeError> {
        let (kind, mut message) = Reader::new(message)?;
        let message = &mut message;
        Ok(match kind {
            0 => RaftResponse::Append(match message.number()? {
                0 => AppendOutcome::Success,
                1 => AppendOutcome::PartialSuccess(message.log_id()?),
                2 => AppendOutcome::Conflict,
                3 => AppendOutcome::HigherVote(message.vote()?),
                other => return Err(DecodeError::AppendResult(other)),
            }),
            1 => RaftResponse::Vote(VoteResponse {
                vote: message.vote()?,
                vote_granted: message.flag()?,
                last_log_id: message.log_id()?,
            }),
            2 => RaftResponse::SnapshotInstalled(message.vote()?),
            3 => RaftResponse::Done,
            4 => RaftResponse::Busy,
            5 => RaftResponse::ReadIndex(message.number()?),
            6 => RaftResponse::Status(message.json()?),
            7 => RaftResponse::Impossible(message.text()?),
            8 => RaftResponse::DiskFull(message.text()?),
            9 => RaftResponse::Refused(message.text()?),
            10 => RaftResponse::OutcomeUnknown(message.text()?),
            11 => RaftResponse::Recovered(message.json()?),
            kind => return Err(DecodeError::ResponseType(kind)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::types::{Membership, Peer, log_id};
    use openraft::EntryPayload;
    use openraft::impls::leader_id_std::LeaderId;
    use std::collections::BTreeMap;

    fn members() -> Membership {
        let peers = BTreeMap::from([(1, Peer { name: "a".into(), address: "x".into() })]);
        Membership::new(vec![[1].into()], peers).expect("known")
    }

    #[test]
    fn requests_round_trip() {
        let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 2 }, committed: true };
        let note = || Command::new(None, Operation::HostEntry("it".into()));
        let payloads = [EntryPayload::Blank, EntryPayload::Normal(note()), EntryPayload::Membership(members())];
        let entries = payloads.into_iter().zip(7..).map(|(payload, at)| Entry { log_id: log_id(3, at), payload });
        let prev_log_id = Some(log_id(2, 6));
        let leader_commit = None;
        let append = AppendEntriesRequest { vote, prev_log_id, leader_commit, entries: entries.collect() };
        let elect = VoteRequest::new(vote, Some(log_id(1, 0)));
        let last_membership = StoredMembership::new(Some(log_id(1, 4)), members());
        let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership };
        let frame = Some(b"frame".to_vec());
        for request in [
            RaftRequest::Append(append),
            RaftRequest::Vote(elect.clone()),
            RaftRequest::VoteAfterTransfer(elect.clone()),
            RaftRequest::PreVote(elect),
            RaftRequest::InstallSnapshot { vote, meta: meta.clone(), offset: 5, frame },
            RaftRequest::InstallSnapshot { vote, meta, offset: 10, frame: None },
            RaftRequest::TransferLeader(TransferLeaderRequest::new(vote, 2, None)),
            RaftRequest::CheckCanLead,
            RaftRequest::Change(Change::Promote(4)),
            RaftRequest::Status,
            RaftRequest::Propose(vec![note(), note()]),
            RaftRequest::ReadIndex,
            RaftRequest::CreateSnapshot,
            RaftRequest::Recover(Restart { member: 2, started: 3, term: 4, last: Some((3, 9)) }),
        ] {
            let message = request.encode();
            assert_eq!(RaftRequest::decode(&message).map(|read| read.encode()), Ok(message.clone()));
            for end in 0..message.len() {
                assert!(RaftRequest::decode(&message[..end]).is_err(), "{end} bytes of {message:?}");
            }
        }
    }

    #[test]
    fn responses_round_trip() {
        let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 2 }, committed: false };
        let status = GroupStatus { reported_by: 1, term: 2, leader: Some(1), members: Vec::new() };
        for reply in [
            RaftResponse::Append(AppendOutcome::Success),
            RaftResponse::Append(AppendOutcome::PartialSuccess(Some(log_id(1, 2)))),
            RaftResponse::Append(AppendOutcome::Conflict),
            RaftResponse::Append(AppendOutcome::HigherVote(vote)),
            RaftResponse::Vote(VoteResponse { vote, vote_granted: true, last_log_id: None }),
            RaftResponse::SnapshotInstalled(vote),
            RaftResponse::Done,
            RaftResponse::Busy,
            RaftResponse::ReadIndex(7),
            RaftResponse::Status(status),
            RaftResponse::Impossible("no".into()),
            RaftResponse::DiskFull("no".into()),
            RaftResponse::Refused("no".into()),
            RaftResponse::OutcomeUnknown("no".into()),
            RaftResponse::Recovered(RecoveryInfo {
                term: 3,
                acknowledged: Some((2, (1, 9))),
                ..RecoveryInfo::default()
            }),
        ] {
            let message = reply.encode();
            assert_eq!(RaftResponse::decode(&message).map(|read| read.encode()), Ok(message));
        }
        assert!(RaftResponse::decode(&[9, 3]).is_err_and(|error| error.to_string().contains("format 9")));
    }
}
