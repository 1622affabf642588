//! The builder of an API service.

use super::aggregator::Aggregator;
use super::function_names::FunctionNames;
use super::outdated::OutdatedClients;
use super::{ApiService, Mirrored, ServiceConfig, Shared, api_server};
use crate::audit::AuditLog;
use crate::auth::settings::Authentication;
use crate::auth::tokens::Tokens;
use crate::fair_queues::FairQueues;
use crate::node::links::RemoteWorkers;
use crate::node::node_metrics::NodeMetrics;
use crate::older_servers::CommonVersion;
use crate::shares::Shares;
use crate::webhook::Webhooks;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use steersman_apiserver::ApiServer;
use steersman_driver::api::Api;
use steersman_driver::supervision::Supervisor;
use steersman_notifications::{FindingsSettings, Monitor};
use tokio::sync::watch;

/// The number of requested diagnoses that can run concurrently, at most one per tenant. The diagnosis for metrics and
/// alerts does not count, so that no user can delay it.
const DIAGNOSIS_WORKERS: usize = 4;

/// The optional parts of an [`ApiService`]; see [`ApiService::builder`].
#[must_use = "call `build` to get the service"]
pub struct ApiServiceBuilder {
    server: ApiServer,
    config: ServiceConfig,
    authentication: Authentication,
    queues: FairQueues,
    audit_log: Option<Arc<AuditLog>>,
    function_names: Option<FunctionNames>,
    remote_workers: Option<Arc<dyn RemoteWorkers>>,
    supervisor: Option<Supervisor>,
    findings: FindingsSettings,
    mirrored: Option<Mirrored>,
}

impl std::fmt::Debug for ApiServiceBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiServiceBuilder").field("config", &self.config).finish_non_exhaustive()
    }
}

impl ApiService {
    /// Returns a builder, for a service that needs more than its configuration.
    pub fn builder(api: Arc<Api>, config: ServiceConfig) -> ApiServiceBuilder {
        ApiServiceBuilder::with_server(api_server(api, config.authority.clone(), true), config)
    }
}

impl ApiServiceBuilder {
    /// Returns a builder for an API server that other clients in this process also use.
    pub fn with_server(server: ApiServer, config: ServiceConfig) -> Self {
        ApiServiceBuilder {
            server,
            config,
            authentication: Authentication::default(),
            queues: FairQueues::default(),
            audit_log: None,
            function_names: None,
            remote_workers: None,
            supervisor: None,
            findings: FindingsSettings::default(),
            mirrored: None,
        }
    }

    /// Sets the providers of identities, and the issuer and keys of tokens.
    pub fn authentication(mut self, settings: Authentication) -> Self {
        self.authentication = settings;
        self
    }

    /// Limits the requests that run at once; a list counts as ten. Default: 600. One user gets at
    /// most half, and nodes and servers are not limited.
    pub fn max_requests(mut self, requests: usize) -> Self {
        self.queues = FairQueues::new(requests);
        self
    }

    /// Records requests in a log.
    pub fn audit_log(mut self, log: Arc<AuditLog>) -> Self {
        self.audit_log = Some(log);
        self
    }

    /// Sets the functions that pods can run, and the receiver of the pods on joined nodes that accept
    /// messages. By default, documents may name any function, and those pods get no messages.
    pub fn functions(mut self, names: FunctionNames, workers: Arc<dyn RemoteWorkers>) -> Self {
        self.function_names = Some(names);
        self.remote_workers = Some(workers);
        self
    }

    /// Makes `/livez` and `/readyz` fail while one of this supervisor's loops is not running.
    pub fn supervisor(mut self, supervisor: Supervisor) -> Self {
        self.supervisor = Some(supervisor);
        self
    }

    /// Sets how findings are reported. Webhooks also need [`ApiService::send_findings`].
    pub fn findings(mut self, settings: FindingsSettings) -> Self {
        self.findings = settings;
        self
    }

    /// Makes the service the read-only API of a copy of another cluster.
    pub fn mirrored(mut self, mirrored: Mirrored) -> Self {
        self.server.rbac().without_defaults();
        self.mirrored = Some(mirrored);
        self
    }

    /// Returns the service, which is ready immediately; see [`ApiService::set_ready`].
    pub fn build(self) -> ApiService {
        let api = self.server.api();
        let tokens = Arc::new(Tokens::new(self.config.authority.clone(), api.entropy().clone(), self.authentication));
        api.set_token_signer(tokens.clone());
        if let Some(peers) = &self.config.peers {
            api.set_other_servers(peers.clone());
        }
        ApiService(Arc::new(Shared {
            server: self.server,
            config: self.config,
            ready: AtomicBool::new(true),
            supervisor: self.supervisor,
            stop: watch::Sender::new(false),
            tokens,
            common_version: CommonVersion::default(),
            outdated_clients: OutdatedClients::default(),
            queues: self.queues,
            shares: Shares::default(),
            audit_log: self.audit_log,
            requests: Arc::default(),
            webhooks: Webhooks::default(),
            aggregator: Aggregator::default(),
            node_metrics: NodeMetrics::default(),
            trends: Arc::default(),
            findings: Monitor::new(self.findings),
            diagnosis_workers: FairQueues::with_single_seats(DIAGNOSIS_WORKERS),
            remote_workers: self.remote_workers,
            function_names: self.function_names,
            local_nodes: OnceLock::new(),
            dashboard: OnceLock::new(),
            mirrored: self.mirrored,
            backups: Mutex::new(None),
            backup_folder: OnceLock::new(),
        }))
    }
}
