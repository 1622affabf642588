//! The start of a cluster, in the order of its dependencies.

#[cfg(feature = "postgres")]
use super::Storage;
use super::access::{EndpointPublisher, build_service};
use super::addresses::advertised_url;
use super::backup::StoreAdmin;
use super::backup_tasks::BackupTasks;
use super::cluster_cidr;
use super::endpoint::{open, show_wait};
use super::kubeconfig::Kubeconfig;
use super::node_holders::hold_nodes;
use super::nodes::{node_names, start_nodes};
use super::registration::await_nodes;
#[cfg(any(feature = "postgres", feature = "raft"))]
use super::shared_config;
#[cfg(any(feature = "postgres", feature = "raft"))]
use super::storage::is_replicated;
use super::storage::{self, OpenStore, Opener};
use super::{ApiListener, Cluster, ClusterBuilder, DataDirLease, StartError};
use crate::certificates::Certificates;
use crate::core::{Core, CorePorts, custom_loops};
use crate::functions::Functions;
use crate::live::{OsEntropy, SystemClock, TokioSpawner, spawn};
use crate::mocks::Loans;
use crate::nodes::machine;
use crate::nodes::provisioned::ProvisionedNodes;
#[cfg(feature = "raft")]
use crate::replication::{self, promote_learners};
use crate::servers::{ConditionReporter, LeaderMeter, PeerLinks};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::{Clock, ClusterAdmin, Consensus, Entropy, Member, Membership, Store};
use steersman_driver::api::{ApiBuilder, ApiConfig, ServiceCidr};
use steersman_driver::leadership::term_of;
use steersman_driver::node_agent::Stop;
use steersman_driver::supervision::Supervisor;
use steersman_driver::usage_history;
use steersman_http::auth::pki::Authority;
use steersman_http::{ApiService, LogRelay, ServiceConfig};
use steersman_runtime::ProcessMetrics;
use steersman_store::SingleMemberGroup;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const ENDED: &str = "its loops have ended, with the cluster or with the tokio runtime that has started it";

