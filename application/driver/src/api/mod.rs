//! The use cases of the API: create, update, delete, bind, list, watch, read logs, explain.
//!
//! [`Api`] is the only way to the store, for users, controllers and agents alike. All rules of
//! kube-apiserver are enforced here or in the domain, never in a store. Wire formats (JSON,
//! patches, defaults, HTTP status codes) belong to the adapters.

pub(crate) mod admission;
mod builder;
pub mod explain;
mod fields;
mod history;
mod images;
pub(crate) mod inspection;
pub mod logs;
pub mod node_request;
mod prediction;
mod queue_metrics;
pub(crate) mod read;
#[doc(hidden)]
pub mod saves;
#[doc(hidden)]
pub mod sent_images;
mod standby_metrics;
mod state_metrics;
pub mod streams;
#[cfg(test)]
mod tests;
mod tokens;
pub mod usage_history;
pub(crate) mod write;

pub use crate::api::read::page::{Page, PageQuery};
pub use crate::api::read::select::{matches as is_selected, select_change};
pub use crate::api::write::address::{InvalidCidr, ServiceCidr};
pub use crate::api::write::bootstrap::SYSTEM_NAMESPACES;
pub use crate::api::write::create::merge_string_data;
pub use crate::api::write::field_tracker::{FieldTracker, TrackedUpdate};
pub use builder::ApiBuilder;
use explain::{Explainer, Explanation};
pub use fields::supported_fields;
pub use history::{History, ObjectDiff, Point};
use logs::LogSource;
pub use prediction::MAX_PREDICTED_PODS;
pub use state_metrics::StateMetrics;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_application::autoscaling::MetricBoard;
use steersman_application::client::{ApiError, Client, DeleteOptions, Selection, Write, WriteOptions};
use steersman_application::controllers::nodes::node_lifecycle::NODE_GRACE;
use steersman_application::image_sharing::ImageRequest;
use steersman_application::pod_security::PodSecurity;
use steersman_application::service_account::{Token, TokenRequest, TokenSigner};
use steersman_domain::ports::{Clock, Entropy, Head, ListPage, PodStream, Store, StoreError, WatchStream};
use steersman_domain::{
    Key, KubernetesVersion, MetricReport, ReportError, Revision, Shared, Stored, Str, Time, Toleration,
};
use usage_history::UsageHistory;

/// Settings of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiConfig {
    /// Runtime class of pods without `runtimeClassName`; empty: the scheduler and the agents
    /// decide.
    pub default_runtime: Str,
    /// Range of cluster IPs.
    pub service_cidr: ServiceCidr,
    /// Timeouts for unreachable nodes, and for pods that set no `tolerationSeconds`.
    pub patience: EvictionTimeouts,
}

/// Timeouts for silent nodes, and for eviction of their pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionTimeouts {
    /// Time without a heartbeat after which a node is unreachable. Every heartbeat response sends
    /// it to the node.
    pub nodes: Duration,
    /// Default `tolerationSeconds` of pods for the taints `not-ready` and `unreachable`.
    pub pods: Duration,
    /// The same for pods under KubernetesOrchestrator compatibility.
    pub founding: Duration,
}

impl Default for EvictionTimeouts {
    /// Fifty seconds and five minutes, as in Kubernetes. In compatibility mode ten seconds, which
    /// add up to one minute with the node's grace period.
    fn default() -> Self {
        EvictionTimeouts { nodes: NODE_GRACE, pods: Duration::from_secs(300), founding: Duration::from_secs(10) }
    }
}

