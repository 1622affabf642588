//! The node agent: runs the pods that are bound to its node. It watches them, determines the next
//! step of each with a pure state machine (`next`), executes it through a [`Runtime`], and writes
//! the result into the pod status.
//!
//! The agent uses the regular API and stores nothing on disk. After a restart or crash it recovers
//! from the objects and from the containers that the runtimes still run. It runs the probes of
//! containers. Without a readiness probe, the declared ports must accept connections, with a time
//! limit. If a runtime has images, the agent pulls them and has unused ones collected.

mod certificate_state;
mod claim_directories;
mod config;
mod context;
mod csi;
mod csi_state;
mod devices;
mod disk_monitor;
mod disk_state;
mod effects;
mod events;
mod evictions;
mod guarded;
mod health_action;
mod hooks;
mod image_check;
mod image_collection;
mod image_supply;
mod inbox;
mod lease_fence;
mod logs;
mod node;
mod panic_monitor;
mod parts;
mod pauses;
mod pod_files;
mod pods;
mod ports;
mod probes;
mod registry;
mod rounds;
mod shared;
mod shared_status;
mod shutdown;
mod source_watches;
mod standby_state;
mod standbys;
mod statistics;
mod streams;
mod traffic;
mod unkept_volumes;
mod usage;
mod worker;
mod write_queue;
mod writer;

pub(crate) mod simulated;
#[cfg(test)]
mod tests;

pub use crate::node_agent::simulated::behavior::{
    CPU, EXIT_CODE, MEMORY, READY_AFTER, RUN_FOR, STOP_AFTER, SimulatedLife, UNWELL_AFTER,
};
pub use crate::node_agent::simulated::directories::SimulatedDirectories;
pub use crate::node_agent::simulated::images::{PublishedImage, SimulatedImages};
pub use crate::node_agent::simulated::runtime::{Script, SimulatedConfig, SimulatedRuntime};
use crate::spawner::Spawner;
use crate::supervision::Supervisor;
use claim_directories::ClaimDirectories;
pub use config::AgentConfig;
pub(crate) use health_action::probe_action;
use lease_fence::LeaseFence;
pub use logs::AgentLogs;
pub use node::LEASE_NAMESPACE;
use panic_monitor::{MonitoredSpawner, PanicMonitor};
use registry::Registry;
use shared::Shared;
use source_watches::SourceWatches;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use steersman_application::client::Client;
use steersman_application::eviction::EvictionSettings;
pub use steersman_application::pod::config::expand;
use steersman_application::pod_certificates::KeyGenerator;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::Uid;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::ports::HealthMonitor;
use steersman_domain::ports::{Clock, Entropy, MetricsSource, Runtime, VolumeDirectories};
use tokio::sync::{Semaphore, watch};
pub use traffic::{NoTraffic, TrafficDrain};
pub use usage::Unmeasured;
use write_queue::WriteQueue;

/// Stop request for an agent, sent through a watch channel with the initial value `Run`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stop {
    /// Keep running.
    #[default]
    Run,
    /// Stop all pods gracefully and keep their objects, so that the next agent restarts them. Then
    /// return.
    StopPods,
    /// Like `StopPods`, but without a grace period, also for pods that are already stopping.
    KillPods,
    /// Return at once and leave all pods running for the next agent to adopt.
    LeavePods,
}

/// Cause of an agent's exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// By request.
    Asked,
    /// One of its tasks panicked. Its pods keep running; a new agent on the same ports adopts them.
    Panicked,
}

/// Ports that an agent depends on.
#[derive(Clone)]
pub struct AgentPorts {
    /// The API.
    pub client: Arc<dyn Client>,
    /// One per handler; the last one wins.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// Source of pod usage; `None`: each runtime measures its own pods.
    pub metrics: Option<Arc<dyn MetricsSource>>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Random source.
    pub entropy: Arc<dyn Entropy>,
    /// Spawner for its tasks.
    pub spawner: Arc<dyn Spawner>,
    /// Removes pods from the proxies before they stop.
    pub traffic: Arc<dyn TrafficDrain>,
    /// Creates directories for claims; `None`: unsupported on this node.
    pub directories: Option<Arc<dyn VolumeDirectories>>,
}

impl std::fmt::Debug for AgentPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let handlers: Vec<&str> = self.runtimes.iter().map(|r| r.handler()).collect();
        f.debug_struct("AgentPorts").field("runtimes", &handlers).finish_non_exhaustive()
    }
}

/// The agent of one node. One process can hold hundreds: each has six tasks, plus one per pod.
pub struct Agent {
    shared: Arc<Shared>,
    panic_monitor: Arc<PanicMonitor>,
    eviction: EvictionSettings,
    start_turns: Option<Arc<Semaphore>>,
}

impl std::fmt::Debug for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").field("node", &self.shared.config.node_name).finish_non_exhaustive()
    }
}

