//! The steps that the start of every live cluster has. `server` puts them in order, with its own.

#[cfg(feature = "postgres")]
use super::Storage;
use super::jobs::JobStorage;
use super::nodes::node_names;
use super::server::{self, Server};
use super::storage::check_repositories;
use super::{Cluster, ClusterBuilder, StartError};
use crate::core::{Authorities, Core, CorePorts, custom_loops};
use crate::functions::Functions;
use crate::mocks::Loans;
use crate::nodes::machine;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::ports::{Clock, Consensus, Store};
use steersman_driver::api::{ApiBuilder, ApiConfig, ServiceCidr};
use steersman_driver::leadership::term_of;
use steersman_driver::node_agent::Stop;
use steersman_driver::supervision::Supervisor;
use steersman_driver::usage_history;
use steersman_store::{SingleMemberGroup, StoreLease, WriteThroughStore};
use steersman_system::{OsEntropy, SystemClock, TokioSpawner};
use tokio::sync::watch;
use tokio::task::JoinHandle;

const ENDED: &str =
    "the control loops stopped because the cluster stopped, or the tokio runtime that started it shut down";

impl ClusterBuilder {
    /// Starts the cluster, and returns once the API is responding and the nodes in this process are registered.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = steersman::Cluster::builder().start().await?;
    /// assert!(cluster.consensus().leadership().is_self);
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the data directory, an address or a key is unavailable. Nothing is left running.
    pub async fn start(mut self) -> Result<Cluster, StartError> {
        self.history.memory = steersman_system::available_memory();
        #[cfg(feature = "postgres")]
        self.connect_repositories().await?;
        check_repositories(&self)?;
        self.controllers.check()?;
        let own_consensus = self.consensus.clone();
        let loans = self.lend_adapters();
        let mut cluster = match Box::pin(server::start(self)).await {
            Ok(cluster) => cluster,
            Err(error) => {
                loans.end_quietly();
                return Err(error);
            }
        };
        cluster.loans = loans;
        // The host program may use it after the end of the loan.
        if let Some(own) = own_consensus {
            cluster.consensus = own.0;
        }
        Ok(cluster)
    }

    /// Returns the core of a server with these settings.
    pub(crate) fn core(
        &self,
        ports: CorePorts,
        default_runtime: steersman_domain::Str,
        service_cidr: ServiceCidr,
    ) -> Core {
        let timeouts = self.healing.eviction_timeouts();
        let config = ApiConfig { default_runtime, service_cidr, patience: timeouts };
        let mut core = Core::new(ports, config, self.scheduling.clone(), |api| {
            let api = api.not_ready_toleration(self.healing.not_ready_toleration());
            let api = self.with_function_images(api);
            self.api_server.configure(api.imageless_runtime(self.imageless_runtime.as_deref()))
        });
        core.settings.healer = self.healing.healer.clone();
        core.settings.recovery = self.healing.recovery;
        core.settings.node_grace = self.healing.grace;
        core.settings.autoscaler = self.autoscaling.scaler.clone();
        core.settings.autoscaler_sync = self.autoscaling.sync;
        core.settings.rebalancing = self.rebalancing;
        core.custom_loops = custom_loops(&self.scheduling, &self.autoscaling, &self.healing);
        core.controller_choice = self.controllers.clone();
        core.retention = self.retention;
        core.is_api_server_only = self.api_server.is_alone;
        core.counts_servers = self.consensus.is_none() && !self.shares_database();
        core.exempts_host = self.api_server.exempts_host;
        core.history = self.history;
        core.loses_jobs = self.loses_jobs();
        core
    }

    /// A data directory or simulated nodes change the default runtime, but a pod whose image is a function still runs that
    /// function.
    fn with_function_images(&self, api: ApiBuilder) -> ApiBuilder {
        if !self.detects_functions() {
            return api;
        }
        let functions = self.functions.clone();
        api.function_images(move |image| functions.contains(image))
    }

    pub(crate) fn detects_functions(&self) -> bool {
        self.default_runtime.is_none() && self.pod_runtime() != "task"
    }

    /// Returns whether the `repositories` setting saves pods while background jobs are kept in memory.
    fn loses_jobs(&self) -> bool {
        #[cfg(feature = "postgres")]
        if self.repositories_url.is_some() {
            return self.storage == Storage::Memory || self.storage == Storage::DataDir && self.data_dir.is_none();
        }
        false
    }

    /// Returns whether the objects are in a database, which other servers can use without joining this one.
    pub(super) fn shares_database(&self) -> bool {
        #[cfg(feature = "postgres")]
        if matches!(self.storage, Storage::Postgres(_)) {
            return true;
        }
        false
    }
}