/// The API of a cluster.
pub struct Api {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    config: ApiConfig,
    logs: Arc<dyn LogSource>,
    explainer: Option<Arc<dyn Explainer>>,
    field_tracker: OnceLock<Box<dyn FieldTracker>>,
    token_signer: OnceLock<Arc<dyn TokenSigner>>,
    other_servers: OnceLock<Arc<dyn streams::OtherServers>>,
    image_relay: images::ImageRelay,
    /// Serializes retries of writes that conflicted on a ledger, so that none starves.
    retry_lock: tokio::sync::Mutex<()>,
    /// Metrics reported by hosts, functions and tools.
    reported: Arc<MetricBoard>,
    /// Recent usage of nodes and pods.
    used: Arc<UsageHistory>,
    /// Runtime of pods with neither runtime nor image, if it is not the default one.
    imageless_runtime: Option<Str>,
    /// Recognises the images that name functions, if their pods get the runtime `task` in place of the default one.
    pub(crate) is_function: Option<admission::runtime::IsFunction>,
    /// Default tolerations, normal and in compatibility mode; shared by all pods.
    tolerations: [[Shared<Toleration>; 2]; 2],
    /// Default toleration of nodes that are not ready, if it differs from that of unreachable ones.
    not_ready_toleration: Option<Shared<Toleration>>,
    pub(crate) switches: admission::switches::AdmissionSwitches,
    pub(crate) pod_security: PodSecurity,
    continue_token_lifetime: Duration,
    kubernetes_version: KubernetesVersion,
}

impl std::fmt::Debug for Api {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Api").field("config", &self.config).finish_non_exhaustive()
    }
}

/// Ports that the API depends on.
#[derive(Clone)]
pub struct ApiPorts {
    /// Object store.
    pub store: Arc<dyn Store>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Random source for uids and generated names.
    pub entropy: Arc<dyn Entropy>,
    /// Source of pod logs; [`logs::LogRegistry`] for agents that register by node.
    pub logs: Arc<dyn LogSource>,
}

impl std::fmt::Debug for ApiPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiPorts").finish_non_exhaustive()
    }
}

impl Api {
    /// Creates an API. Call [`Api::bootstrap`] as soon as the store is writable.
    pub fn new(ports: ApiPorts, config: ApiConfig) -> Self {
        Api {
            store: ports.store,
            clock: ports.clock,
            entropy: ports.entropy,
            tolerations: [config.patience.pods, config.patience.founding]
                .map(crate::api::write::create::default_tolerations),
            config,
            logs: ports.logs,
            explainer: None,
            field_tracker: OnceLock::new(),
            token_signer: OnceLock::new(),
            other_servers: OnceLock::new(),
            image_relay: images::ImageRelay::new(),
            retry_lock: tokio::sync::Mutex::new(()),
            reported: Arc::default(),
            used: Arc::default(),
            imageless_runtime: None,
            is_function: None,
            not_ready_toleration: None,
            switches: admission::switches::AdmissionSwitches::default(),
            pod_security: PodSecurity::default(),
            continue_token_lifetime: read::page::CONTINUE_TOKEN_LIFETIME,
            kubernetes_version: KubernetesVersion::LATEST,
        }
    }

    /// Returns the version of Kubernetes whose API is served.
    pub fn kubernetes_version(&self) -> KubernetesVersion {
        self.kubernetes_version
    }

    /// Explains the state of an object; `None`: no decision about it is known.
    pub async fn explain(&self, key: &Key) -> Result<Option<Explanation>, ApiError> {
        self.get(key).await?;
        Ok(self.explainer().and_then(|e| e.explain(key)))
    }

    fn explainer(&self) -> Option<Arc<dyn Explainer>> {
        self.explainer.clone()
    }

    /// Returns the reported metrics.
    pub fn reported(&self) -> &Arc<MetricBoard> {
        &self.reported
    }

    /// Returns the usage of nodes and pods over the last hour, if it is recorded.
    pub fn usage_history(&self) -> &Arc<UsageHistory> {
        &self.used
    }

    /// Returns the current time.
    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Returns the clock, for timers.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Returns the random source.
    pub fn entropy(&self) -> &Arc<dyn Entropy> {
        &self.entropy
    }

    /// Returns the newest and the oldest readable revision.
    pub async fn head(&self) -> Result<Head, ApiError> {
        self.store.fresh().await?;
        Ok(self.store.head().await?)
    }

    /// Returns the newest revision known to this server.
    pub async fn local_revision(&self) -> Result<Revision, ApiError> {
        Ok(self.store.head().await?.revision)
    }

