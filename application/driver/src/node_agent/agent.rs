//! The agent of one node: its construction, the start of its tasks, and its stop.

use super::core::{Core, SourceWatches, writer};
use super::features::Features;
use super::fence::LeaseFence;
use super::functions::{FunctionOffers, HostFunctions};
use super::health::Monitors;
use super::metrics::Metrics;
use super::panic_monitor::{MonitoredSpawner, PanicMonitor};
use super::pod_logs::PodLogs;
use super::pressure::NodePressure;
use super::volumes::{Storage, StoragePorts};
use super::{AgentConfig, AgentLogs, AgentPorts, Ended, Stop, heartbeat, images, pods, shutdown};
use crate::spawner::Spawner;
use crate::supervision::Supervisor;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::eviction::EvictionSettings;
use steersman_application::pod_certificates::KeyGenerator;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::Uid;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::pod_logs::NodeLogs;
use steersman_domain::ports::HealthMonitor;
use tokio::sync::{Semaphore, watch};

/// The agent of one node. One process can hold hundreds: each has six tasks, plus one per pod.
pub struct Agent {
    pub(super) features: Arc<Features>,
    storage_ports: StoragePorts,
    supervisor: Supervisor,
    panic_monitor: Arc<PanicMonitor>,
    eviction: EvictionSettings,
    start_turns: Option<Arc<Semaphore>>,
}

