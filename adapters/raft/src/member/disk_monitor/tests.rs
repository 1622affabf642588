//! Tests of full disks: members that can continue do so, the others report why, and none needs a
//! restart.

use super::*;
use crate::member::membership::tests::{peer, start, wait_for_status};
use crate::testing::{Fault, LocalNetwork, SimulatedDisk};
use std::time::Instant;
use steersman_domain::ports::{Op, Scope, Store as _, Txn};
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _, Revision};

fn put(name: &str) -> Vec<Txn> {
    let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let map = ConfigMap { metadata, ..ConfigMap::default() };
    let ops = vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))];
    vec![Txn { preconditions: Vec::new(), ops, at: Default::default(), by: Default::default() }]
}

/// Retries a write until it succeeds, and returns the last error before that.
async fn write_with_retry(member: &Member, name: &str) -> Option<String> {
    let started = Instant::now();
    let mut reason = None;
    loop {
        match member.commit(put(name)).await {
            Ok(_) => return reason,
            Err(error) => reason = Some(error.to_string()),
        }
        assert!(started.elapsed() < Duration::from_secs(30), "{reason:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_rejects_writes_while_full_and_recovers() {
    let network = LocalNetwork::default();
    let disk = Arc::new(SimulatedDisk::new());
    let member = start(&network, 1, disk.clone()).await;
    member.bootstrap([(1, peer(1))].into()).await.expect("new");
    write_with_retry(&member, "first").await;
    disk.inject(Fault::Full(10));
    let refused = member.commit(put("second")).await.expect_err("there is no space").to_string();
    assert!(refused.contains("the disk of server-1 has no space left"), "{refused}");
    member.fresh().await.expect("it has everything");
    assert!(member.head().await.expect("reads go on").revision >= Revision(1));
    let mut watch = member.watch(Scope::default(), Revision(0)).await.expect("and watches");
    assert_eq!(watch.next().await.expect("retained").len(), 1);
    disk.inject(Fault::Full(usize::MAX));
    write_with_retry(&member, "third").await;
    member.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_full_disk_steps_down_and_still_serves_reads() {
    let network = LocalNetwork::default();
    let mut members = Vec::new();
    let mut disks = Vec::new();
    for id in 1..=3 {
        disks.push(Arc::new(SimulatedDisk::new()));
        members.push(start(&network, id, disks[disks.len() - 1].clone()).await);
    }
    members[0].bootstrap((1..=3).map(|id| (id, peer(id))).collect()).await.expect("new");
    write_with_retry(&members[0], "first").await;
    let old_leader =
        wait_for_status(&members[0], "one leads", |status| status.leader.is_some()).await.leader.expect("one does");
    let disk = &disks[usize::try_from(old_leader - 1).expect("small")];
    // Enough for votes.
    disk.inject(Fault::Full(1 << 20));
    let now = wait_for_status(&members[0], "another one leads", |status| {
        status.leader.is_some_and(|leader| leader != old_leader)
    })
    .await;
    disk.inject(Fault::Full(0));
    let leader = members.iter().find(|member| Some(member.id()) == now.leader).expect("it is one of them");
    let full = members.iter().find(|member| member.id() == old_leader).expect("it is one of them");
    for number in 0..50 {
        write_with_retry(leader, &format!("{number}")).await;
    }
    let revision = leader.head().await.expect("it leads").revision;
    full.fresh().await.expect("entries go on in memory");
    assert_eq!(full.head().await.expect("it has everything in memory").revision, revision);
    disk.inject(Fault::Full(usize::MAX));
    wait_for_status(leader, "the disk has everything", |status| {
        status.members.iter().all(|member| member.lag == Some(0))
    })
    .await;
}

#[test]
fn only_a_long_and_quiet_log_gets_an_early_snapshot() {
    const MIB: u64 = 1 << 20;
    let is_worth = |checks: &[u64]| {
        let mut growth = Growth::default();
        checks.iter().for_each(|mebibytes| growth.record(mebibytes * MIB));
        growth.is_worth_an_early_snapshot(1000 * MIB)
    };
    assert!(is_worth(&[300, 300, 300, 300]));
    assert!(!is_worth(&[299, 299, 299, 300, 300]), "a pause between writes");
    assert!(!is_worth(&[200, 200, 200, 200]));
}
