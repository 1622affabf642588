//! The configuration of a cluster.

mod nodes;

use super::Storage;
use super::api_server::ApiServerSettings;
use super::host_ports::{HostClock, HostConsensus, HostStore};
use super::repositories::HostRepositories;
use crate::NetworkSettings;
use crate::functions::Registry;
use crate::history::HistoryLimits;
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::options::controllers::ControllerChoice;
use crate::{Autoscaling, BackupRepository, Backups, Healing, Metrics, Provisioner, Scheduling};
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::housekeeping::Retention;
use steersman_application::eviction::EvictionSettings;
use steersman_application::sandbox::AllowedSysctl;
use steersman_application::scheduling::Rebalancing;
use steersman_domain::Str;
use steersman_domain::ports::Store;
#[cfg(feature = "raft")]
use steersman_http::JoinToken;
use steersman_http::{AuditLog, FindingsSettings, TokenTable};
use steersman_runtime::{DeviceSetting, ImageSettings};

/// Configures and starts a [`Cluster`](super::Cluster).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let builder = steersman::Cluster::builder().nodes(0).simulated_nodes(3);
/// let cluster = builder.listen("127.0.0.1:0".parse()?).start().await?;
/// assert!(cluster.kubeconfig().is_some());
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct ClusterBuilder {
    pub(crate) data_dir: Option<PathBuf>,
    pub(super) store: Option<HostStore>,
    pub(crate) repositories: Option<HostRepositories>,
    /// The database of the setting `repositories`.
    #[cfg(feature = "postgres")]
    pub(crate) repositories_url: Option<super::host_ports::SecretUrl>,
    pub(crate) controllers: ControllerChoice,
    pub(super) clock: Option<HostClock>,
    pub(crate) consensus: Option<HostConsensus>,
    #[cfg(feature = "redis")]
    pub(super) redis: Option<super::host_ports::SecretUrl>,
    pub(crate) adapters: NodeAdapters,
    pub(crate) storage: Storage,
    pub(super) encryption_keys: Option<PathBuf>,
    pub(crate) listen: Option<SocketAddr>,
    pub(super) address: Option<IpAddr>,
    pub(super) tunnel_port: u16,
    pub(super) network: NetworkSettings,
    pub(super) cluster_cidr: Option<crate::ClusterCidr>,
    /// True if a new cluster lets its pods outlast its only server.
    pub(super) keeps_pods_without_server: bool,
    pub(crate) nodes: u16,
    pub(super) max_pods: Option<u16>,
    pub(super) pod_max_pids: Option<u32>,
    pub(super) allowed_unsafe_sysctls: Vec<AllowedSysctl>,
    pub(super) devices: Vec<DeviceSetting>,
    pub(crate) simulated_nodes: u16,
    pub(crate) provisioned: Option<(u16, Provisioner)>,
    pub(crate) declared: Vec<SimulatedNode>,
    /// True if the host program has not chosen the declared nodes.
    pub(crate) has_default_nodes: bool,
    pub(super) default_runtime: Option<Str>,
    pub(super) imageless_runtime: Option<Str>,
    pub(super) node_name: Option<Str>,
    pub(crate) member: Option<Str>,
    pub(super) shim: Vec<OsString>,
    pub(super) program_name: Option<Str>,
    pub(super) node_certificate_lifetime: Duration,
    pub(crate) scheduling: Scheduling,
    pub(crate) autoscaling: Autoscaling,
    pub(crate) metrics: Metrics,
    pub(super) runtimes: Option<Vec<Str>>,
    pub(super) images: ImageSettings,
    pub(super) eviction: EvictionSettings,
    pub(crate) healing: Healing,
    pub(crate) rebalancing: Option<Rebalancing>,
    pub(super) retention: Retention,
    pub(crate) history: HistoryLimits,
    pub(super) backups: Option<Backups>,
    pub(super) backup_repository: Option<BackupRepository>,
    pub(crate) functions: Registry,
    pub(super) functions_on: Option<tokio::runtime::Handle>,
    pub(super) tokens: TokenTable,
    pub(super) audit_log: Option<Arc<AuditLog>>,
    pub(super) findings: Box<FindingsSettings>,
    pub(super) max_requests: Option<usize>,
    pub(super) acme: Option<crate::AcmeSettings>,
    pub(crate) api_server: ApiServerSettings,
    /// The server to join, and the join token.
    #[cfg(feature = "raft")]
    pub(super) join: Option<(String, Option<JoinToken>)>,
    #[cfg(feature = "raft")]
    pub(crate) partitions: Option<crate::replication::Partitions>,
}

