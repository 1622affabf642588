//! The configuration of a simulation.

use super::cluster::{RNG_STREAM_API, RNG_STREAM_FUNCTIONS, RNG_STREAM_REPOSITORIES};
use super::nodes::{Nodes, SharedNodeConfig};
use super::record::{Recorder, RecorderOptions};
use super::{Life, Resources, RuntimeFactory, RuntimeSeat, SimulatedCluster, Simulation, Stalled};
use crate::cluster::repositories::{HostRepositories, OpenRepositories};
use crate::core::{Core, CorePorts};
use crate::error::describe_bootstrap;
use crate::functions::{self, FunctionEnvironment, Functions, Registry};
use crate::history::HistoryLimits;
use crate::mocks::{HostAdapters, Loans};
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::options::controllers::ControllerChoice;
use crate::{Autoscaling, Healing, Metrics, Scheduling, Timeout};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::scheduling::Rebalancing;
use steersman_domain::ports::{Change, Consensus, ContainerSpec, Runtime, Spawner, Store};
use steersman_domain::{Node, Str};
use steersman_driver::api::{ApiConfig, EvictionTimeouts, ServiceCidr};
use steersman_driver::node_agent::{SimulatedConfig, SimulatedLife};
use steersman_driver::supervision::Supervisor;
use steersman_driver::virtual_time::{Executor, Order, SeededRng};
use steersman_store::{HeartbeatStore, SingleMemberGroup};

/// Time that the nodes of a new cluster have to become ready, in virtual time. Allows for slow
/// network links.
const READY_TIMEOUT: Duration = Duration::from_secs(300);

/// Missed lease renewals until a node is lost: one more than fit into the lease duration, as in the
/// default settings.
const MAX_MISSED_HEARTBEATS: u32 = 5;

