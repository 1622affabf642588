//! The state that all requests to the API service share.

pub(crate) mod aggregator;
pub(crate) mod builder;
pub(crate) mod function_names;
pub(crate) mod outdated;

use crate::audit::AuditLog;
use crate::auth::pki::Authority;
use crate::auth::pki::requests::Signer;
use crate::auth::tokens::Tokens;
use crate::auth::user::TokenTable;
use crate::client::ForeignClient;
use crate::client::peers::Peers;
use crate::fair_queues::FairQueues;
use crate::node::links::RemoteWorkers;
use crate::node::log_relay::LogRelay;
use crate::node::node_metrics::NodeMetrics;
use crate::older_servers::CommonVersion;
use crate::request_metrics::Requests;
use crate::shares::Shares;
use crate::webhook::Webhooks;
use aggregator::Aggregator;
use function_names::FunctionNames;
use outdated::OutdatedClients;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::user::User;
use steersman_apiserver::builders::BuilderSettings;
use steersman_application::client::ApiError;
use steersman_domain::backups::{BackupStore, RepositoryBackup};
use steersman_domain::meter::{Meters, MetricsSnapshot};
use steersman_domain::ports::{ClusterAdmin, Membership, Messenger, Meter as _};
use steersman_domain::{Str, Time};
use steersman_driver::api::Api;
use steersman_driver::backups::BackupError;
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use steersman_notifications::Monitor;
use steersman_trends::Recorder;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// Issues sign-in links to a dashboard.
pub trait LinkIssuer: Send + Sync {
    /// Returns a link that signs a user in once.
    ///
    /// # Errors
    /// A message for the user.
    fn issue(&self, user: &User) -> Result<String, String>;

    /// Returns the URL of the dashboard, for users who get no link and sign in with their token.
    fn url(&self) -> Option<String> {
        None
    }
}

/// Carries out the requests of `steer backup repository`.
#[async_trait::async_trait]
pub trait BackupRequests: Send + Sync {
    /// Carries out a request, and sends the lines of its response. The future is dropped when the client leaves.
    ///
    /// The channel has no limit, so that a client that does not read cannot hold up a backup. A response has about one
    /// line for each object.
    async fn serve(&self, request: &[u8], lines: UnboundedSender<String>);

    /// Returns the repository's address.
    fn location(&self) -> String;

    /// Lists the backups, oldest first.
    async fn list(&self) -> Result<Vec<RepositoryBackup>, BackupError>;
}

/// The folder to which a server writes its backups.
pub(crate) struct BackupFolder {
    pub(crate) server: String,
    pub(crate) store: Arc<dyn BackupStore>,
}

/// The cluster that a service mirrors.
#[derive(Clone, Debug)]
pub struct Mirrored {
    /// Gets only GET requests.
    pub source: ForeignClient,
    /// The state of the copy.
    pub coverage: watch::Receiver<steersman_diagnosis::Coverage>,
}

/// Configuration of an API service.
#[derive(Clone, Debug, Default)]
pub struct ServiceConfig {
    /// Users with bearer tokens.
    pub tokens: TokenTable,
    /// CA that signs the certificates of joining nodes. Without one, joining is rejected.
    pub authority: Option<Arc<Authority>>,
    /// Receives logs from remote agents. Without one, only nodes in this process have logs.
    pub relay: Option<Arc<LogRelay>>,
    /// Delivers messages to functions. Without one, messages are rejected.
    pub messenger: Option<Arc<dyn Messenger>>,
    /// The other servers of the cluster, if there can be any.
    pub peers: Option<Arc<Peers>>,
    /// Saves all objects and rotates encryption keys. Without one, both are rejected.
    pub keeper: Option<Arc<dyn ClusterAdmin>>,
    /// Membership of the cluster's servers. Without it, no server can join.
    pub membership: Option<Arc<dyn Membership>>,
    /// Additional meters for `/metrics`, besides the requests of this service and the objects of
    /// the cluster.
    pub meters: Meters,
    /// The cluster's background jobs. Without them, `steer queue` is rejected.
    pub jobs: Option<steersman_driver::jobs::JobClient>,
    /// The settings of the pods that build images.
    pub builder: BuilderSettings,
}