impl ClusterBuilder {
    pub(super) fn new() -> Self {
        let program = std::env::current_exe().map(OsString::from).unwrap_or_else(|_| "steer".into());
        ClusterBuilder {
            data_dir: None,
            store: None,
            repositories: None,
            #[cfg(feature = "postgres")]
            repositories_url: None,
            controllers: ControllerChoice::default(),
            clock: None,
            consensus: None,
            #[cfg(feature = "redis")]
            redis: None,
            adapters: NodeAdapters::default(),
            storage: Storage::default(),
            encryption_keys: None,
            listen: None,
            address: None,
            tunnel_port: 0,
            network: NetworkSettings::default(),
            cluster_cidr: None,
            keeps_pods_without_server: false,
            nodes: 1,
            max_pods: None,
            pod_max_pids: None,
            allowed_unsafe_sysctls: Vec::new(),
            devices: Vec::new(),
            simulated_nodes: 0,
            provisioned: None,
            declared: Vec::new(),
            has_default_nodes: false,
            default_runtime: None,
            imageless_runtime: None,
            node_name: None,
            member: None,
            shim: vec![program, "__shim".into()],
            program_name: None,
            node_certificate_lifetime: Duration::from_secs(365 * 24 * 3600),
            scheduling: Scheduling::default(),
            autoscaling: Autoscaling::default(),
            metrics: Metrics::default(),
            runtimes: None,
            images: ImageSettings::default(),
            eviction: EvictionSettings::default(),
            healing: Healing::default(),
            rebalancing: None,
            retention: Retention::default(),
            history: HistoryLimits::default(),
            backups: None,
            backup_repository: None,
            functions: Registry::new(),
            functions_on: None,
            tokens: TokenTable::default(),
            audit_log: None,
            findings: Box::default(),
            max_requests: None,
            acme: None,
            api_server: ApiServerSettings::default(),
            #[cfg(feature = "raft")]
            join: None,
            #[cfg(feature = "raft")]
            partitions: None,
        }
    }

    /// Uses a store that the host program provides, instead of the one in memory or in the data
    /// directory.
    ///
    /// The store must pass the conformance suite `domain::testing::store`, and no other program may
    /// write to it.
    #[must_use]
    pub fn store(mut self, store: Arc<dyn Store>) -> Self {
        self.store = Some(HostStore(store));
        self
    }

    /// Joins the cluster of the server at `https://HOST:PORT`, and replicates its store by Raft.
    ///
    /// `steer cluster add` or [`Cluster::invite`](super::Cluster::invite) on that server issues the
    /// token. The data directory must be empty, and this server must listen on an address that the
    /// others reach. A server that has joined rejoins at every later start, with or without this
    /// call, and needs no token.
    ///
    /// Needs the feature `raft`.
    #[cfg(feature = "raft")]
    #[must_use]
    pub fn join(mut self, server: &str, token: impl Into<Option<JoinToken>>) -> Self {
        self.join = Some((server.to_owned(), token.into()));
        self
    }

    /// Selects where objects are stored. By default in the data directory if there is one, else in
    /// memory.
    #[must_use]
    pub fn storage(mut self, storage: Storage) -> Self {
        self.storage = storage;
        self
    }

