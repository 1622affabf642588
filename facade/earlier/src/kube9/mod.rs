//! `steer kube9`: the REST service of Kube-9, in front of a cluster in this process.
//!
//! ```text
//! routes, fields, http, openapi    requests and their validation; `guard`: access control
//! service, pods, manifest          conversion to cluster objects: nodes and pods with an annotation each (`record`)
//! placement, machines              rules for the cluster's scheduler and node recovery: best fit, three attempts
//! view                             conversion of cluster objects to responses
//! node, node_routes, access        the process of a node, which is a node of the cluster
//! ```
//!
//! To add a route, add an entry to `routes::ROUTES` and a function; the OpenAPI document includes
//! it automatically.

mod access;
mod dashboard;
mod fields;
mod guard;
mod http;
mod machines;
mod manifest;
mod node;
mod node_routes;
mod openapi;
mod placement;
mod pods;
mod record;
mod route;
mod routes;
mod service;
mod view;

use access::Access;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use guard::Guard;
use http::Endpoint;
use machines::{JoinTokenIssuer, Machines};
use service::Service;
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_cli::out;
use steersman_core::http::pki::Authority;
use steersman_core::{Cluster, Healing, RecoveryRules, TokioSpawner};
use steersman_domain::spans;
use steersman_driver::provisioning::Provisioning;
use steersman_runtime::{LocalNodes, LocalNodesConfig};
use steersman_serving::DashboardAddress;
use steersman_serving::stop;
use tokio::net::TcpListener;

/// Interval of the search for processes of deleted nodes.
const REAP_INTERVAL: Duration = Duration::from_secs(15);

/// Delay before a failed request to the cluster is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The arguments of `kube9`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Kube9 {
    /// Address to listen on. A non-loopback address requires a token
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:5000", value_parser = steersman_serving::listen_address)]
    listen: SocketAddr,
    /// Address to serve the dashboard on, or `off`. Default: 127.0.0.1:6480, or a free port if that one is in use
    #[arg(long, value_name = "ADDR")]
    dashboard: Option<DashboardAddress>,
    /// Directory for saving nodes and pods across restarts. Default: nothing is saved
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Token that clients must send as `Authorization: Bearer TOKEN`
    #[arg(long, value_name = "TOKEN", env = "STEERSMAN_KUBE9_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Hostname to accept in addition to localhost and IP addresses; can be repeated
    #[arg(long = "allow-host", value_name = "NAME")]
    hosts: Vec<String>,
    /// Time between node heartbeats
    #[arg(long, value_name = "SPAN", default_value = "60s", value_parser = spans::read)]
    heartbeat_interval: Duration,
    /// How long a node can go without a heartbeat before it is marked as failed, in whole seconds
    #[arg(long, value_name = "SPAN", default_value = "120s", value_parser = spans::read)]
    heartbeat_timeout: Duration,
    /// Delay before a failed node is restarted
    #[arg(long, value_name = "SPAN", default_value = "10s", value_parser = spans::read)]
    recovery_interval: Duration,
    /// Maximum number of times to restart a node before marking it as permanently failed
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(0..=100))]
    recovery_attempts: u32,
    #[command(subcommand)]
    part: Option<InternalCommand>,
}

/// Internal subcommands.
#[derive(Debug, Subcommand)]
enum InternalCommand {
    /// Run a node process
    #[command(hide = true)]
    Node(node::NodeArgs),
}

impl std::fmt::Debug for Kube9 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Kube9").field("listen", &self.listen).field("part", &self.part).finish_non_exhaustive()
    }
}

/// Data directory of the cluster.
enum DataDir {
    Persistent(PathBuf),
    /// Temporary; removed when the service ends.
    Temporary(tempfile::TempDir),
}

impl DataDir {
    fn open(data_dir: Option<&Path>) -> anyhow::Result<Self> {
        Ok(match data_dir {
            Some(dir) => DataDir::Persistent(std::path::absolute(dir)?),
            None => DataDir::Temporary(tempfile::Builder::new().prefix("steer-kube9-").tempdir()?),
        })
    }

    fn path(&self) -> &Path {
        match self {
            DataDir::Persistent(path) => path,
            DataDir::Temporary(dir) => dir.path(),
        }
    }
}

/// Runs the service until the first stop signal, then stops its nodes and pods gracefully. A second
/// signal stops them immediately.
///
/// # Errors
/// When the address or the data directory is not available, or when other hosts could use the
/// service without a token.
pub fn run(mut options: Kube9) -> anyhow::Result<()> {
    if let Some(InternalCommand::Node(node)) = options.part {
        return node::run(node);
    }
    options.token = options.token.map(|token| token.trim().to_owned()).filter(|token| !token.is_empty());
    anyhow::ensure!(
        options.listen.ip().is_loopback() || options.token.is_some(),
        "clients at {} could run any command without a token: listen on 127.0.0.1, or set --token",
        options.listen
    );
    stop::block_on(async move |mut stop| {
        let data_dir = DataDir::open(options.data_dir.as_deref())?;
        let context = || format!("cannot listen on {}: choose another address with --listen", options.listen);
        let listener = TcpListener::bind(options.listen).await.with_context(context)?;
        let pages = steersman_serving::dashboard::bind(options.dashboard, options.listen).await?;
        let cluster = tokio::select! {
            biased;
            () = stop.signalled() => return Ok(()),
            cluster = start_cluster(&options, data_dir.path()) => cluster?,
        };
        let result = serve(&options, &cluster, listener, pages, &mut stop).await;
        cluster.stop().await;
        result
    })
}

