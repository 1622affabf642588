//! The machines of a simulated cluster, each with an agent, runtimes and a network link to the API,
//! and the faults that can be injected.

use super::link::NetworkLink;
use super::linked_agent::LinkedAgent;
use super::linked_jobs::LinkedJobs;
use crate::functions::{self, DrainSender, FunctionEnvironment, Functions};
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Client;
use steersman_application::pod_certificates::SimulatedCryptography;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{
    Clock, ContainerSpec, Entropy, Fleet, MetricsSource, ProvisionError, ProvisionedNode, Runtime, RuntimeError,
    SandboxRecord,
};
use steersman_domain::{NodeAddress, Str};
use steersman_driver::api::logs::{LogRegistry, LogSource};
use steersman_driver::jobs::JobHost;
use steersman_driver::node_agent::{
    Agent, AgentConfig, AgentPorts, HostFunctions, NoTraffic, SimulatedConfig, SimulatedDirectories, SimulatedLife,
    SimulatedRuntime, Stop,
};
use steersman_driver::spawner::{SpawnHandle, Spawner};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner, VirtualClock};
use tokio::sync::watch;

/// Returns the behaviour of a simulated container.
pub type Life = Arc<dyn Fn(&ContainerSpec) -> SimulatedLife + Send + Sync>;

/// Creates a runtime for a node, in addition to the simulated one.
pub type RuntimeFactory = Arc<dyn Fn(&RuntimeSeat) -> Arc<dyn Runtime> + Send + Sync>;

/// The environment that a simulation provides to a runtime.
#[derive(Clone)]
pub struct RuntimeSeat {
    /// Name of the node.
    pub node: String,
    /// The virtual clock.
    pub clock: Arc<dyn Clock>,
    /// Spawner of the virtual executor.
    pub spawner: Arc<dyn Spawner>,
    /// A separate random number generator, derived from the seed.
    pub entropy: Arc<dyn Entropy>,
}

impl RuntimeSeat {
    /// Functions have their own address range, which is the same on every node. Nothing listens there.
    pub(super) fn function_environment(&self) -> FunctionEnvironment {
        FunctionEnvironment {
            clock: self.clock.clone(),
            entropy: self.entropy.clone(),
            spawner: self.spawner.clone(),
            addresses: functions::ADDRESSES,
            scratch: None,
            live: false,
        }
    }
}

impl std::fmt::Debug for RuntimeSeat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RuntimeSeat").field("node", &self.node).finish_non_exhaustive()
    }
}

/// An error returned when a fault cannot be injected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FaultError {
    /// There is no such node.
    #[error("there is no node {name:?}; known nodes: {}", .known.join(", "))]
    NoNode {
        /// The requested name.
        name: String,
        /// The existing nodes.
        known: Vec<String>,
    },
    /// No container of the pod is running.
    #[error("pod {namespace}/{name} is not running on any node: it does not exist, has not started, or has terminated")]
    NotRunning {
        /// Namespace of the pod.
        namespace: String,
        /// Name of the pod.
        name: String,
    },
    /// A node's runtime returned an error.
    #[error("cannot read node {0}: {1}")]
    Runtime(String, RuntimeError),
}

/// Settings that all nodes share.
pub(super) struct SharedNodeConfig {
    pub(super) api: Arc<dyn Client>,
    pub(super) logs: Arc<LogRegistry>,
    pub(super) clock: VirtualClock,
    pub(super) spawner: TaskSpawner,
    pub(super) seed: u64,
    pub(super) life: Life,
    pub(super) start_delay: Duration,
    pub(super) jitter: Duration,
    pub(super) factories: Vec<RuntimeFactory>,
    pub(super) heartbeat: Option<Duration>,
    /// Window over which usage is averaged. A custom heartbeat interval takes precedence.
    pub(super) window: Duration,
    /// Source of usage metrics. `None`: each runtime measures its own pods.
    pub(super) metrics: Option<Arc<dyn MetricsSource>>,
    /// Handlers of other runtimes whose pods are simulated, too.
    pub(super) stands_in_for: Vec<&'static str>,
    pub(super) adapters: NodeAdapters,
    pub(super) functions: Option<Functions>,
}