/// The Kubernetes API over one [`Api`]. Clones share their state.
#[derive(Clone)]
pub struct ApiService(Arc<Shared>);

/// Returns an API server that signs with an authority. Unless it `has_network`, it calls no webhook.
pub fn api_server(api: Arc<Api>, authority: Option<Arc<Authority>>, has_network: bool) -> ApiServer {
    let webhooks = has_network.then(|| Arc::new(Webhooks::default()) as _);
    ApiServer::new(api, webhooks, Arc::new(Signer(authority)))
}

pub(crate) struct Shared {
    server: ApiServer,
    pub(crate) config: ServiceConfig,
    ready: AtomicBool,
    supervisor: Option<Supervisor>,
    stop: watch::Sender<bool>,
    tokens: Arc<Tokens>,
    common_version: CommonVersion,
    outdated_clients: OutdatedClients,
    queues: FairQueues,
    shares: Shares,
    audit_log: Option<Arc<AuditLog>>,
    requests: Arc<Requests>,
    webhooks: Webhooks,
    aggregator: Aggregator,
    node_metrics: NodeMetrics,
    trends: Arc<Recorder>,
    findings: Monitor,
    diagnosis_workers: FairQueues,
    remote_workers: Option<Arc<dyn RemoteWorkers>>,
    function_names: Option<FunctionNames>,
    local_nodes: OnceLock<Vec<Str>>,
    /// Set once the dashboard of this server listens.
    dashboard: OnceLock<Arc<dyn LinkIssuer>>,
    mirrored: Option<Mirrored>,
    backups: Mutex<Option<Arc<dyn BackupRequests>>>,
    backup_folder: OnceLock<BackupFolder>,
}

impl std::fmt::Debug for ApiService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiService").field("config", &self.0.config).finish_non_exhaustive()
    }
}

impl ApiService {
    /// Creates a service that is ready immediately; see [`ApiService::set_ready`].
    pub fn new(api: Arc<Api>, config: ServiceConfig) -> Self {
        Self::builder(api, config).build()
    }

    /// Sets the result of `/readyz`.
    pub fn set_ready(&self, ready: bool) {
        self.0.ready.store(ready, Ordering::Release);
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.0.ready.load(Ordering::Acquire) && !*self.0.stop.borrow()
    }

    /// Returns the reasons why the server is not live.
    pub(crate) fn problems(&self) -> Vec<Arc<str>> {
        self.0.supervisor.as_ref().map(Supervisor::problems).unwrap_or_default()
    }

    /// Spawns a loop, which starts again after a panic if the service has a supervisor.
    pub(crate) fn spawn_loop(&self, name: &'static str, start: impl Fn() -> Task + Send + Sync + 'static) {
        let task = match &self.0.supervisor {
            Some(supervisor) => supervisor.restarting(name, start),
            None => start(),
        };
        tokio::spawn(task);
    }

    /// Ends all watches and followed logs and fails `/readyz`, so that connections can be closed.
    pub fn stop(&self) {
        self.0.stop.send_replace(true);
    }

    pub(crate) fn api(&self) -> &Arc<Api> {
        self.0.server.api()
    }

    /// Returns the server, which also has clients in this process.
    pub fn server(&self) -> &ApiServer {
        &self.0.server
    }

    pub(crate) fn config(&self) -> &ServiceConfig {
        &self.0.config
    }

    /// Returns the key of the service accounts' tokens.
    pub(crate) fn tokens(&self) -> &Tokens {
        &self.0.tokens
    }

    /// Asks the other servers for their versions, which determine the fields that this server accepts.
    ///
    /// # Errors
    /// If a server runs a release that is too old to share a cluster with this one.
    pub async fn check_other_servers(&self) -> Result<(), ApiError> {
        let Some(peers) = &self.0.config.peers else { return Ok(()) };
        self.0.common_version.ask(peers.all_others().await).await
    }

