//! The configuration of a simulation.

mod start;

use super::record::RecorderOptions;
use super::{Life, Resources, RuntimeFactory, RuntimeSeat, Stalled};
use crate::error::describe_bootstrap;
use crate::functions::Registry;
use crate::history::HistoryLimits;
use crate::host_repositories::HostRepositories;
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::options::controllers::ControllerChoice;
use crate::{Autoscaling, Healing, Metrics, Scheduling, Timeout};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::scheduling::Rebalancing;
use steersman_domain::Str;
use steersman_domain::ports::{Change, Consensus, ContainerSpec, Runtime};
use steersman_driver::node_agent::{SimulatedConfig, SimulatedLife};
use steersman_driver::virtual_time::Order;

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

/// Configures and starts a [`Simulation`](super::Simulation).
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
}
