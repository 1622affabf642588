//! The streams into an agent. Those for volumes share the fate of the agent and of its network link.

use super::link::NetworkLink;
use std::sync::{Arc, Weak};
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::ports::{LogQuery, LogStream, PodStream};
use steersman_driver::api::logs::{LogSource, NodePage, PageContent};
use steersman_driver::api::node_request::NodeRequest;

/// An agent as the server reaches it.
pub(super) struct LinkedAgent {
    pub(super) agent: Arc<dyn LogSource>,
    pub(super) link: NetworkLink,
    /// A value that the task of the agent holds.
    pub(super) alive: Weak<()>,
}

#[async_trait::async_trait]
impl LogSource for LinkedAgent {
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        self.agent.logs(node, pod, query).await
    }

    async fn open_stream(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        if request.volume().is_some() {
            self.link.transmit().await?;
            if self.alive.strong_count() == 0 {
                return Err(ApiError::Unavailable(format!("the agent of node {node} is not connected")));
            }
        }
        self.agent.open_stream(node, request).await
    }

    async fn page(&self, node: &str, page: NodePage) -> Result<PageContent, ApiError> {
        self.agent.page(node, page).await
    }
}
