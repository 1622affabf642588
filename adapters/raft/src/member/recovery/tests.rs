//! Tests of members that restart with less data than they had acknowledged.

use super::*;
use crate::log::Log;
use crate::member::membership::tests::{peer, start, wait_for_status};
use crate::testing::{LocalNetwork, SimulatedDisk};
use crate::types::Entry;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use std::sync::Arc;
use steersman_domain::ports::{Op, Store as _, Txn};
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _};

fn restart(term: u64, last_term: u64, last_index: u64) -> Restart {
    Restart { member: 2, started: 3, term, last: Some((last_term, last_index)) }
}

fn merge_all(state: &Restart, info: &[RecoveryInfo]) -> PeerReports {
    let mut findings = PeerReports::default();
    (1..).zip(info).for_each(|(from, info)| findings.merge(state, from, info));
    findings
}

#[test]
fn lost_acknowledged_entries_are_detected() {
    let info = RecoveryInfo { term: 3, acknowledged: Some((3, (3, 9))), ..RecoveryInfo::default() };
    let lost = |state: Restart| merge_all(&state, &[RecoveryInfo::default(), info]).lost.map(|entry| entry.index);
    assert_eq!(lost(restart(3, 3, 9)), None, "it has all");
    assert_eq!(lost(restart(3, 3, 8)), Some(9));
    assert_eq!(lost(restart(2, 2, 20)), Some(9), "those were replaced, and it has forgotten that");
    assert_eq!(lost(restart(4, 2, 7)), None, "a later leader has cut it off");
}

#[test]
fn vote_floor_is_the_newest_known_committed_entry() {
    let info =
        |term, index| RecoveryInfo { term, committed: Some((term, index)), started: term, ..RecoveryInfo::default() };
    let findings = merge_all(&restart(3, 3, 9), &[info(4, 12), info(3, 20)]);
    assert_eq!(findings.floor, VoteFloor { term: 4, entry: Some(log_id(4, 12)) });
    assert_eq!((findings.term_source, findings.lost, findings.started), (1, None, 4));
}

async fn put(member: &Member, name: &str) {
    let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let map = ConfigMap { metadata, ..ConfigMap::default() };
    let ops = vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))];
    let txn = Txn { preconditions: Vec::new(), ops, at: Default::default(), by: Default::default() };
    // An election may be in progress.
    while let Err(error) = member.commit(vec![txn.clone()]).await {
        assert!(!error.to_string().contains("until a restart"), "{error}");
    }
}

/// Returns three members: the first is the leader, the second has lost its newest entries, and the
/// third was offline before they were written.
async fn cluster_with_stale_member(network: &LocalNetwork) -> (Member, Member, Arc<SimulatedDisk>) {
    let disks: Vec<Arc<SimulatedDisk>> = (0..3).map(|_| Arc::default()).collect();
    let mut members = Vec::new();
    for (disk, id) in disks.iter().zip(1..) {
        members.push(start(network, id, disk.clone()).await);
    }
    members[0].bootstrap((1..=3).map(|id| (id, peer(id))).collect()).await.expect("new");
    wait_for_status(&members[0], "one leads", |status| status.leader.is_some()).await;
    members[0].transfer_leader(1).await.expect("it is well");
    put(&members[0], "old").await;
    wait_for_status(&members[0], "all have it", |status| status.members.iter().all(|member| member.lag == Some(0)))
        .await;
    network.leave(3);
    members[2].close().await;
    let older = Arc::new(disks[1].copy(|_, work| work()));
    for name in ["new-1", "new-2", "new-3"] {
        put(&members[0], name).await;
    }
    network.leave(2);
    members[1].close().await;
    let second = start(network, 2, older).await;
    (members.swap_remove(0), second, disks[2].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_member_catches_up_while_the_third_is_down() {
    let network = LocalNetwork::default();
    let (first, second, _) = cluster_with_stale_member(&network).await;
    put(&first, "newest").await;
    put(&second, "written there").await;
    second.fresh().await.expect("it serves again");
    // A follower may apply an entry before the leader does.
    first.fresh().await.expect("it has a quorum");
    assert_eq!(second.head().await.expect("open").revision, first.head().await.expect("open").revision);
    assert_eq!(second.recovery_blocker(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_member_rejects_candidates_below_its_floor() {
    let network = LocalNetwork::default();
    let (first, second, third) = cluster_with_stale_member(&network).await;
    second.0.recovery.wait_complete().await;
    let lacking = Log::open(Arc::new(third.copy(|_, work| work())), None, 0).expect("whole").last();
    let term = second.metrics().current_term.max(first.metrics().current_term) + 1;
    let vote = Vote { leader_id: LeaderId { term, voted_for: 3 }, committed: false };
    let refused = second.refuse_vote(&VoteRequest::new(vote, lacking));
    // The first may already have sent everything. Then openraft rejects the vote.
    assert!(refused.is_some() || second.0.log.last() > lacking);
    assert!(second.refuse_vote(&VoteRequest::new(vote, first.0.log.last())).is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn member_halts_when_the_leader_conflicts_with_an_applied_entry() {
    let network = LocalNetwork::default();
    let member = start(&network, 1, Arc::default()).await;
    member.bootstrap([(1, peer(1))].into()).await.expect("new");
    put(&member, "applied").await;
    let last = member.0.log.last().expect("there");
    let vote = Vote { leader_id: LeaderId { term: 9, voted_for: 2 }, committed: true };
    let prev_log_id = member.0.log.log_id_at(last.index - 1);
    let leader_commit = None;
    let request = |entry| {
        let entries = vec![Entry { log_id: entry, payload: EntryPayload::Blank }];
        RaftRequest::Append(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries }).encode()
    };
    let same = RaftResponse::decode(&member.handle_rpc(&request(last)).await);
    assert!(matches!(same, Ok(RaftResponse::Append(_))), "it is the same entry");
    let other = RaftResponse::decode(&member.handle_rpc(&request(log_id(8, last.index))).await);
    assert!(matches!(other, Ok(RaftResponse::Refused(reason)) if reason.contains("replaced log entries")));
    assert!(member.halted().await.contains("replaced log entries"));
    let refused = member.commit(Vec::new()).await.expect_err("it has ended").to_string();
    assert!(refused.contains("replaced log entries"), "{refused}");
}
