//! A node that joins a cluster over the network. It exchanges a token for a certificate, saves the certificate, and
//! runs an agent, the process runtime and its host's Service proxy.

mod credentials;
mod options;
mod uplink;

use self::credentials::{
    Admission, Renewal, SERVERS_FILE, corrupt, load_or_join, revoked, stored_cluster_cidr, stored_name,
};
use self::options::process_settings;
pub use self::options::{NodeOptions, NodeSettings};
use self::uplink::mailboxes;
use crate::certificates::CertificateExpiries;
use crate::data_dir::{Addresses, DataDir, DataDirError};
use crate::nodes::host_address::HostAddress;
use crate::nodes::leftovers::Leftovers;
use crate::nodes::local::processes::ProcessNode;
use crate::nodes::local::{KILL_TIMEOUT, NodePorts, NodeShare, RunningNode};
use crate::nodes::machine;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_data_path::{NetworkSettings, PathConfig, PathError, PathPorts, pages};
use steersman_domain::container_network::NODE_LOOPBACK;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{Str, Time};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::host_network::HostNetwork;
use steersman_driver::node_agent::Stop;
use steersman_driver::supervision::Supervisor;
use steersman_http::auth::pki::{PkiError, cluster_id};
use steersman_http::tunnel::{Reviewer, TunnelKeys};
use steersman_http::{ClientError, RemoteClient, RemoteConfig};
use steersman_runtime::{OpenError, ProcessMetrics};
use steersman_system::{OsEntropy, SystemClock, TokioSpawner};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Time for pods to end that run without an agent on a revoked node.
const REVOKED_GRACE: Duration = Duration::from_secs(30);

/// An error returned when a node fails to join. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The data directory is unusable.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The server was unreachable, or rejected the node.
    #[error("joining {server}: {source}")]
    Client {
        /// Address of the server.
        server: String,
        /// The error that the request failed with.
        source: ClientError,
    },
    /// No token was given, and there is no certificate from an earlier join.
    #[error("no certificate for node {node} in {path}: join with a token (`steer token create`)")]
    NoToken {
        /// Name of the node.
        node: String,
        /// Expected path of the certificate.
        path: PathBuf,
    },
    /// The certificate cannot be stored.
    #[error("cannot store the certificate: {0}")]
    Keep(#[from] PkiError),
    /// The stored certificate is damaged.
    #[error("{path} does not contain a node certificate: remove it and join with a new token")]
    Kept {
        /// The file.
        path: PathBuf,
    },
    /// The certificate has expired.
    #[error(
        "the certificate of node {node} expired at {at}, so the node cannot connect: delete the node (`steer delete \
            node {node}`), remove {path}, and join with a new token (`steer token create`)"
    )]
    Expired {
        /// Name of the node.
        node: String,
        /// Path of the certificate.
        path: PathBuf,
        /// Time of expiry.
        at: Time,
    },
    /// The process runtime does not work on this host.
    #[error(transparent)]
    Node(#[from] OpenError),
    /// The proxy for Services and pods cannot start.
    #[error(transparent)]
    Path(#[from] PathError),
}

/// A node that has joined a cluster. Call [`JoinedNode::stop`] to shut it down gracefully. Dropping it leaves its
/// processes running.
pub struct JoinedNode {
    name: Str,
    node: RunningNode,
    stop: watch::Sender<Stop>,
    loops: Vec<JoinHandle<()>>,
    path: Box<dyn HostNetwork>,
    options: NodeOptions,
    _addresses: Addresses,
    data_dir: Arc<DataDir>,
}

impl std::fmt::Debug for JoinedNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinedNode").field("name", &self.name).finish_non_exhaustive()
    }
}

fn api_client(config: &RemoteConfig, server: &str) -> Result<Arc<RemoteClient>, JoinError> {
    let client =
        RemoteClient::for_agent(config).map_err(|source| JoinError::Client { server: server.to_owned(), source })?;
    Ok(Arc::new(client))
}

/// Returns the access to the cluster. A node whose certificate is revoked ends its pods instead.
async fn admit(
    options: &NodeOptions,
    data_dir: &Arc<DataDir>,
    name: &str,
    clock: &dyn Clock,
) -> Result<RemoteConfig, JoinError> {
    match load_or_join(options, data_dir, name, clock.now()).await? {
        Admission::Accepted(config) => Ok(config),
        Admission::Revoked(reason) => Err(end_leftovers(data_dir.clone(), options, &reason).await),
    }
}