    /// Returns the newest revision known to this server; at least `at`, if any server has committed
    /// it.
    pub async fn newest(&self, at: Revision) -> Result<Revision, ApiError> {
        let local = self.store.head().await?.revision;
        if local >= at || !self.store.fresh().await? {
            return Ok(local);
        }
        Ok(self.store.head().await?.revision)
    }

    /// Returns an object as this server knows it. Other servers may have changed it since.
    pub async fn get_local(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.store.get(key, None).await?.ok_or_else(|| ApiError::NotFound(key.clone()))
    }

    /// Deletes every selected object, like Kubernetes' delete-collection. Returns the deleted
    /// objects. Ignores objects that vanish meanwhile. Attempts all objects before it returns the
    /// first other error.
    pub async fn delete_selected(
        &self,
        selection: &Selection,
        options: &DeleteOptions,
        write_options: &WriteOptions,
    ) -> Result<Vec<Arc<Stored>>, ApiError> {
        let page = self.list(selection).await?;
        let mut deleted = Vec::new();
        let mut first_error = None;
        // Batches of 1000: large enough for efficient commits, small enough to let other writes in
        // between.
        for chunk in page.items.chunks(1000) {
            let writes = chunk.iter().map(|s| Write::Delete(s.key.clone(), options.clone())).collect();
            for result in self.write(writes, write_options).await {
                match result {
                    Ok(stored) => deleted.push(stored),
                    Err(ApiError::NotFound(_)) => {}
                    Err(error) => first_error = first_error.or(Some(error)),
                }
            }
        }
        first_error.map_or(Ok(deleted), Err)
    }

    async fn perform_writes(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        match options.atomic {
            true if writes.iter().any(|write| matches!(write, Write::Evict(..))) => writes
                .iter()
                .map(|_| Err(ApiError::NotSupported("an eviction must be in its own transaction".into())))
                .collect(),
            true => crate::api::write::atomic_write::perform(self, writes, options).await,
            false if writes.iter().any(crate::api::write::atomic_write::needs_own_transaction) => {
                Box::pin(crate::api::write::atomic_write::perform_independent(self, writes, options)).await
            }
            false => crate::api::write::perform::perform(self, writes, options).await,
        }
    }
}

#[async_trait::async_trait]
impl Client for Api {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.store.fresh().await?;
        self.store.get(key, None).await?.ok_or_else(|| ApiError::NotFound(key.clone()))
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let page = self.list_page(selection, &PageQuery::default()).await?;
        Ok(ListPage { items: page.items, revision: page.revision, remaining: 0 })
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        fields::check(selection)?;
        let inner = match self.store.watch(crate::api::read::select::store_scope(selection), after).await {
            // Another server may have announced this revision first.
            Err(StoreError::Future { .. }) if self.store.fresh().await? => {
                self.store.watch(crate::api::read::select::store_scope(selection), after).await?
            }
            inner => inner?,
        };
        Ok(crate::api::read::select::filter_watch(inner, selection))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        if let (Some(request), false) = (options.request, options.atomic) {
            let [write] = &writes[..] else {
                let message = "an idempotency key applies to a single write: use a separate key for each write, or \
                               make the writes atomic";
                return writes.iter().map(|_| Err(ApiError::BadRequest(message.into()))).collect();
            };
            if request.told.is_some() {
                match self.earlier_result(request, &crate::api::write::keys::key_of_write(write)).await {
                    Ok(None) => {}
                    Ok(Some(done)) => return vec![Ok(done)],
                    Err(error) => return vec![Err(error)],
                }
            }
        }
        self.perform_writes(writes, options).await
    }

    async fn request_token(&self, request: &TokenRequest) -> Result<Token, ApiError> {
        self.issue_token(request).await
    }

    async fn open_image(&self, node: &str, request: &ImageRequest) -> Result<PodStream, ApiError> {
        self.serve_image(node, request).await
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        let now = self.now();
        reports.into_iter().try_for_each(|report| self.reported.take(report, now)).map_err(|error| match error {
            ReportError::Incomplete(_) | ReportError::TooLong(_) => ApiError::BadRequest(error.to_string()),
            ReportError::TooMany => ApiError::TooManyRequests { message: error.to_string(), retry_after_secs: 60 },
        })
    }
}
