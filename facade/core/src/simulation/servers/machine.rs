//! The start of one simulated server, with the data on its disk.

use super::SimulatedServers;
use super::acknowledged::RecordingClient;
use super::clock::SkewedClock;
use super::heartbeats::LeaderLink;
use super::network::Link;
use super::server::{Server, member_id, peer};
use crate::Handle;
use crate::core::{Authorities, CONTROLLER_USER, Core, CoreJobs, CorePorts, SCHEDULER_USER};
use crate::functions::{self, DrainSender, FunctionEnvironment, Functions};
use crate::nodes::declared::simulated_size;
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod_certificates::SimulatedCryptography;
use steersman_domain::ports::{Clock, Runtime, Spawner};
use steersman_driver::api::ServiceCidr;
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::jobs::JobHost;
use steersman_driver::leadership::Leading;
use steersman_driver::node_agent::{
    Agent, AgentConfig, AgentPorts, NoTraffic, SimulatedConfig, SimulatedRuntime, Stop,
};
use steersman_driver::supervision::Supervisor;
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_driver::volume_jobs::VolumeJobs;
use steersman_raft::testing::{SimulatedDisk, TaskGroup, slow_disk};
use steersman_raft::{Host, Member, Settings};
use steersman_store::HeartbeatStore;
use tokio::sync::watch;

/// Default maximum time of a disk operation.
const DISK_DELAY: Duration = Duration::from_millis(5);

/// The state of a server that survives its crashes.
pub(super) struct Machine {
    pub(super) clock: Arc<SkewedClock>,
    pub(super) disk: Option<Arc<SimulatedDisk>>,
    pub(super) disk_delay: Arc<Mutex<Duration>>,
    /// `None` while the server does not run.
    pub(super) host: Option<RunningHost>,
    starts: u64,
}

/// The host program on a running server. Dropping it ends the waits of its handle.
pub(super) struct RunningHost {
    pub(super) handle: Handle,
    pub(super) drain: DrainSender,
    pub(super) jobs: Option<JobHost>,
    /// Closed once all agents have exited.
    pub(super) agents: watch::Sender<Stop>,
    logs: Arc<LogRegistry>,
}

impl Drop for RunningHost {
    fn drop(&mut self) {
        self.handle.mark_stopped();
        // The API refers to the agents, which refer to it in turn.
        self.logs.clear();
    }
}

impl Machine {
    fn new(clock: VirtualClock) -> Self {
        let clock = Arc::new(SkewedClock::new(clock));
        Machine { clock, disk: None, disk_delay: Arc::new(Mutex::new(DISK_DELAY)), host: None, starts: 0 }
    }
}

impl SimulatedServers {
    /// Adds a server that is neither running nor a member, and returns its number.
    #[doc(hidden)]
    pub fn add_server(&self) -> usize {
        let mut machines = self.machines.lock();
        machines.push(Machine::new(self.clock.clone()));
        machines.len() - 1
    }

    /// Restarts a crashed server from the data on its disk. Does nothing if the server is already running.
    ///
    /// # Errors
    /// Fails if the server's log is damaged.
    pub async fn start(&self, number: usize) -> Result<(), ApiError> {
        let tasks = TaskGroup::new(self.spawner.clone());
        let (clock, disk, rng) = {
            let machine = &mut self.machines.lock()[number];
            if machine.host.is_some() {
                return Ok(());
            }
            machine.starts += 1;
            let rng = Arc::new(SeededRng::of(self.seed, member_id(number) << 32 | machine.starts));
            let delay = machine.disk_delay.clone();
            let dice = rng.clone();
            let perform = slow_disk(tasks.clone(), Arc::new(self.clock.clone()), move || dice.duration(*delay.lock()));
            let disk = match &machine.disk {
                Some(before) => before.after_crash(&*rng, perform),
                None => SimulatedDisk::with_executor(perform),
            };
            (machine.clock.clone(), machine.disk.insert(Arc::new(disk)).clone(), rng)
        };
        self.hooks.trace(format_args!("server {number} starts"));
        self.hooks.prepare_disk(&disk);
        let settings = Settings {
            id: member_id(number),
            peer: peer(number),
            disk,
            keys: None,
            host: Host::new(clock.clone(), Arc::new(tasks.clone()), rng.clone()),
            peers: Arc::new(Link { network: self.network.clone(), from: number, tasks: tasks.clone() }),
            timing: self.hooks.timing(),
        };
        let member = Member::open(settings).await.map_err(|error| {
            tasks.kill();
            ApiError::Unavailable(format!("server {number} failed to start: {error}"))
        })?;
        let core = self.start_core(number, &member, &tasks, clock, rng);
        let host = self.start_nodes(number, &core, Arc::new(tasks.clone()));
        self.machines.lock()[number].host = Some(host);
        self.network.attach(Server { number, member, tasks, api: core.api.clone(), client: core.host_client() });
        Ok(())
    }

