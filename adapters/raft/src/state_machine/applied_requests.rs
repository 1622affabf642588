//! Deduplication of retried commands. Each command includes the number below which its member no
//! longer waits for results. The remembered set is therefore bounded by the commands in flight.

use crate::command::ProposalId;
use crate::types::MemberId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Applied commands from one start of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    start: u64,
    #[serde(rename = "settled")]
    completed_below: u64,
    /// Applied numbers from `completed_below` on.
    numbers: BTreeSet<u64>,
}

/// Start count of a removed member: higher than any other.
const REMOVED: u64 = u64::MAX;

/// Applied commands of every member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct AppliedRequests(BTreeMap<MemberId, Session>);

impl AppliedRequests {
    /// Marks a member as removed: its remaining proposals are not applied, and its ID is not
    /// reused.
    pub(super) fn mark_removed(&mut self, member: MemberId) {
        self.0.insert(member, Session { start: REMOVED, ..Session::default() });
    }

    /// Returns the removed members.
    pub(super) fn removed(&self) -> BTreeSet<MemberId> {
        self.0.iter().filter(|(_, session)| session.start == REMOVED).map(|(id, _)| *id).collect()
    }

    /// Returns the latest start count of each current member.
    pub(super) fn start_counts(&self) -> BTreeMap<MemberId, u64> {
        self.0
            .iter()
            .filter(|(_, session)| session.start != REMOVED)
            .map(|(id, session)| (*id, session.start))
            .collect()
    }

    /// Returns whether a proposal is the first one from its member's current start.
    pub(super) fn starts_session(&self, id: ProposalId) -> bool {
        self.0.get(&id.member).is_none_or(|session| session.start < id.start_count)
    }

    /// Returns whether a command was applied, as far as a caller can still wait for it.
    pub(super) fn contains(&self, id: ProposalId) -> bool {
        let session = self.0.get(&id.member).filter(|session| session.start == id.start_count);
        session.is_some_and(|session| id.number < session.completed_below || session.numbers.contains(&id.number))
    }

    /// Records a command as applied, and returns whether it must be applied. Duplicates are
    /// rejected, and so are commands from an earlier start, which have no waiting caller.
    pub(super) fn record(&mut self, id: ProposalId) -> bool {
        let session = self.0.entry(id.member).or_default();
        if session.start < id.start_count {
            *session = Session { start: id.start_count, ..Session::default() };
        }
        if session.start > id.start_count || id.number < session.completed_below || !session.numbers.insert(id.number) {
            return false;
        }
        if id.completed_below > session.completed_below {
            session.completed_below = id.completed_below;
            session.numbers = session.numbers.split_off(&session.completed_below);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_apply_once_with_bounded_memory() {
        let mut done = AppliedRequests::default();
        let mut record = |member, start, number, completed_below| {
            done.record(ProposalId { member, start_count: start, number, completed_below })
        };
        assert!(record(1, 1, 2, 1), "they come in any order");
        assert!(record(1, 1, 1, 1));
        assert!(!record(1, 1, 2, 1) && !record(1, 1, 1, 1));
        assert!(record(2, 1, 1, 1), "another member counts for itself");
        assert!(record(1, 1, 9, 8));
        assert!(!record(1, 1, 7, 7), "no caller waits for it");
        assert!(record(1, 2, 1, 1), "it started again");
        assert!(!record(1, 1, 10, 8), "proposals of earlier starts are rejected");
        assert_eq!(done.0[&1], Session { start: 2, completed_below: 1, numbers: [1].into() });
        done.mark_removed(1);
        assert!(!done.record(ProposalId { member: 1, start_count: 2, number: 2, completed_below: 1 }), "it is gone");
        assert_eq!(done.removed(), [1].into());
    }
}
