//! The start of a server, in the order of its dependencies.

use super::access::{EndpointPublisher, build_service};
use super::addresses::advertised_url;
use super::backup::StoreAdmin;
use super::backup_tasks::BackupTasks;
use super::cluster_cidr;
use super::cluster_settings::Settings;
use super::endpoint::{open, show_wait};
use super::kubeconfig::Kubeconfig;
use super::nodes::start_nodes;
#[cfg(any(feature = "postgres", feature = "replication"))]
use super::shared_config;
use super::storage::{self, Opener};
use super::{ApiListener, Cluster, ClusterBuilder, DataDirLease, Server, StartError};
use crate::certificates::Certificates;
use crate::cluster::node_holders::hold_nodes;
use crate::cluster::registration::await_nodes;
use crate::cluster::start::{clock, consensus, functions, live_ports, unserved_cidr};
#[cfg(any(feature = "postgres", feature = "replication"))]
use crate::cluster::storage::is_replicated;
use crate::cluster::storage::{ConcreteStore, OpenStore};
use crate::core::{Authorities, Core, CorePorts};
use crate::nodes::machine;
use crate::nodes::provisioned::ProvisionedNodes;
#[cfg(feature = "replication")]
use crate::replication;
use crate::servers::{ConditionReporter, LeaderMeter, PeerLinks};
use std::sync::Arc;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::{Clock, ClusterAdmin, Member, Membership};
use steersman_driver::api::ServiceCidr;
use steersman_http::auth::pki::Authority;
use steersman_http::{ApiService, LogRelay, ServiceConfig};
use steersman_runtime::ProcessMetrics;
use steersman_system::spawn;
use tokio::task::JoinHandle;

pub(in crate::cluster) async fn start(options: ClusterBuilder) -> Result<Cluster, StartError> {
    let data_dir = options.data_dir.as_deref().map(|path| DataDirLease::open(path, None)).transpose()?;
    let socket = bind_api(&options).await?;
    let local = member(&options, socket.as_ref());
    let server = local.name.clone();
    #[cfg(feature = "replication")]
    join_servers(&options, data_dir.as_ref(), &local.name).await?;
    let authority = authority(&options, data_dir.as_ref())?;
    let clock = clock(&options);
    let authority = authority.map(|authority| Arc::new(authority.with_clock(clock.clone())));
    let mut certificates = Certificates::new(clock.clone());
    let opener = opener(local, &clock, socket.as_ref().zip(authority.as_ref()), &options);
    let objects = storage::open(&options, data_dir.as_ref(), opener).await?;
    let store_admin = StoreAdmin::new(&objects, &options);
    let OpenStore { store, meter, lease: storage, group, membership, backend, repositories, jobs, .. } = objects;
    let servers = PeerLinks::new(store, group.clone(), authority.as_deref(), data_dir.is_some())?;
    schedule_renewals(&mut certificates, &servers, authority.as_ref(), &backend)?;
    let consensus = consensus(group, &options, &*servers.heartbeats, &clock).await?;
    let ports = live_ports(servers.heartbeats.clone(), &jobs, repositories, consensus, clock);
    let admin: Arc<dyn ClusterAdmin> = Arc::new(store_admin.with_peers(servers.peers.clone()).with_jobs(&ports.jobs));
    let settings = Settings::new(&options);
    let core = core(&options, data_dir.as_ref(), authority.as_ref(), &settings, ports).await?;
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
        jobs: (!core.is_mirror).then(|| core.jobs.clone()),
        tokens: options.server.tokens.clone(),
        builder: (*options.server.builder).clone(),
        ..ServiceConfig::default()
    };
    let service = build_service(functions.api_service(core.server.clone(), config), &options, &core);
    let opened = socket.zip(authority.as_ref()).map(|(socket, authority)| {
        open(&options, &core, data_dir.as_ref(), &service, authority, socket, &mut certificates)
    });
    let (api, kubeconfig) = opened.transpose()?.unzip();
    let access = api.as_ref().map(|api| EndpointPublisher::new(api, &core));
    // Before the controllers start, which decide by the settings for ACME.
    let settings_loops = Box::pin(settings.start(&core, &service, &options, data_dir.as_ref(), &server)).await;
    let provisioned = ProvisionedNodes::default();
    let parts = Server { admin, service, provisioned, data_path: None, endpoint: api, authority, data_dir };
    let mut cluster = Cluster::new(&core, &options, &server, functions, storage, parts);
    cluster.membership.clone_from(&membership);
    // Before the controllers start, which would otherwise carry on a release without its site checks.
    core.api_access.inquiries().serve();
    cluster.loops.extend(spawn_loops(&core, servers, membership, kubeconfig));
    cluster.loops.extend(settings_loops);
    watch_servers(&mut cluster, &core);
    Box::pin(cluster.server.service.check_other_servers()).await?;
    let backups = Box::pin(BackupTasks::prepare(&cluster, &core, &server)).await;
    Box::pin(hold_nodes(&mut cluster, &core, &options, &server)).await?;
    Box::pin(cluster.start_jobs(&core, &options)).await?;
    start_nodes(&mut cluster, &core, &options, cluster_cidr, &mut certificates).await?;
    cluster.loops.push(spawn(core.supervisor.once("certificates", Box::pin(certificates.run()))));
    cluster.loops.extend(access.map(|access| publish_endpoints(access, &core, cluster.server.service.clone())));
    support_releases(&mut cluster, &core);
    record_trends(&mut cluster, &core);
    backups.start(&mut cluster, &core, &options, &settings)?;
    await_nodes(&cluster).await;
    if let Some(tls) = &options.server.tls {
        cluster.serve_with(tls).await;
    }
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
#[cfg(feature = "replication")]
async fn join_servers(options: &ClusterBuilder, data_dir: Option<&DataDirLease>, name: &str) -> Result<(), StartError> {
    let Some((server, token)) = &options.server.join else { return Ok(()) };
    let data_dir = data_dir.ok_or(StartError::NoPlace)?;
    let keys = crate::cluster::storage::keys(options).ok_or(StartError::NoPlace)??;
    replication::join(data_dir.dir.path(), server, token.as_ref(), name, &keys).await
}