    /// Starts the API, and the tasks of the leader whenever this server leads.
    fn start_core(
        &self,
        number: usize,
        member: &Member,
        tasks: &TaskGroup,
        clock: Arc<dyn Clock>,
        rng: Arc<SeededRng>,
    ) -> Arc<Core> {
        let leader = Arc::new(LeaderLink { number, member: member.clone(), network: self.network.clone() });
        let heartbeats = Arc::new(HeartbeatStore::with_observer(self.hooks.store(member.clone()), leader.clone()));
        let ports = CorePorts {
            store: heartbeats.clone(),
            consensus: self.hooks.consensus(member.clone(), clock.clone()),
            clock: clock.clone(),
            entropy: rng,
            jobs: CoreJobs::in_objects(heartbeats.clone(), clock.clone(), Arc::new(tasks.clone())),
            authorities: Authorities::default(),
            has_network: false,
            supervisor: Supervisor::new(clock.clone()),
            repositories: None,
        };
        let cidr = ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12).expect("the default range of Kubernetes is valid");
        let core = Arc::new(self.options.core(ports, self.options.pod_runtime(), cidr));
        tasks.spawn("heartbeats", Box::pin(leader.poll(heartbeats, core.settings.signs.clone(), clock))).detach();
        tasks.spawn("history", core.limit_history()).detach();
        let links = self.hooks.agent_links(number, &self.network);
        for (node, link) in &links {
            core.logs.register(node, link.clone());
        }
        let leading = self.leader_tasks(core.clone(), Arc::new(tasks.clone()), !links.is_empty());
        let gate = core.gate(Arc::new(tasks.clone()));
        tasks.spawn("leader", Box::pin(gate.run(leading))).detach();
        core
    }

    /// Returns the tasks of [`Core::leader_tasks`], with the hooks around their parts.
    fn leader_tasks(&self, core: Arc<Core>, spawner: Arc<dyn Spawner>, has_volumes: bool) -> Leading {
        let hooks = self.hooks.clone();
        Box::new(move |term| {
            let client = |user| hooks.leader_client(core.control_client(user, Some(term)), term);
            let reconcilers = core.reconcilers().into_iter().map(|reconciler| hooks.reconciler(reconciler)).collect();
            let mut tasks = vec![
                ("controllers", core.run_controllers(reconcilers, client(CONTROLLER_USER))),
                ("housekeeping", core.housekeeping(term)),
            ];
            if !core.is_api_server_only {
                tasks.push(("scheduler", core.run_scheduler(client(SCHEDULER_USER), core.entropy.clone())));
                tasks.push(("job-queues", core.job_upkeep(Some(term))));
            }
            if has_volumes {
                let jobs = VolumeJobs {
                    api: core.api.clone(),
                    client: client(CONTROLLER_USER),
                    clock: core.clock.clone(),
                    spawner: spawner.clone(),
                    supervisor: core.supervisor.clone(),
                };
                tasks.push(("volume-jobs", jobs.run()));
            }
            tasks
        })
    }

    /// Starts the nodes of a server.
    fn start_nodes(&self, number: usize, core: &Core, spawner: Arc<dyn Spawner>) -> RunningHost {
        let client = Arc::new(RecordingClient(core.host_client(), self.acknowledged.clone()));
        let mut host = RunningHost {
            handle: core.handle(client),
            drain: DrainSender::new(None),
            jobs: None,
            agents: watch::Sender::new(Stop::Run),
            logs: core.logs.clone(),
        };
        let options = &self.options;
        let nodes = usize::from(if options.simulated_nodes > 0 { options.simulated_nodes } else { options.nodes });
        if nodes == 0 {
            return host;
        }
        let registry = options.functions.clone();
        let functions = Functions::new(registry, host.handle.clone(), core.entropy.clone(), spawner.clone());
        spawner.spawn("routes", functions.route()).detach();
        for node in 0..nodes {
            let name = format!("server-{number}-{node}");
            let agent = self.agent(&name, number * nodes + node, core, &functions, &spawner);
            core.logs.register(&name, Arc::new(agent.logs()));
            let stop = host.agents.subscribe();
            spawner.spawn("agent", Box::pin(async move { _ = agent.run(stop).await })).detach();
        }
        let first_node = format!("server-{number}-0").into();
        host.jobs = functions.start_job_host(&first_node, function_environment(core, &spawner), |store| store);
        host.handle = functions.handle;
        host.drain = functions.drain;
        host
    }

    /// Returns the agent of a node for simulated pods and functions. `index` selects its addresses.
    fn agent(&self, name: &str, index: usize, core: &Core, functions: &Functions, spawner: &Arc<dyn Spawner>) -> Agent {
        let first_address = Ipv4Addr::from(0x0a00_0001 + ((index as u32) << 12));
        let config = SimulatedConfig { first_address, ..SimulatedConfig::default() };
        let simulated: Arc<dyn Runtime> = Arc::new(SimulatedRuntime::new(config, core.clock.clone(), spawner.clone()));
        let tasks = functions.runtime(function_environment(core, spawner));
        let mut config = AgentConfig::new(name);
        config.capacity = simulated_size();
        config.default_runtime = core.config.default_runtime.clone();
        config.usage_interval = self.options.autoscaling.window;
        let ports = AgentPorts {
            client: core.client(),
            runtimes: self.options.adapters.runtimes_of(name, vec![simulated, tasks]),
            metrics: self.options.metrics.source(),
            clock: core.clock.clone(),
            entropy: core.entropy.clone(),
            spawner: spawner.clone(),
            traffic: Arc::new(NoTraffic),
            directories: None,
        };
        let functions = functions.for_agent(&ports.runtimes, &functions.drain);
        Agent::with_monitors(config, ports, &|monitor| self.options.adapters.monitor(monitor))
            .with_functions(functions)
            .with_key_generator(Arc::new(SimulatedCryptography))
    }
}

fn function_environment(core: &Core, spawner: &Arc<dyn Spawner>) -> FunctionEnvironment {
    FunctionEnvironment {
        clock: core.clock.clone(),
        entropy: core.entropy.clone(),
        spawner: spawner.clone(),
        addresses: functions::ADDRESSES,
        scratch: None,
        live: false,
    }
}
