//! Records of the log, one line of JSON each. This format is independent of openraft's.

use crate::command::{Command, push_fmt};
use crate::types::{Entry, LogId, MemberId, Membership, Peer, Vote, log_id};
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use steersman_store::KeyRing;

/// Openraft's `Vote` of a member, and its last vote for a candidate. The two differ, since the
/// `Vote` also changes when the member follows a leader that others elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    pub(crate) vote: Vote,
    /// Term and candidate.
    pub(crate) granted: Option<(u64, MemberId)>,
}

/// Minimum requirements on a candidate for this member's vote. A restarted member learns them from
/// the others, since its own log may have lost entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VoteFloor {
    /// Votes are granted only in later terms: the member may have voted in this one and lost the
    /// record.
    pub(crate) term: u64,
    /// Last entry that the candidate's log must contain.
    pub(crate) entry: Option<LogId>,
}

/// A log record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Record {
    Entry(Entry),
    Vote(Ballot),
    /// Truncates the log from this index on.
    Truncate(u64),
    /// Purges the log up to this entry.
    Purged(LogId),
    /// Commits the log up to this entry.
    Committed(LogId),
    /// Start count of the member.
    Started(u64),
    /// Start count and restrictions on the member's votes. Versions without such restrictions read
    /// only the start count.
    Floor(u64, VoteFloor),
}

/// Membership of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MembersText {
    /// Two sets during a joint consensus. Each needs a majority.
    voters: Vec<BTreeSet<MemberId>>,
    peers: BTreeMap<MemberId, Peer>,
}

impl From<&Membership> for MembersText {
    fn from(members: &Membership) -> Self {
        let peers = members.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
        MembersText { voters: members.get_joint_config().clone(), peers }
    }
}

impl MembersText {
    pub(crate) fn read(self) -> Result<Membership, String> {
        Membership::new(self.voters, self.peers).map_err(|error| error.to_string())
    }
}

/// A parsed line with the fields of all record types.
#[derive(Deserialize)]
struct Line<'a> {
    term: Option<u64>,
    index: Option<u64>,
    #[serde(borrow)]
    command: Option<&'a RawValue>,
    members: Option<MembersText>,
    /// Term, member, and whether the vote is committed.
    vote: Option<(u64, MemberId, bool)>,
    given: Option<(u64, MemberId)>,
    cut: Option<u64>,
    purged: Option<(u64, u64)>,
    committed: Option<(u64, u64)>,
    started: Option<u64>,
    /// A term, and the term and index of an entry.
    floor: Option<(u64, Option<(u64, u64)>)>,
}

/// Splits the line of an entry with a command, as [`Record::write`] gives it. The command is parsed when it is applied, and
/// a start would otherwise pass over its JSON twice more. The checksum of the frame covers it.
fn split_command(line: &str) -> Option<(LogId, &str)> {
    let (term, rest) = line.strip_prefix("{\"term\":")?.split_once(',')?;
    let (index, rest) = rest.strip_prefix("\"index\":")?.split_once(',')?;
    let command = rest.strip_prefix("\"command\":")?.strip_suffix('}')?;
    Some((log_id(term.parse().ok()?, index.parse().ok()?), command))
}

impl Record {
    /// Appends the record's line. With keys, Secrets are encrypted.
    pub(crate) fn write(&self, out: &mut Vec<u8>, keys: Option<&KeyRing>) {
        match self {
            Record::Entry(Entry { log_id: LogId { leader_id, index }, payload }) => {
                push_fmt(out, format_args!("{{\"term\":{},\"index\":{index}", leader_id.term));
                match payload {
                    EntryPayload::Blank => {}
                    EntryPayload::Normal(command) => {
                        out.extend_from_slice(b",\"command\":");
                        command.write_for_disk(out, keys);
                    }
                    EntryPayload::Membership(members) => {
                        let members = serde_json::to_string(&MembersText::from(members))
                            .expect("records always serialize to JSON");
                        push_fmt(out, format_args!(",\"members\":{members}"));
                    }
                }
                out.push(b'}');
            }
            Record::Vote(Ballot { vote: Vote { leader_id, committed }, granted }) => {
                push_fmt(out, format_args!("{{\"vote\":[{},{},{committed}]", leader_id.term, leader_id.voted_for));
                if let Some((term, member)) = granted {
                    push_fmt(out, format_args!(",\"given\":[{term},{member}]"));
                }
                out.push(b'}');
            }
            Record::Truncate(from) => push_fmt(out, format_args!("{{\"cut\":{from}}}")),
            Record::Purged(upto) => {
                push_fmt(out, format_args!("{{\"purged\":[{},{}]}}", upto.leader_id.term, upto.index));
            }
            Record::Committed(upto) => {
                push_fmt(out, format_args!("{{\"committed\":[{},{}]}}", upto.leader_id.term, upto.index));
            }
            Record::Started(count) => push_fmt(out, format_args!("{{\"started\":{count}}}")),
            Record::Floor(count, VoteFloor { term, entry: None }) => {
                push_fmt(out, format_args!("{{\"started\":{count},\"floor\":[{term},null]}}"));
            }
            Record::Floor(count, VoteFloor { term, entry: Some(LogId { leader_id, index }) }) => {
                let entry = format_args!("[{},{index}]", leader_id.term);
                push_fmt(out, format_args!("{{\"started\":{count},\"floor\":[{term},{entry}]}}"));
            }
        }
        out.push(b'\n');
    }

