//! The builder of an API service.

use super::function_names::FunctionNames;
use super::{ApiService, Mirrored, ServiceConfig, Shared, api_server};
use crate::audit::AuditLog;
use crate::auth::settings::Authentication;
use crate::node::links::RemoteWorkers;
use std::sync::{Arc, OnceLock};
use steersman_apiserver::ApiServer;
use steersman_driver::api::Api;
use steersman_driver::supervision::Supervisor;
use steersman_notifications::{FindingsSettings, Monitor};

/// The optional parts of an [`ApiService`]; see [`ApiService::builder`].
#[must_use = "call `build` to get the service"]
pub struct ApiServiceBuilder {
    shared: Shared,
    authentication: Option<Authentication>,
}

impl std::fmt::Debug for ApiServiceBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiServiceBuilder").field("config", &self.shared.config).finish_non_exhaustive()
    }
}

impl ApiService {
    /// Returns a builder, for a service that needs more than its configuration.
    pub fn builder(api: Arc<Api>, config: ServiceConfig) -> ApiServiceBuilder {
        ApiServiceBuilder::with_server(api_server(api, config.authority.clone(), true), config)
    }
}

impl ApiServiceBuilder {
    /// Returns a builder for a server that has further clients.
    #[doc(hidden)]
    pub fn with_server(server: ApiServer, config: ServiceConfig) -> Self {
        ApiServiceBuilder { shared: Shared::new(server, config), authentication: None }
    }

    /// Sets the providers of identities, and the issuer and keys of tokens.
    pub fn authentication(mut self, settings: Authentication) -> Self {
        self.authentication = Some(settings);
        self
    }

    /// Limits the requests that run at once; a list counts as ten. Default: 600. One user gets at
    /// most half, and nodes and servers are not limited.
    pub fn max_requests(self, requests: usize) -> Self {
        self.shared.queues.set_capacity(requests);
        self
    }

    /// Records requests in a log.
    pub fn audit_log(mut self, log: Arc<AuditLog>) -> Self {
        self.shared.audit_log = OnceLock::from(log);
        self
    }

    /// Sets the functions that pods can run, and the receiver of the pods on joined nodes that accept
    /// messages. By default, documents may name any function, and those pods get no messages.
    pub fn functions(mut self, names: FunctionNames, workers: Arc<dyn RemoteWorkers>) -> Self {
        self.shared.function_names = OnceLock::from(names);
        self.shared.remote_workers = OnceLock::from(workers);
        self
    }

    /// Has `/livez` and `/readyz` fail while a loop of this supervisor does not run.
    #[doc(hidden)]
    pub fn supervisor(mut self, supervisor: Supervisor) -> Self {
        self.shared.supervisor = Some(supervisor);
        self
    }

    /// Sets how findings are reported. Webhooks also need [`ApiService::send_findings`].
    #[doc(hidden)]
    pub fn findings(mut self, settings: FindingsSettings) -> Self {
        self.shared.findings = Monitor::new(settings);
        self
    }

    /// Makes the service the read-only API of a copy of another cluster.
    #[doc(hidden)]
    pub fn mirrored(mut self, mirrored: Mirrored) -> Self {
        self.shared.server.rbac().without_defaults();
        self.shared.mirrored = OnceLock::from(mirrored);
        self
    }

    /// Returns the service, which is ready immediately; see [`ApiService::set_ready`].
    pub fn build(self) -> ApiService {
        if let Some(settings) = self.authentication {
            self.shared.tokens.configure(settings);
        }
        ApiService(Arc::new(self.shared))
    }
}
