//! A server's components besides its store: the API and, on the leader, the controllers, the
//! scheduler and compaction. They are the production components; only the connection to the leader
//! is simulated.

use crate::deletions::ObservedReconciler;
use crate::network::Network;
use crate::plan::Bug;
use crate::sim::Server;
use async_trait::async_trait;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_application::controllers::cluster::housekeeping::Retention;
use steersman_application::controllers::nodes::node_lifecycle::{HeartbeatTracker, LEASE_NAMESPACE};
use steersman_application::controllers::{Reconciler, Settings};
use steersman_application::scheduling::{DefaultScheduler, Scheduler, SchedulingContext, default_profiles};
use steersman_domain::ports::{
    self, Clock, Committed, Consensus, ConsensusError, ConsensusState, Head, Leadership, ListPage, ListQuery, LogEntry,
    Precondition, Rejected, Scope, Spawner as _, Store, StoreError, Task, Txn, WatchStream,
};
use steersman_domain::{Key, Kind, Lease, Revision, Stored, Time};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::api::{Api, ApiConfig, ApiPorts, EvictionTimeouts, ServiceCidr};
use steersman_driver::controllers::{self, ControllerHost, ReasonLog};
use steersman_driver::housekeeping;
use steersman_driver::leadership::{Fenced, Gate, Leading};
use steersman_driver::scheduler::{self, Records, SchedulerCore};
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::testing::TaskGroup;
use steersman_raft::{Member, MemberId};
use steersman_store::{HeartbeatStore, LeaseObserver};

/// Heartbeat interval and timeout of nodes, shorter than the defaults, so that some nodes are lost
/// in each run.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const GRACE_PERIOD: Duration = Duration::from_secs(12);

/// Author prefix for writes of a leader, followed by its term.
pub(crate) const LEADER_PREFIX: &str = "leader-of-term-";

/// Environment of a server.
pub(crate) struct ServerConfig {
    pub(crate) id: MemberId,
    pub(crate) member: Member,
    pub(crate) tasks: TaskGroup,
    pub(crate) clock: Arc<dyn Clock>,
    /// Random seed.
    pub(crate) seed: u64,
    pub(crate) network: Arc<Network>,
    pub(crate) bug: Option<Bug>,
}

impl ServerConfig {
    /// Starts serving, and leading whenever the group elects this server.
    pub(crate) fn serve(self) -> Arc<Api> {
        let objects: Arc<dyn Store> = match self.bug {
            Some(Bug::UncheckedBinds) => Arc::new(UncheckedStore(self.member.clone())),
            _ => Arc::new(self.member.clone()),
        };
        let leader = HeartbeatForwarder { id: self.id, member: self.member.clone(), network: self.network.clone() };
        let leader = Arc::new(leader);
        let tracker = Arc::<HeartbeatTracker>::default();
        let heartbeats = Arc::new(HeartbeatStore::with_observer(objects, leader.clone()));
        let store: Arc<dyn Store> = heartbeats.clone();
        let polling = leader.poll_heartbeats(heartbeats, tracker.clone(), self.clock.clone());
        self.tasks.spawn("heartbeats", Box::pin(polling)).detach();
        let clock = self.clock.clone();
        let entropy = Arc::new(SeededRng::of(self.seed, 1));
        let logs = Arc::<LogRegistry>::default();
        let ports = ApiPorts { store: store.clone(), clock: clock.clone(), entropy, logs };
        let service_cidr = ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12).expect("a range that Kubernetes uses");
        let timeouts = EvictionTimeouts { nodes: GRACE_PERIOD, pods: GRACE_PERIOD, ..EvictionTimeouts::default() };
        let config = ApiConfig { default_runtime: "simulated".into(), service_cidr, patience: timeouts };
        let api = Arc::new(Api::new(ports, config));
        let rng = SeededRng::of(self.seed, 0);
        let gate = Gate {
            consensus: Arc::new(LaggingConsensus { member: self.member.clone(), clock: clock.clone(), rng }),
            store: store.clone(),
            clock,
            spawner: Arc::new(self.tasks.clone()),
        };
        let tasks = self.tasks.clone();
        let leading = self.leader_tasks(api.clone(), store, tracker);
        tasks.spawn("gate", Box::pin(gate.run(leading))).detach();
        api
    }

    /// Starts the leader's components for a term.
    fn leader_tasks(self, api: Arc<Api>, store: Arc<dyn Store>, tracker: Arc<HeartbeatTracker>) -> Leading {
        Box::new(move |term| {
            let clock = self.clock.clone();
            let profiles = default_profiles();
            let client: Arc<dyn Client> = Arc::new(AttributedClient { client: api.clone(), term });
            let client: Arc<dyn Client> = match self.bug {
                Some(Bug::MissedFence) => client,
                _ => Arc::new(Fenced::new(client, term)),
            };
            let scheduler: Arc<dyn Scheduler> = Arc::new(DefaultScheduler);
            let settings = Settings {
                node_grace: GRACE_PERIOD,
                signs: tracker.clone(),
                placing: (scheduler.clone(), profiles.clone(), "simulated".into()),
                reported: api.reported().clone(),
                ..Settings::default()
            };
            let observed = |reconciler| -> Box<dyn Reconciler> {
                Box::new(ObservedReconciler { reconciler, sim: self.network.sim().clone() })
            };
            let reconcilers = steersman_application::controllers::all(&settings).into_iter().map(observed).collect();
            let host = ControllerHost::new(reconcilers, ReasonLog::default());
            let context = SchedulingContext::new(profiles, "simulated");
            let entropy = Arc::new(SeededRng::of(self.seed, 2 + term));
            let core = SchedulerCore::new(scheduler, context, Records::default(), clock.clone(), entropy);
            let controllers: Task = Box::pin(controllers::run(host, client.clone(), clock.clone()));
            let scheduler: Task = Box::pin(scheduler::run(core, client, clock.clone()));
            let housekeeping: Task = Box::pin(housekeeping::compact(store.clone(), clock, Retention::default(), term));
            vec![("controllers", controllers), ("scheduler", scheduler), ("housekeeping", housekeeping)]
        })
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
        self.member.members().await
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        self.member.append(data).await
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        self.member.entries(after, limit).await
    }
}