    /// Sets the file with the keys that encrypt Secrets at rest. It is created at the first start.
    ///
    /// By default `encryption.keys` in the data directory, or beside the SQLite file if there is no
    /// data directory. With PostgreSQL and no data directory the file must be set. Keep a backup:
    /// without the keys the Secrets cannot be decrypted.
    #[must_use]
    pub fn encryption_keys(mut self, file: impl Into<PathBuf>) -> Self {
        self.encryption_keys = Some(file.into());
        self
    }

    /// Sets the directory in which the cluster persists its state.
    ///
    /// It enables nodes that run containers and processes, and Services with addresses. Without one the state is
    /// in memory and lost with the cluster, and nodes run only functions.
    #[must_use]
    pub fn data_dir(mut self, data_dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(data_dir.into());
        self
    }

    /// Serves the API over HTTPS on this address, for `kubectl` and other clients. Port 0 picks a
    /// free port. By default the API is available only inside this process.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Sets the IP address by which other nodes reach the nodes of this process. By default that of
    /// the API, or, if the API listens on all addresses, the one of the default route, or else the
    /// host's only one.
    ///
    /// The address may be one that NAT translates, such as the public address of a cloud machine. The nodes then listen
    /// on the default address, and publish this one as their `ExternalIP`.
    #[must_use]
    pub fn address(mut self, address: IpAddr) -> Self {
        self.address = Some(address);
        self
    }

    /// Sets the port of that address that accepts pod traffic from other nodes, over mutual TLS. By
    /// default 6450, or a free port if that is in use or the address is a loopback address.
    #[must_use]
    pub fn tunnel_port(mut self, port: u16) -> Self {
        self.tunnel_port = port;
        self
    }

    /// Sets the network of this host. By default, containers are not routed.
    #[must_use]
    pub fn network(mut self, network: NetworkSettings) -> Self {
        self.network = network;
        self
    }