    /// Parses the lines of a frame, or returns what is invalid.
    pub(crate) fn read_all(body: &[u8], keys: Option<&KeyRing>) -> Result<Vec<Self>, String> {
        let text = str::from_utf8(body).map_err(|error| error.to_string())?;
        text.lines().map(|line| Record::read(line, keys)).collect()
    }

    fn read(line: &str, keys: Option<&KeyRing>) -> Result<Self, String> {
        if let Some((log_id, command)) = split_command(line) {
            let payload = EntryPayload::Normal(Command::from_disk(command, keys)?);
            return Ok(Record::Entry(Entry { log_id, payload }));
        }
        let line: Line<'_> = serde_json::from_str(line).map_err(|error| error.to_string())?;
        let to_log_id = |(term, index)| log_id(term, index);
        Ok(match line {
            Line { term: Some(term), index: Some(index), command, members, .. } => {
                let payload = match (command, members) {
                    (Some(command), _) => EntryPayload::Normal(Command::from_disk(command.get(), keys)?),
                    (None, Some(members)) => EntryPayload::Membership(members.read()?),
                    (None, None) => EntryPayload::Blank,
                };
                Record::Entry(Entry { log_id: log_id(term, index), payload })
            }
            Line { vote: Some((term, voted_for, committed)), given: granted, .. } => {
                let vote = Vote { leader_id: LeaderId { term, voted_for }, committed };
                Record::Vote(Ballot { vote, granted })
            }
            Line { cut: Some(from), .. } => Record::Truncate(from),
            Line { purged: Some(upto), .. } => Record::Purged(to_log_id(upto)),
            Line { committed: Some(upto), .. } => Record::Committed(to_log_id(upto)),
            Line { started: Some(count), floor: Some((term, entry)), .. } => {
                Record::Floor(count, VoteFloor { term, entry: entry.map(to_log_id) })
            }
            Line { started: Some(count), .. } => Record::Started(count),
            _ => return Err("unknown record type".into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;

    #[test]
    fn records_round_trip() {
        let entry = |payload| Record::Entry(Entry { log_id: log_id(3, 7), payload });
        let peers: BTreeMap<u64, Peer> =
            [(1, Peer { name: "a".into(), address: "x".into() }), (2, Peer::default())].into();
        let members = Membership::new(vec![[1].into(), [1, 2].into()], peers).expect("all are known");
        let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 2 }, committed: true };
        for record in [
            entry(EntryPayload::Blank),
            entry(EntryPayload::Normal(Command::new(None, Operation::SetTerm(3)))),
            entry(EntryPayload::Membership(members)),
            Record::Vote(Ballot { vote, granted: Some((3, 1)) }),
            Record::Vote(Ballot { vote, granted: None }),
            Record::Truncate(9),
            Record::Purged(log_id(1, 0)),
            Record::Committed(log_id(2, 5)),
            Record::Started(4),
            Record::Floor(4, VoteFloor { term: 3, entry: Some(log_id(2, 5)) }),
            Record::Floor(4, VoteFloor::default()),
        ] {
            let mut text = Vec::new();
            record.write(&mut text, None);
            assert_eq!(Record::read_all(&text, None).expect("read back"), [record]);
        }
        assert!(Record::read("{}", None).is_err());
    }
}