/// Serves requests until the process is asked to stop, then stops the nodes.
async fn serve(
    options: &Kube9,
    cluster: &Cluster,
    listener: TcpListener,
    pages: Option<TcpListener>,
    stop: &mut stop::StopSignals,
) -> anyhow::Result<()> {
    let address = listener.local_addr()?;
    let service = Arc::new(start_service(options, cluster, address).await?);
    let guard = Guard { token: options.token.clone(), hosts: options.hosts.clone() };
    let endpoint = Arc::new(Endpoint { state: service.clone(), routes: routes::ROUTES, guard });
    let (shutdown_tx, shutdown_rx) = tokio::sync::oneshot::channel::<()>();
    let serving = tokio::spawn(http::serve(listener, endpoint, async move { drop(shutdown_rx.await) }));
    let restored = service.restore_nodes().await;
    if restored.is_ok() {
        let kubeconfig = cluster.kubeconfig_path().unwrap_or(Path::new("-")).display().to_string();
        if let Err(error) = out::println(format!("ready: http://{address} kubeconfig: {kubeconfig}")) {
            out::eprintln(format!("cannot write to standard output ({error:#}): the service keeps running"));
        }
        let _dashboard =
            steersman_serving::dashboard::open(pages, cluster, true, Some(Arc::new(dashboard::Nodes(service.clone()))))
                .inspect_err(|error| out::eprintln(format!("the dashboard is unavailable: {error:#}")));
        tokio::select! {
            biased;
            () = stop.signalled() => {}
            () = reap(&service) => {}
            () = label(&service) => {}
        }
        out::eprintln("stopping; a second Ctrl-C or SIGTERM stops immediately");
    }
    service.stop();
    let nodes = service.machines.local.clone();
    let stop_nodes = async |force| {
        tokio::select! {
            biased;
            () = nodes.stop() => {}
            // After a second signal, the nodes kill their pods immediately.
            () = force => nodes.stop().await,
        }
    };
    stop::stop_with_signals(stop, stop_nodes).await;
    let _sent = shutdown_tx.send(());
    let _panicked = serving.await;
    restored
        .map_err(|rejection| anyhow::anyhow!("failed to restore the nodes from the previous run: {}", rejection.error))
}

/// Updates the node labels that mark schedulable nodes, in an endless loop.
async fn label(service: &Service) {
    loop {
        if let Err(error) = service.label_nodes().await {
            tracing::warn!(%error, "cannot update the node labels");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Removes leftover processes in an endless loop.
async fn reap(service: &Service) {
    loop {
        tokio::time::sleep(REAP_INTERVAL).await;
        if let Err(error) = service.reap().await {
            tracing::warn!(%error, "cannot remove leftover processes");
        }
    }
}

/// Starts the cluster. It has no built-in node, and its scheduler and recovery follow the rules of
/// Kube-9.
async fn start_cluster(options: &Kube9, data_dir: &Path) -> anyhow::Result<Cluster> {
    let rules = RecoveryRules {
        restarts: options.recovery_attempts,
        // The delay comes with the restart; until then the node counts as failed.
        wait: Duration::ZERO,
        patience: options.recovery_interval + options.heartbeat_timeout,
    };
    let healing = Healing::default().node_grace(options.heartbeat_timeout).recovery(rules);
    let builder = Cluster::builder().data_dir(data_dir).listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let builder = builder.nodes(0).default_runtime("process").program_name(steersman_serving::PROGRAM);
    Ok(builder.scheduling(placement::scheduling()?).healing(healing).start().await?)
}

/// Creates the service in front of a cluster, and writes the access data for its nodes.
async fn start_service(options: &Kube9, cluster: &Cluster, address: SocketAddr) -> anyhow::Result<Service> {
    let data_dir = cluster.data_dir().context("the cluster has no data directory")?.to_owned();
    let authority = Authority::open(&data_dir)?;
    let api = cluster.url().context("the cluster has no API listener")?;
    let admin = authority.client("steersman-kube9", "system:masters")?;
    let kube9_dir = data_dir.join("kube9");
    std::fs::create_dir_all(&kube9_dir).with_context(|| format!("creating {}", kube9_dir.display()))?;
    let file = kube9_dir.join("access.json");
    let access = Access {
        service: reachable(address),
        token: options.token.clone(),
        hosts: options.hosts.clone(),
        data_dir: data_dir.clone(),
        heartbeat_interval: options.heartbeat_interval.max(Duration::from_millis(100)),
        api: api.clone(),
        authority: authority.certificate().to_owned(),
        certificate: admin.certificate,
        key: admin.key,
    };
    access.write(&file)?;
    let program = OsString::from(std::env::current_exe().context("cannot find the path of this program")?);
    let agent = [program.clone(), "kube9".into(), "node".into(), "--access".into(), file.into()].to_vec();
    let shim = vec![program, "__shim".into()];
    let local = LocalNodes::open(LocalNodesConfig { data_dir: kube9_dir.join("nodes"), agent, shim })?;
    let machines = Machines {
        local,
        cluster: cluster.handle().clone(),
        restart_delay: options.recovery_interval,
        max_attempts: options.recovery_attempts,
    };
    let provisioning = Provisioning {
        provisioner: Arc::new(machines.clone()),
        invitations: Arc::new(JoinTokenIssuer { api: cluster.api().clone(), authority, server: api.into() }),
        client: cluster.client(),
        clock: cluster.clock(),
        spawner: Arc::new(TokioSpawner::new(tokio::runtime::Handle::current())),
    };
    Ok(Service {
        cluster: cluster.handle().clone(),
        machines,
        provisioning,
        pods: pods::Pods { cluster: cluster.handle().clone(), data_dir },
        supervisors: Default::default(),
        name_lock: Default::default(),
        is_stopping: Default::default(),
    })
}

/// Returns the address at which nodes on this machine reach the service.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())),
        false => address,
    }
}
