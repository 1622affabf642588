//! Promotion of learners to voters. A server joins as a learner, and becomes a voter when that
//! improves the fault tolerance.
//!
//! An even number of voters tolerates no more failures than one voter fewer, and needs a larger
//! quorum.

use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock, Consensus, GroupStatus, Membership, ServerRole, ServerStatus};

/// Interval between the leader's checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A learner that lacks more log entries would delay commits if it were a voter.
const MAX_LAG_ENTRIES: u64 = 1000;
/// A server that was silent for longer may have failed.
const MAX_SILENCE: Duration = Duration::from_secs(3);

/// Returns whether a server is healthy: the leader, or a server that the leader has heard from
/// recently.
pub(super) fn is_healthy(server: &ServerStatus) -> bool {
    server.role == ServerRole::Leader || server.heard.is_some_and(|silence| silence < MAX_SILENCE)
}

/// Returns whether a server is healthy, and would not delay commits as a voter.
pub(super) fn has_caught_up(server: &ServerStatus) -> bool {
    is_healthy(server) && server.behind.is_some_and(|behind| behind < MAX_LAG_ENTRIES)
}

/// Returns the learner to promote next, if any. Learners are promoted one after the other, so a
/// pair of them restores an odd number of voters.
fn next_promotion(status: &GroupStatus) -> Option<&ServerStatus> {
    let (learners, voters): (Vec<_>, Vec<_>) =
        status.servers.iter().partition(|server| server.role == ServerRole::Learner);
    let ready = || learners.iter().filter(|server| has_caught_up(server));
    let wanted = if voters.len() % 2 == 0 { 1 } else { 2 };
    if ready().count() < wanted { None } else { ready().next().copied() }
}

/// Promotes learners while this server is the leader and the future is polled.
pub async fn promote_learners(group: Arc<dyn Membership>, consensus: Arc<dyn Consensus>, clock: Arc<dyn Clock>) {
    loop {
        let known = consensus.leadership();
        if !known.is_self {
            consensus.changed(&known).await;
            continue;
        }
        let status = group.status().await;
        if let Some(server) = next_promotion(&status)
            && let Err(error) = group.promote(&server.member.name).await
        {
            tracing::warn!(%error, server = %server.member.name, "cannot promote a learner yet");
        }
        clock.sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ports::Member;

    fn group(roles: &[ServerRole]) -> GroupStatus {
        let server = |(id, role): (u64, &ServerRole)| {
            let member = Member { name: format!("s{id}").into(), ..Member::default() };
            ServerStatus { id, member, role: *role, behind: Some(0), heard: Some(Duration::ZERO) }
        };
        GroupStatus { term: 1, servers: (1..).zip(roles).map(server).collect() }
    }

    #[test]
    fn healthy_learners_are_promoted_in_pairs() {
        use ServerRole::{Leader, Learner, Voter};
        let next = |status: &GroupStatus| next_promotion(status).map(|server| server.id);
        assert_eq!(next(&group(&[Leader])), None);
        assert_eq!(next(&group(&[Leader, Learner])), None, "two votes would bear no failure, as one does");
        assert_eq!(next(&group(&[Leader, Learner, Learner])), Some(2));
        assert_eq!(next(&group(&[Leader, Voter, Learner])), Some(3));
        assert_eq!(next(&group(&[Leader, Voter, Voter, Learner])), None);
        let mut status = group(&[Leader, Learner, Learner]);
        status.servers[1].behind = Some(MAX_LAG_ENTRIES);
        assert_eq!(next(&status), None, "the other one alone would make it even");
        status.servers[1].role = Voter;
        assert_eq!(next(&status), Some(3));
        status.servers[2].heard = Some(MAX_SILENCE);
        assert_eq!(next(&status), None);
    }
}