    /// Sets the name of this server in the cluster. By default the host name.
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.member = Some(name.into());
        self
    }

    /// Sets the bearer tokens that the API accepts. By default none. Members of the group
    /// `system:monitoring` may read `/metrics`.
    #[must_use]
    pub fn tokens(mut self, tokens: TokenTable) -> Self {
        self.tokens = tokens;
        self
    }

    /// Records the requests to the HTTP API in a log. By default there is none.
    #[must_use]
    pub fn audit_log(mut self, log: AuditLog) -> Self {
        self.audit_log = Some(Arc::new(log));
        self
    }

    /// Sets the interval of the diagnosis for `/metrics`, and the webhooks that get its findings as alerts. All servers of
    /// a cluster need the same.
    ///
    /// ```
    /// let mut findings = steersman::http::FindingsSettings::default();
    /// findings.webhooks.push("http://127.0.0.1:9093/api/v2/alerts".parse()?);
    /// let builder = steersman::Cluster::builder().findings(findings);
    /// # Ok::<(), steersman::http::InvalidFindingsSetting>(())
    /// ```
    #[must_use]
    pub fn findings(mut self, settings: FindingsSettings) -> Self {
        *self.findings = settings;
        self
    }

    /// Limits the HTTP requests that run at once; a list counts as ten. By default 600. One user
    /// gets at most half, and nodes and servers are not limited.
    #[must_use]
    pub fn max_requests(mut self, requests: usize) -> Self {
        self.max_requests = Some(requests);
        self
    }

    /// Gets the missing certificates of Ingresses and Gateways by ACME, and renews them. By default none are ordered.
    ///
    /// ```
    /// let acme = steersman::AcmeSettings::new("https://acme.example.com/directory");
    /// let builder = steersman::Cluster::builder().acme(acme);
    /// ```
    #[must_use]
    pub fn acme(mut self, settings: crate::AcmeSettings) -> Self {
        self.acme = Some(settings);
        self
    }

    /// Sets the lifetime of the certificates of joined nodes. By default one year. Nodes renew them
    /// after about two thirds of it.
    #[must_use]
    pub fn node_certificate_lifetime(mut self, lifetime: Duration) -> Self {
        self.node_certificate_lifetime = lifetime;
        self
    }

    /// Sets the scheduler. By default the built-in one with its profiles.
    #[must_use]
    pub fn scheduling(mut self, scheduling: Scheduling) -> Self {
        self.scheduling = scheduling;
        self
    }

    /// Chooses the controllers that run, as `--controllers` of kube-controller-manager does: `*` stands for the usual
    /// ones, a name adds a controller, and `-` before a name leaves it out. By default `["*"]`.
    ///
    /// The controllers of the API server run unless they are left out by name. The start fails for an unknown name, with
    /// a list of all.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), steersman::StartError> {
    /// // Dependents are collected, and a Deployment keeps the status that a test gives it.
    /// let builder = steersman::Cluster::builder().controllers(&["*", "-deployment-controller"]);
    /// builder.start().await?.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn controllers(mut self, items: &[&str]) -> Self {
        self.controllers = ControllerChoice::new(items);
        self
    }

    /// Sets the autoscaling algorithm and its sync period.
    #[must_use]
    pub fn autoscaling(mut self, autoscaling: Autoscaling) -> Self {
        self.autoscaling = autoscaling;
        self
    }

    /// Sets the source of pod usage metrics.
    #[must_use]
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Sets how failing pods and the pods of lost nodes are healed.
    #[must_use]
    pub fn healing(mut self, healing: Healing) -> Self {
        self.healing = healing;
        self
    }

    /// Moves pods to even out the load when nodes join or pods end.
    ///
    /// It moves a few at a time, within disruption budgets, and only pods that have other replicas.
    /// By default pods stay where they are.
    #[must_use]
    pub fn rebalancing(mut self, rebalancing: Rebalancing) -> Self {
        self.rebalancing = Some(rebalancing);
        self
    }

    /// Limits the history that can be read and watched. By default one hour, and at most the last
    /// 100,000 changes.
    #[must_use]
    pub fn retention(mut self, retention: Retention) -> Self {
        self.retention = retention;
        self
    }

    /// Limits the history to this many bytes of JSON, at least 1 MiB, and the Events to one for each KiB of them.
    ///
    /// By default it is a 32nd of the memory of the host or the cgroup, with at most 128 MiB of history. Among several
    /// servers, the smallest size holds for the history.
    #[must_use]
    pub fn history_size(mut self, bytes: u64) -> Self {
        self.history.size = Some(bytes);
        self
    }

    /// Sets how long an Event is kept after its last occurrence. By default one hour, as in Kubernetes.
    #[must_use]
    pub fn event_ttl(mut self, ttl: Duration) -> Self {
        self.history.event_ttl = ttl;
        self
    }

    /// Sets scheduled backups. Default: none. [`ClusterBuilder::restore_state`] restores one.
    #[must_use]
    pub fn backups(mut self, backups: Backups) -> Self {
        self.backups = Some(backups);
        self
    }

    /// Sets a repository, to which the leader writes objects and volumes on the schedule of [`ClusterBuilder::backups`].
    /// It needs a data directory. Default: none.
    ///
    /// ```
    /// use steersman::{BackupRepository, Backups, Cluster};
    ///
    /// let repository = BackupRepository::new("s3:https://s3.example.com/backups", "/etc/shop/backup.key")?
    ///     .env_file("/etc/shop/s3.env")
    ///     .retention("last=4,daily=14".parse()?);
    /// let builder =
    ///     Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("@hourly")?).backup_repository(repository);
    /// # let _ = builder;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn backup_repository(mut self, repository: BackupRepository) -> Self {
        self.backup_repository = Some(repository);
        self
    }
}
