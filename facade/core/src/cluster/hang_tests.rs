//! A live cluster on a manual clock, whose store or consensus does not return from a call.

use super::host_ports::HostClock;
use super::{Cluster, ClusterBuilder};
use async_trait::async_trait;
use serde_json::Value;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Client as _;
use steersman_domain::meta::condition;
use steersman_domain::ports::{
    Committed, Consensus, ConsensusError, ConsensusState, Head, Leadership, ListPage, ListQuery, LogEntry, Member,
    Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::testing::ManualClock;
use steersman_domain::{Key, Kind, Node, Revision, Stored, Time};
use steersman_store::MemoryStore;

/// A store that never returns the objects named `stuck`.
struct StuckStore(MemoryStore);

#[async_trait]
impl Store for StuckStore {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        self.0.commit(txns).await
    }
    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        if key.name == "stuck" { pending().await } else { self.0.get(key, at).await }
    }
    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.0.list(query).await
    }
    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.0.watch(scope, after).await
    }
    async fn head(&self) -> Result<Head, StoreError> {
        self.0.head().await
    }
    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.0.compact(before).await
    }
    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.0.revision_at(time).await
    }
    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.0.time_of(revision).await
    }
    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.0.set_term(term).await
    }
}

/// A consensus that leads, and returns from no call that could wait.
struct StuckConsensus;

#[async_trait]
impl Consensus for StuckConsensus {
    async fn state(&self) -> ConsensusState {
        pending().await
    }
    fn leadership(&self) -> Leadership {
        Leadership { term: 1, leader: Some(Member::default()), is_self: true }
    }
    async fn changed(&self, _: &Leadership) -> Leadership {
        pending().await
    }
    async fn members(&self) -> Vec<Member> {
        pending().await
    }
    async fn append(&self, _: Value) -> Result<u64, ConsensusError> {
        pending().await
    }
    async fn entries(&self, _: u64, _: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        pending().await
    }
}

async fn start(builder: ClusterBuilder) -> (Cluster, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    let mut builder = builder.nodes(0).simulated_nodes(1);
    builder.clock = Some(HostClock(clock.clone()));
    (builder.start().await.expect("it starts"), clock)
}

/// Advances the clock until the node has the condition `PartDown` with this status. Returns its message.
async fn part_down(cluster: &Cluster, clock: &ManualClock, status: &str) -> String {
    let key = Key::cluster(Kind::Node, "simulated-0001");
    for _ in 0..600 {
        clock.advance(Duration::from_secs(1));
        // All tasks share this thread, and run until they wait for the clock.
        tokio::time::sleep(Duration::from_millis(1)).await;
        if let Ok(stored) = cluster.api.get(&key).await
            && let Some(node) = stored.typed::<Node>()
            && let Some(found) = condition(&node.status.conditions, Node::PART_DOWN)
            && found.status == status
        {
            return found.message.to_string();
        }
    }
    panic!("PartDown is not {status} after ten minutes");
}

#[tokio::test]
async fn a_node_says_so_while_a_call_of_the_store_hangs() {
    let (cluster, clock) = start(Cluster::builder().store(Arc::new(StuckStore(MemoryStore::new())))).await;
    let api = cluster.api.clone();
    let call = tokio::spawn(async move { api.get(&Key::new(Kind::ConfigMap, "default", "stuck")).await.is_ok() });
    assert_eq!(part_down(&cluster, &clock, "True").await, "the store does not respond");
    call.abort();
    part_down(&cluster, &clock, "False").await;
}

#[tokio::test]
async fn a_node_says_so_while_a_call_of_the_consensus_hangs() {
    let (cluster, clock) = start(Cluster::builder().consensus(Arc::new(StuckConsensus))).await;
    assert_eq!(part_down(&cluster, &clock, "True").await, "the consensus does not respond");
}
