//! Simulation configuration.

mod start;

use super::record::RecorderOptions;
use super::{Life, RuntimeFactory, RuntimeSeat, Stalled};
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
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{Change, Consensus, ContainerSpec, Runtime};
use steersman_driver::node_agent::{SimulatedConfig, SimulatedLife};
use steersman_driver::virtual_time::Order;

/// An error returned when a simulation fails to start.
#[derive(thiserror::Error)]
pub enum StartError {
    /// A setting requires a real machine.
    #[error("{0} is not available in virtual time: remove it, or start a live cluster")]
    NeedsMachine(&'static str),
    /// The settings conflict, a repository failed, or the API rejected the initial objects.
    #[error("{}", describe_bootstrap(.0))]
    Bootstrap(#[from] ApiError),
    /// The nodes did not become ready in time.
    #[error(transparent)]
    Timeout(#[from] Timeout),
    /// The simulation stalled before the nodes were ready.
    #[error(transparent)]
    Stalled(#[from] Stalled),
}

/// Prints the error message, because returning an error from `main` prints its `Debug` output.
impl std::fmt::Debug for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Returns the resources for a node with the given cores and GiB of memory, and a capacity of 110 pods.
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
    /// True if a pod whose images are all functions gets the `task` runtime instead of the default.
    pub(super) detects_functions: bool,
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
            detects_functions: true,
            exempts_host: false,
            history: HistoryLimits::default(),
            controllers: ControllerChoice::default(),
            repositories: None,
            needs_machine: None,
            adapters: NodeAdapters::default(),
            consensus: None,
        }
    }

    /// Sets the seed, which determines generated UIDs and names and the order of concurrent events. Defaults to 0.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the name of the simulation's single server. Defaults to `simulation`.
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.member = name.into();
        self
    }

    /// Sets how concurrent events are ordered. By default, the seed decides. [`Order::Arrival`] is the least sensitive
    /// to changes in the cluster's code, so it keeps golden traces stable.
    #[must_use]
    pub fn order(mut self, order: Order) -> Self {
        self.order = Some(order);
        self
    }

    /// Adds `count` nodes of the same size, named `node-1`, `node-2` and so on, in addition to any added with
    /// [`SimulationBuilder::node`].
    #[must_use]
    pub fn nodes(mut self, count: usize, size: Resources) -> Self {
        let new = (1..=count).map(|number| SimulatedNode::new(&format!("node-{number}"), size.clone()));
        self.nodes.get_or_insert_default().extend(new);
        self
    }

    /// Adds a node with the given name and size. If you add no nodes, you get three with 8 cores and 16 GiB each.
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

    /// Sets how often nodes renew their leases. A node is considered lost after five missed renewals. Defaults to 10
    /// seconds, as in Kubernetes.
    ///
    /// Heartbeats account for most of the work in a large cluster, so a longer interval speeds up runs that span days.
    #[must_use]
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.heartbeat = Some(interval);
        self
    }

    /// Sets how simulated containers behave: when their ports open, and whether and how they exit.
    ///
    /// By default, ports open immediately, and containers run until they are told to stop and then exit instantly. A
    /// pod's `steersman.io/simulated-run-for`, `-exit-code`, `-ready-after` and `-stop-after` annotations take
    /// precedence. Init containers with none of these settings exit immediately.
    #[must_use]
    pub fn life(mut self, life: impl Fn(&ContainerSpec) -> SimulatedLife + Send + Sync + 'static) -> Self {
        self.life = Arc::new(life);
        self
    }

    /// Sets how long simulated containers take to start. Defaults to one second.
    #[must_use]
    pub fn start_delay(mut self, delay: Duration) -> Self {
        self.start_delay = delay;
        self
    }

    /// Sets the maximum message latency between a node and the API. The seed determines each message's latency.
    /// Defaults to 0.
    #[must_use]
    pub fn jitter(mut self, max: Duration) -> Self {
        self.jitter = max;
        self
    }

    /// Also simulates pods that use these runtimes, such as `process` and `container`. This lets you run manifests
    /// regardless of the runtime they ask for.
    #[must_use]
    pub fn stand_in_for(mut self, handlers: &[&'static str]) -> Self {
        self.stands_in_for = handlers.to_vec();
        self
    }

    /// Calls `observer` with each revision and its commit time, in order, as the revision is committed.
    ///
    /// The observer runs while the store is locked, so it must be fast and must not call back into the cluster.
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

    /// Adds a runtime to every node, alongside the simulated runtime, which remains the default. The new runtime must
    /// only use the timers and spawner from its [`RuntimeSeat`].
    #[must_use]
    pub fn runtime(mut self, make: impl Fn(&RuntimeSeat) -> Arc<dyn Runtime> + Send + Sync + 'static) -> Self {
        self.factories.push(Arc::new(make));
        self
    }

    /// Enables the `task` runtime on every node and sets the functions that its pods can run. The functions must be
    /// async, and must only wait through their context.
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

    /// Sets the source of usage metrics. By default, a simulated pod's usage comes from its annotations and
    /// [`SimulationBuilder::life`].
    #[must_use]
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Configures how the cluster heals failing pods and pods on lost nodes.
    #[must_use]
    pub fn healing(mut self, healing: Healing) -> Self {
        self.healing = healing;
        self
    }

    /// Enables rebalancing, which moves pods to even out the load when nodes join or pods terminate.
    ///
    /// Rebalancing moves a few pods at a time, respects disruption budgets, and only moves pods that have other
    /// replicas. By default, pods stay where they are.
    #[must_use]
    pub fn rebalancing(mut self, rebalancing: Rebalancing) -> Self {
        self.rebalancing = Some(rebalancing);
        self
    }

    /// Creates the nodes through a provisioner, which keeps them running.
    ///
    /// If a node's agent exits or stops sending heartbeats, the node is restarted. After several failures, the cluster
    /// gives up on it (see [`Healing::recovery`]). By default, nodes join on their own, and a test that loses a node
    /// has to bring it back itself.
    #[must_use]
    pub fn provisioned(mut self) -> Self {
        self.provisioned = true;
        self
    }

    /// Sets the runtime for pods that don't specify a `runtimeClassName`. By default, a pod uses `task` if all of
    /// its images are registered functions, and `simulated` otherwise.
    #[must_use]
    pub fn default_runtime(mut self, handler: &str) -> Self {
        self.default_runtime = handler.into();
        self.detects_functions = false;
        self
    }

    /// Limits how much virtual time one run can take, so that a test can't wait forever for something that will never
    /// happen. Defaults to 30 days.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }
}