/// Binds the listener of the API, if it is to be served.
async fn bind_api(options: &ClusterBuilder) -> Result<Option<ApiListener>, StartError> {
    let Some(address) = options.listen else { return Ok(None) };
    let clients = options.server.api_clients.clone();
    Ok(Some(ApiListener::open(address, options.server.network.is_routed, clients).await?))
}

/// Starts to publish the addresses of the servers.
fn publish_endpoints(access: EndpointPublisher, core: &Arc<Core>, service: ApiService) -> JoinHandle<()> {
    tokio::spawn(core.supervised("endpoints", move |core| access.clone().run(core, service.clone())))
}

/// Starts the loops that give the release controller its request counts, site checks and diagnoses.
fn support_releases(cluster: &mut Cluster, core: &Arc<Core>) {
    let service = cluster.server.service.clone();
    let sample = move |core: &Arc<Core>| steersman_http::sample_requests(service.clone(), core.api_access.clone());
    cluster.loops.push(spawn(core.supervised("requests", sample)));
    let service = cluster.server.service.clone();
    let answer = move |core: &Arc<Core>| steersman_http::answer_inquiries(service.clone(), core.api_access.clone());
    cluster.loops.push(spawn(core.supervised("inquiries", answer)));
}

/// Starts to record the past of workloads. A mirror has neither gateways nor measurements.
fn record_trends(cluster: &mut Cluster, core: &Arc<Core>) {
    if core.is_mirror {
        return;
    }
    let service = cluster.server.service.clone();
    let data_dir = cluster.data_dir().map(ToOwned::to_owned);
    let record = move |_: &Arc<Core>| steersman_http::record_trends(service.clone(), data_dir.clone());
    cluster.loops.push(spawn(core.supervised("trends", record)));
}

