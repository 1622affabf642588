//! The start of one simulated server, with the data on its disk.

use super::SimulatedServers;
use super::acknowledged::NotingClient;
use super::network::{Link, id};
use crate::Handle;
use crate::cluster::simulated::simulated_size;
use crate::cluster::{Core, CorePorts};
use crate::functions::{self, FunctionEnvironment, Functions};
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Clock, Runtime, Spawner};
use steersman_driver::api::ServiceCidr;
use steersman_driver::node_agent::{
    Agent, AgentConfig, AgentPorts, NoTraffic, SimulatedConfig, SimulatedRuntime, Stop,
};
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::testing::{SimulatedDisk, TaskGroup, slow_disk};
use steersman_raft::{Host, Member, Peer, Settings, Timing};
use tokio::sync::watch;

/// Default maximum time of a disk operation.
const DISK_DELAY: Duration = Duration::from_millis(5);

/// The state of a server that survives its crashes.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) server: Option<Server>,
    pub(super) disk: Option<Arc<SimulatedDisk>>,
    pub(super) disk_delay: Arc<Mutex<Option<Duration>>>,
    starts: u64,
}

#[derive(Clone)]
pub(super) struct Server {
    pub(super) member: Member,
    pub(super) tasks: TaskGroup,
    pub(super) core: Arc<Core>,
    pub(super) handle: Handle,
}

pub(super) fn peer(number: usize) -> Peer {
    Peer { name: format!("server-{number}").as_str().into(), address: "".into() }
}

impl SimulatedServers {
    /// Starts a server that has crashed, with the data on its disk. A running one stays as it is.
    ///
    /// # Errors
    /// When its log is damaged.
    pub async fn start(&self, number: usize) -> Result<(), ApiError> {
        let tasks = TaskGroup::new(self.spawner.clone());
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let (disk, rng) = {
            let machine = &mut self.machines.lock()[number];
            if machine.server.is_some() {
                return Ok(());
            }
            machine.starts += 1;
            let rng = Arc::new(SeededRng::of(self.seed, id(number) << 32 | machine.starts));
            let delay = machine.disk_delay.clone();
            let dice = rng.clone();
            let perform =
                slow_disk(tasks.clone(), clock.clone(), move || dice.duration(delay.lock().unwrap_or(DISK_DELAY)));
            let disk = match &machine.disk {
                Some(before) => before.after_crash(&*rng, perform),
                None => SimulatedDisk::with_executor(perform),
            };
            (machine.disk.insert(Arc::new(disk)).clone(), rng)
        };
        let spawner: Arc<dyn Spawner> = Arc::new(tasks.clone());
        let settings = Settings {
            id: id(number),
            peer: peer(number),
            disk,
            keys: None,
            host: Host::new(clock.clone(), spawner.clone(), rng.clone()),
            peers: Arc::new(Link(self.network.clone(), id(number))),
            timing: Timing::default(),
        };
        let member = Member::open(settings).await.map_err(|error| {
            tasks.kill();
            ApiError::Unavailable(format!("server {number} does not start: {error}"))
        })?;
        self.network.attach(number, member.clone(), tasks.clone());
        let store = Arc::new(member.clone());
        let ports = CorePorts {
            store: store.clone(),
            clock,
            entropy: rng,
            consensus: store,
            authority: None,
            has_network: false,
        };
        let cidr = ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12).expect("the default range of Kubernetes is valid");
        let core = self.options.core(ports, self.options.pod_runtime(), cidr);
        tasks.spawn("leader", core.run_when_leader(spawner.clone())).detach();
        let client = Arc::new(NotingClient(core.host_client(), self.acknowledged.clone()));
        let registry = self.options.functions.clone();
        let functions =
            Functions::new(registry, client.clone(), core.clock.clone(), core.entropy.clone(), spawner.clone());
        tasks.spawn("routes", functions.route()).detach();
        let nodes = usize::from(if self.options.simulated_nodes > 0 {
            self.options.simulated_nodes
        } else {
            self.options.nodes
        });
        for node in 0..nodes {
            let name = format!("server-{number}-{node}");
            self.start_node(&name, number * nodes + node, &core, &functions, &spawner);
        }
        let handle = Handle::new(client, core.clock.clone(), Some(functions.board.clone()));
        self.machines.lock()[number].server = Some(Server { member, tasks, core, handle });
        Ok(())
    }

    /// Starts a node for simulated pods and functions. `index` selects its addresses.
    fn start_node(&self, name: &str, index: usize, core: &Core, functions: &Functions, spawner: &Arc<dyn Spawner>) {
        let first_address = Ipv4Addr::from(0x0a00_0001 + ((index as u32) << 12));
        let config = SimulatedConfig { first_address, ..SimulatedConfig::default() };
        let simulated: Arc<dyn Runtime> = Arc::new(SimulatedRuntime::new(config, core.clock.clone(), spawner.clone()));
        let functions = functions.runtime(FunctionEnvironment {
            clock: core.clock.clone(),
            entropy: core.entropy.clone(),
            spawner: spawner.clone(),
            addresses: functions::ADDRESSES,
            scratch: None,
            live: false,
        });
        let mut config = AgentConfig::new(name);
        config.capacity = simulated_size();
        config.default_runtime = core.config.default_runtime.clone();
        config.usage_interval = self.options.autoscaling.window;
        let ports = AgentPorts {
            client: core.client(),
            runtimes: vec![simulated, functions],
            metrics: self.options.metrics.source(),
            clock: core.clock.clone(),
            entropy: core.entropy.clone(),
            spawner: spawner.clone(),
            traffic: Arc::new(NoTraffic),
            directories: None,
        };
        let run = async move {
            let stop = watch::Sender::new(Stop::Run);
            Agent::new(config, ports).run(stop.subscribe()).await;
        };
        spawner.spawn("agent", Box::pin(run)).detach();
    }
}
