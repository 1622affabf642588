//! Asks a node for the runs of a namespace and for their text, through whichever server the node is connected to.

use crate::api::Api;
use crate::api::node_request::{NodeRequest, RunCommand, RunRequest};
use crate::replies;
use serde::de::DeserializeOwned;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::pod_logs::{LogPage, LogRun, PageQuery, RunFilter};
use steersman_domain::{Key, Kind, Uid};

/// The size of a reply: enough for all runs that a node keeps, with the longest names.
const MAX_REPLY_BYTES: usize = 16 << 20;
/// The wait for a page, for which a node may have to pass over all files of a run.
const PAGE_TIMEOUT: Duration = Duration::from_secs(20);

impl Api {
    /// Returns the UID of the namespace that has a name now. Only its logs can be read under that name.
    #[doc(hidden)]
    pub async fn namespace_uid(&self, name: &str) -> Result<Option<Uid>, ApiError> {
        match self.get(&Key::cluster(Kind::Namespace, name)).await {
            Ok(stored) => Ok(Some(stored.object.meta().uid.clone())),
            Err(ApiError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the runs of a namespace on a node. The caller must set a timeout.
    #[doc(hidden)]
    pub async fn log_runs(&self, node: &str, namespace: &Uid, filter: &RunFilter) -> Result<Vec<LogRun>, ApiError> {
        let command = RunCommand { namespace: namespace.clone(), request: RunRequest::List(filter.clone()) };
        let mut runs: Vec<LogRun> = self.ask_for_logs(node, command).await?;
        for run in &mut runs {
            run.node = node.into();
        }
        Ok(runs)
    }

    /// Returns a page of a run, or `None` if its node does not have it.
    #[doc(hidden)]
    pub async fn log_page(&self, namespace: &str, query: PageQuery) -> Result<Option<LogPage>, ApiError> {
        let Some(namespace) = self.namespace_uid(namespace).await? else { return Ok(None) };
        let node = query.node.clone();
        let command = RunCommand { namespace, request: RunRequest::Page(query) };
        tokio::select! {
            biased;
            page = self.ask_for_logs(&node, command) => page,
            () = self.clock().sleep(PAGE_TIMEOUT) => Err(ApiError::Unavailable(format!("node {node} did not answer"))),
        }
    }

    async fn ask_for_logs<T: DeserializeOwned>(&self, node: &str, command: RunCommand) -> Result<T, ApiError> {
        let stream = self.dial(node, &NodeRequest::Logs(command)).await?;
        replies::read_json(stream, MAX_REPLY_BYTES).await
    }
}