/// Reports the state of the servers in the log and in `/readyz`.
fn watch_servers(cluster: &mut Cluster, core: &Arc<Core>) {
    let service = cluster.server.service.clone();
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
    backend: &ConcreteStore,
) -> Result<(), StartError> {
    if let Some(authority) = authority {
        certificates.follow(authority.clone());
    }
    if let (Some(authority), Some(peers)) = (authority.cloned(), servers.peers.clone()) {
        let first = peers.renew_certificate(&authority)?;
        let renew = move || peers.renew_certificate(&authority).map_err(|error| error.to_string());
        certificates.add("server", &first, renew);
    }
    #[cfg(feature = "replication")]
    if let ConcreteStore::Raft(group, _) = backend {
        let group = group.clone();
        let first = replication::renew_certificate(&group)?;
        certificates
            .add("member", &first, move || replication::renew_certificate(&group).map_err(|error| error.to_string()));
    }
    #[cfg(not(feature = "replication"))]
    let _no_group = backend;
    Ok(())
}

/// Returns the certificate authority, or `None` for a cluster that neither listens nor persists.
fn authority(options: &ClusterBuilder, data_dir: Option<&DataDirLease>) -> Result<Option<Authority>, StartError> {
    let authority = match data_dir {
        Some(data_dir) => Authority::open(data_dir.dir.path())?,
        None if options.listen.is_some() => Authority::generate()?,
        None => return Ok(None),
    };
    authority.update_browser_roots();
    Ok(Some(authority.with_node_lifetime(options.node_certificate_lifetime)))
}

async fn core(
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    authority: Option<&Arc<Authority>>,
    settings: &Settings,
    ports: CorePorts,
) -> Result<Arc<Core>, StartError> {
    let service_cidr = match (data_dir, authority) {
        #[cfg(any(feature = "postgres", feature = "replication"))]
        (Some(data_dir), Some(authority)) if options.shares_database() || is_replicated(options) => {
            let cidr = ServiceCidr::new(data_dir.addresses.services(), 20)?;
            // The database may have further servers that are stopped.
            let is_single = is_replicated(options) && ports.consensus.members().await.len() == 1;
            shared_config::load_or_create(
                &*ports.store,
                &*ports.clock,
                &*ports.entropy,
                data_dir,
                authority,
                cidr,
                is_single,
            )
            .await?
        }
        (Some(data_dir), _) => ServiceCidr::new(data_dir.addresses.services(), 20)?,
        (None, _) => unserved_cidr(options)?,
    };
    let authorities = Authorities { authority: authority.cloned(), acme: Some(settings.acme.clone()) };
    let is_mirror = options.server.mirror.is_some();
    // The webhooks of a mirror's definitions are in the network of its source.
    let ports = CorePorts { authorities, has_network: !is_mirror, ..ports };
    let mut core = options.core(ports, options.pod_runtime(), service_cidr);
    core.is_mirror = is_mirror;
    Ok(Arc::new(core))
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

/// Starts the tasks that follow the other servers.
fn spawn_loops(
    core: &Arc<Core>,
    servers: PeerLinks,
    membership: Option<Arc<dyn Membership>>,
    kubeconfig: Option<Arc<Kubeconfig>>,
) -> Vec<JoinHandle<()>> {
    let has_peers = servers.peers.is_some();
    let mut tasks = vec![core.supervised("heartbeats", move |core| servers.clone().sync_heartbeats(core))];
    // Without other servers the file never changes.
    if has_peers && let Some(kubeconfig) = kubeconfig {
        tasks.push(core.supervised("kubeconfig", move |core| kubeconfig.clone().run(core)));
    }
    let mut loops: Vec<_> = tasks.into_iter().map(tokio::spawn).collect();
    // Only servers of a Raft cluster have votes.
    #[cfg(feature = "replication")]
    if let Some(group) = membership {
        let promotions = steersman_raft::promote_learners(group.clone(), core.consensus.clone(), core.clock.clone());
        loops.push(spawn(core.supervisor.once("promotions", Box::pin(promotions))));
        loops.push(spawn(async move {
            group.dismissed().await;
            if group.failure().is_none() {
                tracing::warn!("this server was removed from the cluster: stop it");
            }
        }));
    }
    #[cfg(not(feature = "replication"))]
    drop((membership, &mut loops));
    loops
}
