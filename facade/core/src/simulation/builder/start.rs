//! The start of a simulated cluster from its builder.

use super::{SimulationBuilder, StartError, size};
use crate::core::{Authorities, Core, CoreJobs, CorePorts};
use crate::functions::Functions;
use crate::host_repositories::OpenRepositories;
use crate::mocks::{HostAdapters, Loans};
use crate::simulation::cluster::{RNG_STREAM_API, RNG_STREAM_FUNCTIONS, RNG_STREAM_REPOSITORIES};
use crate::simulation::nodes::{Nodes, SharedNodeConfig};
use crate::simulation::record::Recorder;
use crate::simulation::{RuntimeSeat, SimulatedCluster, Simulation};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::Store;
use steersman_domain::{Node, Str};
use steersman_driver::api::{ApiConfig, EvictionTimeouts, ServiceCidr};
use steersman_driver::supervision::Supervisor;
use steersman_driver::virtual_time::{Executor, Order, SeededRng};
use steersman_store::{HeartbeatStore, SingleMemberGroup};

/// Time that the nodes of a new cluster have to become ready, in virtual time. Allows for slow
/// network links.
const READY_TIMEOUT: Duration = Duration::from_secs(300);

/// Missed lease renewals until a node is lost: one more than fit into the lease duration, as in the
/// default settings.
const MAX_MISSED_HEARTBEATS: u32 = 5;

impl SimulationBuilder {
    /// Starts the cluster and runs it until all nodes are ready. This costs only CPU time, with no real waiting.
    ///
    /// # Errors
    /// Fails if a builder setting keeps the nodes from becoming ready, or if a setting requires a real machine.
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
            cluster
                .until("all nodes are ready", READY_TIMEOUT, |snapshot| count_ready_nodes(snapshot) == count)
                .await?;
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
                let hint = "In virtual time, a repository cannot wait on a database or the tokio runtime";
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
            jobs: CoreJobs::in_memory(Arc::new(clock.clone()), Arc::new(spawner.clone())),
            authorities: Authorities::default(),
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
        let mut core = Core::new(ports, config, self.scheduling, |api| {
            let api = api.not_ready_toleration(toleration);
            match self.functions.clone() {
                Some(functions) if self.detects_functions => {
                    api.function_images(move |image| functions.contains(image))
                }
                _ => api,
            }
        });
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
        let handle = core.handle(core.host_client());
        let functions = self.functions.take().map(|registry| {
            let entropy = Arc::new(SeededRng::of(self.seed, RNG_STREAM_FUNCTIONS));
            Functions::new(registry, handle.clone(), entropy, Arc::new(spawner.clone()))
        });
        if let Some(functions) = functions.clone() {
            self.factories.push(Arc::new(move |env: &RuntimeSeat| functions.runtime(env.function_environment())));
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
            functions: functions.clone(),
        };
        let handle = functions.as_ref().map_or(handle, |functions| functions.handle.clone());
        let handle = core.with_diagnosis(handle, self.member);
        SimulatedCluster::new(handle, core, recorder, functions, Nodes::new(shared), is_gated)
    }
}

fn count_ready_nodes(snapshot: &crate::Snapshot) -> usize {
    snapshot.all::<Node>().filter(|node| node.is_ready()).count()
}