impl ClusterBuilder {
    /// Starts the cluster. Returns once the API responds and the nodes of this process are registered.
    ///
    /// # Errors
    /// When the data directory, an address or a key is unavailable. Nothing is left running.
    pub async fn start(mut self) -> Result<Cluster, StartError> {
        self.history.memory = steersman_runtime::available_memory();
        let tls = self.api_server.tls.clone();
        #[cfg(feature = "postgres")]
        self.connect_repositories().await?;
        let own_consensus = self.consensus.clone();
        let loans = self.lend_adapters();
        let mut cluster = match Box::pin(start(self)).await {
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
        if let Some(tls) = &tls {
            cluster.serve_with(tls).await;
        }
        Ok(cluster)
    }

    /// Returns the core of a server with these settings.
    pub(crate) fn core(
        &self,
        ports: CorePorts,
        default_runtime: steersman_domain::Str,
        service_cidr: ServiceCidr,
    ) -> Arc<Core> {
        let timeouts = self.healing.eviction_timeouts();
        let config = ApiConfig { default_runtime, service_cidr, patience: timeouts };
        let mut core = Core::new(ports, config, self.scheduling.clone(), self.acme.clone(), |api| {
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
        if let Some((_, bytes)) = &self.api_server.mirror {
            core.is_mirror = true;
            core.history.size = Some(*bytes);
        }
        Arc::new(core)
    }

    /// A data directory makes `container` the default runtime. Pods that name functions stay functions.
    fn with_function_images(&self, api: ApiBuilder) -> ApiBuilder {
        if self.data_dir.is_none() || self.default_runtime.is_some() {
            return api;
        }
        let functions = self.functions.clone();
        api.function_images(move |image| functions.names().iter().any(|name| name == image))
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

async fn start(options: ClusterBuilder) -> Result<Cluster, StartError> {
    storage::check_repositories(&options)?;
    options.controllers.check()?;
    let data_dir = options.data_dir.as_deref().map(|path| DataDirLease::open(path, None)).transpose()?;
    let socket = bind_api(options.listen, options.network.is_routed).await?;
    let local = member(&options, socket.as_ref());
    let server = local.name.clone();
    #[cfg(feature = "raft")]
    join_servers(&options, data_dir.as_ref(), &local.name).await?;
    let authority = authority(&options, data_dir.as_ref())?;
    let clock = options.clock.clone().map_or_else(|| Arc::new(SystemClock::new()) as Arc<dyn Clock>, |clock| clock.0);
    let authority = authority.map(|authority| Arc::new(authority.with_clock(clock.clone())));
    let mut certificates = Certificates::new(clock.clone());
    let opener = opener(local, &clock, socket.as_ref().zip(authority.as_ref()), &options);
    let objects = storage::open(&options, data_dir.as_ref(), opener).await?;
    let store_admin = StoreAdmin::new(&objects, &options);
    let OpenStore { store, meter, lease: storage, group, membership, backend, repositories, .. } = objects;
    let servers = PeerLinks::new(store, group.clone(), authority.as_deref(), data_dir.is_some())?;
    schedule_renewals(&mut certificates, &servers, authority.as_ref(), &backend)?;
    let admin: Arc<dyn ClusterAdmin> = Arc::new(store_admin.with_peers(servers.peers.clone()));
    let consensus = consensus(group, &options, data_dir.as_ref(), &*servers.heartbeats, &clock).await?;
    let store = servers.heartbeats.clone();
    let core = core(&options, data_dir.as_ref(), authority.as_ref(), store, clock, consensus, repositories).await?;
    meter.into_iter().chain([certificates.meter()]).for_each(|meter| core.meters.add(meter));
    let cluster_cidr = create_initial_objects(&core, &options).await?;
    let functions = functions(&options, &core);
    let config = ServiceConfig {
        relay: Some(Arc::new(LogRelay::new(core.logs.clone()))),
        authority: authority.clone(),
        peers: servers.peers.clone(),
        keeper: Some(admin.clone()),
        // Other servers join through the API.
        membership: membership.clone().filter(|_| socket.is_some()),
        meters: core.meters.clone(),
        tokens: options.tokens.clone(),
        ..ServiceConfig::default()
    };
    let service = build_service(functions.api_service(core.server.clone(), config), &options, &core);
    let opened = socket.zip(authority.as_ref()).map(|(socket, authority)| {
        open(&options, &core, data_dir.as_ref(), &service, authority, socket, &mut certificates)
    });
    let (api, kubeconfig) = opened.transpose()?.unzip();
    let access = api.as_ref().map(|api| EndpointPublisher::new(api, &core));
    let mut cluster = Cluster {
        handle: core.handle(server.clone(), Some(functions.board.clone())),
        api: core.api.clone(),
        consensus: core.consensus.clone(),
        admin,
        membership: membership.clone(),
        service,
        nodes: Vec::new(),
        names: node_names(&options, data_dir.as_ref()).0,
        provisioned: ProvisionedNodes::default(),
        stop_nodes: watch::Sender::new(Stop::Run),
        loops: spawn_loops(&core, &functions, servers, membership, kubeconfig),
        data_path: None,
        functions,
        endpoint: api,
        authority,
        storage,
        data_dir,
        loans: Loans::default(),
    };
    watch_servers(&mut cluster, &core);
    // Before any pod of this process gets a token.
    Box::pin(cluster.service.agree_on_signatures()).await;
    let backups = Box::pin(BackupTasks::prepare(&cluster, &core, &options, &server)).await;
    Box::pin(hold_nodes(&mut cluster, &core, &options, &server)).await?;
    start_nodes(&mut cluster, &core, &options, cluster_cidr, &mut certificates).await?;
    cluster.loops.push(spawn(core.supervisor.once("certificates", Box::pin(certificates.run()))));
    cluster.loops.extend(access.map(|access| publish_endpoints(access, &core, cluster.service.clone())));
    send_findings(&mut cluster, &core, &options);
    backups.start(&mut cluster, &core, &options)?;
    await_nodes(&cluster, cluster.nodes.iter().map(|node| node.name.clone()).collect()).await;
    Ok(cluster)
}

/// Returns this server as the store knows it.
fn opener(
    member: Member,
    clock: &Arc<dyn Clock>,
    api: Option<(&ApiListener, &Arc<Authority>)>,
    options: &ClusterBuilder,
) -> Opener {
    let router = api.map(|(listener, _)| listener.router.clone());
    let show_wait = api.map(|(listener, authority)| show_wait(options, authority, listener));
    Opener { member, clock: clock.clone(), router, show_wait }
}

/// Joins the servers of another cluster, if the options name one.
#[cfg(feature = "raft")]
async fn join_servers(options: &ClusterBuilder, data_dir: Option<&DataDirLease>, name: &str) -> Result<(), StartError> {
    let Some((server, token)) = &options.join else { return Ok(()) };
    let data_dir = data_dir.ok_or(StartError::NoPlace)?;
    let keys = storage::keys(options).ok_or(StartError::NoPlace)??;
    replication::join(data_dir.dir.path(), server, token.as_ref(), name, &keys).await
}

/// Binds the listener of the API, if it is to be served.
async fn bind_api(address: Option<SocketAddr>, is_routed: bool) -> Result<Option<ApiListener>, StartError> {
    match address {
        Some(address) => Ok(Some(ApiListener::open(address, is_routed).await?)),
        None => Ok(None),
    }
}

/// Starts to publish the addresses of the servers.
fn publish_endpoints(access: EndpointPublisher, core: &Arc<Core>, service: ApiService) -> JoinHandle<()> {
    tokio::spawn(core.supervised("endpoints", move |core| access.clone().run(core, service.clone())))
}

/// Starts to send findings to the webhooks, if there are any.
fn send_findings(cluster: &mut Cluster, core: &Arc<Core>, options: &ClusterBuilder) {
    if !options.findings.webhooks.is_empty() {
        let service = cluster.service.clone();
        cluster
            .loops
            .push(spawn(core.supervised("findings", move |core| service.send_findings(core.consensus.clone()))));
    }
}

/// Reports the state of the servers in the log and in `/readyz`.
fn watch_servers(cluster: &mut Cluster, core: &Arc<Core>) {
    let service = cluster.service.clone();
    let membership = cluster.membership.clone();
    let conditions = ConditionReporter {
        consensus: core.consensus.clone(),
        membership,
        repositories: core.repositories.clone(),
        clock: core.clock.clone(),
        service,
    };
    cluster.loops.push(tokio::spawn(core.supervised("readiness", move |_| Box::pin(conditions.clone().watch()))));
}

/// Creates the initial objects, and registers the metrics of this process. Returns the range of containers.
async fn create_initial_objects(core: &Core, options: &ClusterBuilder) -> Result<ClusterCidr, StartError> {
    core.meters.add(Arc::new(LeaderMeter(core.consensus.clone())));
    core.meters.add(Arc::new(ProcessMetrics::new(env!("CARGO_PKG_VERSION"))));
    let mut range = ClusterCidr::default();
    if !core.is_mirror {
        range = Box::pin(cluster_cidr::load_or_choose(core, options)).await?;
        core.api.bootstrap().await?;
    }
    if options.data_dir.is_some() {
        core.api.ensure_dns_service().await?;
        core.api.ensure_storage_class().await?;
    }
    Ok(range)
}

/// Schedules the renewal of this server's certificates.
fn schedule_renewals(
    certificates: &mut Certificates,
    servers: &PeerLinks,
    authority: Option<&Arc<Authority>>,
    backend: &storage::ConcreteStore,
) -> Result<(), StartError> {
    if let Some(authority) = authority {
        certificates.follow(authority.clone());
    }
    if let (Some(authority), Some(peers)) = (authority.cloned(), servers.peers.clone()) {
        let first = peers.renew_certificate(&authority)?;
        let renew = move || peers.renew_certificate(&authority).map_err(|error| error.to_string());
        certificates.add("server", &first, renew);
    }
    #[cfg(feature = "raft")]
    if let storage::ConcreteStore::Raft(group, _) = backend {
        let group = group.clone();
        let first = group.renew_certificate()?;
        certificates.add("member", &first, move || group.renew_certificate().map_err(|error| error.to_string()));
    }
    #[cfg(not(feature = "raft"))]
    let _no_group = backend;
    Ok(())
}

/// Returns the functions of the host program.
fn functions(options: &ClusterBuilder, core: &Core) -> Functions {
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let functions = Functions::new(
        options.functions.clone(),
        core.host_client(),
        core.clock.clone(),
        core.entropy.clone(),
        spawner,
    );
    core.meters.add(Arc::new(functions.board.clone()));
    functions
}

/// Returns the certificate authority, or `None` for a cluster that neither listens nor persists.
fn authority(options: &ClusterBuilder, data_dir: Option<&DataDirLease>) -> Result<Option<Authority>, StartError> {
    let authority = match data_dir {
        Some(data_dir) => Authority::open(data_dir.dir.path())?,
        None if options.listen.is_some() => Authority::generate()?,
        None => return Ok(None),
    };
    Ok(Some(authority.with_node_lifetime(options.node_certificate_lifetime)))
}

async fn core(
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    authority: Option<&Arc<Authority>>,
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    consensus: Arc<dyn Consensus>,
    repositories: Option<Arc<steersman_store::WriteThroughStore>>,
) -> Result<Arc<Core>, StartError> {
    let entropy: Arc<dyn Entropy> = Arc::new(OsEntropy);
    let service_cidr = match (data_dir, authority) {
        #[cfg(any(feature = "postgres", feature = "raft"))]
        (Some(data_dir), Some(authority)) if options.shares_database() || is_replicated(options) => {
            let cidr = ServiceCidr::new(data_dir.addresses.services(), 20)?;
            // The database may have further servers that are stopped.
            let is_single = is_replicated(options) && consensus.members().await.len() == 1;
            shared_config::load_or_create(&*store, &*clock, &*entropy, data_dir, authority, cidr, is_single).await?
        }
        (Some(data_dir), _) => ServiceCidr::new(data_dir.addresses.services(), 20)?,
        // No proxy serves these addresses. The range is the Kubernetes default.
        (None, _) => options.api_server.service_cidr.unwrap_or(ServiceCidr::new(Ipv4Addr::new(10, 96, 0, 0), 12)?),
    };
    // The webhooks of a mirror's definitions are in the network of its source.
    let has_network = options.api_server.mirror.is_none();
    let supervisor = Supervisor::new(clock.clone());
    let store = supervisor.watch_store(store);
    let consensus = supervisor.watch_consensus(consensus);
    let ports = CorePorts {
        store,
        clock,
        entropy,
        consensus,
        authority: authority.cloned(),
        has_network,
        supervisor,
        repositories,
    };
    Ok(options.core(ports, options.pod_runtime(), service_cidr))
}

/// Returns the name of this server in the cluster. It includes the port, since several servers can
/// run on one machine.
fn member(options: &ClusterBuilder, listener: Option<&ApiListener>) -> Member {
    let address = listener.map(|listener| listener.address);
    let hostname = machine::hostname();
    let name = match (&options.member, address) {
        (Some(name), _) => name.clone(),
        (None, Some(address)) => format!("{hostname}:{}", address.port()).into(),
        (None, None) => hostname.into(),
    };
    Member { name, address: address.map(|address| advertised_url(options, address)).unwrap_or_default().into() }
}

/// Returns the leader election. A server without others is a group of one, and its term is higher
/// than any term in the store.
async fn consensus(
    group: Option<Arc<dyn Consensus>>,
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    store: &dyn Store,
    clock: &Arc<dyn Clock>,
) -> Result<Arc<dyn Consensus>, StartError> {
    if let Some(own) = &options.consensus {
        let leadership = own.0.leadership();
        let stored = term_of(store, &**clock).await.map_err(ApiError::from)?;
        if leadership.is_self && leadership.term < stored {
            let term = leadership.term;
            let message =
                format!("the consensus leads in term {term}, but the store has term {stored}: begin above that");
            return Err(ApiError::BadRequest(message).into());
        }
        return Ok(own.0.clone());
    }
    if let Some(group) = group {
        return Ok(group);
    }
    let member = options.member.clone().unwrap_or_else(|| machine::hostname().into());
    let group = match data_dir {
        Some(data_dir) => SingleMemberGroup::open(&data_dir.dir.path().join("consensus"), &member, clock.clone())?,
        None => SingleMemberGroup::new(&member, clock.clone()),
    };
    group.start_term_after(term_of(store, &**clock).await.map_err(ApiError::from)?)?;
    Ok(Arc::new(group))
}

/// Starts the tasks of the leader, the routes to functions, and the watches for hangs and on the other servers.
fn spawn_loops(
    core: &Arc<Core>,
    functions: &Functions,
    servers: PeerLinks,
    membership: Option<Arc<dyn Membership>>,
    kubeconfig: Option<Arc<Kubeconfig>>,
) -> Vec<JoinHandle<()>> {
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let functions = functions.clone();
    let has_peers = servers.peers.is_some();
    let mut tasks = vec![
        core.supervisor.report_when_dropped(ENDED),
        core.supervisor.find_hangs(),
        core.supervised("leader", move |core| core.run_when_leader(spawner.clone())),
        core.supervised("routes", move |_| functions.route()),
        core.supervised("heartbeats", move |core| servers.clone().sync_heartbeats(core)),
        core.supervised("history", |core| core.limit_history()),
        core.supervised("usage", |core| {
            Box::pin(usage_history::run(core.api.usage_history().clone(), core.client(), core.clock.clone()))
        }),
    ];
    tasks.extend(core.repair_repositories());
    // Without other servers the file never changes.
    if has_peers && let Some(kubeconfig) = kubeconfig {
        tasks.push(core.supervised("kubeconfig", move |core| kubeconfig.clone().run(core)));
    }
    let mut loops: Vec<_> = tasks.into_iter().map(tokio::spawn).collect();
    // Only servers of a Raft cluster have votes.
    #[cfg(feature = "raft")]
    if let Some(group) = membership {
        let promotions = promote_learners(group.clone(), core.consensus.clone(), core.clock.clone());
        loops.push(spawn(core.supervisor.once("promotions", Box::pin(promotions))));
        loops.push(spawn(async move {
            group.dismissed().await;
            if group.failure().is_none() {
                tracing::warn!("this server was removed from the cluster: stop it");
            }
        }));
    }
    #[cfg(not(feature = "raft"))]
    drop((membership, &mut loops));
    loops
}