/// Polling interval for running pods while the agent stops.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout of the last writes when the agent stops.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after the grace periods at which a stopping agent gives up on a runtime that hangs.
const STOP_MARGIN: Duration = Duration::from_secs(30);

impl Agent {
    /// Creates an agent. [`Agent::run`] starts it.
    pub fn new(config: AgentConfig, ports: AgentPorts) -> Self {
        Self::with_monitors(config, ports, &|built_in| built_in)
    }

    /// Creates an agent whose probes go to the monitor that `wrap` returns for that of each runtime.
    pub fn with_monitors(
        config: AgentConfig,
        ports: AgentPorts,
        wrap: &dyn Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor>,
    ) -> Self {
        let supervisor = Supervisor::new(ports.clock.clone());
        Self::supervised(config, ports, wrap, supervisor)
    }

    /// Like [`Agent::with_monitors`]. The supervisor watches the tasks of the agent, and the node reports all of the
    /// supervisor's problems.
    #[doc(hidden)]
    pub fn supervised(
        config: AgentConfig,
        ports: AgentPorts,
        wrap: &dyn Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor>,
        supervisor: Supervisor,
    ) -> Self {
        let runtimes: BTreeMap<&'static str, Arc<dyn Runtime>> =
            ports.runtimes.into_iter().map(|r| (r.handler(), r)).collect();
        let panic_monitor = Arc::<PanicMonitor>::default();
        let AgentPorts { client, clock, .. } = ports;
        let spawner: Arc<dyn Spawner> = Arc::new(MonitoredSpawner {
            spawner: ports.spawner,
            panic_monitor: panic_monitor.clone(),
            supervisor: supervisor.clone(),
        });
        let directories = ports.directories.map(|directories| {
            Arc::new(ClaimDirectories::new(config.node_name.clone(), client.clone(), clock.clone(), directories))
        });
        let shared = Shared {
            config,
            keys: std::sync::OnceLock::new(),
            csi: std::sync::OnceLock::new(),
            unsafe_sysctls: std::sync::Mutex::default(),
            monitors: runtimes.iter().map(|(handler, runtime)| (*handler, wrap(runtime.clone()))).collect(),
            runtimes,
            metrics: ports.metrics,
            entropy: ports.entropy,
            traffic: ports.traffic,
            directories,
            writes: Arc::new(WriteQueue::default()),
            sources: Arc::new(SourceWatches::new(client.clone(), clock.clone(), spawner.clone())),
            registry: Arc::new(Registry::default()),
            last_usage: std::sync::Mutex::default(),
            disks: watch::Sender::default(),
            disk_state: disk_state::DiskState::default(),
            authorities: watch::Sender::default(),
            fence: LeaseFence::new(clock.clone()),
            pressure: watch::Sender::default(),
            pauses: Arc::default(),
            standbys: standby_state::StandbyState::default(),
            leftover_standbys: tokio::sync::OnceCell::new(),
            client,
            clock,
            spawner,
            supervisor,
        };
        Agent { panic_monitor, shared: Arc::new(shared), eviction: EvictionSettings::default(), start_turns: None }
    }

    /// Sets when the agent evicts pods. [`AgentConfig::reserved`] must include their reservation.
    #[must_use]
    pub fn with_eviction(self, eviction: EvictionSettings) -> Self {
        Agent { eviction, ..self }
    }

    /// Takes turns with other agents to start the pods that are bound to it from before. Thousands of simulated nodes would
    /// otherwise keep their process from serving requests and heartbeats after a restart.
    #[doc(hidden)]
    #[must_use]
    pub fn with_start_turns(self, start_turns: Option<Arc<Semaphore>>) -> Self {
        Agent { start_turns, ..self }
    }

    /// Sets the unsafe sysctls that pods may set.
    #[must_use]
    pub fn with_unsafe_sysctls(self, allowed: Vec<AllowedSysctl>) -> Self {
        *self.shared.unsafe_sysctls.lock().unwrap_or_else(PoisonError::into_inner) = allowed;
        self
    }

    /// Sets the generator of the keys for `podCertificate` sources. Without one, pods with such a source wait.
    #[doc(hidden)]
    #[must_use]
    pub fn with_key_generator(self, keys: Arc<dyn KeyGenerator>) -> Self {
        self.shared.keys.get_or_init(|| keys);
        self
    }

    /// Sets the CSI drivers of the node. Without them, pods with a volume of a driver wait.
    #[doc(hidden)]
    #[must_use]
    pub fn with_volume_drivers(self, drivers: Option<Arc<dyn VolumeDrivers>>) -> Self {
        if let Some(drivers) = drivers {
            self.shared.csi.get_or_init(|| Arc::new(csi_state::CsiState::new(drivers)));
        }
        self
    }

    /// Returns access to the logs of the agent's pods; valid while it runs.
    pub fn logs(&self) -> AgentLogs {
        AgentLogs { shared: Arc::clone(&self.shared), process: None }
    }

    /// Returns the pods of the agent, ordered by uid.
    pub fn pods(&self) -> Vec<Uid> {
        self.shared.registry.all().into_iter().map(|(inbox, _)| inbox.uid().clone()).collect()
    }

