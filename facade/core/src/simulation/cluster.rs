//! A test's view of the simulated cluster: a client and a clock for the code under test, snapshots, and fault
//! injection.

use super::nodes::{FaultError, Nodes, SharedNodeConfig};
use super::provisioner::SimulatedProvisioner;
use super::record::Recorder;
use super::trace::{Names, Trace};
use crate::core::Core;
use crate::functions::{Functions, Registry};
use crate::nodes::declared::SimulatedNode;
use crate::{Handle, Timeout};
use parking_lot::{Mutex, MutexGuard};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::snapshot::Snapshot;
use steersman_domain::Str;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{Clock, Consensus, Entropy, NodeProvisioner, SandboxRecord, Store};
use steersman_driver::api::Api;
use steersman_driver::node_agent::SimulatedDirectories;
use steersman_driver::provisioning::{NoInvitations, Provisioning};
use steersman_driver::spawner::{SpawnHandle, Spawner, Task};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner, VirtualClock};

/// The tasks of the leader. Dropping a handle kills one.
#[derive(Default)]
struct Loops {
    controllers: Option<SpawnHandle>,
    volume_jobs: Option<SpawnHandle>,
    scheduler: Option<SpawnHandle>,
    _housekeeping: Option<SpawnHandle>,
    _history: Option<SpawnHandle>,
    _job_upkeep: Option<SpawnHandle>,
    _routes: Option<SpawnHandle>,
    _repairs: Option<SpawnHandle>,
    _provisioning: Vec<SpawnHandle>,
    /// Number of schedulers started so far. Each has its own random number generator.
    schedulers: u64,
}

struct Inner {
    handle: Handle,
    core: Arc<Core>,
    /// True if the consensus of the host program decides when the loops of the leader run. Otherwise they always do.
    is_gated: bool,
    functions: Option<Functions>,
    recorder: Arc<Recorder>,
    nodes: Arc<Nodes>,
    loops: Mutex<Loops>,
    clock: VirtualClock,
    spawner: TaskSpawner,
    seed: u64,
}

/// Number of trace lines in the error of a failed wait.
const MAX_TRACE_LINES: usize = 20;

/// A simulated cluster with fault injection. It dereferences to [`Handle`], so you can work with objects directly.
///
/// Clones are cheap and refer to the same cluster. The cluster only makes progress while its
/// [`Simulation`](super::Simulation) is running, so await its futures inside
/// [`Simulation::run`](super::Simulation::run) or in tasks spawned from there.
///
/// ```
/// use std::time::Duration;
/// use steersman::{domain::Node, simulation::Simulation};
///
/// Simulation::builder().start()?.run(async |cluster| {
///     cluster.sleep(Duration::from_secs(10)).await;
///     cluster.lose_node("node-1")?;
///     cluster.sleep(Duration::from_secs(90)).await;
///     assert!(!cluster.get::<Node>("", "node-1").await?.is_ready());
///     Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
/// })??;
/// # Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
/// ```
#[derive(Clone)]
pub struct SimulatedCluster(Arc<Inner>);

impl std::ops::Deref for SimulatedCluster {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.0.handle
    }
}

impl std::fmt::Debug for SimulatedCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut debug = f.debug_struct("SimulatedCluster");
        debug.field("now", &self.now()).field("nodes", &self.nodes()).finish_non_exhaustive()
    }
}

/// Streams of the random number generator, one per component. Those of nodes count up from 2¹⁶.
pub(super) const RNG_STREAM_API: u64 = 1;
pub(super) const RNG_STREAM_FUNCTIONS: u64 = 2;
pub(super) const RNG_STREAM_REPOSITORIES: u64 = 3;
const RNG_STREAM_SCHEDULERS: u64 = 256;
/// The upper half of the stream number; the lower half is the caller's number.
const RNG_STREAM_TESTS: u64 = 1;

impl SimulatedCluster {
    pub(super) fn new(
        handle: Handle,
        core: Core,
        recorder: Arc<Recorder>,
        functions: Option<Functions>,
        nodes: Nodes,
        is_gated: bool,
    ) -> Self {
        let SharedNodeConfig { clock, spawner, seed, .. } = nodes.shared();
        let clock = clock.clone();
        let spawner = spawner.clone();
        let seed = *seed;
        SimulatedCluster(Arc::new(Inner {
            handle,
            core: Arc::new(core),
            is_gated,
            functions,
            recorder,
            nodes: Arc::new(nodes),
            loops: Mutex::default(),
            clock,
            spawner,
            seed,
        }))
    }