struct Machine {
    link: NetworkLink,
    config: AgentConfig,
    simulated: SimulatedRuntime,
    /// The runtimes of its agent, normally with `simulated` among them.
    runtimes: Vec<Arc<dyn Runtime>>,
    /// The disk, which survives a power loss.
    directories: Arc<SimulatedDirectories>,
    agent: Option<RunningAgent>,
    /// Runs background jobs. Like the functions of pods, they survive a restart of the agent.
    jobs: Option<JobHost>,
    first_address: Ipv4Addr,
    /// The provisioner's state of the machine. `None`: the machine is not provisioned.
    provisioned: Option<ProvisionerState>,
    /// Number of starts by the provisioner that are still to fail.
    failing_starts: u32,
}

/// A machine's agent. Dropping it leaves the pods running.
struct RunningAgent {
    /// Closed once the agent has exited.
    stop: watch::Sender<Stop>,
    drain: DrainSender,
    _task: SpawnHandle,
}

/// A provisioned machine.
struct ProvisionerState {
    start: u32,
    ended: Option<Str>,
}

/// All machines by name.
pub(super) struct Nodes {
    shared: SharedNodeConfig,
    machines: Mutex<BTreeMap<String, Machine>>,
    /// Incremented by every change that a provisioner would notice.
    generation: watch::Sender<u64>,
    /// Number of random streams used so far. Each agent and link has its own.
    rng_streams: Mutex<u64>,
}

/// Number of heartbeats per update of the node status, as in Kubernetes.
const HEARTBEATS_PER_STATUS: u32 = 30;

/// Start of the random streams of nodes, apart from those of the API and the scheduler.
const RNG_STREAM_NODES: u64 = 1 << 16;

impl Nodes {
    pub(super) fn new(shared: SharedNodeConfig) -> Self {
        Nodes {
            shared,
            machines: Mutex::default(),
            generation: watch::Sender::new(0),
            rng_streams: Mutex::new(RNG_STREAM_NODES),
        }
    }

    pub(super) fn shared(&self) -> &SharedNodeConfig {
        &self.shared
    }

    fn next_rng(&self) -> SeededRng {
        let mut stream = self.rng_streams.lock();
        *stream += 1;
        SeededRng::of(self.shared.seed, *stream)
    }

    /// Returns the names of all machines, in order.
    pub(super) fn names(&self) -> Vec<String> {
        self.machines.lock().keys().cloned().collect()
    }

    /// Adds a machine and starts its agent. An existing machine is left unchanged.
    pub(super) fn add(&self, new: SimulatedNode) {
        let name = new.name.clone();
        if self.add_idle(new) {
            // The machine was added just before.
            let _started = self.start_agent(&name);
        }
    }

