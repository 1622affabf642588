//! Logs of pods on remote nodes. The agent opens one long request, on which it receives log
//! requests as lines. It responds to each with a request whose body is the log, so a server
//! need not reach its agents. The node's pages for monitoring take the same way.

use super::stream_relay::{PendingLinks, RemoteStreams};
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::ports::{LogQuery, LogStream, PodStream, RuntimeError};
use steersman_domain::{Key, Kind, Time, Uid};
use steersman_driver::api::logs::{LogRegistry, LogSource, NodePage, PageContent};
use steersman_driver::api::node_request::NodeRequest;
use tokio::sync::{mpsc, oneshot, watch};

/// Timeout for an agent to start its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum pending log requests per agent. More are rejected as unavailable.
const MAX_PENDING_LOG_REQUESTS: usize = 64;
/// Buffered chunks of a log for a slow reader. Beyond that the agent waits.
const MAX_BUFFERED_CHUNKS: usize = 8;
/// Maximum size of a page: about ten times that of a node with a thousand containers.
const MAX_PAGE_BYTES: usize = 64 << 20;

type Chunks = mpsc::Receiver<Bytes>;
type OpenResult = Result<Chunks, ApiError>;

/// Registers the logs of remote nodes in a log registry while their agents are connected.
pub struct LogRelay {
    registry: Arc<LogRegistry>,
    next_id: AtomicU64,
    pending: Mutex<BTreeMap<(String, String), oneshot::Sender<OpenResult>>>,
    links: PendingLinks,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for LogRelay {}
impl RefUnwindSafe for LogRelay {}

impl std::fmt::Debug for LogRelay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogRelay").field("registry", &self.registry).finish_non_exhaustive()
    }
}

impl LogRelay {
    /// Creates a relay for the registry that the API reads.
    pub fn new(registry: Arc<LogRegistry>) -> Self {
        LogRelay { registry, next_id: AtomicU64::new(1), pending: Mutex::default(), links: PendingLinks::default() }
    }

    fn add_pending(&self, node: &str, id: &str, reply: oneshot::Sender<OpenResult>) {
        let mut pending = self.pending.lock();
        pending.insert((node.to_owned(), id.to_owned()), reply);
    }

    fn take_pending(&self, node: &str, id: &str) -> Option<oneshot::Sender<OpenResult>> {
        let mut pending = self.pending.lock();
        pending.remove(&(node.to_owned(), id.to_owned()))
    }

    /// Registers the logs of a node and returns the log requests to its agent as the lines of a
    /// body. It ends when `stopping` becomes true.
    pub(crate) fn listen(self: Arc<Self>, node: &str, stopping: watch::Receiver<bool>) -> Body {
        let (sender, requests) = mpsc::channel(MAX_PENDING_LOG_REQUESTS);
        let streams = RemoteStreams::new(sender.clone());
        let source: Arc<dyn LogSource> = Arc::new(RemoteLogs { relay: self.clone(), requests: sender, streams });
        self.registry.register(node, source.clone());
        let agent = AgentConnection { relay: self, node: node.to_owned(), source, requests };
        Body::stream(stream::unfold((agent, stopping), |(mut agent, mut stopping)| async move {
            let line = tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => return None,
                line = agent.requests.recv() => line?,
            };
            Some((Ok(line), (agent, stopping)))
        }))
    }

    /// Accepts an agent's link for a stream. Returns the response, or `None` if it is not pending.
    pub(crate) fn accept_stream(&self, node: &str, id: &str, body: Body) -> Option<Body> {
        self.links.accept(node, id, body)
    }

    /// Forwards an agent's response to the reader of the log; `failed` marks a `Status` instead of a
    /// log.
    ///
    /// # Errors
    /// If the log request is not pending.
    pub(crate) async fn respond(&self, node: &str, id: &str, failed: bool, body: Body) -> Result<(), Failure> {
        let reply = self.take_pending(node, id).ok_or_else(Failure::no_such_path)?;
        forward_log(body, failed, reply).await
    }
}

/// Guard that removes a pending log request when its caller completes or is cancelled.
struct PendingGuard<'a> {
    relay: &'a LogRelay,
    node: &'a str,
    id: &'a str,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.relay.take_pending(self.node, self.id);
    }
}

/// Log source for one connected agent.
struct RemoteLogs {
    relay: Arc<LogRelay>,
    requests: mpsc::Sender<Bytes>,
    streams: RemoteStreams,
}

impl RemoteLogs {
    /// Sends the line for a new ID, and returns the body of the agent's response.
    async fn request(&self, node: &str, line: impl FnOnce(&str) -> Bytes) -> OpenResult {
        let id = self.relay.next_id.fetch_add(1, Ordering::Relaxed).to_string();
        let (reply, opened) = oneshot::channel();
        self.relay.add_pending(node, &id, reply);
        let _guard = PendingGuard { relay: &self.relay, node, id: &id };
        let lost = || {
            ApiError::Unavailable(format!(
                "the agent of node {node} did not respond: its logs and metrics are unavailable"
            ))
        };
        if self.requests.try_send(line(&id)).is_err() {
            return Err(lost());
        }
        match tokio::time::timeout(RESPONSE_TIMEOUT, opened).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(_)) | Err(_) => Err(lost()),
        }
    }
}

