//! Sends a [`SentCommand`] to a node, and reads the reply.

use crate::api::Api;
use crate::api::node_request::{NodeRequest, SentCommand};
use crate::replies;
use serde::de::DeserializeOwned;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::PodStream;
use steersman_domain::sent_images::UploadError;

/// The wait for a list. A node that is lost counts as ready for most of a minute, and must not delay an upload for long.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for any other step. A node may have to verify and unpack gigabytes, also for another upload of the namespace.
pub(super) const WORK_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum size of a reply: above that of the most names with the most layers.
const MAX_REPLY_BYTES: usize = 16 << 20;

/// The output of a [`SentCommand`], as JSON.
pub(crate) type Reply<T> = Result<T, UploadError>;

impl SentCommand {
    /// Runs a command without input on a node.
    pub(super) async fn run<T: DeserializeOwned>(&self, api: &Api, node: &str) -> Reply<T> {
        let is_list = matches!(self, SentCommand::Namespaces | SentCommand::List { .. });
        let limit = if is_list { LIST_TIMEOUT } else { WORK_TIMEOUT };
        within(api, node, limit, async { read_reply(node, self.open(api, node).await?).await }).await
    }

    pub(super) async fn open(&self, api: &Api, node: &str) -> Reply<PodStream> {
        api.dial(node, &NodeRequest::SentImage(self.clone())).await.map_err(|error| match error {
            ApiError::NotSupported(_) => {
                UploadError::Refused(format!("node {node} does not support this image request: update steer on it"))
            }
            ApiError::BadRequest(message) => UploadError::Refused(format!("node {node}: {message}")),
            other => unreachable(node, other),
        })
    }
}

pub(super) async fn read_reply<T: DeserializeOwned>(node: &str, stream: PodStream) -> Reply<T> {
    replies::decode::<Reply<T>>(stream, MAX_REPLY_BYTES).await.map_err(|error| unreachable(node, error))?
}

pub(super) fn unreachable(node: &str, error: impl std::fmt::Display) -> UploadError {
    UploadError::Unavailable(format!("cannot reach node {node}: {error}"))
}

/// Gives up on a node after a time.
pub(super) async fn within<T>(
    api: &Api,
    node: &str,
    limit: Duration,
    work: impl Future<Output = Reply<T>>,
) -> Reply<T> {
    tokio::select! {
        biased;
        reply = work => reply,
        () = api.clock.sleep(limit) => Err(unreachable(node, format!("no response within {limit:?}"))),
    }
}
