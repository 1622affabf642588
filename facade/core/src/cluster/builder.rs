//! Cluster configuration.

mod nodes;

use super::Storage;
use super::host_ports::{HostClock, HostConsensus, HostStore};
#[cfg(feature = "server")]
use super::server_options::ServerOptions;
use crate::functions::Registry;
use crate::history::HistoryLimits;
use crate::host_repositories::HostRepositories;
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::options::api_server::ApiServerSettings;
use crate::options::controllers::ControllerChoice;
use crate::{Autoscaling, Healing, Metrics, Provisioner, Scheduling};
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
    pub(super) syncs_journal: bool,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) address: Option<IpAddr>,
    pub(super) tunnel_port: u16,
    pub(crate) cluster_cidr: Option<crate::ClusterCidr>,
    /// True if a new cluster lets its pods outlast its only server.
    pub(super) keeps_pods_without_server: bool,
    pub(crate) nodes: u16,
    pub(super) max_pods: Option<u16>,
    pub(super) start_turns: Option<Arc<tokio::sync::Semaphore>>,
    pub(super) pod_max_pids: Option<u32>,
    pub(super) allowed_unsafe_sysctls: Vec<AllowedSysctl>,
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
    pub(super) eviction: EvictionSettings,
    pub(crate) healing: Healing,
    pub(crate) rebalancing: Option<Rebalancing>,
    pub(super) retention: Retention,
    pub(crate) history: HistoryLimits,
    pub(crate) functions: Registry,
    pub(super) functions_on: Option<tokio::runtime::Handle>,
    pub(crate) api_server: ApiServerSettings,
    #[cfg(feature = "server")]
    pub(crate) server: ServerOptions,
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
            syncs_journal: true,
            listen: None,
            address: None,
            tunnel_port: 0,
            cluster_cidr: None,
            keeps_pods_without_server: false,
            nodes: 1,
            max_pods: None,
            start_turns: None,
            pod_max_pids: None,
            allowed_unsafe_sysctls: Vec::new(),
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
            eviction: EvictionSettings::default(),
            healing: Healing::default(),
            rebalancing: None,
            retention: Retention::default(),
            history: HistoryLimits::default(),
            functions: Registry::new(),
            functions_on: None,
            api_server: ApiServerSettings::default(),
            #[cfg(feature = "server")]
            server: ServerOptions::default(),
        }
    }

    /// Uses your own store instead of the built-in one in memory or in the data directory.
    ///
    /// The store must pass the `domain::testing::store` conformance suite, and no other program may write to it.
    ///
    /// ```
    /// use steersman::Cluster;
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let store = std::sync::Arc::new(steersman_store::MemoryStore::new());
    /// let cluster = Cluster::builder().store(store.clone()).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// cluster.stop().await;
    ///
    /// let cluster = Cluster::builder().store(store).start().await?;
    /// assert!(cluster.find::<ConfigMap>("default", "note").await?.is_some());
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn store(mut self, store: Arc<dyn Store>) -> Self {
        self.store = Some(HostStore(store));
        self
    }

    /// Selects where objects are stored. Defaults to the data directory if there is one, and to memory otherwise.
    #[must_use]
    pub fn storage(mut self, storage: Storage) -> Self {
        self.storage = storage;
        self
    }

    /// Sets the key file used to encrypt Secrets at rest. The file is created on first start.
    ///
    /// Defaults to `encryption.keys` in the data directory, or next to the SQLite file if there is no data directory.
    /// If you use PostgreSQL without a data directory, you must set this. Back the file up, because Secrets cannot be
    /// decrypted without it.
    #[must_use]
    pub fn encryption_keys(mut self, file: impl Into<PathBuf>) -> Self {
        self.encryption_keys = Some(file.into());
        self
    }

    /// Lets the journal acknowledge writes before they are on the disk. This is faster, but a power failure can lose the
    /// last few seconds of writes, including submitted jobs.
    ///
    /// The journal is the store in the data directory if the `sqlite` feature is off. All other stores always sync.
    #[must_use]
    pub fn unsynced_journal(mut self) -> Self {
        self.syncs_journal = false;
        self
    }

    /// Sets this server's name in the cluster. Defaults to the host name.
    ///
    /// ```
    /// use steersman::Cluster;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = Cluster::builder().server_name("north").start().await?;
    /// assert_eq!(cluster.consensus().state().await.member, "north");
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn server_name(mut self, name: &str) -> Self {
        self.member = Some(name.into());
        self
    }

    /// Sets the scheduler. Defaults to the built-in scheduler and its profiles.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::time::Duration;
    /// use steersman::domain::Pod;
    /// use steersman::domain::ports::{NodeView, Placement, Scheduler};
    /// use steersman::{Cluster, Scheduling};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// struct LastNode;
    ///
    /// impl Scheduler for LastNode {
    ///     fn place(&self, _: &Pod, nodes: &dyn NodeView) -> Placement {
    ///         match nodes.nodes().last() {
    ///             Some((node, _)) => Placement::Node(node.metadata.name.clone()),
    ///             None => Placement::Unschedulable("there is no node".into()),
    ///         }
    ///     }
    /// }
    ///
    /// let scheduling = Scheduling::default().placed_by(Arc::new(LastNode));
    /// let cluster = Cluster::builder().nodes(0).simulated_nodes(2).scheduling(scheduling).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn scheduling(mut self, scheduling: Scheduling) -> Self {
        self.scheduling = scheduling;
        self
    }

    /// Selects which controllers run, like kube-controller-manager's `--controllers` flag.
    ///
    /// `*` enables the default set, a name enables that controller, and a name prefixed with `-` disables it. Defaults
    /// to `["*"]`.
    ///
    /// The API server's own controllers run unless you disable them by name. If a name is unknown, startup fails with
    /// an error that lists the valid names.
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
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::{Autoscaling, Cluster};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let every_second = Autoscaling::default().sync(Duration::from_secs(1));
    /// let cluster = Cluster::builder().autoscaling(every_second).start().await?;
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn autoscaling(mut self, autoscaling: Autoscaling) -> Self {
        self.autoscaling = autoscaling;
        self
    }

    /// Sets the source of pod usage metrics.
    ///
    /// ```
    /// use steersman::{Cluster, Metrics};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = Cluster::builder().metrics(Metrics::Off).start().await?;
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Configures how the cluster heals failing pods and pods on lost nodes.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::{Cluster, Healing};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let impatient = Healing::default().evacuate_after(Duration::from_secs(30));
    /// let cluster = Cluster::builder().healing(impatient).start().await?;
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn healing(mut self, healing: Healing) -> Self {
        self.healing = healing;
        self
    }

    /// Enables rebalancing, which moves pods to even out the load when nodes join or pods terminate.
    ///
    /// Rebalancing moves a few pods at a time, respects disruption budgets, and only moves pods that have other
    /// replicas. By default, pods stay where they are.
    #[must_use]
    pub fn rebalancing(mut self, rebalancing: Rebalancing) -> Self {
        self.rebalancing = Some(rebalancing);
        self
    }

    /// Limits how much history is available to reads and watches. Defaults to one hour, up to the last 100,000 changes.
    #[must_use]
    pub fn retention(mut self, retention: Retention) -> Self {
        self.retention = retention;
        self
    }

    /// Limits the history to this many bytes of JSON (at least 1 MiB), and the number of Events to one per KiB of that
    /// size.
    ///
    /// Defaults to 1/32 of the host's or cgroup's memory, with the history capped at 128 MiB. In a multi-server
    /// cluster, the smallest size among the servers limits the history.
    #[must_use]
    pub fn history_size(mut self, bytes: u64) -> Self {
        self.history.size = Some(bytes);
        self
    }

    /// Sets how long an Event is kept after it last occurred. Defaults to one hour, as in Kubernetes.
    #[must_use]
    pub fn event_ttl(mut self, ttl: Duration) -> Self {
        self.history.event_ttl = ttl;
        self
    }
}