    /// Runs until a stop request. A dropped `stop` sender means [`Stop::LeavePods`]. Dropping the
    /// future ends all tasks of the agent and leaves the pods running.
    pub async fn run(&self, mut stop: watch::Receiver<Stop>) -> Ended {
        let shared = &self.shared;
        let guard = Cleanup(Arc::clone(shared));
        let writes = writer::run(shared.writes.clone(), shared.client.clone(), shared.clock.clone());
        let writer = shared.spawner.spawn("agent-writer", Box::pin(writes));
        let node = shared.spawner.spawn("agent-node", Box::pin(node::run(Arc::clone(shared))));
        let directories = shared.directories.clone().map(|directories| {
            let agent = Arc::clone(shared);
            let task = async move {
                rounds::remove_leftovers(&agent).await;
                tokio::select! {
                    biased;
                    () = Arc::clone(&directories).run(agent.registry.clone()) => {}
                    () = claim_directories::clone::run(&agent, &directories) => {}
                }
            };
            shared.spawner.spawn("agent-directories", Box::pin(task))
        });
        let collect =
            |store| shared.spawner.spawn("agent-images", Box::pin(image_collection::run(shared.clone(), store)));
        let _collections: Vec<_> =
            shared.runtimes.values().filter_map(|runtime| runtime.images()).map(collect).collect();
        let disks: Vec<_> = shared.runtimes.values().flat_map(|runtime| runtime.disks()).collect();
        let _disk_monitor = (!disks.is_empty())
            .then(|| shared.spawner.spawn("agent-disks", Box::pin(disk_monitor::run(shared.clone(), disks))));
        let evictions =
            shared.spawner.spawn("agent-evictions", Box::pin(evictions::run(shared.clone(), self.eviction.clone())));
        let request = tokio::select! {
            biased;
            request = stop_requested(&mut stop) => request,
            () = self.panic_monitor.panicked() => return Ended::Panicked,
            never = pods::run(Arc::clone(shared), self.start_turns.as_deref()) => match never {},
        };
        drop(evictions);
        if request != Stop::LeavePods {
            let limit = shutdown::longest_stop(&shared.registry).saturating_add(STOP_MARGIN);
            tokio::select! {
                biased;
                () = self.panic_monitor.panicked() => return Ended::Panicked,
                () = self.stop_pods(request, &mut stop) => {}
                () = shared.clock.sleep(limit) => {
                    let node = &shared.config.node_name;
                    tracing::error!(%node, "a runtime has not stopped its pods in time: the next start adopts them");
                }
            }
        }
        tokio::select! {
            biased;
            () = shared.writes.flushed() => {}
            () = shared.clock.sleep(FINAL_WRITE_TIMEOUT) => {}
        }
        drop((writer, node, directories, guard));
        Ended::Asked
    }

    /// Stops all pods, each within its grace period and before those that it depends on. [`Stop::KillPods`] and
    /// [`Stop::LeavePods`] cut this short.
    async fn stop_pods(&self, request: Stop, stop: &mut watch::Receiver<Stop>) {
        let events = pods::route_runtime_events(&self.shared).await;
        let registry = &self.shared.registry;
        if request == Stop::KillPods {
            shutdown::kill_all(registry);
        }
        let stopped = async {
            shutdown::stop_in_order(registry).await;
            registry.wait_until_empty().await;
        };
        let cut_short = async {
            loop {
                let Ok(()) = stop.changed().await else { return };
                match *stop.borrow_and_update() {
                    Stop::LeavePods => return,
                    Stop::KillPods => shutdown::kill_all(registry),
                    Stop::StopPods | Stop::Run => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = stopped => {}
            () = cut_short => {}
            () = self.writes_abandoned() => tracing::warn!("API unreachable: the next start will report that the pods have \
                stopped"),
        }
        drop(events);
    }

    /// Resolves when no container has run for `FINAL_WRITE_TIMEOUT`, even if the final statuses are
    /// not written.
    async fn writes_abandoned(&self) {
        let mut idle = Duration::ZERO;
        while idle < FINAL_WRITE_TIMEOUT {
            self.shared.clock.sleep(POLL_INTERVAL).await;
            idle = if self.shared.registry.is_idle() { idle + POLL_INTERVAL } else { Duration::ZERO };
        }
    }
}

/// Waits for a stop request and returns it.
async fn stop_requested(stop: &mut watch::Receiver<Stop>) -> Stop {
    loop {
        let now = *stop.borrow_and_update();
        if now != Stop::Run {
            return now;
        }
        if stop.changed().await.is_err() {
            return Stop::LeavePods;
        }
    }
}

/// Aborts the workers and watches of an agent, however it ends.
struct Cleanup(Arc<Shared>);

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.0.registry.clear();
        self.0.sources.clear();
        if let Some(csi) = self.0.csi.get() {
            csi.clear();
        }
    }
}
