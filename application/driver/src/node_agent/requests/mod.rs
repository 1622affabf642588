//! Answers the requests of servers to a node: logs, streams and the pages for monitoring.

mod logs;
mod streams;

use super::features::Features;
use crate::api::logs::{LogSource, NodePage, PageContent};
use crate::api::node_request::NodeRequest;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::ports::{LogQuery, LogStream, Meter, PodStream};

/// Logs of one agent's pods, for the log registry of the API.
#[derive(Clone)]
pub struct AgentLogs {
    pub(super) features: Arc<Features>,
    pub(super) process: Option<Arc<dyn Meter>>,
}

impl AgentLogs {
    /// Adds the metrics of the agent's process to the node's `/metrics`.
    #[must_use]
    pub fn with_process_metrics(self, process: Arc<dyn Meter>) -> Self {
        AgentLogs { process: Some(process), ..self }
    }
}

impl std::fmt::Debug for AgentLogs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AgentLogs").field("node", &self.features.core.config.node_name).finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl LogSource for AgentLogs {
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        logs::open(&self.features, node, pod, query).await
    }

    async fn open_stream(&self, _node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        streams::open(&self.features, request.clone()).await
    }

    async fn page(&self, _node: &str, page: NodePage) -> Result<PageContent, ApiError> {
        let Features { metrics, storage, .. } = &*self.features;
        Ok(metrics.page(self.process.as_deref(), storage.readings(), page).await)
    }
}