    fn loops(&self) -> MutexGuard<'_, Loops> {
        self.0.loops.lock()
    }

    /// Starts a loop of the leader. `start` gets the term that fences its writes, if there is one.
    fn spawn_loop(
        &self,
        name: &'static str,
        start: impl Fn(&Core, Option<u64>) -> Task + Send + Sync + 'static,
    ) -> SpawnHandle {
        let core = self.0.core.clone();
        if !self.0.is_gated {
            return self.0.spawner.spawn(name, start(&core, None));
        }
        let gate = core.gate(self.spawner());
        let leading = gate.run(Box::new(move |term| vec![(name, start(&core, Some(term)))]));
        self.0.spawner.spawn("leader", Box::pin(leading))
    }

    pub(super) fn start_loops(&self) {
        self.start_controllers();
        self.start_scheduler();
        let housekeeping = self.spawn_loop("housekeeping", |core, term| core.housekeeping(term.unwrap_or(0)));
        self.loops()._housekeeping = Some(housekeeping);
        let job_upkeep = self.spawn_loop("job-queues", Core::job_upkeep);
        self.loops()._job_upkeep = Some(job_upkeep);
        self.loops()._history = Some(self.0.spawner.spawn("history", self.0.core.limit_history()));
        let routes = self.0.functions.as_ref().map(|functions| self.0.spawner.spawn("routes", functions.route()));
        self.loops()._routes = routes;
        self.loops()._repairs =
            self.0.core.repair_repositories().map(|task| self.0.spawner.spawn("repositories", task));
    }

    /// Cuts the references from the API to the agents, which refer to it in turn.
    pub(super) fn disconnect_agents(&self) {
        self.0.core.logs.clear();
    }

    /// Returns the handle for working with objects. It is cheap to clone and pass around.
    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    /// Returns the use cases that implement the API.
    pub fn api(&self) -> &Arc<Api> {
        &self.0.core.api
    }

    /// Returns the webhooks that a live cluster would have called so far. A simulation skips webhooks when it admits
    /// and converts objects.
    pub fn skipped_webhooks(&self) -> Vec<String> {
        self.0.core.server.skipped_webhooks()
    }

    /// Returns a spawner for tasks that live as long as the cluster.
    pub fn spawner(&self) -> Arc<dyn Spawner> {
        Arc::new(self.0.spawner.clone())
    }

    /// Returns an independent random number generator derived from the seed and `purpose`. The same inputs always
    /// produce the same sequence.
    pub fn entropy(&self, purpose: u32) -> Arc<dyn Entropy> {
        Arc::new(SeededRng::of(self.0.seed, RNG_STREAM_TESTS << 32 | u64::from(purpose)))
    }

    /// Returns the simulation's seed.
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Returns the store that backs the API.
    pub fn store(&self) -> Arc<dyn Store> {
        self.0.core.store.clone()
    }

    /// Spawns a task alongside the cluster, such as an operator or a load generator. Dropping the handle cancels the
    /// task. If the task panics, the run ends.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> SpawnHandle {
        self.0.spawner.spawn(name, Box::pin(task))
    }

    /// Returns the registry of functions available to pods that use the `task` runtime. It is empty if the simulation
    /// has no functions.
    pub fn functions(&self) -> Registry {
        self.0.functions.as_ref().map(|functions| functions.registry.clone()).unwrap_or_default()
    }

    /// Returns the leader election: either a single-member group or the host program's consensus implementation.
    pub fn consensus(&self) -> &Arc<dyn Consensus> {
        &self.0.core.consensus
    }

    /// Returns the time elapsed since the cluster started.
    pub fn now(&self) -> Duration {
        self.0.clock.monotonic()
    }

    /// Waits in virtual time.
    pub async fn sleep(&self, duration: Duration) {
        self.0.clock.sleep(duration).await;
    }

    /// Returns a snapshot of all objects except heartbeats, in constant time.
    pub fn snapshot(&self) -> Snapshot {
        self.0.recorder.snapshot()
    }

    /// Returns the history so far.
    pub fn trace(&self) -> Trace {
        self.0.recorder.trace()
    }

    /// Waits until a condition holds, and returns the snapshot that satisfied it.
    ///
    /// The condition is checked after every commit. `timeout` is in virtual time, and `description` identifies the
    /// condition in the error.
    ///
    /// # Errors
    /// Returns [`Timeout`] if time runs out, with the cluster's last state and most recent changes.
    pub async fn until(
        &self,
        description: &str,
        timeout: Duration,
        condition: impl Fn(&Snapshot) -> bool,
    ) -> Result<Snapshot, Timeout> {
        let deadline = self.now().saturating_add(timeout);
        loop {
            // Subscribed before the check, so that no commit in between is missed.
            let committed = self.0.recorder.committed.notified();
            let snapshot = self.snapshot();
            if condition(&snapshot) {
                return Ok(snapshot);
            }
            let now = self.now();
            if now >= deadline {
                return Err(self.timeout_error(description, timeout));
            }
            tokio::select! {
                biased;
                () = committed => {}
                () = self.0.clock.sleep(deadline - now) => {}
            }
        }
    }

    fn timeout_error(&self, description: &str, timeout: Duration) -> Timeout {
        let lines = self.trace().lines(Names::Real);
        let last = lines[lines.len().saturating_sub(MAX_TRACE_LINES)..].join("\n");
        Timeout::new(description, timeout, &self.snapshot(), &format!("last changes:\n{last}"))
    }

    /// Waits until nothing but heartbeats has been written for `quiet`. Fails after `timeout`.
    ///
    /// # Errors
    /// Returns [`Timeout`] if the cluster keeps writing.
    pub async fn wait_until_idle(&self, quiet: Duration, timeout: Duration) -> Result<(), Timeout> {
        let deadline = self.now().saturating_add(timeout);
        loop {
            let before = self.0.recorder.len();
            self.sleep(quiet).await;
            if self.0.recorder.len() == before {
                return Ok(());
            }
            if self.now() >= deadline {
                return Err(self.timeout_error("the cluster is idle", timeout));
            }
        }
    }

    /// Returns the names of all machines in order, including those that are powered off.
    pub fn nodes(&self) -> Vec<String> {
        self.0.nodes.names()
    }

    /// Adds a machine that runs an agent. Does nothing if the name is already taken.
    pub fn add_node(&self, name: &str, size: Resources) {
        self.add_machine(SimulatedNode::new(name, size));
    }

    /// Adds a machine with labels and taints. Does nothing if the name is already taken.
    pub fn add_machine(&self, node: SimulatedNode) {
        self.0.nodes.add(node);
    }

    /// Adds a machine that becomes a node when the [`provisioner`](SimulatedCluster::provisioner)
    /// starts it.
    pub fn offer_machine(&self, node: SimulatedNode) {
        self.0.nodes.add_idle(node);
    }

    /// Returns a provisioner that turns this cluster's machines into nodes and reports when they change.
    pub fn provisioner(&self) -> Arc<dyn NodeProvisioner> {
        Arc::new(SimulatedProvisioner(self.0.nodes.clone()))
    }

    /// Starts provisioning these nodes.
    pub(super) async fn start_provisioning(&self, names: &[Str]) -> Result<(), ApiError> {
        let provisioning = Provisioning {
            provisioner: self.provisioner(),
            invitations: Arc::new(NoInvitations),
            client: self.0.core.client(),
            clock: self.0.core.clock.clone(),
            spawner: self.spawner(),
        };
        let tasks = provisioning.start(names).await.map_err(ApiError::Unavailable)?;
        self.loops()._provisioning = tasks;
        Ok(())
    }

    /// Makes the provisioner's next `times` attempts to start a node fail.
    ///
    /// # Errors
    /// Fails if the machine does not exist.
    pub fn fail_starts(&self, node: &str, times: u32) -> Result<(), FaultError> {
        self.0.nodes.fail_starts(node, times)
    }

    /// Cuts the power to a machine, killing its agent and all its pods. Its volumes are still there when it comes back.
    ///
    /// # Errors
    /// Fails if the machine does not exist, as do the other fault injection methods.
    pub fn lose_node(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.power_off(node)
    }

    /// Brings a machine back: restores its network link and starts its agent.
    pub fn return_node(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.set_link(node, true)?;
        self.0.nodes.start_agent(node)
    }

    /// Cuts the network link between a machine and the API. Its agent and its pods keep running.
    pub fn cut_node(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.set_link(node, false)
    }

    /// Restores the network link between a machine and the API.
    pub fn join_node(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.set_link(node, true)
    }

    /// Delays every message between an agent and the API, in both directions. Pass zero to remove the delay.
    pub fn slow_agent(&self, node: &str, delay: Duration) -> Result<(), FaultError> {
        self.0.nodes.set_latency(node, delay)
    }

    /// Kills a machine's agent. Its pods keep running unsupervised.
    pub fn kill_agent(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.kill_agent(node)
    }

    /// Shuts down a machine gracefully, as [`Cluster::shutdown`](crate::Cluster::shutdown) does for a host. Use
    /// [`return_node`](Self::return_node) to start it again.
    pub async fn shutdown_node(&self, node: &str, deadline: Duration) -> Result<(), FaultError> {
        self.0.nodes.shutdown(node, deadline).await
    }

    /// Stops all agents, after their pods have ended within their grace periods.
    pub(crate) async fn stop_agents(&self) {
        self.0.nodes.stop_agents().await;
    }

    /// Starts a machine's agent if it isn't already running. The agent adopts the existing pods.
    pub fn start_agent(&self, node: &str) -> Result<(), FaultError> {
        self.0.nodes.start_agent(node)
    }

    /// Restarts a machine's agent with different resources.
    pub fn resize_node(&self, node: &str, size: Resources) -> Result<(), FaultError> {
        self.0.nodes.resize(node, size)
    }

    /// Returns the pod sandboxes in a machine's simulated runtime, whether or not the API knows about them.
    pub async fn sandboxes(&self, node: &str) -> Result<Vec<SandboxRecord>, FaultError> {
        self.0.nodes.sandboxes(node).await
    }

    /// Makes all of a pod's running simulated containers exit with the given code.
    ///
    /// # Errors
    /// Fails if the pod has no running containers.
    pub async fn crash_pod(&self, namespace: &str, name: &str, exit_code: i32) -> Result<(), FaultError> {
        self.0.nodes.crash(namespace, name, exit_code).await
    }

    /// Returns a machine's disk, where the content of each volume and standby is modelled as a string.
    #[doc(hidden)]
    pub fn directories(&self, node: &str) -> Result<Arc<SimulatedDirectories>, FaultError> {
        self.0.nodes.directories(node)
    }

    /// Kills the scheduler, even in the middle of an operation.
    pub fn kill_scheduler(&self) {
        self.loops().scheduler = None;
    }

    /// Starts a scheduler with an empty cache, replacing any that is already running.
    pub fn start_scheduler(&self) {
        let mut loops = self.loops();
        loops.scheduler = None;
        loops.schedulers += 1;
        let entropy = Arc::new(SeededRng::of(self.0.seed, RNG_STREAM_SCHEDULERS + loops.schedulers));
        loops.scheduler = Some(self.spawn_loop("scheduler", move |core, term| core.scheduler(term, entropy.clone())));
    }

    /// Returns how many reconciliations the built-in controllers have run so far.
    #[doc(hidden)]
    pub fn reconciliations(&self) -> u64 {
        self.0.core.controller_meter.reconciliations()
    }

    /// Kills the controllers, even in the middle of an operation.
    pub fn kill_controllers(&self) {
        let mut loops = self.loops();
        loops.controllers = None;
        loops.volume_jobs = None;
    }

    /// Starts the controllers with empty caches, replacing any that are already running.
    pub fn start_controllers(&self) {
        let mut loops = self.loops();
        loops.controllers = None;
        loops.volume_jobs = None;
        loops.controllers = Some(self.spawn_loop("controllers", Core::controllers));
        let spawner = self.spawner();
        loops.volume_jobs =
            Some(self.spawn_loop("volume-jobs", move |core, term| core.volume_jobs(term, spawner.clone())));
    }
}
