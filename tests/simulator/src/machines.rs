//! The nodes: machines with an agent and a simulated runtime, each with a connection to the
//! servers.

use crate::connection::Connection;
use crate::disk::Disk;
use crate::sim::Sim;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{Runtime as _, SpawnHandle, Spawner as _};
use steersman_driver::node_agent::{
    Agent, AgentConfig, AgentPorts, NoTraffic, SimulatedConfig, SimulatedLife, SimulatedRuntime, Stop,
};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner};
use steersman_raft::testing::TaskGroup;
use tokio::sync::watch;

/// Heartbeat interval and timeout of nodes, shorter than the defaults, so that some nodes are lost
/// in each run.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(12);

/// First network address of the machines; servers have lower ones.
pub(crate) const FIRST_ADDRESS: usize = 10_000;
/// Number of machines.
pub(crate) const COUNT: usize = 4;

/// Returns the node name of a machine.
pub(crate) fn name(address: usize) -> String {
    format!("node-{}", address - FIRST_ADDRESS)
}

/// The directories of volumes and standbys, by node. They survive power failures.
pub(crate) type Disks = BTreeMap<String, Arc<Disk>>;

/// A sandbox of a pod in which a container runs.
pub(crate) struct Instance {
    pub(crate) node: String,
    pub(crate) is_paused: bool,
}

/// A machine with power.
struct Machine {
    runtime: SimulatedRuntime,
    tasks: TaskGroup,
    /// The agent; `None` after it crashed alone, in which case its pods keep running.
    agent: Option<(watch::Sender<Stop>, SpawnHandle)>,
}

/// All machines.
pub(crate) struct Machines {
    sim: Arc<Sim>,
    spawner: TaskSpawner,
    seed: u64,
    pub(crate) disks: Disks,
    running: Mutex<BTreeMap<usize, Machine>>,
    /// Number of agents so far; each has its own random sequence.
    agents: Mutex<u64>,
}

/// Ports open after a second, and a shutdown takes two, so that pods are unready or terminating
/// long enough to matter.
fn container_behavior() -> SimulatedLife {
    let ports_open_after = Duration::from_secs(1);
    let ends_in = Duration::from_secs(2);
    SimulatedLife { ports_open_after, ends_in, ..SimulatedLife::default() }
}

impl Machines {
    pub(crate) fn new(sim: Arc<Sim>, spawner: TaskSpawner, seed: u64) -> Arc<Self> {
        let running = Mutex::default();
        let agents = Mutex::default();
        let disks = Machines::addresses().map(|address| (name(address), Arc::new(Disk::new()))).collect();
        Arc::new(Machines { sim, spawner, seed, disks, running, agents })
    }

    /// Network addresses of all machines, with or without power.
    pub(crate) fn addresses() -> impl Iterator<Item = usize> {
        FIRST_ADDRESS..FIRST_ADDRESS + COUNT
    }

    fn next_rng(&self) -> SeededRng {
        let mut agents = self.agents.lock();
        *agents += 1;
        SeededRng::of(self.seed, FIRST_ADDRESS as u64 + *agents)
    }

    /// Powers on a machine if needed, and starts its agent if needed.
    pub(crate) fn start(&self, address: usize) {
        let mut running = self.running.lock();
        let machine = running.entry(address).or_insert_with(|| {
            let subnet = u8::try_from(address - FIRST_ADDRESS).unwrap_or(u8::MAX);
            let config = SimulatedConfig {
                start_delay: Duration::from_millis(500),
                first_address: Ipv4Addr::new(10, 0, subnet, 1),
                script: Arc::new(|_| container_behavior()),
                ..SimulatedConfig::default()
            };
            let tasks = TaskGroup::new(self.spawner.clone());
            let clock = Arc::new(self.sim.clock.clone());
            let runtime = SimulatedRuntime::new(config, clock, Arc::new(tasks.clone()));
            Machine { runtime, tasks, agent: None }
        });
        if machine.agent.is_none() {
            self.sim.trace.record(format_args!("the agent of {} starts", name(address)));
            machine.agent = Some(self.agent(address, machine));
        }
    }

    fn agent(&self, address: usize, machine: &Machine) -> (watch::Sender<Stop>, SpawnHandle) {
        let mut config = AgentConfig::new(&name(address));
        config.capacity = Resources { cpu_milli: 2000, memory_bytes: 8 << 30, pods: 110, ..Resources::default() };
        (config.lease_interval, config.usage_interval) = (HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        config.default_runtime = "simulated".into();
        let ports = AgentPorts {
            client: Connection::new(address, self.sim.clone(), self.next_rng()),
            runtimes: vec![Arc::new(machine.runtime.clone())],
            metrics: None,
            clock: Arc::new(self.sim.clock.clone()),
            entropy: Arc::new(self.next_rng()),
            spawner: Arc::new(machine.tasks.clone()),
            traffic: Arc::new(NoTraffic),
            directories: Some(self.disks[&name(address)].clone()),
        };
        let agent = Agent::new(config, ports);
        self.sim.agents.connect(address, agent.logs(), TaskGroup::new(machine.tasks.clone()));
        let (stop, stopped) = watch::channel(Stop::Run);
        let run = Box::pin(async move {
            let _ended = agent.run(stopped).await;
        });
        (stop, machine.tasks.spawn("agent", run))
    }

    /// Powers off a machine, which ends all its pods.
    pub(crate) fn crash(&self, address: usize) {
        let removed = self.running.lock().remove(&address);
        let Some(machine) = removed else { return };
        self.sim.trace.record(format_args!("{} loses its power", name(address)));
        self.sim.agents.disconnect(address);
        machine.tasks.kill();
    }

    /// Kills the agent of a machine; its pods keep running.
    pub(crate) fn kill_agent(&self, address: usize) {
        self.sim.trace.record(format_args!("the agent of {} dies", name(address)));
        let agent = self.running.lock().get_mut(&address).and_then(|machine| machine.agent.take());
        self.sim.agents.disconnect(address);
        drop(agent);
    }

    /// Returns the places where pods run, by their names.
    pub(crate) async fn running_pods(&self) -> BTreeMap<Str, Vec<Instance>> {
        let runtimes: Vec<_> =
            self.running.lock().iter().map(|(address, machine)| (*address, machine.runtime.clone())).collect();
        let mut running = BTreeMap::<Str, Vec<Instance>>::new();
        for (address, runtime) in runtimes {
            for sandbox in runtime.sandboxes().await.unwrap_or_default() {
                if sandbox.containers.iter().any(|container| container.exit.is_none()) {
                    let instance = Instance { node: name(address), is_paused: runtime.is_paused(&sandbox.spec.uid) };
                    running.entry(sandbox.spec.name).or_default().push(instance);
                }
            }
        }
        running
    }
}