/// Returns the metrics of a joined node, and those among them that a renewal of its certificate updates.
fn meters(path: &dyn HostNetwork, certificate: &str, clock: Arc<dyn Clock>) -> (Meters, CertificateExpiries) {
    let expiries = CertificateExpiries::new(clock);
    expiries.put("node", certificate);
    let meters = Meters::default();
    meters.add(path.meter());
    meters.add(Arc::new(ProcessMetrics::new(env!("CARGO_PKG_VERSION"))));
    meters.add(Arc::new(expiries.clone()));
    (meters, expiries)
}

impl JoinedNode {
    /// Joins with a token, or reconnects with the certificate that an earlier join saved in the data directory.
    ///
    /// # Errors
    /// Fails if the server is unreachable or belongs to another cluster, if the token is wrong, used or expired, if the
    /// name is taken, or if the data directory is unusable. Also fails if the certificate has been revoked and the
    /// token cannot replace it. In that case, any pods that were left running are stopped.
    pub async fn join(options: NodeOptions) -> Result<Self, JoinError> {
        Self::join_with(options, NodeSettings::default()).await
    }

    /// Like [`JoinedNode::join`], but with additional settings.
    ///
    /// # Errors
    /// Same as [`JoinedNode::join`].
    pub async fn join_with(options: NodeOptions, settings: NodeSettings) -> Result<Self, JoinError> {
        let data_dir = Arc::new(DataDir::open(&options.data_dir)?);
        let addresses = data_dir.addresses()?;
        // A node that has joined keeps its name when the host name changes.
        let name = options.name.clone().or_else(|| stored_name(&data_dir)).unwrap_or_else(machine::node_name);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let config = admit(&options, &data_dir, &name, &*clock).await?;
        let client = api_client(&config, &options.server)?;
        let entropy: Arc<dyn Entropy> = Arc::new(OsEntropy);
        let address = node_address(&options, &settings.network, &data_dir).await;
        let identity = config.identity.clone().ok_or_else(|| corrupt(&data_dir))?;
        let keys = Arc::new(TunnelKeys::new(&config.authority, &identity)?);
        let logs = Arc::new(LogRegistry::default());
        let stand_ins = addresses.remote_range();
        let path = PathConfig {
            nodes: vec![(name.as_str().into(), options.tunnel_port)],
            address: address.local,
            server_name: server_name(&options.server),
            loopback_api_port: loopback_port(&options.server).await,
            settings: settings.network.clone(),
            cluster_cidr: stored_cluster_cidr(&data_dir)?,
            block: addresses.block(),
            stand_ins: (stand_ins.first, stand_ins.count),
            data_dir: data_dir.path().into(),
            shim: options.shim.clone(),
            fingerprint: cluster_id(&config.authority),
        };
        let pages = pages(&[name.as_str().into()], &logs, &Reviewer::Remote(RemoteClient::clone(&client)));
        let ports = PathPorts {
            keys: keys.clone(),
            pages,
            client: client.clone(),
            clock: clock.clone(),
            entropy: entropy.clone(),
        };
        let path = steersman_data_path::start(path, ports).await?;
        let (meters, expiries) = meters(&*path, &identity.certificate, clock.clone());
        let renewal = Renewal { directory: data_dir.path().to_owned(), node: name.clone(), config, keys, expiries };
        let (mailboxes, workers) = mailboxes(&client, &name, clock.clone(), entropy.clone());
        let processes = process_settings(&options, &settings, mailboxes);
        let stop = watch::Sender::new(Stop::Run);
        let supervisor = Supervisor::new(clock.clone());
        let tasks = [
            supervisor.find_hangs(),
            supervisor.once("workers", workers),
            supervisor.once("revocation", Box::pin(stop_pods_when(path.revoked(), stop.clone()))),
            supervisor.once("certificates", Box::pin(renewal.run(client.clone(), clock.clone(), entropy.clone()))),
        ];
        let uplinks = uplink::loops(&supervisor, &client, &name, &logs, &meters, data_dir.path().join(SERVERS_FILE));
        let loops = tasks.into_iter().chain(uplinks).map(tokio::spawn).collect();
        let ports = NodePorts {
            start_turns: None,
            functions: None,
            meters: meters.clone(),
            client,
            clock,
            entropy,
            spawner: TokioSpawner::new(Handle::current()),
            function_spawner: TokioSpawner::new(Handle::current()),
            supervisor,
            logs,
            proxy: Some((path.traffic(), path.ports())),
            default_runtime: "process".into(),
            usage_window: options.usage_window,
            metrics: options.metrics.clone(),
            runtimes: settings.runtimes.map(|handlers| handlers.into_iter().map(Str::from).collect()),
            adapters: Default::default(),
            allowed_unsafe_sysctls: settings.allowed_unsafe_sysctls,
            max_pods: settings.max_pods,
            eviction: settings.eviction,
            keys: Some(Arc::new(steersman_http::PodKeys)),
            process_metrics: Some(Arc::new(steersman_runtime::ProcessMetrics::new(env!("CARGO_PKG_VERSION")))),
            api_server: host_and_port(&options.server),
        };
        let share = NodeShare { declared: settings.declared, ..node_share(&name, options.machine_parts, address) };
        let node = ProcessNode { share, data_dir: data_dir.path(), addresses: &addresses, settings: &processes };
        let node = ports.process_node(node, stop.subscribe()).await?;
        Ok(JoinedNode { name: name.into(), node, stop, loops, path, options, _addresses: addresses, data_dir })
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until the cluster has revoked this node's certificate and all its pods have stopped. Returns an error that
    /// explains how to rejoin. The pods stop even if you never call this method.
    pub async fn revoked(&mut self) -> JoinError {
        let reason = self.path.revoked().await;
        self.node.ended().await;
        self.path.shutdown().await;
        end_leftovers(self.data_dir.clone(), &self.options, &reason).await
    }

    /// Stops the pods, within their grace periods, and then the agent. The Pod objects are kept.
    pub async fn stop(self) {
        self.stop_or_kill(std::future::pending()).await;
    }

    /// Stops the agent and leaves its pods running. The next start adopts them.
    pub async fn leave(mut self) {
        self.stop.send_replace(Stop::LeavePods);
        self.node.ended().await;
        self.path.leave().await;
    }

    /// Stops like [`JoinedNode::stop`], but kills the remaining pods if `force` completes first.
    pub async fn stop_or_kill(mut self, force: impl Future<Output = ()>) {
        self.stop.send_replace(Stop::StopPods);
        let forced = tokio::select! {
            biased;
            () = self.node.ended() => false,
            () = force => true,
        };
        if forced {
            self.stop.send_replace(Stop::KillPods);
            if tokio::time::timeout(KILL_TIMEOUT, self.node.ended()).await.is_err() {
                tracing::warn!("some pods did not stop; they will be adopted on the next start");
            }
        }
        self.path.shutdown().await;
    }
}

impl Drop for JoinedNode {
    fn drop(&mut self) {
        self.node.abort();
        for task in &self.loops {
            task.abort();
        }
    }
}

/// Stops the agent with its pods once the certificate is revoked.
async fn stop_pods_when(revoked: impl Future<Output = String>, stop: watch::Sender<Stop>) {
    let reason = revoked.await;
    tracing::error!("{reason}: stopping all pods");
    stop.send_modify(|stop| {
        if *stop == Stop::Run {
            *stop = Stop::StopPods;
        }
    });
}

/// Ends the pods of a revoked node that no agent has adopted, because none could list them. Returns
/// the error of that node.
async fn end_leftovers(data_dir: Arc<DataDir>, options: &NodeOptions, reason: &str) -> JoinError {
    let ended = async { Leftovers::within(data_dir, options.shim.clone()).await?.end(REVOKED_GRACE).await };
    if let Err(error) = ended.await {
        tracing::error!(%error, "failed to stop the pods of a revoked node: run `steer down`");
    }
    revoked(&options.server, reason)
}

/// Returns the node's share of this machine.
fn node_share(name: &str, parts: u16, address: HostAddress) -> NodeShare {
    NodeShare { name: name.into(), index: 0, parts: parts.max(1), address, declared: None }
}

/// Returns the address of this node.
async fn node_address(options: &NodeOptions, network: &NetworkSettings, data_dir: &DataDir) -> HostAddress {
    let loopback = if network.is_routed { NODE_LOOPBACK } else { Ipv4Addr::LOCALHOST };
    // A node also starts while the name of its server cannot be resolved.
    let found = address_towards(&options.server).await.or_else(machine::main_address);
    let default = found.filter(|ip| *ip != Ipv4Addr::LOCALHOST).unwrap_or(loopback.into());
    HostAddress::choose(options.address, default, data_dir.path())
}

/// Returns the local address of the route to the server. It prefers IPv4, which pods and load balancers need.
async fn address_towards(server: &str) -> Option<IpAddr> {
    let (host, port) = host_and_port(server)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut found: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await.ok()?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    found.into_iter().find_map(machine::address_towards)
}

/// Returns the port of the first server, if this host reaches that server on its loopback interface.
async fn loopback_port(servers: &str) -> Option<u16> {
    let (_, port) = host_and_port(servers)?;
    address_towards(servers).await?.is_loopback().then_some(port)
}

/// Returns the host of the first server, if containers have to resolve it.
fn server_name(servers: &str) -> Option<String> {
    let (host, _) = host_and_port(servers)?;
    let is_address = host.starts_with('[') || host.parse::<IpAddr>().is_ok();
    if is_address || host == "localhost" { None } else { Some(host.to_string()) }
}

/// Returns the host and port of the first server.
fn host_and_port(servers: &str) -> Option<(Str, u16)> {
    let server: hyper::Uri = servers.split(',').next()?.parse().ok()?;
    Some((server.host()?.into(), server.port_u16().unwrap_or(443)))
}

#[cfg(test)]
mod tests {
    use super::credentials::{CREDENTIALS_FILE, NodeCredentials, save_credentials};
    use super::*;
    use crate::Cluster;
    use crate::Metrics;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;
    use steersman_domain::{Key, Kind};
    use steersman_http::auth::pki::{Identity, validity};
    use steersman_http::{Joins, create_join_token};