pub(super) fn clock(options: &ClusterBuilder) -> Arc<dyn Clock> {
    match &options.clock {
        Some(own) => own.0.clone(),
        None => Arc::new(SystemClock::new()),
    }
}

/// Returns the range of cluster IPs for a cluster without a data directory. No proxy serves these addresses.
pub(super) fn unserved_cidr(options: &ClusterBuilder) -> Result<ServiceCidr, StartError> {
    let as_in_kubernetes = ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12)?;
    Ok(options.api_server.service_cidr.unwrap_or(as_in_kubernetes))
}

/// Returns the ports of a core without authorities, whose store and consensus are watched for hangs.
pub(super) fn live_ports(
    store: Arc<dyn Store>,
    jobs: &JobStorage,
    repositories: Option<Arc<WriteThroughStore>>,
    consensus: Arc<dyn Consensus>,
    clock: Arc<dyn Clock>,
) -> CorePorts {
    let supervisor = Supervisor::new(clock.clone());
    let store = supervisor.watch_store(store);
    CorePorts {
        jobs: jobs.open(&store, &clock),
        store,
        consensus: supervisor.watch_consensus(consensus),
        clock,
        entropy: Arc::new(OsEntropy),
        authorities: Authorities::default(),
        has_network: true,
        supervisor,
        repositories,
    }
}

/// Returns the functions of the host program.
pub(super) fn functions(options: &ClusterBuilder, core: &Core) -> Functions {
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let handle = core.handle(core.host_client());
    let functions = Functions::new(options.functions.clone(), handle, core.entropy.clone(), spawner);
    core.meters.add(Arc::new(functions.board.clone()));
    functions
}

/// Returns the leader election. A server without others is a group of one, and its term is higher
/// than any term in the store.
pub(super) async fn consensus(
    group: Option<Arc<dyn Consensus>>,
    options: &ClusterBuilder,
    store: &dyn Store,
    clock: &Arc<dyn Clock>,
) -> Result<Arc<dyn Consensus>, StartError> {
    if let Some(own) = &options.consensus {
        let leadership = own.0.leadership();
        let stored = term_of(store, &**clock).await.map_err(ApiError::from)?;
        if leadership.is_self && leadership.term < stored {
            let term = leadership.term;
            let message = format!(
                "the consensus leader is in term {term}, but the store is already at term {stored}: configure the \
                 consensus to start from a higher term"
            );
            return Err(ApiError::BadRequest(message).into());
        }
        return Ok(own.0.clone());
    }
    if let Some(group) = group {
        return Ok(group);
    }
    let member = options.member.clone().unwrap_or_else(|| machine::hostname().into());
    let group = match &options.data_dir {
        Some(data_dir) => SingleMemberGroup::open(&data_dir.join("consensus"), &member, clock.clone())?,
        None => SingleMemberGroup::new(&member, clock.clone()),
    };
    group.start_term_after(term_of(store, &**clock).await.map_err(ApiError::from)?)?;
    Ok(Arc::new(group))
}

impl Cluster {
    /// Returns a cluster whose loops run, and that has no nodes yet. `name` is that of its server.
    pub(super) fn new(
        core: &Arc<Core>,
        options: &ClusterBuilder,
        name: &Str,
        functions: Functions,
        storage: StoreLease,
        server: Server,
    ) -> Self {
        Cluster {
            handle: core.with_diagnosis(functions.handle.clone(), name.clone()),
            api: core.api.clone(),
            consensus: core.consensus.clone(),
            membership: None,
            nodes: Vec::new(),
            names: node_names(options, options.data_dir.as_deref()).0,
            stop_nodes: watch::Sender::new(Stop::Run),
            loops: spawn_loops(core, functions.clone()),
            functions,
            job_host: None,
            has_only_functions: options.data_dir.is_none(),
            shares_database: options.shares_database(),
            storage,
            server,
            loans: Loans::default(),
        }
    }
}

/// Starts the tasks of the leader, the routes to functions, and the watch for hangs.
fn spawn_loops(core: &Arc<Core>, functions: Functions) -> Vec<JoinHandle<()>> {
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let mut tasks = vec![
        core.supervisor.report_when_dropped(ENDED),
        core.supervisor.find_hangs(),
        core.supervised("leader", move |core| core.run_when_leader(spawner.clone())),
        core.supervised("routes", move |_| functions.route()),
        core.supervised("history", |core| core.limit_history()),
        core.supervised("usage", |core| {
            Box::pin(usage_history::run(core.api.usage_history().clone(), core.client(), core.clock.clone()))
        }),
    ];
    tasks.extend(core.repair_repositories());
    tasks.into_iter().map(tokio::spawn).collect()
}
