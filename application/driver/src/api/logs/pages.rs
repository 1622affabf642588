//! The pages that a node serves for monitoring, as a kubelet does.

use crate::api::Api;
use serde::{Deserialize, Serialize};
use steersman_application::client::ApiError;
use steersman_domain::meter::MetricsSnapshot;

/// A page of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodePage {
    /// `/metrics`: the agent and its process.
    Agent,
    /// `/metrics/cadvisor`: all counters of containers.
    Cadvisor,
    /// `/metrics/resource`: CPU time and working sets.
    Resource,
    /// `/stats/summary`: the usage of the node and its pods as JSON.
    Summary,
    /// `/pods`: the pods that the agent runs, with the status that it knows.
    Pods,
}

/// The content of a [`NodePage`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PageContent {
    /// Series for Prometheus.
    Metrics(MetricsSnapshot),
    /// A JSON document.
    Json(serde_json::Value),
}

impl Api {
    /// Returns a page of a node, or `Unavailable` if its agent is not connected to this server.
    pub async fn node_page(&self, node: &str, page: NodePage) -> Result<PageContent, ApiError> {
        self.logs.page(node, page).await
    }
}