    #[test]
    fn pods_get_the_first_server_also_without_a_port() {
        assert_eq!(host_and_port("https://k8s.test,https://b:1"), Some(("k8s.test".into(), 443)));
        assert_eq!(host_and_port("https://[::1]:6443/"), Some(("[::1]".into(), 6443)));
        assert_eq!(server_name("https://k8s.test:6443").as_deref(), Some("k8s.test"));
        for server in ["https://192.0.2.1:6443", "https://[::1]:6443", "https://localhost:6443"] {
            assert_eq!(server_name(server), None, "{server}");
        }
    }

    /// Returns the stored certificate, and the mode of its file.
    fn read_stored(path: &Path) -> (String, u32) {
        let stored: NodeCredentials =
            serde_json::from_str(&std::fs::read_to_string(path).expect("kept")).expect("whole");
        (stored.certificate, std::fs::metadata(path).expect("there").permissions().mode() & 0o777)
    }

    #[tokio::test]
    async fn a_certificate_is_renewed_while_the_node_runs_and_lasts_longer_than_the_first() {
        let server = tempfile::tempdir().expect("a directory");
        let home = tempfile::tempdir().expect("a directory");
        let brief = Duration::from_secs(6);
        let builder = Cluster::builder().data_dir(server.path()).listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let cluster = builder.nodes(0).node_certificate_lifetime(brief).start().await.expect("starts");
        let authority = cluster.authority().expect("it listens");
        let token =
            create_join_token(cluster.api(), authority, (Joins::Node, Duration::from_secs(60))).await.expect("made");
        let options = NodeOptions {
            server: cluster.url().expect("it listens"),
            token: Some(token),
            address: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            tunnel_port: 0,
            name: Some("renewed".into()),
            data_dir: home.path().to_owned(),
            shim: vec!["false".into()],
            machine_parts: 1,
            usage_window: Duration::from_secs(10),
            metrics: Metrics::default(),
        };
        let node = JoinedNode::join(options.clone()).await.expect("joins");
        let file = home.path().join(CREDENTIALS_FILE);
        let (first, _) = read_stored(&file);
        let (_, first_end) = validity(&first).expect("a certificate");
        let clock = SystemClock::new();
        let deadline = Duration::from_secs(60);
        tokio::time::timeout(deadline, async {
            // Until the stored certificate outlasts the first one, and the first one has expired.
            while validity(&read_stored(&file).0).is_none_or(|(_, end)| end <= first_end) || clock.now() <= first_end {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        })
        .await
        .unwrap_or_else(|_| panic!("not renewed within {deadline:?}: {:?}", validity(&read_stored(&file).0)));
        assert_eq!(read_stored(&file).1, 0o600);
        drop(node);
        // The token is used up, so the node can only return with the renewed certificate.
        let again = JoinedNode::join(options.clone()).await.expect("comes back");
        let key = Key::new(Kind::Lease, "kube-node-lease", "renewed");
        tokio::time::timeout(deadline, async {
            while cluster.client().get(&key).await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        })
        .await
        .expect("the node keeps its lease");
        drop(again);

        let old = Identity { certificate: first, key: "unused".into() };
        save_credentials(&file, "renewed", authority.certificate(), &old).expect("written");
        let error = JoinedNode::join(options).await.expect_err("expired").to_string();
        assert!(error.contains("expired at") && error.contains("steer token create"), "{error}");
        cluster.stop().await;
    }
}