    pub(crate) fn common_version(&self) -> &CommonVersion {
        &self.0.common_version
    }

    pub(crate) fn outdated_clients(&self) -> &OutdatedClients {
        &self.0.outdated_clients
    }

    pub(crate) fn queues(&self) -> &FairQueues {
        &self.0.queues
    }

    pub(crate) fn shares(&self) -> &Shares {
        &self.0.shares
    }

    pub(crate) fn audit_log(&self) -> Option<&Arc<AuditLog>> {
        self.0.audit_log.as_ref()
    }

    pub(crate) fn requests(&self) -> &Arc<Requests> {
        &self.0.requests
    }

    pub(crate) fn aggregator(&self) -> &Aggregator {
        &self.0.aggregator
    }

    pub(crate) fn webhooks(&self) -> &Webhooks {
        &self.0.webhooks
    }

    pub(crate) fn findings(&self) -> &Monitor {
        &self.0.findings
    }

    /// Returns the queues for the diagnoses that users request.
    pub(crate) fn diagnosis_workers(&self) -> &FairQueues {
        &self.0.diagnosis_workers
    }

    pub(crate) fn trends(&self) -> &Arc<Recorder> {
        &self.0.trends
    }

    pub(crate) fn node_metrics(&self) -> &NodeMetrics {
        &self.0.node_metrics
    }

    /// Sets the nodes that run in this process. No machine can join under their names. Later calls
    /// have no effect.
    ///
    /// The builder cannot do this, because servers that share a database agree on their node names only after the API
    /// has started.
    pub fn set_local_nodes(&self, names: Vec<Str>) {
        self.0.local_nodes.get_or_init(|| names);
    }

    pub(crate) fn local_nodes(&self) -> &[Str] {
        self.0.local_nodes.get().map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn is_local_node(&self, node: &str) -> bool {
        self.local_nodes().iter().any(|name| name == node)
    }

    pub(crate) fn function_names(&self) -> Option<&FunctionNames> {
        self.0.function_names.as_ref()
    }

    pub(crate) fn remote_workers(&self) -> Option<Arc<dyn RemoteWorkers>> {
        self.0.remote_workers.clone()
    }

    pub(crate) fn dashboard(&self) -> &OnceLock<Arc<dyn LinkIssuer>> {
        &self.0.dashboard
    }

    pub(crate) fn mirrored(&self) -> Option<&Mirrored> {
        self.0.mirrored.as_ref()
    }

    /// Returns the time of the last contact, if this is a mirror that has lost its source.
    pub(crate) fn source_lost_since(&self) -> Option<Time> {
        let coverage = self.mirrored()?.coverage.borrow();
        coverage.lost.is_some().then_some(coverage.seen)
    }

    /// Sets the receiver of the requests about the repository for backups.
    pub fn set_backups(&self, backups: Arc<dyn BackupRequests>) {
        *self.0.backups.lock() = Some(backups);
    }

    /// Removes that receiver.
    pub fn unset_backups(&self) {
        *self.0.backups.lock() = None;
    }

    /// Sets the folder with this server's backups. Only the first call has an effect.
    pub fn set_backup_folder(&self, server: &str, store: Arc<dyn BackupStore>) {
        let _first = self.0.backup_folder.set(BackupFolder { server: server.to_owned(), store });
    }

    pub(crate) fn backup_folder(&self) -> Option<&BackupFolder> {
        self.0.backup_folder.get()
    }

    pub(crate) fn backups(&self) -> Option<Arc<dyn BackupRequests>> {
        self.0.backups.lock().clone()
    }

    /// Returns the metrics of this service, of other components in the process, and of the agents
    /// of joined nodes.
    pub(crate) fn metrics_snapshot(&self) -> MetricsSnapshot {
        let mut snapshot = self.0.config.meters.record();
        self.0.requests.read(&mut snapshot);
        self.0.node_metrics.read(self.api().clock().monotonic(), &mut snapshot);
        snapshot
    }

    /// Returns a receiver that becomes true once the service stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.0.stop.subscribe()
    }
}
