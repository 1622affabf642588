//! The simulator's hooks in the servers: the trace, what the oracle must know, and planted bugs.

use crate::deletions::ObservedReconciler;
use crate::oracle::Oracle;
use crate::plan::{Bug, Workload};
use crate::trace::Trace;
use crate::volumes::links::Agents;
use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::hooks::{Hooks, Network};
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::controllers::Reconciler;
use steersman_domain::ports::{
    self, Clock, Committed, Consensus, ConsensusError, ConsensusState, Entropy as _, Head, Leadership, ListPage,
    ListQuery, LogEntry, Precondition, Rejected, Scope, Store, StoreError, Txn, WatchStream,
};
use steersman_domain::{Key, Kind, Revision, Stored, Time};
use steersman_driver::api::logs::LogSource;
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::testing::{Fault, SimulatedDisk};
use steersman_raft::{Member, Timing};

/// Author prefix for writes of a leader, followed by its term.
pub(crate) const LEADER_PREFIX: &str = "leader-of-term-";

/// Message types between members: the request of a restarted member, and a rejection.
const RESTARTED: u8 = 11;
const REFUSED: u8 = 9;

pub(crate) struct SimulatorHooks {
    pub(crate) trace: Trace,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    pub(crate) bug: Option<Bug>,
    pub(crate) workload: Workload,
    pub(crate) agents: Arc<Agents>,
    pub(crate) rng: SeededRng,
}

impl Hooks for SimulatorHooks {
    fn trace(&self, event: Arguments<'_>) {
        self.trace.record(event);
    }

    fn intercept(&self, request: &[u8]) -> Option<Vec<u8>> {
        let (Some(Bug::LostVotes | Bug::UncheckedRestarts), [format, RESTARTED, ..]) = (self.bug, request) else {
            return None;
        };
        // The response of a member to an unknown request, without a reason.
        Some([&[*format, REFUSED][..], &[0; 8]].concat())
    }

    fn timing(&self) -> Timing {
        Timing { snapshot_after_entries: 100, log_entries_to_keep: 30, ..Timing::default() }
    }

    fn prepare_disk(&self, disk: &SimulatedDisk) {
        match self.bug {
            Some(Bug::EarlyAcks) => disk.inject(Fault::LyingSync),
            Some(Bug::EarlySyncs) => disk.inject(Fault::EarlySync),
            Some(Bug::LostVotes) => disk.forget_votes(),
            _ => {}
        }
    }

    fn store(&self, member: Member) -> Arc<dyn Store> {
        match self.bug {
            Some(bug @ (Bug::UncheckedBinds | Bug::MissedFence)) => Arc::new(UncheckedStore(member, bug)),
            _ => Arc::new(member),
        }
    }

    fn consensus(&self, member: Member, clock: Arc<dyn Clock>) -> Arc<dyn Consensus> {
        Arc::new(LaggingConsensus { member, clock, rng: SeededRng::new(self.rng.random()) })
    }

    fn leader_client(&self, client: Arc<dyn Client>, term: u64) -> Arc<dyn Client> {
        Arc::new(AttributedClient { client, term })
    }

    fn reconciler(&self, reconciler: Box<dyn Reconciler>) -> Box<dyn Reconciler> {
        Box::new(ObservedReconciler { reconciler, oracle: self.oracle.clone(), bug: self.bug })
    }

    fn agent_links(&self, server: usize, network: &Arc<Network>) -> BTreeMap<String, Arc<dyn LogSource>> {
        match self.workload {
            Workload::General => BTreeMap::new(),
            Workload::Volumes | Workload::Backups => self.agents.links(server, network),
        }
    }
}

/// Maximum delay until a server notices that it is no longer the leader, because its threads may be
/// busy.
const MAX_STEP_DOWN_DELAY: Duration = Duration::from_secs(15);

/// A member that notices late that it lost leadership. Its writes in the meantime must be rejected.
struct LaggingConsensus {
    member: Member,
    clock: Arc<dyn Clock>,
    rng: SeededRng,
}

#[async_trait]
impl Consensus for LaggingConsensus {
    async fn state(&self) -> ConsensusState {
        self.member.state().await
    }

    fn leadership(&self) -> Leadership {
        self.member.leadership()
    }

    async fn changed(&self, leadership: &Leadership) -> Leadership {
        let next = self.member.changed(leadership).await;
        if leadership.is_self {
            self.clock.sleep(self.rng.duration(MAX_STEP_DOWN_DELAY)).await;
        }
        next
    }

    async fn members(&self) -> Vec<ports::Member> {
        // Half of the counts find one server, so that the fencing of pods is suspended and resumed during the faults.
        let mut members = self.member.members().await;
        if self.rng.below(2) == 0 {
            members.truncate(1);
        }
        members
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        self.member.append(data).await
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        self.member.entries(after, limit).await
    }
}

/// The leader's API, with the term in the author of every write. The term does not come from the
/// fence, so that the oracle also sees a write that has lost it.
struct AttributedClient {
    client: Arc<dyn Client>,
    term: u64,
}

#[async_trait]
impl Client for AttributedClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.client.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.client.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.client.watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let user = format!("{LEADER_PREFIX}{}", self.term).as_str().into();
        self.client.write(writes, &WriteOptions { user, ..options.clone() }).await
    }
}

/// An injected bug: a store that does not check whether the ledger of a node has changed since the
/// scheduling decision, or whether the term of a leader has ended.
struct UncheckedStore(Member, Bug);

#[async_trait]
impl Store for UncheckedStore {
    async fn commit(&self, mut txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        for txn in &mut txns {
            txn.preconditions.retain(|precondition| match precondition {
                Precondition::Revision(key, _) | Precondition::Absent(key) => {
                    self.1 != Bug::UncheckedBinds || key.kind != Kind::NodeLedger
                }
                Precondition::Term(_) => self.1 != Bug::MissedFence || !txn.by.starts_with(LEADER_PREFIX),
                Precondition::Once(_) => true,
            });
        }
        self.0.commit(txns).await
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.0.get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.0.list(query).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.0.watch(scope, after).await
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        self.0.fresh().await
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