impl std::fmt::Debug for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").field("node", &self.features.core.config.node_name).finish_non_exhaustive()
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
    pub fn supervised(
        config: AgentConfig,
        ports: AgentPorts,
        wrap: &dyn Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor>,
        supervisor: Supervisor,
    ) -> Self {
        let panic_monitor = Arc::<PanicMonitor>::default();
        let AgentPorts { client, clock, .. } = ports;
        let spawner: Arc<dyn Spawner> = Arc::new(MonitoredSpawner {
            spawner: ports.spawner,
            panic_monitor: panic_monitor.clone(),
            supervisor: supervisor.clone(),
        });
        let core = Arc::new(Core {
            config,
            entropy: ports.entropy,
            runtimes: ports.runtimes.into_iter().map(|runtime| (runtime.handler(), runtime)).collect(),
            registry: Arc::default(),
            pauses: Arc::default(),
            sources: Arc::new(SourceWatches::new(client.clone(), clock.clone(), spawner.clone())),
            writes: Arc::default(),
            client,
            clock,
            spawner,
        });
        let storage_ports = StoragePorts { directories: ports.directories, ..StoragePorts::default() };
        let features = Arc::new(Features {
            fence: Arc::new(LeaseFence::new(core.clock.clone())),
            functions: Arc::new(FunctionOffers::new(&core, HostFunctions::default())),
            metrics: Arc::new(Metrics::new(&core, ports.metrics)),
            monitors: Arc::new(Monitors::new(&core, wrap)),
            pod_logs: Arc::new(PodLogs::new(&core, None)),
            pressure: Arc::new(NodePressure::new(&core)),
            storage: Arc::new(Storage::new(&core, storage_ports.clone())),
            traffic: ports.traffic,
            unsafe_sysctls: Vec::new(),
            core,
        });
        Agent {
            features,
            storage_ports,
            supervisor,
            panic_monitor,
            eviction: EvictionSettings::default(),
            start_turns: None,
        }
    }

    /// Sets when the agent evicts pods. [`AgentConfig::reserved`] must include their reservation.
    #[must_use]
    pub fn with_eviction(self, eviction: EvictionSettings) -> Self {
        Agent { eviction, ..self }
    }

    /// Takes turns with other agents to start the pods that are bound to it from before. Thousands of simulated nodes would
    /// otherwise keep their process from serving requests and heartbeats after a restart.
    #[must_use]
    pub fn with_start_turns(self, start_turns: Option<Arc<Semaphore>>) -> Self {
        Agent { start_turns, ..self }
    }

    /// Sets the unsafe sysctls that pods may set.
    #[must_use]
    pub fn with_unsafe_sysctls(mut self, allowed: Vec<AllowedSysctl>) -> Self {
        Arc::make_mut(&mut self.features).unsafe_sysctls = allowed;
        self
    }

    /// Sets the generator of the keys for `podCertificate` sources. Without one, pods with such a source wait.
    #[must_use]
    pub fn with_key_generator(self, keys: Arc<dyn KeyGenerator>) -> Self {
        let ports = StoragePorts { keys: Some(keys), ..self.storage_ports.clone() };
        self.with_storage(ports)
    }

    /// Sets the CSI drivers of the node. Without them, pods with a volume of a driver wait.
    #[must_use]
    pub fn with_volume_drivers(self, drivers: Option<Arc<dyn VolumeDrivers>>) -> Self {
        let ports = StoragePorts { drivers, ..self.storage_ports.clone() };
        self.with_storage(ports)
    }

    /// Sets the archive in which the runtimes keep logs. Without one, logs are deleted with their pods.
    #[must_use]
    pub fn with_node_logs(mut self, logs: Option<Arc<dyn NodeLogs>>) -> Self {
        let features = Arc::make_mut(&mut self.features);
        features.pod_logs = Arc::new(PodLogs::new(&features.core, logs));
        self
    }

    /// Connects the agent to the host program's worker types, and to its request for a drain.
    #[must_use]
    pub fn with_functions(mut self, host: HostFunctions) -> Self {
        let features = Arc::make_mut(&mut self.features);
        features.functions = Arc::new(FunctionOffers::new(&features.core, host));
        self
    }

    fn with_storage(mut self, storage_ports: StoragePorts) -> Self {
        let features = Arc::make_mut(&mut self.features);
        features.storage = Arc::new(Storage::new(&features.core, storage_ports.clone()));
        Agent { storage_ports, ..self }
    }

    /// Returns access to the logs of the agent's pods; valid while it runs.
    pub fn logs(&self) -> AgentLogs {
        AgentLogs { features: Arc::clone(&self.features), process: None }
    }

    /// Returns the pods of the agent, ordered by uid.
    pub fn pods(&self) -> Vec<Uid> {
        self.features.core.registry.all().into_iter().map(|(inbox, _)| inbox.uid().clone()).collect()
    }

    /// Runs until a stop request. A dropped `stop` sender means [`Stop::LeavePods`]. Dropping the
    /// future ends all tasks of the agent and leaves the pods running.
    pub async fn run(&self, mut stop: watch::Receiver<Stop>) -> Ended {
        let features = &self.features;
        let core = &features.core;
        let guard = Cleanup(Arc::clone(features));
        let writes = writer::run(core.writes.clone(), core.client.clone(), core.clock.clone());
        let writer = core.spawner.spawn("agent-writer", Box::pin(writes));
        let heartbeats = heartbeat::run(Arc::clone(features), self.supervisor.clone());
        let node = core.spawner.spawn("agent-node", Box::pin(heartbeats));
        let directories = features.storage.start_directories();
        let _collections = images::start_collection(core);
        let _log_rounds = features.pod_logs.start();
        let _disk_monitor = features.pressure.disks.start();
        let evictions = features.pressure.start_evictions(self.eviction.clone(), Arc::clone(&features.pod_logs));
        let request = tokio::select! {
            biased;
            request = stop_requested(&mut stop) => request,
            () = self.panic_monitor.panicked() => return Ended::Panicked,
            () = features.functions.drained() => Stop::StopPods,
            never = pods::run(features, &self.supervisor, self.start_turns.as_deref()) => match never {},
        };
        drop(evictions);
        let mut are_pods_stopped = false;
        if request != Stop::LeavePods {
            let limit = shutdown::longest_stop(&core.registry).saturating_add(STOP_MARGIN);
            tokio::select! {
                biased;
                () = self.panic_monitor.panicked() => return Ended::Panicked,
                _ = async { tokio::join!(biased; self.stop_pods(request, &mut stop), features.functions.withdraw()) } => {
                    are_pods_stopped = core.registry.all().is_empty();
                }
                () = core.clock.sleep(limit) => {
                    let node = &core.config.node_name;
                    tracing::error!(%node, "a runtime did not stop its pods in time: they will be adopted on the next start");
                }
            }
        }
        let is_flushed = tokio::select! {
            biased;
            () = core.writes.flushed() => true,
            () = core.clock.sleep(FINAL_WRITE_TIMEOUT) => false,
        };
        if are_pods_stopped && is_flushed {
            features.functions.hand_over().await;
        }
        drop((writer, node, directories, guard));
        Ended::Asked
    }

    /// Stops all pods, each within its grace period and before those that it depends on. [`Stop::KillPods`] and
    /// [`Stop::LeavePods`] cut this short.
    async fn stop_pods(&self, request: Stop, stop: &mut watch::Receiver<Stop>) {
        let events = pods::route_runtime_events(&self.features.core, &self.supervisor).await;
        let registry = &self.features.core.registry;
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
            () = self.writes_abandoned() => tracing::warn!("API unreachable: the stopped pods will be reported on the \
                next start"),
        }
        drop(events);
    }

    /// Resolves when no container has run for `FINAL_WRITE_TIMEOUT`, even if the final statuses are
    /// not written.
    async fn writes_abandoned(&self) {
        let mut idle = Duration::ZERO;
        while idle < FINAL_WRITE_TIMEOUT {
            self.features.core.clock.sleep(POLL_INTERVAL).await;
            idle = if self.features.core.registry.is_idle() { idle + POLL_INTERVAL } else { Duration::ZERO };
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
struct Cleanup(Arc<Features>);

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.0.core.registry.clear();
        self.0.core.sources.clear();
        self.0.storage.abort_mounts();
    }
}