    /// Adds a machine without an agent, for a provisioner. Returns whether it is new.
    pub(super) fn add_idle(&self, new: SimulatedNode) -> bool {
        let mut machines = self.machines.lock();
        if machines.contains_key(&new.name) {
            return false;
        }
        // A /24 for each of up to 65,536 machines.
        let subnet = u32::try_from(machines.len()).unwrap_or(u32::MAX) << 8;
        let first_address = Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 0, 0, 1)).wrapping_add(subnet));
        let shared = &self.shared;
        let link = NetworkLink::new(shared.api.clone(), Arc::new(shared.clock.clone()), self.next_rng(), shared.jitter);
        let mut config = AgentConfig::new(&new.name);
        // The first address of its range, which no pod uses.
        let address = Str::from(Ipv4Addr::from(u32::from(first_address).wrapping_sub(1)).to_string());
        let internal = NodeAddress { kind: "InternalIP".into(), address: address.clone(), ..NodeAddress::default() };
        config.addresses = std::iter::once(internal).chain(new.hostname_address()).collect();
        config.host_ips = vec![address];
        // The usual value of node selectors for the operating system. The node's own labels take
        // precedence.
        config.node_info.operating_system = "linux".into();
        config.node_info.architecture = "amd64".into();
        config.capacity = new.size;
        config.reserved = new.reserved;
        config.labels = new.labels;
        config.taints = new.taints;
        config.usage_interval = shared.window;
        if let Some(interval) = shared.heartbeat {
            config.lease_interval = interval;
            config.usage_interval = interval;
            config.status_interval = interval * HEARTBEATS_PER_STATUS;
        }
        config.default_runtime = "simulated".into();
        let (simulated, runtimes) = self.runtimes(&new.name, first_address);
        let directories = Arc::new(SimulatedDirectories::new(format!("/simulated/{}/volumes", new.name)));
        let agent = None;
        let provisioned = None;
        let failing_starts = 0;
        let machine = Machine {
            link,
            config,
            simulated,
            runtimes,
            directories,
            agent,
            jobs: None,
            first_address,
            provisioned,
            failing_starts,
        };
        machines.insert(new.name, machine);
        true
    }

    fn runtimes(&self, node: &str, first_address: Ipv4Addr) -> (SimulatedRuntime, Vec<Arc<dyn Runtime>>) {
        let shared = &self.shared;
        let config = SimulatedConfig {
            start_delay: shared.start_delay,
            first_address,
            script: shared.life.clone(),
            ..SimulatedConfig::default()
        };
        let clock = Arc::new(shared.clock.clone());
        let spawner = Arc::new(shared.spawner.clone());
        let simulated = SimulatedRuntime::new(config, clock.clone(), spawner.clone());
        let others = shared.factories.iter().map(|make| {
            let entropy = Arc::new(self.next_rng());
            make(&RuntimeSeat { node: node.to_owned(), clock: clock.clone(), spawner: spawner.clone(), entropy })
        });
        let mut all: Vec<Arc<dyn Runtime>> = vec![Arc::new(simulated.clone())];
        all.extend(others);
        let stand_in = |handler: &&'static str| Arc::new(simulated.with_handler(handler)) as Arc<dyn Runtime>;
        all.extend(shared.stands_in_for.iter().map(stand_in));
        (simulated, shared.adapters.runtimes_of(node, all))
    }

    /// Ends everything that runs on a machine, apart from its agent.
    fn wipe(&self, machine: &mut Machine) {
        machine.jobs = None;
        (machine.simulated, machine.runtimes) = self.runtimes(&machine.config.node_name, machine.first_address);
    }

    fn start_jobs(&self, machine: &Machine) -> Option<JobHost> {
        let shared = &self.shared;
        let functions = shared.functions.as_ref()?;
        let node = &machine.config.node_name;
        let clock = Arc::new(shared.clock.clone());
        let entropy = functions.handle.job_client().ok()?.ports().entropy.clone();
        let seat = RuntimeSeat { node: node.to_string(), clock, spawner: Arc::new(shared.spawner.clone()), entropy };
        let link = machine.link.clone();
        functions.start_job_host(node, seat.function_environment(), |store| Arc::new(LinkedJobs { store, link }))
    }

    fn start_agent_of(&self, machine: &mut Machine) {
        machine.jobs = machine.jobs.take().or_else(|| self.start_jobs(machine));
        let ports = AgentPorts {
            client: Arc::new(machine.link.clone()),
            runtimes: machine.runtimes.clone(),
            metrics: self.shared.metrics.clone(),
            clock: Arc::new(self.shared.clock.clone()),
            entropy: Arc::new(self.next_rng()),
            spawner: Arc::new(self.shared.spawner.clone()),
            traffic: Arc::new(NoTraffic),
            directories: Some(machine.directories.clone()),
        };
        let name = machine.config.node_name.clone();
        let drain = DrainSender::new(None);
        let functions = match &self.shared.functions {
            Some(functions) => functions.for_agent(&ports.runtimes, &drain),
            None => HostFunctions { names: None, drain: Some(drain.subscribe()) },
        };
        let agent =
            Agent::with_monitors(machine.config.clone(), ports, &|monitor| self.shared.adapters.monitor(monitor))
                .with_functions(functions)
                .with_key_generator(Arc::new(SimulatedCryptography));
        let alive = Arc::new(());
        let linked =
            LinkedAgent { agent: Arc::new(agent.logs()), link: machine.link.clone(), alive: Arc::downgrade(&alive) };
        let source: Arc<dyn LogSource> = Arc::new(linked);
        // A later agent of the same node replaces this entry.
        self.shared.logs.register(&name, source);
        let (stop, stopped) = watch::channel(Stop::Run);
        let task = Box::pin(async move {
            agent.run(stopped).await;
            drop(alive);
        });
        machine.agent = Some(RunningAgent { stop, drain, _task: self.shared.spawner.spawn("agent", task) });
    }

    fn with<T>(&self, node: &str, act: impl FnOnce(&mut Machine) -> T) -> Result<T, FaultError> {
        let mut machines = self.machines.lock();
        if let Some(machine) = machines.get_mut(node) {
            return Ok(act(machine));
        }
        Err(FaultError::NoNode { name: node.to_owned(), known: machines.keys().cloned().collect() })
    }

    /// Records that the agent of a machine has ended, for the provisioner.
    fn mark_ended(&self, machine: &mut Machine, reason: &str) {
        machine.agent = None;
        if let Some(provisioned) = &mut machine.provisioned {
            provisioned.ended = Some(reason.into());
        }
        self.generation.send_modify(|generation| *generation += 1);
    }

    /// Cuts the power of a machine. Its agent and its pods are gone; its disk is preserved.
    pub(super) fn power_off(&self, node: &str) -> Result<(), FaultError> {
        self.with(node, |machine| {
            self.mark_ended(machine, "the machine lost power");
            self.wipe(machine);
        })
    }

    /// Makes the next starts of a node by the provisioner fail: its agent exits at once.
    pub(super) fn fail_starts(&self, node: &str, times: u32) -> Result<(), FaultError> {
        self.with(node, |machine| machine.failing_starts = times)
    }

    /// Returns the provisioned nodes.
    pub(super) fn fleet(&self) -> Fleet {
        let machines = self.machines.lock();
        let provisioned = machines.iter().filter_map(|(name, machine)| {
            let ProvisionerState { start, ended } = machine.provisioned.as_ref()?;
            Some(ProvisionedNode { name: name.into(), start: *start, ended: ended.clone() })
        });
        Fleet { turn: *self.generation.borrow(), nodes: provisioned.collect() }
    }

    /// Returns a receiver that is notified of changes of the provisioned nodes.
    pub(super) fn subscribe(&self) -> watch::Receiver<u64> {
        self.generation.subscribe()
    }

    /// Starts the agent of a machine for a provisioner. With `wipe`, the machine is wiped first.
    pub(super) fn provision(&self, node: &str, start: u32, wipe: bool) -> Result<(), ProvisionError> {
        let mut machines = self.machines.lock();
        let machine = machines.get_mut(node).filter(|machine| wipe || machine.provisioned.is_some());
        let machine = machine.ok_or_else(|| ProvisionError::NotFound(node.into()))?;
        machine.agent = None;
        if wipe {
            self.wipe(machine);
        }
        machine.provisioned = Some(ProvisionerState { start, ended: None });
        if machine.failing_starts > 0 {
            machine.failing_starts -= 1;
            self.mark_ended(machine, "exited at once");
        } else {
            self.start_agent_of(machine);
            self.generation.send_modify(|generation| *generation += 1);
        }
        Ok(())
    }

    /// Ends everything on a provisioned machine.
    pub(super) fn remove(&self, node: &str) {
        if let Some(machine) = self.machines.lock().get_mut(node).filter(|machine| machine.provisioned.is_some()) {
            (machine.agent, machine.provisioned) = (None, None);
            self.wipe(machine);
            self.generation.send_modify(|generation| *generation += 1);
        }
    }

    /// Starts the agent of a machine if it is not running. It adopts the existing pods.
    pub(super) fn start_agent(&self, node: &str) -> Result<(), FaultError> {
        self.with(node, |machine| {
            if machine.agent.is_none() {
                self.start_agent_of(machine);
                machine.provisioned.iter_mut().for_each(|provisioned| provisioned.ended = None);
                self.generation.send_modify(|generation| *generation += 1);
            }
        })
    }

    /// Kills the agent. The pods of the machine keep running.
    pub(super) fn kill_agent(&self, node: &str) -> Result<(), FaultError> {
        self.with(node, |machine| self.mark_ended(machine, "was killed"))
    }

    /// Drains a machine's agent, and waits for it to exit.
    pub(super) async fn shutdown(&self, node: &str, deadline: Duration) -> Result<(), FaultError> {
        let stop = self.with(node, |machine| {
            let agent = machine.agent.as_ref()?;
            agent.drain.send_replace(Some(deadline));
            Some((agent.stop.clone(), machine.jobs.as_ref().map(JobHost::control)))
        })?;
        let Some((stop, jobs)) = stop else { return Ok(()) };
        let drain_jobs = jobs.as_ref().map(|jobs| jobs.drain(deadline));
        tokio::join!(biased; stop.closed(), OptionFuture::from(drain_jobs));
        self.with(node, |machine| {
            // The test may have replaced the agent in the meantime.
            if machine.agent.as_ref().is_some_and(|agent| agent.stop.same_channel(&stop)) {
                machine.jobs = None;
                self.mark_ended(machine, "was shut down");
            }
        })
    }

    pub(super) async fn stop_agents(&self) {
        let agents: Vec<_> = self
            .machines
            .lock()
            .values()
            .filter_map(|machine| machine.agent.as_ref())
            .map(|agent| agent.stop.clone())
            .collect();
        for agent in &agents {
            agent.send_replace(Stop::StopPods);
        }
        for agent in &agents {
            agent.closed().await;
        }
    }

    pub(super) fn set_link(&self, node: &str, up: bool) -> Result<(), FaultError> {
        self.with(node, |machine| machine.link.set_up(up))
    }

    pub(super) fn set_latency(&self, node: &str, delay: Duration) -> Result<(), FaultError> {
        self.with(node, |machine| machine.link.set_delay(delay))
    }

    /// Restarts the agent with other resources of its machine.
    pub(super) fn resize(&self, node: &str, size: Resources) -> Result<(), FaultError> {
        self.with(node, |machine| {
            machine.agent = None;
            machine.config.capacity = size;
            self.start_agent_of(machine);
        })
    }

    /// Returns the simulated runtimes of all machines, by name.
    fn simulated(&self) -> Vec<(String, SimulatedRuntime)> {
        self.machines.lock().iter().map(|(name, machine)| (name.clone(), machine.simulated.clone())).collect()
    }

    pub(super) fn directories(&self, node: &str) -> Result<Arc<SimulatedDirectories>, FaultError> {
        self.with(node, |machine| machine.directories.clone())
    }

    /// Returns the pod sandboxes of a machine's simulated runtime.
    pub(super) async fn sandboxes(&self, node: &str) -> Result<Vec<SandboxRecord>, FaultError> {
        let runtime = self.with(node, |machine| machine.simulated.clone())?;
        runtime.sandboxes().await.map_err(|error| FaultError::Runtime(node.to_owned(), error))
    }

    /// Ends all running containers of a pod with an exit code.
    pub(super) async fn crash(&self, namespace: &str, name: &str, exit_code: i32) -> Result<(), FaultError> {
        let mut crashed = false;
        for (node, runtime) in self.simulated() {
            let sandboxes = runtime.sandboxes().await.map_err(|error| FaultError::Runtime(node, error))?;
            for sandbox in sandboxes.iter().filter(|s| s.spec.namespace == namespace && s.spec.name == name) {
                for container in &sandbox.containers {
                    crashed |= runtime.exit(&sandbox.spec.uid, &container.name, exit_code);
                }
            }
        }
        let missing = || FaultError::NotRunning { namespace: namespace.to_owned(), name: name.to_owned() };
        if crashed { Ok(()) } else { Err(missing()) }
    }
}