#[async_trait::async_trait]
impl LogSource for RemoteLogs {
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        Ok(Box::new(RemoteLog(self.request(node, |id| encode_log_request(id, pod, &query)).await?)))
    }

    async fn page(&self, node: &str, page: NodePage) -> Result<PageContent, ApiError> {
        let mut chunks = self.request(node, |id| format!("{}\n", json!({"id": id, "page": page})).into()).await?;
        let mut bytes = Vec::new();
        while bytes.len() < MAX_PAGE_BYTES
            && let Ok(Some(chunk)) = tokio::time::timeout(RESPONSE_TIMEOUT, chunks.recv()).await
        {
            bytes.extend_from_slice(&chunk);
        }
        serde_json::from_slice(&bytes).map_err(|error| {
            ApiError::Unavailable(format!("the agent of node {node} sent an incomplete page: {error}"))
        })
    }

    async fn open_stream(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        self.streams.open(&self.relay.links, node, request).await
    }
}

struct RemoteLog(Chunks);

#[async_trait::async_trait]
impl LogStream for RemoteLog {
    async fn next(&mut self) -> Result<Option<Bytes>, RuntimeError> {
        Ok(self.0.recv().await)
    }
}

/// Encodes a log request as a line of JSON.
fn encode_log_request(id: &str, pod: &Key, query: &LogQuery) -> Bytes {
    let value = json!({"id": id, "namespace": pod.namespace, "name": pod.name, "uid": query.pod,
        "container": query.container, "attempt": query.attempt, "follow": query.follow, "tail": query.tail,
        "sinceMicros": query.since.map(Time::micros), "timestamps": query.timestamps, "limitBytes": query.limit_bytes});
    format!("{value}\n").into()
}

/// Decodes a log request: its ID, the pod, and the options.
pub(crate) fn decode_log_request(line: &[u8]) -> Option<(String, Key, LogQuery)> {
    let value: Value = serde_json::from_slice(line).ok()?;
    let text = |field: &str| value[field].as_str();
    let query = LogQuery {
        pod: Uid::from(text("uid")?),
        container: text("container")?.into(),
        attempt: value["attempt"].as_u64().and_then(|n| u32::try_from(n).ok()),
        follow: value["follow"].as_bool()?,
        tail: value["tail"].as_u64(),
        since: value["sinceMicros"].as_i64().map(Time::from_micros),
        timestamps: value["timestamps"].as_bool()?,
        limit_bytes: value["limitBytes"].as_u64(),
    };
    Some((text("id")?.to_owned(), Key::new(Kind::Pod, text("namespace")?, text("name")?), query))
}

/// Decodes the request for a page, with its ID.
pub(crate) fn decode_page_request(line: &[u8]) -> Option<(String, NodePage)> {
    let mut value: Value = serde_json::from_slice(line).ok()?;
    Some((value["id"].as_str()?.to_owned(), serde_json::from_value(value["page"].take()).ok()?))
}

/// Guard that unregisters the agent when its request ends.
struct AgentConnection {
    relay: Arc<LogRelay>,
    node: String,
    source: Arc<dyn LogSource>,
    requests: mpsc::Receiver<Bytes>,
}

impl Drop for AgentConnection {
    fn drop(&mut self) {
        self.relay.registry.unregister(&self.node, &self.source);
    }
}

/// Forwards an agent's response to the reader of the log, until the log ends or the reader
/// disconnects.
async fn forward_log(mut body: Body, failed: bool, reply: oneshot::Sender<OpenResult>) -> Result<(), Failure> {
    if failed {
        let bytes = body.read().await?;
        let status: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or("the agent failed to open the log").to_owned();
        let error = match status["code"].as_u64() {
            Some(400 | 404) => ApiError::BadRequest(message),
            _ => ApiError::Unavailable(message),
        };
        // Sending fails only if the reader has disconnected.
        let _unread = reply.send(Err(error));
        return Ok(());
    }
    let (sender, chunks) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    if reply.send(Ok(chunks)).is_err() {
        return Ok(());
    }
    loop {
        let frame = tokio::select! {
            biased;
            () = sender.closed() => return Ok(()),
            frame = body.frame() => frame,
        };
        match frame {
            None => return Ok(()),
            Some(Err(error)) => return Err(Failure::bad_request(format!("log stream interrupted: {error}"))),
            Some(Ok(frame)) => {
                if let Ok(data) = frame.into_data()
                    && sender.send(data).await.is_err()
                {
                    return Ok(());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_requests_round_trip() {
        let query = LogQuery {
            pod: "u".into(),
            container: "c".into(),
            attempt: Some(2),
            follow: true,
            tail: Some(5),
            since: Some(Time::from_secs(7)),
            timestamps: true,
            limit_bytes: None,
        };
        let pod = Key::new(Kind::Pod, "d", "p");
        assert_eq!(decode_log_request(&encode_log_request("9", &pod, &query)), Some(("9".to_owned(), pod, query)));
        assert_eq!(decode_log_request(b"{}"), None);
    }
}
