//! A node that joins a cluster over the network. It exchanges a token for a certificate, stores
//! that, and runs an agent, the process runtime and the Service proxy of its host.

mod uplink;

use self::uplink::{mailboxes, poll_servers, push_metrics, serve_logs};
use crate::certificates::CertificateExpiries;
use crate::cluster::KILL_TIMEOUT;
use crate::data_dir::{Addresses, DataDir, DataDirError};
use crate::live::{OsEntropy, SystemClock, TokioSpawner, spawn};
use crate::network::{DataPath, PathError, PathOptions};
use crate::nodes::local::{NodePorts, NodeShare, ProcessNode, RunningNode};
use crate::nodes::machine;
use crate::options::metrics::Metrics;
use crate::simulation::SimulatedNode;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::eviction::EvictionSettings;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{Str, Time};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::node_agent::Stop;
use steersman_http::auth::pki::{Identity, PkiError, fingerprint, validity, write_private};
use steersman_http::tunnel::{Reviewer, TunnelKeys};
use steersman_http::{ClientError, JoinToken, RemoteClient, RemoteConfig, join_cluster, keep_renewed};
use steersman_runtime::{ImageSettings, OpenError, ProcessMetrics};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// File with the node's certificate and identity.
const CREDENTIALS_FILE: &str = "membership.json";

/// File with the last known servers, one address per line. The configured ones may be gone at the
/// next start.
const SERVERS_FILE: &str = "servers";

/// The configuration of a node that joins a cluster.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// URL of a server, `https://HOST:PORT`. Separate several servers of one cluster with commas;
    /// the node uses one that responds.
    pub server: String,
    /// Join token, which is valid for one use. A node that has joined before needs none.
    pub token: Option<JoinToken>,
    /// IP address by which other nodes reach this one. `None`: the local address of the route to
    /// the server.
    pub address: Option<IpAddr>,
    /// Port of that address for traffic from other nodes. 0 picks a free one.
    pub tunnel_port: u16,
    /// Name of the node. `None`: the host name.
    pub name: Option<String>,
    /// Directory for the node's certificate and the state of its runtimes.
    pub data_dir: PathBuf,
    /// See [`crate::ClusterBuilder::shim`].
    pub shim: Vec<OsString>,
    /// Number of equal nodes that share this machine, including this one. 1: the node has the whole
    /// machine.
    pub machine_parts: u16,
    /// Window over which the usage of pods is averaged; see [`crate::Autoscaling::window`].
    pub usage_window: Duration,
    /// Source of usage metrics.
    pub metrics: Metrics,
}

/// Further settings of a node, beside those in [`NodeOptions`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeSettings {
    /// Maximum number of pods. `None`: 110, as in Kubernetes.
    pub max_pods: Option<u16>,
    /// See [`crate::ClusterBuilder::pod_max_pids`].
    pub pod_max_pids: Option<u32>,
    /// See [`crate::ClusterBuilder::program_name`].
    pub program_name: Option<String>,
    /// Declared resources and labels of the node, which replace those of the machine. Its name is
    /// ignored. The node also runs pods of the runtime `simulated`.
    pub declared: Option<SimulatedNode>,
    /// Runtimes to offer, out of `container` and `process`. `None`: both.
    pub runtimes: Option<Vec<String>>,
    /// Access to registries, and the place of images.
    pub images: ImageSettings,
    /// Thresholds of eviction, and resources for the host.
    pub eviction: EvictionSettings,
}

/// The reason why a node did not join. Nothing is left running.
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
        /// The error of the request.
        source: ClientError,
    },
    /// There is neither a token nor the certificate of an earlier join.
    #[error("no certificate of node {node} in {path}: join with a token (`steer token create`)")]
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

/// The stored result of a join.
#[derive(Serialize, Deserialize)]
struct NodeCredentials {
    node: String,
    authority: String,
    certificate: String,
    key: String,
}

/// A node that has joined a cluster. [`JoinedNode::stop`] stops it in order. Dropping it leaves its
/// processes running.
pub struct JoinedNode {
    name: Str,
    node: RunningNode,
    stop: watch::Sender<Stop>,
    loops: Vec<JoinHandle<()>>,
    path: DataPath,
    _addresses: Addresses,
    _data_dir: DataDir,
}

impl std::fmt::Debug for JoinedNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinedNode").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns the metrics of a joined node.
fn meters(path: &DataPath, expiries: &CertificateExpiries) -> Meters {
    let meters = Meters::default();
    meters.add(path.proxy().clone());
    meters.add(Arc::new(ProcessMetrics::new(env!("CARGO_PKG_VERSION"))));
    meters.add(Arc::new(expiries.clone()));
    meters
}

impl JoinedNode {
    /// Joins with a token, or reconnects with the certificate of an earlier join in the data
    /// directory.
    ///
    /// # Errors
    /// When the server is unreachable or belongs to another cluster; when the token is wrong, used
    /// or expired; when the name is taken; and when the data directory is unusable.
    pub async fn join(options: NodeOptions) -> Result<Self, JoinError> {
        Self::join_with(options, NodeSettings::default()).await
    }

