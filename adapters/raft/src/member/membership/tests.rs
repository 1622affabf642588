//! Tests of members that join, vote, lead and are removed.

use super::*;
use crate::testing::{LocalNetwork, SimulatedDisk, host};
use crate::{GroupRole, GroupStatus, Settings, Timing};
use openraft::async_runtime::WatchReceiver as _;
use std::sync::Arc;
use steersman_domain::ports::Store as _;

pub(crate) fn peer(id: MemberId) -> Peer {
    Peer { name: format!("server-{id}").as_str().into(), address: "".into() }
}

/// Starts a member on a disk.
pub(crate) async fn start(network: &LocalNetwork, id: MemberId, disk: Arc<SimulatedDisk>) -> Member {
    let peers = Arc::new(network.clone());
    let timing = Timing::default();
    let settings = Settings { id, peer: peer(id), disk, keys: None, host: host(id), peers, timing };
    let member = Member::open(settings).await.expect("new");
    network.join(id, member.clone());
    member
}

/// Waits until the status meets a condition.
pub(crate) async fn wait_for_status(
    member: &Member,
    description: &str,
    condition: impl Fn(&GroupStatus) -> bool,
) -> GroupStatus {
    let started = std::time::Instant::now();
    loop {
        let status = member.status().await;
        if condition(&status) {
            return status;
        }
        assert!(started.elapsed() < Duration::from_secs(20), "{description}: {status:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn roles(status: &GroupStatus) -> Vec<(MemberId, GroupRole)> {
    status.members.iter().map(|member| (member.id, member.role)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_promoted_elected_and_removed() {
    use GroupRole::{Leader, Learner, Voter};
    let network = LocalNetwork::default();
    let first = start(&network, 1, Arc::default()).await;
    first.bootstrap([(1, peer(1))].into()).await.expect("new");
    first.fresh().await.expect("it elects itself");
    let second = start(&network, 2, Arc::default()).await;
    let third = start(&network, 3, Arc::default()).await;
    first.add_voter(2, peer(2)).await.expect("it comes");
    second.add_learner(3, peer(3)).await.expect("a follower forwards it");
    third.fresh().await.expect("a learner serves reads");
    let status = wait_for_status(&third, "all have caught up", |status| {
        status.members.iter().all(|member| member.lag == Some(0) && member.last_contact.is_some())
    });
    let status = status.await;
    assert_eq!(roles(&status), [(1, Leader), (2, Voter), (3, Learner)]);
    assert_eq!((status.reported_by, status.leader), (1, Some(1)));

    let refused = first.transfer_leader(3).await.expect_err("it has no vote").to_string();
    assert!(refused.contains("member 3 is not a voter"), "{refused}");
    let refused = second.promote(7).await.expect_err("unknown member").to_string();
    assert!(refused.contains("no member 7"), "{refused}");
    second.promote(3).await.expect("it is there");
    third.transfer_leader(3).await.expect("it votes now");
    // Resolves once a quorum has acknowledged the leader.
    wait_for_status(&third, "it leads", |status| status.leader == Some(3)).await;
    second.transfer_leader(3).await.expect("it leads already");
    first.remove_member(1).await.expect("two are left");
    let status =
        wait_for_status(&second, "the first is gone", |status| status.members.len() == 2 && status.leader.is_some());
    assert_eq!(roles(&status.await), [(2, Voter), (3, Leader)]);
    for late in [second.add_voter(1, peer(1)).await, third.add_learner(1, peer(1)).await] {
        let refused = late.expect_err("it is gone").to_string();
        assert!(refused.contains("member 1 was removed"), "{refused}");
    }

    second.close().await;
    network.leave(2);
    let refused = third.transfer_leader(2).await.expect_err("it is gone").to_string();
    assert!(
        ["member 2 cannot become leader now", "no leader elected", "this member is not the leader"]
            .iter()
            .any(|reason| refused.contains(reason)),
        "{refused}"
    );
    let status = wait_for_status(&third, "it leads no more", |status| status.leader.is_none()).await;
    assert_eq!((status.reported_by, status.members.len()), (3, 2));
}

/// Leaders of earlier releases pass a joint configuration for one voter. This one does so only for two.
#[tokio::test(start_paused = true)]
async fn an_interrupted_promotion_is_not_reported_as_done_and_a_retry_completes_it() {
    let network = LocalNetwork::default();
    let first = start(&network, 1, Arc::default()).await;
    let _second = start(&network, 2, Arc::default()).await;
    let _third = start(&network, 3, Arc::default()).await;
    first.bootstrap([(1, peer(1))].into()).await.expect("new");
    first.add_learner(2, peer(2)).await.expect("it comes");
    first.add_learner(3, peer(3)).await.expect("it comes");
    let promote_both = first.0.raft.change_membership(openraft::ChangeMembers::AddVoterIds([2, 3].into()), false);
    let voter_sets = || first.metrics().membership_config.membership().get_joint_config().len();
    let mut metrics = first.0.raft.metrics();
    let is_joint = async {
        while voter_sets() == 1 {
            metrics.changed().await.expect("it runs");
        }
    };
    tokio::select! {
        biased;
        () = is_joint => {}
        done = promote_both => panic!("it passed no joint configuration: {done:?}"),
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!((voter_sets(), roles(&first.status().await)[1]), (2, (2, GroupRole::Learner)));

    first.promote(2).await.expect("it goes on");
    assert_eq!((voter_sets(), roles(&first.status().await)[1]), (1, (2, GroupRole::Voter)));
}

/// The clock is virtual, so the load of the machine does not count.
#[tokio::test(start_paused = true)]
async fn a_crashed_leader_is_replaced_within_three_seconds() {
    // The ID of a member seeds its election timeouts.
    for ids in (0..20).map(|round| [1, 2, 3].map(|id| round * 3 + id)) {
        let network = LocalNetwork::default();
        let mut members = Vec::new();
        for id in ids {
            members.push(start(&network, id, Arc::default()).await);
        }
        members[0].bootstrap(ids.map(|id| (id, peer(id))).into()).await.expect("new");
        for member in &members {
            member.fresh().await.expect("a leader is elected");
        }
        let leader = members[0].status().await.leader.expect("it has served a read");
        let crashed = members.remove(ids.iter().position(|id| *id == leader).expect("a member leads"));
        network.leave(leader);
        crashed.close().await;

        let began = tokio::time::Instant::now();
        let is_replaced = |status: &GroupStatus| status.leader.is_some_and(|id| id != leader);
        wait_for_status(&members[0], "another member leads", is_replaced).await;
        members[0].fresh().await.expect("it serves reads");
        assert!(began.elapsed() < Duration::from_secs(3), "members {ids:?} took {:?}", began.elapsed());
        for member in members {
            member.close().await;
        }
    }
}
