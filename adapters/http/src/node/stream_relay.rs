//! Streams to remote nodes. The server sends a line with an ID on the agent's connection
//! for logs, and the agent opens a [`StreamLink`] with that ID.

use super::request_codec::Open;
use super::stream_link::{LinkBuilder, StreamLink};
use crate::wire::body::Body;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, RuntimeError, StreamOutput, StreamReceiver};
use steersman_driver::api::node_request::NodeRequest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Timeout for an agent to open a link.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum streams of a remote node: half of the requests that its connection can carry.
const MAX_STREAMS: usize = 500;

/// Links that agents were asked to open, by node and ID.
#[derive(Default)]
pub(super) struct PendingLinks {
    last_id: AtomicU64,
    replies: Mutex<BTreeMap<(String, u64), oneshot::Sender<StreamLink>>>,
}

impl PendingLinks {
    /// Accepts a link and returns the body of the response, or `None` if it is not pending.
    pub(super) fn accept(&self, node: &str, id: &str, body: Body) -> Option<Body> {
        let reply = self.replies.lock().remove(&(node.to_owned(), id.parse().ok()?))?;
        let (link, response) = LinkBuilder::new();
        reply.send(link.connect(body)).ok().map(|()| response)
    }
}

/// The streams of one connected agent.
pub(super) struct RemoteStreams {
    requests: mpsc::Sender<Bytes>,
    permits: Arc<Semaphore>,
}

impl RemoteStreams {
    pub(super) fn new(requests: mpsc::Sender<Bytes>) -> Self {
        RemoteStreams { requests, permits: Arc::new(Semaphore::new(MAX_STREAMS)) }
    }

    pub(super) async fn open(
        &self,
        pending: &PendingLinks,
        node: &str,
        request: &NodeRequest,
    ) -> Result<PodStream, ApiError> {
        let request = Open::from_node_request(node, request)?;
        let full = |_| {
            ApiError::BadRequest(format!(
                "node {node} reached its limit of {MAX_STREAMS} open pod streams: close some and retry"
            ))
        };
        let permit = self.permits.clone().try_acquire_owned().map_err(full)?;
        let id = pending.last_id.fetch_add(1, Ordering::Relaxed);
        let (reply, link) = oneshot::channel();
        // Removes the entries of callers that gave up.
        pending.replies.lock().retain(|_, reply| !reply.is_closed());
        pending.replies.lock().insert((node.to_owned(), id), reply);
        let linked = async {
            self.requests.send(format!("{}\n", json!({"stream": id})).into()).await.ok()?;
            link.await.ok()
        };
        let Ok(Some(link)) = tokio::time::timeout(LINK_TIMEOUT, linked).await else {
            return Err(ApiError::Unavailable(format!("the agent of node {node} did not respond")));
        };
        let PodStream { input, output } = link.open(request).await?;
        Ok(PodStream { input, output: Box::new(Counted { output, _permit: permit }) })
    }
}

/// Returns the ID in a line, if it asks for a link.
pub(crate) fn decode_stream_request(line: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(line).ok()?["stream"].as_u64()
}

/// An output that counts towards [`MAX_STREAMS`].
struct Counted {
    output: Box<dyn StreamReceiver>,
    _permit: OwnedSemaphorePermit,
}

#[async_trait::async_trait]
impl StreamReceiver for Counted {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        self.output.next().await
    }
}