/// The reason why a simulation did not start.
#[derive(thiserror::Error)]
pub enum StartError {
    /// A setting needs the machine itself.
    #[error("{0} is not available in virtual time: leave it out, or start a live cluster")]
    NeedsMachine(&'static str),
    /// Settings contradict each other, a repository has failed, or the API rejected the initial objects.
    #[error("{}", describe_bootstrap(.0))]
    Bootstrap(#[from] ApiError),
    /// The nodes did not become ready in time.
    #[error(transparent)]
    Timeout(#[from] Timeout),
    /// The simulation stalled before the nodes were ready.
    #[error(transparent)]
    Stalled(#[from] Stalled),
}

/// Shows the message, since a `main` that returns an error prints its `Debug`.
impl std::fmt::Debug for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Returns the resources of a node with this many cores and GiB of memory, and room for 110 pods.
pub fn size(cores: u16, memory_gib: u16) -> Resources {
    Resources {
        cpu_milli: i64::from(cores) * 1000,
        memory_bytes: i64::from(memory_gib) << 30,
        pods: 110,
        ..Resources::default()
    }
}

/// Configures and starts a [`Simulation`].
#[derive(Clone)]
pub struct SimulationBuilder {
    seed: u64,
    member: Str,
    order: Option<Order>,
    nodes: Option<Vec<SimulatedNode>>,
    life: Life,
    start_delay: Duration,
    jitter: Duration,
    heartbeat: Option<Duration>,
    stands_in_for: Vec<&'static str>,
    recording: RecorderOptions,
    factories: Vec<RuntimeFactory>,
    limit: Option<Duration>,
    scheduling: Scheduling,
    autoscaling: Autoscaling,
    metrics: Metrics,
    healing: Healing,
    rebalancing: Option<Rebalancing>,
    provisioned: bool,
    functions: Option<Registry>,
    default_runtime: Str,
    pub(super) exempts_host: bool,
    pub(super) history: HistoryLimits,
    pub(super) controllers: ControllerChoice,
    pub(super) repositories: Option<HostRepositories>,
    /// A setting that cannot be simulated.
    pub(super) needs_machine: Option<&'static str>,
    /// Runtimes and health monitors of the host program.
    pub(super) adapters: NodeAdapters,
    /// The consensus of the host program.
    pub(super) consensus: Option<Arc<dyn Consensus>>,
}

impl std::fmt::Debug for SimulationBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulationBuilder")
            .field("seed", &self.seed)
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}

impl SimulationBuilder {
    pub(super) fn new() -> Self {
        SimulationBuilder {
            seed: 0,
            member: "simulation".into(),
            order: None,
            nodes: None,
            life: SimulatedConfig::default().script,
            start_delay: Duration::from_secs(1),
            jitter: Duration::ZERO,
            heartbeat: None,
            stands_in_for: Vec::new(),
            recording: RecorderOptions { trace: true, observer: None },
            factories: Vec::new(),
            limit: None,
            scheduling: Scheduling::default(),
            autoscaling: Autoscaling::default(),
            metrics: Metrics::default(),
            healing: Healing::default(),
            rebalancing: None,
            provisioned: false,
            functions: None,
            default_runtime: "simulated".into(),
            exempts_host: false,
            history: HistoryLimits::default(),
            controllers: ControllerChoice::default(),
            repositories: None,
            needs_machine: None,
            adapters: NodeAdapters::default(),
            consensus: None,
        }
    }

    /// Sets the seed, which determines the run: generated UIDs and names, and the order of
    /// concurrent events. By default 0.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the name of the only server. By default `simulation`.
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.member = name.into();
        self
    }

    /// Sets the order of concurrent events. By default the seed determines it. [`Order::Arrival`]
    /// changes least when the code of the cluster changes, which keeps golden traces stable.
    #[must_use]
    pub fn order(mut self, order: Order) -> Self {
        self.order = Some(order);
        self
    }

    /// Adds `count` nodes of one size, named `node-1`, `node-2` and so on, beside those of
    /// [`SimulationBuilder::node`].
    #[must_use]
    pub fn nodes(mut self, count: usize, size: Resources) -> Self {
        let new = (1..=count).map(|number| SimulatedNode::new(&format!("node-{number}"), size.clone()));
        self.nodes.get_or_insert_default().extend(new);
        self
    }

    /// Adds a node with this name and size. Without any nodes, the simulation has three with 8
    /// cores and 16 GiB each.
    #[must_use]
    pub fn node(self, name: &str, size: Resources) -> Self {
        self.machine(SimulatedNode::new(name, size))
    }

    /// Adds a node with labels and taints.
    #[must_use]
    pub fn machine(mut self, node: SimulatedNode) -> Self {
        self.nodes.get_or_insert_default().push(node);
        self
    }

    /// Sets the interval between lease renewals of the nodes. A node is lost after five missed
    /// renewals. By default 10 seconds, as in Kubernetes.
    ///
    /// Heartbeats are most of the work of a large cluster: a longer interval speeds up runs over
    /// days.
    #[must_use]
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.heartbeat = Some(interval);
        self
    }

    /// Sets how simulated containers behave: when their ports open, and whether and how they end.
    ///
    /// By default ports open at once, and containers run until they are stopped, which takes no
    /// time. The annotations `steersman.io/simulated-run-for`, `-exit-code`, `-ready-after` and
    /// `-stop-after` of a pod take precedence. Init containers without any such setting end at
    /// once.
    #[must_use]
    pub fn life(mut self, life: impl Fn(&ContainerSpec) -> SimulatedLife + Send + Sync + 'static) -> Self {
        self.life = Arc::new(life);
        self
    }

    /// Sets the start time of simulated containers. By default one second.
    #[must_use]
    pub fn start_delay(mut self, delay: Duration) -> Self {
        self.start_delay = delay;
        self
    }

    /// Sets the maximum latency of a message between a node and the API. The seed determines each
    /// value. By default 0.
    #[must_use]
    pub fn jitter(mut self, max: Duration) -> Self {
        self.jitter = max;
        self
    }

    /// Simulates the pods of these runtimes, too, such as `process` and `container`. Manifests then
    /// run whatever their runtime.
    #[must_use]
    pub fn stand_in_for(mut self, handlers: &[&'static str]) -> Self {
        self.stands_in_for = handlers.to_vec();
        self
    }

    /// Calls `observer` for every revision as it is committed, in order, with the time of the
    /// commit.
    ///
    /// It runs while the store is locked: it must be fast, and must not call the cluster.
    #[must_use]
    pub fn observe(mut self, observer: impl Fn(Duration, &Change) + Send + Sync + 'static) -> Self {
        self.recording.observer = Some(Arc::new(observer));
        self
    }

    /// Discards old revisions as a live store does, so that long runs of large clusters need memory
    /// only for the current objects. The [`Trace`](super::Trace) stays empty.
    #[must_use]
    pub fn untraced(mut self) -> Self {
        self.recording.trace = false;
        self
    }

    /// Adds a runtime to every node, beside the simulated one, which stays the default. It must use
    /// only the timers and the spawner of its [`RuntimeSeat`].
    #[must_use]
    pub fn runtime(mut self, make: impl Fn(&RuntimeSeat) -> Arc<dyn Runtime> + Send + Sync + 'static) -> Self {
        self.factories.push(Arc::new(make));
        self
    }

    /// Sets the functions that pods of the runtime `task` can run, and enables that runtime on
    /// every node. The functions must be async, and wait only through their context.
    #[must_use]
    pub fn functions(mut self, functions: Registry) -> Self {
        self.functions = Some(functions);
        self
    }

    /// Sets the scheduler; see [`Scheduling`].
    #[must_use]
    pub fn scheduling(mut self, scheduling: Scheduling) -> Self {
        self.scheduling = scheduling;
        self
    }

    /// Sets the autoscaling algorithm and its sync period.
    #[must_use]
    pub fn autoscaling(mut self, autoscaling: Autoscaling) -> Self {
        self.autoscaling = autoscaling;
        self
    }

    /// Sets the source of usage metrics. By default simulated pods use what their annotations and
    /// [`SimulationBuilder::life`] say.
    #[must_use]
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Sets how failing pods and the pods of lost nodes are healed.
    #[must_use]
    pub fn healing(mut self, healing: Healing) -> Self {
        self.healing = healing;
        self
    }

    /// Moves pods to even out the load when nodes join or pods end.
    ///
    /// It moves a few at a time, within disruption budgets, and only pods that have other replicas.
    /// By default pods stay where they are.
    #[must_use]
    pub fn rebalancing(mut self, rebalancing: Rebalancing) -> Self {
        self.rebalancing = Some(rebalancing);
        self
    }

    /// Creates the nodes through a provisioner, which keeps them running.
    ///
    /// A node whose agent exits or stops sending heartbeats is restarted, and given up after
    /// several failures ([`Healing::recovery`]). By default nodes join by themselves, and a test
    /// that loses one must bring it back.
    #[must_use]
    pub fn provisioned(mut self) -> Self {
        self.provisioned = true;
        self
    }

    /// Sets the runtime of pods without `runtimeClassName`. By default `simulated`.
    #[must_use]
    pub fn default_runtime(mut self, handler: &str) -> Self {
        self.default_runtime = handler.into();
        self
    }

    /// Limits the virtual time of one run, so that a test which waits for something impossible
    /// ends. By default 30 days.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Starts the cluster, and runs it until all nodes are ready. It takes only the time of the
    /// computation.
    ///
    /// # Errors
    /// When the nodes do not become ready, because of a setting of the builder, or when a setting
    /// needs the machine.
    pub fn start(mut self) -> Result<Simulation, StartError> {
        let loans = Loans::of(HostAdapters {
            scheduling: &mut self.scheduling,
            autoscaling: &mut self.autoscaling,
            healing: &mut self.healing,
            metrics: &mut self.metrics,
            nodes: &mut self.adapters,
            repositories: self.repositories.as_mut(),
            consensus: self.consensus.as_mut(),
            provisioner: None,
        });
        match self.start_cluster() {
            Ok(mut simulation) => {
                simulation._loans = loans;
                Ok(simulation)
            }
            Err(error) => {
                loans.end_quietly();
                Err(error)
            }
        }
    }

    fn start_cluster(self) -> Result<Simulation, StartError> {
        self.controllers.check()?;
        if let Some(setting) = self.needs_machine {
            return Err(StartError::NeedsMachine(setting));
        }
        let mut executor = Executor::new(self.order.unwrap_or(Order::Seeded(self.seed)));
        if let Some(limit) = self.limit {
            executor.set_limit(limit);
        }
        let nodes = self
            .nodes
            .clone()
            .unwrap_or_else(|| SimulationBuilder::new().nodes(3, size(8, 16)).nodes.unwrap_or_default());
        let provisioned = self.provisioned;
        let recorder = Arc::new(Recorder::new(executor.clock().clone(), self.recording.clone()));
        let repositories = self.open_repositories(&mut executor, &recorder)?;
        let cluster = self.cluster(&executor, recorder, repositories.as_ref());
        let mut simulation = Simulation { executor, cluster, _repositories: repositories, _loans: Loans::default() };
        simulation.run(async |cluster| {
            cluster.api().bootstrap().await?;
            cluster.api().ensure_storage_class().await?;
            cluster.start_loops();
            let names: Vec<Str> = nodes.iter().map(|node| node.name().into()).collect();
            let add = if provisioned { SimulatedCluster::offer_machine } else { SimulatedCluster::add_machine };
            nodes.into_iter().for_each(|node| add(cluster, node));
            if provisioned {
                cluster.start_provisioning(&names).await?;
            }
            let count = cluster.nodes().len();
            let ready =
                |snapshot: &super::Snapshot| snapshot.all::<Node>().filter(|node| node.is_ready()).count() == count;
            cluster.until("all nodes are ready", READY_TIMEOUT, ready).await?;
            Ok::<(), StartError>(())
        })??;
        Ok(simulation)
    }

    fn open_repositories(
        &self,
        executor: &mut Executor,
        recorder: &Arc<Recorder>,
    ) -> Result<Option<OpenRepositories>, StartError> {
        let Some(repositories) = &self.repositories else { return Ok(None) };
        let clock = Arc::new(executor.clock().clone());
        let entropy = SeededRng::of(self.seed, RNG_STREAM_REPOSITORIES);
        match executor.run(repositories.open(recorder.clone(), clock, &entropy))? {
            Ok(open) => Ok(Some(open)),
            Err(ApiError::Unavailable(problem)) => {
                let hint = "In virtual time, a repository cannot wait for a database or for tokio";
                Err(ApiError::Unavailable(format!("{problem}. {hint}")).into())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn cluster(
        mut self,
        executor: &Executor,
        recorder: Arc<Recorder>,
        repositories: Option<&OpenRepositories>,
    ) -> SimulatedCluster {
        let clock = executor.clock().clone();
        let spawner = executor.spawner();
        let store: Arc<dyn Store> = match repositories {
            Some(open) => open.store.clone(),
            None => recorder.clone(),
        };
        // With the seed of an earlier run, new pods would get the UIDs of those that it has left in the repositories.
        let api_seed = self.seed.wrapping_add(repositories.map_or(0, |open| open.revision) << 40);
        let is_gated = self.consensus.is_some();
        let ports = CorePorts {
            store: Arc::new(HeartbeatStore::new(store)),
            clock: Arc::new(clock.clone()),
            entropy: Arc::new(SeededRng::of(api_seed, RNG_STREAM_API)),
            consensus: self
                .consensus
                .unwrap_or_else(|| Arc::new(SingleMemberGroup::new(&self.member, Arc::new(clock.clone())))),
            authority: None,
            has_network: false,
            supervisor: Supervisor::new(Arc::new(clock.clone())),
            repositories: repositories.map(|open| open.store.clone()),
        };
        let service_cidr =
            ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12).expect("the default range of Kubernetes is valid");
        let grace = self.heartbeat.map_or(self.healing.grace, |interval| interval * MAX_MISSED_HEARTBEATS);
        let timeouts = EvictionTimeouts { nodes: grace, ..self.healing.eviction_timeouts() };
        let config = ApiConfig { default_runtime: self.default_runtime.clone(), service_cidr, patience: timeouts };
        let toleration = self.healing.not_ready_toleration();
        let mut core = Core::new(ports, config, self.scheduling, None, |api| api.not_ready_toleration(toleration));
        core.counts_servers = !is_gated;
        core.exempts_host = self.exempts_host;
        core.history = self.history;
        core.controller_choice = self.controllers;
        core.settings.node_grace = grace;
        core.settings.healer = self.healing.healer.clone();
        core.settings.recovery = self.healing.recovery;
        core.settings.autoscaler = self.autoscaling.scaler.clone();
        core.settings.autoscaler_sync = self.autoscaling.sync;
        core.settings.rebalancing = self.rebalancing;
        // The trace has the full history. The store keeps only what watches need.
        core.retention.time = Duration::from_secs(300);
        let functions = self.functions.take().map(|registry| {
            let entropy = Arc::new(SeededRng::of(self.seed, RNG_STREAM_FUNCTIONS));
            let spawner: Arc<dyn Spawner> = Arc::new(spawner.clone());
            Functions::new(registry, core.host_client(), core.clock.clone(), entropy, spawner)
        });
        if let Some(functions) = functions.clone() {
            self.factories.push(Arc::new(move |env: &RuntimeSeat| functions.runtime(function_environment(env))));
        }
        let shared = SharedNodeConfig {
            api: core.client(),
            logs: core.logs.clone(),
            clock: clock.clone(),
            spawner: spawner.clone(),
            seed: self.seed,
            life: self.life,
            start_delay: self.start_delay,
            jitter: self.jitter,
            factories: self.factories,
            heartbeat: self.heartbeat,
            window: self.autoscaling.window,
            metrics: self.metrics.source(),
            stands_in_for: self.stands_in_for,
            adapters: self.adapters,
        };
        let handle = core.handle(self.member, functions.as_ref().map(|functions| functions.board.clone()));
        SimulatedCluster::new(handle, core, recorder, functions, Nodes::new(shared), is_gated)
    }
}

/// Functions have their own address range, the same on every node. Nothing listens there.
fn function_environment(env: &RuntimeSeat) -> FunctionEnvironment {
    FunctionEnvironment {
        clock: env.clock.clone(),
        entropy: env.entropy.clone(),
        spawner: env.spawner.clone(),
        addresses: functions::ADDRESSES,
        scratch: None,
        live: false,
    }
}