    /// Joins as [`JoinedNode::join`] does, with further settings.
    ///
    /// # Errors
    /// As [`JoinedNode::join`].
    pub async fn join_with(options: NodeOptions, settings: NodeSettings) -> Result<Self, JoinError> {
        let data_dir = DataDir::open(&options.data_dir)?;
        let addresses = data_dir.addresses()?;
        // A node that has joined keeps its name when the host name changes.
        let name = options.name.clone().or_else(|| stored_name(&data_dir)).unwrap_or_else(machine::node_name);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let config = load_or_join(&options, &data_dir, &name, clock.now()).await?;
        let failed = |source| JoinError::Client { server: options.server.clone(), source };
        let client: Arc<RemoteClient> = Arc::new(RemoteClient::new(&config).map_err(failed)?);
        let entropy: Arc<dyn Entropy> = Arc::new(OsEntropy);

        let address = match options.address {
            Some(address) => address,
            None => address_towards(&options.server).await.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        };
        let identity = config.identity.clone().ok_or_else(|| corrupt(&data_dir))?;
        let keys = Arc::new(TunnelKeys::new(&config.authority, &identity)?);
        let logs = Arc::new(LogRegistry::default());
        let path = DataPath::start(PathOptions {
            nodes: vec![name.as_str().into()],
            address,
            port: options.tunnel_port,
            agents: logs.clone(),
            reviewer: Reviewer::Remote(RemoteClient::clone(&client)),
            remote_range: addresses.remote_range(),
            keys: keys.clone(),
            fingerprint: fingerprint(&config.authority),
            client: client.clone(),
            clock: clock.clone(),
            entropy: entropy.clone(),
        });
        let path = path.await?;
        let expiries = CertificateExpiries::new(clock.clone());
        expiries.put("node", &identity.certificate);
        let meters = meters(&path, &expiries);
        let renewal =
            Renewal { file: data_dir.path().join(CREDENTIALS_FILE), node: name.clone(), config, keys, expiries };
        let (mailboxes, workers) = mailboxes(&client, &name, clock.clone(), entropy.clone());
        let loops = vec![
            workers,
            spawn(serve_logs(client.clone(), name.clone(), logs.clone())),
            spawn(push_metrics(client.clone(), name.clone(), meters.clone())),
            spawn(poll_servers(client.clone(), data_dir.path().join(SERVERS_FILE))),
            spawn(renewal.run(client.clone(), clock.clone(), entropy.clone())),
        ];
        let ports = NodePorts {
            functions: None,
            mailboxes,
            meters: meters.clone(),
            client,
            clock,
            entropy,
            spawner: TokioSpawner::new(Handle::current()),
            function_spawner: TokioSpawner::new(Handle::current()),
            logs,
            proxy: Some((path.proxy().clone(), path.ports())),
            default_runtime: "process".into(),
            usage_window: options.usage_window,
            metrics: options.metrics,
            runtimes: settings.runtimes.map(|handlers| handlers.into_iter().map(Str::from).collect()),
            images: settings.images,
            pod_max_pids: settings.pod_max_pids,
            max_pods: settings.max_pods,
            eviction: settings.eviction,
            program_name: settings.program_name.map(Str::from),
            api_server: host_and_port(&options.server),
        };
        let stop = watch::Sender::new(Stop::Run);
        let share = NodeShare { declared: settings.declared, ..node_share(&name, options.machine_parts, address) };
        let node = ProcessNode { share, data_dir: data_dir.path(), addresses: &addresses, shim: options.shim };
        let node = ports.process_node(node, stop.subscribe()).await?;
        let name = name.as_str().into();
        Ok(JoinedNode { name, node, stop, loops, path, _addresses: addresses, _data_dir: data_dir })
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Ends the pods within their grace periods, then the agent. The objects of the pods stay.
    pub async fn stop(self) {
        self.stop_or_kill(std::future::pending()).await;
    }

    /// Stops the agent and leaves its pods running. The next start adopts them.
    pub async fn leave(mut self) {
        self.stop.send_replace(Stop::LeavePods);
        self.node.ended().await;
        self.path.shutdown().await;
    }

    /// Stops as [`JoinedNode::stop`] does, until `force` completes: then kills all remaining pods.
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
                tracing::warn!("some pods did not end; the next start adopts them");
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

/// Returns the name under which a node has joined with this directory.
fn stored_name(data_dir: &DataDir) -> Option<String> {
    let text = std::fs::read_to_string(data_dir.path().join(CREDENTIALS_FILE)).ok()?;
    serde_json::from_str::<NodeCredentials>(&text).ok().map(|stored| stored.node)
}

/// Returns the stored certificate, or exchanges the token for a new one. A stored certificate of
/// another cluster or name is ignored.
async fn load_or_join(
    options: &NodeOptions,
    data_dir: &DataDir,
    name: &str,
    now: Time,
) -> Result<RemoteConfig, JoinError> {
    let path = data_dir.path().join(CREDENTIALS_FILE);
    if let Ok(text) = std::fs::read_to_string(&path) {
        let stored: NodeCredentials = serde_json::from_str(&text).map_err(|_| corrupt(data_dir))?;
        let is_same_cluster = |token: &JoinToken| fingerprint(&stored.authority) == token.fingerprint;
        if stored.node == name && options.token.as_ref().is_none_or(is_same_cluster) {
            let (_, at) = validity(&stored.certificate).ok_or_else(|| self::corrupt(data_dir))?;
            if at <= now {
                return Err(JoinError::Expired { node: stored.node, path, at });
            }
            let identity = Identity { certificate: stored.certificate, key: stored.key };
            let server = with_stored_servers(&options.server, &data_dir.path().join(SERVERS_FILE));
            return Ok(RemoteConfig { server, authority: stored.authority, identity: Some(identity), token: None });
        }
    }
    let Some(token) = &options.token else { return Err(JoinError::NoToken { node: name.to_owned(), path }) };
    let joined = join_cluster(&options.server, token, name).await;
    let config = joined.map_err(|source| JoinError::Client { server: options.server.clone(), source })?;
    if let Some(identity) = &config.identity {
        save_credentials(&path, name, &config.authority, identity)?;
    }
    Ok(config)
}

/// Stores the certificate and the identity of a node, and replaces older ones.
fn save_credentials(path: &Path, node: &str, authority: &str, identity: &Identity) -> Result<(), PkiError> {
    let stored = NodeCredentials {
        node: node.to_owned(),
        authority: authority.to_owned(),
        certificate: identity.certificate.clone(),
        key: identity.key.clone(),
    };
    write_private(path, &serde_json::to_string(&stored).expect("strings always serialize"))
}

/// The task that renews the node's certificate.
struct Renewal {
    file: PathBuf,
    node: String,
    config: RemoteConfig,
    keys: Arc<TunnelKeys>,
    expiries: CertificateExpiries,
}

impl Renewal {
    /// Renews the certificate when it is due. A new one is stored before it is used.
    async fn run(self, client: Arc<RemoteClient>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) {
        let authority = &self.config.authority;
        let install = |identity: &Identity| -> Result<(), String> {
            save_credentials(&self.file, &self.node, authority, identity).map_err(|e| e.to_string())?;
            self.expiries.put("node", &identity.certificate);
            self.keys.renew(identity).map_err(|e| e.to_string())?;
            client.show(authority, identity).map_err(|e| e.to_string())
        };
        let certificate = self.config.identity.as_ref().map(|i| i.certificate.clone()).unwrap_or_default();
        keep_renewed(&client, (&*clock, &*entropy), certificate, install).await;
    }
}

/// Returns the node's share of this machine.
fn node_share(name: &str, parts: u16, address: IpAddr) -> NodeShare {
    let address = address.to_string().into();
    NodeShare { name: name.into(), index: 0, parts: parts.max(1), address, declared: None }
}

/// Returns these servers, and those stored in a file.
fn with_stored_servers(servers: &str, file: &Path) -> String {
    let stored = std::fs::read_to_string(file).unwrap_or_default();
    let configured = servers.split(',').map(|server| server.trim_end_matches('/'));
    let configured: Vec<&str> = configured.collect();
    let stored = stored.lines().filter(|server| !configured.contains(server));
    configured.iter().copied().chain(stored).collect::<Vec<_>>().join(",")
}

fn corrupt(data_dir: &DataDir) -> JoinError {
    JoinError::Kept { path: data_dir.path().join(CREDENTIALS_FILE) }
}

/// Returns the local address of the route to the server.
async fn address_towards(server: &str) -> Option<IpAddr> {
    let (host, port) = host_and_port(server)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut found = tokio::net::lookup_host((host, port)).await.ok()?;
    found.find_map(machine::address_towards)
}

/// Returns the host and port of the first server.
fn host_and_port(servers: &str) -> Option<(Str, u16)> {
    let server = servers.split(',').next()?;
    let (host, port) = server.trim_start_matches("https://").trim_end_matches('/').rsplit_once(':')?;
    Some((host.into(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;
    use std::net::SocketAddr;
    use std::os::unix::fs::PermissionsExt as _;
    use steersman_domain::{Key, Kind};
    use steersman_http::{Joins, create_join_token};

    /// Returns the stored certificate, and the mode of its file.
    fn read_stored(path: &Path) -> (String, u32) {
        let stored: NodeCredentials =
            serde_json::from_str(&std::fs::read_to_string(path).expect("kept")).expect("whole");
        (stored.certificate, std::fs::metadata(path).expect("there").permissions().mode() & 0o777)
    }

    #[tokio::test]
    async fn a_certificate_is_renewed_while_the_node_runs_and_lasts_longer_than_the_first() {
        let (server, home) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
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