/// Observes heartbeats on any server.
struct HeartbeatForwarder {
    id: MemberId,
    member: Member,
    network: Arc<Network>,
}

/// Interval at which a server requests the heartbeats from the leader. Production servers use a
/// watch and learn of each immediately.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl HeartbeatForwarder {
    /// Receives node heartbeats from the leader while that is another server.
    async fn poll_heartbeats(
        self: Arc<Self>,
        heartbeats: Arc<HeartbeatStore>,
        tracker: Arc<HeartbeatTracker>,
        clock: Arc<dyn Clock>,
    ) {
        let mut listening = None;
        loop {
            let leadership = self.member.leadership();
            let received = match (leadership.is_self, leader(&leadership)) {
                (true, _) => Some(Vec::new()),
                (false, None) => None,
                (false, Some(leader)) => {
                    let leases = |server: Server| async move {
                        let scope = Scope::namespaced(Kind::Lease, LEASE_NAMESPACE);
                        let selection = Selection { scope, ..Selection::default() };
                        server.api.list(&selection).await.map(|page| page.items)
                    };
                    self.network.call(self.id, leader, leases).await.and_then(Result::ok)
                }
            };
            match received {
                None => drop(listening.take()),
                Some(leases) => {
                    listening.get_or_insert_with(|| tracker.listen(&*clock));
                    for stored in &leases {
                        heartbeats.apply_renewal(stored);
                        stored
                            .typed::<Lease>()
                            .into_iter()
                            .for_each(|lease| tracker.on_renewal(lease, clock.monotonic()));
                    }
                }
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the ID of the leader.
fn leader(leadership: &Leadership) -> Option<MemberId> {
    leadership.leader.as_ref()?.name.strip_prefix("server-")?.parse().ok()
}

#[async_trait]
impl LeaseObserver for HeartbeatForwarder {
    async fn on_renewal(&self, lease: &Arc<Stored>) -> Result<(), StoreError> {
        let leadership = self.member.leadership();
        if leadership.is_self {
            return Ok(());
        }
        let unavailable = || StoreError::Unavailable("cannot forward the heartbeat to the leader".into());
        let leader = leader(&leadership);
        let lease = lease.object.clone();
        let response = self.network.call(self.id, leader.ok_or_else(unavailable)?, move |server: Server| async move {
            let options = WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() };
            server.api.update(lease, Part::Main, &options).await
        });
        match response.await {
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) => Err(StoreError::Unavailable(error.to_string())),
            None => Err(unavailable()),
        }
    }
}

/// The leader's API, with the term in the author of every write.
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
/// scheduling decision.
struct UncheckedStore(Member);

#[async_trait]
impl Store for UncheckedStore {
    async fn commit(&self, mut txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        for txn in &mut txns {
            txn.preconditions.retain(|precondition| match precondition {
                Precondition::Revision(key, _) | Precondition::Absent(key) => key.kind != Kind::NodeLedger,
                Precondition::Term(_) | Precondition::Once(_) => true,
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
