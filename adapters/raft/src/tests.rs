//! Tests of a single-member cluster as a store.

use crate::testing::{SimulatedDisk, host};
use crate::{Disk, LocalDisk, Member, MemberError, NoPeers, Peer, Settings, Timing};
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::TransferLeaderRequest;
use serde_json::json;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Consensus, ConsensusError, Op, Store, Txn};
use steersman_domain::testing::{consensus, differential, store};
use steersman_domain::{ObjectMeta, Resource as _, Secret, Time};
use steersman_store::{KeyRing, MemoryStore};

fn settings(disk: Arc<dyn Disk>, timing: Timing) -> Settings {
    let peer = Peer { name: "a".into(), address: "".into() };
    Settings { id: 1, peer, disk, keys: None, host: host(1), peers: Arc::new(NoPeers), timing }
}

async fn open_single(disk: Arc<dyn Disk>, timing: Timing) -> Member {
    let member = Member::open_single(settings(disk, timing)).await.expect("whole");
    // Waits until it is the leader and has reapplied its log.
    member.fresh().await.expect("it elects itself");
    member
}

#[tokio::test]
async fn conforms_as_a_store() {
    store::conformance(async || {
        Arc::new(open_single(Arc::new(SimulatedDisk::new()), Timing::default()).await) as Arc<dyn Store>
    })
    .await;
}

#[tokio::test]
async fn conforms_as_a_group() {
    consensus::conformance(async || {
        vec![Arc::new(open_single(Arc::new(SimulatedDisk::new()), Timing::default()).await) as Arc<dyn Consensus>]
    })
    .await;
}

#[tokio::test]
async fn matches_the_in_memory_store() {
    // Frequent snapshots, so that restarts use them.
    let timing = Timing { snapshot_after_entries: 40, log_entries_to_keep: 10, ..Timing::default() };
    for seed in 0..4 {
        let dir = tempfile::tempdir().expect("a directory");
        let last = RefCell::new(None::<Member>);
        let open = async || {
            let before = last.take();
            if let Some(before) = before {
                before.close().await;
            }
            let dir = LocalDisk::open(dir.path()).expect("free again");
            let member = open_single(Arc::new(dir), timing).await;
            last.replace(Some(member.clone()));
            Arc::new(member) as Arc<dyn Store>
        };
        differential(seed, 400, Arc::new(MemoryStore::new()), open).await;
    }
}

#[tokio::test]
async fn directory_is_locked_until_the_member_closes() {
    let dir = tempfile::tempdir().expect("a directory");
    let member = open_single(Arc::new(LocalDisk::open(dir.path()).expect("new")), Timing::default()).await;
    let error = LocalDisk::open(dir.path()).expect_err("it is taken").to_string();
    assert!(error.contains("in use by another server: stop it"), "{error}");
    member.close().await;
    assert!(matches!(
        member.append(json!(1)).await,
        Err(ConsensusError::Unavailable(_) | ConsensusError::NotLeader { .. })
    ));
    open_single(Arc::new(LocalDisk::open(dir.path()).expect("free again")), Timing::default()).await;
}

#[tokio::test]
async fn inconsistent_timeouts_are_rejected() {
    let timing = Timing { heartbeat: Timing::default().election * 3, ..Timing::default() };
    let refused = Member::open(settings(Arc::new(SimulatedDisk::new()), timing)).await;
    assert!(matches!(refused, Err(MemberError::Timing(_))), "{refused:?}");
}

#[tokio::test]
async fn secrets_are_encrypted_on_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = KeyRing::open(dir.path().join("keys")).expect("readable");
    let disk = Arc::new(SimulatedDisk::new());
    let timing = Timing { snapshot_after_entries: 5, log_entries_to_keep: 1, ..Timing::default() };
    let open = async || {
        let settings = Settings { keys: Some(keys.clone()), ..settings(disk.clone(), timing) };
        let member = Member::open_single(settings).await.expect("whole");
        member.fresh().await.expect("it elects itself");
        member
    };
    let member = open().await;
    let metadata = ObjectMeta { name: "s".into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let data = [("password", "canary".into())].into_iter().collect();
    let secret = Arc::new(Secret { metadata, data, ..Secret::default() });
    for _ in 0..20 {
        let op = Op::Put(secret.key(), Secret::into_object(secret.clone()));
        let txn = Txn { preconditions: Vec::new(), ops: vec![op], at: Time::default(), by: Default::default() };
        member.commit(vec![txn]).await.expect("written").remove(0).expect("nothing is required");
    }
    let names = disk.list().expect("readable");
    for name in &names {
        let text = disk.read(name, 0, usize::MAX).expect("readable");
        assert!(!text.windows(6).any(|window| window == b"canary"), "{name}");
    }
    assert!(names.iter().any(|name| name.starts_with("image-")), "{names:?}");
    let again = open().await;
    let found = again.get(&secret.key(), None).await.expect("readable").expect("there");
    assert_eq!(found.typed::<Secret>().expect("it is one").data, secret.data);
}

#[tokio::test]
async fn a_log_that_lost_its_end_after_a_clean_stop_is_refused_until_that_is_accepted() {
    const LOG: &str = "log-0000000000000001";
    let disk = Arc::new(SimulatedDisk::new());
    let member = open_single(disk.clone(), Timing::default()).await;
    let secret = Arc::new(Secret::default());
    for _ in 0..20 {
        let op = Op::Put(secret.key(), Secret::into_object(secret.clone()));
        let txn = Txn { preconditions: Vec::new(), ops: vec![op], at: Time::default(), by: Default::default() };
        member.commit(vec![txn]).await.expect("written").remove(0).expect("nothing is required");
    }
    member.close().await;
    let disk = Arc::new(disk.copy(|_, work| work()));
    let whole = disk.read(LOG, 0, usize::MAX).expect("there").len();
    disk.truncate(LOG, whole as u64 / 2).expect("there");
    let left = disk.read(LOG, 0, usize::MAX).expect("there");
    let refused =
        Member::open_single(settings(disk.clone(), Timing::default())).await.expect_err("it is short").to_string();
    assert!(refused.contains("stopped at revision 20") && refused.contains("remove the file stopped"), "{refused}");
    assert_eq!(disk.read(LOG, 0, usize::MAX).expect("there"), left, "it is left as it is");
    disk.remove("stopped").expect("there");
    let revision = open_single(disk, Timing::default()).await.head().await.expect("open").revision.0;
    assert!((1..20).contains(&revision), "{revision}");
}

#[tokio::test]
async fn leader_gives_up_its_lease_when_a_transfer_starts() {
    let member = open_single(Arc::new(SimulatedDisk::new()), Timing::default()).await;
    assert!(member.leadership().is_self);
    let request = TransferLeaderRequest::new(member.metrics().vote, 2, None);
    let mut connection = member.0.network.clone().new_client(2, &Peer::default()).await;
    let transfer = connection.transfer_leader(request, RPCOption::new(Duration::from_secs(1)));
    host(1).run(transfer).await.expect_err("there is no other");
    // It cannot know whether the other member has received the request and been elected.
    assert!(!member.leadership().is_self);
}
