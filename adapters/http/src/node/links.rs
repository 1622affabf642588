//! Messages between workers in different processes. The agent of a joined node opens one long
//! request. Both sides write lines of JSON on its two bodies:
//!
//! | Line | Meaning |
//! |---|---|
//! | `{"open": [["NAMESPACE", "NAME"], …]}` | the node's pods that accept messages now, the full list at each change |
//! | `{"id": 7, "kind": "pod", "namespace": …, "name": …, "value": V, "asks": true, "millis": 5000}` | a message for a worker |
//! | `{"to": 7, "answer": V}` or `{"to": 7, "error": "TEXT", "reason": "Full"}` | its result |

use crate::client::RemoteClient;
use crate::wire::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::ports::{MessageError, Messenger, Recipient, RecipientKind};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// Maximum queued lines of a slow connection. Beyond it, senders wait.
const MAX_UNSENT: usize = 64;
/// Maximum concurrent messages from the other side. More are rejected: to stop reading could delay
/// responses on the same connection.
const MAX_CALLS: usize = 1024;
/// Maximum length of a line in bytes: more than the largest request body of the API.
const MAX_LINE_BYTES: usize = 8 << 20;

/// Pods by namespace and name.
pub type PodNames = BTreeSet<(Str, Str)>;

/// Receives the list of pods on joined nodes that accept messages.
pub trait RemoteWorkers: fmt::Debug + Send + Sync + 'static {
    /// Sets the pods that accept messages through `link`: the full list at each change, and an
    /// empty one when the link closes.
    fn offer(&self, open: &PodNames, link: &Arc<MessageLink>);
}

type Outcome = Result<Value, (String, String)>;

#[derive(Default)]
struct Pending {
    last_id: u64,
    replies: BTreeMap<u64, oneshot::Sender<Outcome>>,
    is_closed: bool,
}

/// One side of a connection between workers. As a [`Messenger`] it sends to the workers of the
/// other side.
pub struct MessageLink {
    lines: mpsc::Sender<Bytes>,
    pending: Mutex<Pending>,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for MessageLink {}
impl RefUnwindSafe for MessageLink {}

impl fmt::Debug for MessageLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageLink").finish_non_exhaustive()
    }
}

fn line(value: &Value) -> Bytes {
    format!("{value}\n").into()
}

/// Guard that removes a pending message when its caller is cancelled.
struct PendingGuard<'a>(&'a MessageLink, u64);

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.0.pending.lock().replies.remove(&self.1);
    }
}

impl MessageLink {
    fn new() -> (Arc<Self>, mpsc::Receiver<Bytes>) {
        let (lines, unsent) = mpsc::channel(MAX_UNSENT);
        (Arc::new(MessageLink { lines, pending: Mutex::default() }), unsent)
    }

    /// Closes the link: all pending calls fail.
    fn close(&self) {
        let mut pending = self.pending.lock();
        pending.is_closed = true;
        let open = std::mem::take(&mut pending.replies);
        drop(pending);
        drop(open);
    }

    async fn call(
        &self,
        to: &Recipient,
        value: Value,
        timeout: Duration,
        wants_reply: bool,
    ) -> Result<Value, MessageError> {
        let (reply, outcome) = oneshot::channel();
        let id = {
            let mut pending = self.pending.lock();
            if pending.is_closed {
                return Err(MessageError::NotReady(to.clone()));
            }
            pending.last_id += 1;
            let id = pending.last_id;
            pending.replies.insert(id, reply);
            id
        };
        let _guard = PendingGuard(self, id);
        let kind = if to.kind == RecipientKind::Service { "service" } else { "pod" };
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let message = json!({"id": id, "kind": kind, "namespace": to.namespace, "name": to.name, "value": value,
            "asks": wants_reply, "millis": millis});
        if self.lines.send(line(&message)).await.is_err() {
            return Err(MessageError::NotReady(to.clone()));
        }
        // The other side enforces the deadline. This timeout is for a hanging connection.
        let max_wait = timeout.saturating_add(Duration::from_secs(5));
        match tokio::time::timeout(max_wait, outcome).await {
            Ok(Ok(Ok(reply))) => Ok(reply),
            Ok(Ok(Err((reason, text)))) => Err(MessageError::reported(&reason, &text, to, timeout)),
            Ok(Err(_)) => Err(MessageError::Ended),
            Err(_) => Err(MessageError::Deadline { to: to.clone(), waited: max_wait }),
        }
    }

    /// Handles a line from the other side, whose messages `local` delivers. Returns the pods if the
    /// line lists open mailboxes.
    fn handle_line(
        self: &Arc<Self>,
        text: &[u8],
        local: &Arc<dyn Messenger>,
        permits: &Arc<Semaphore>,
    ) -> Option<PodNames> {
        let mut value: Value = serde_json::from_slice(text).ok()?;
        if let Some(open) = value["open"].as_array() {
            let name = |pod: &Value| Some((Str::from(pod[0].as_str()?), Str::from(pod[1].as_str()?)));
            return Some(open.iter().filter_map(name).collect());
        }
        if let Some(id) = value["to"].as_u64() {
            let outcome = match value["error"].as_str() {
                Some(error) => Err((value["reason"].as_str().unwrap_or_default().to_owned(), error.to_owned())),
                None => Ok(value["answer"].take()),
            };
            let reply = self.pending.lock().replies.remove(&id);
            // The caller may have been cancelled.
            reply.into_iter().for_each(|reply| drop(reply.send(outcome.clone())));
            return None;
        }
        let id = value["id"].as_u64()?;
        let timeout = Duration::from_millis(value["millis"].as_u64()?);
        let namespace = value["namespace"].as_str()?;
        let name = value["name"].as_str()?;
        let to = match value["kind"].as_str()? {
            "service" => Recipient::service(namespace, name),
            _ => Recipient::pod(namespace, name),
        };
        let this = self.clone();
        let local = local.clone();
        let permit = permits.clone().try_acquire_owned();
        let wants_reply = value["asks"] == true;
        let message = value["value"].take();
        tokio::spawn(async move {
            let outcome = match (&permit, wants_reply) {
                (Err(_), _) => Err(MessageError::Full { to, waited: Duration::ZERO }),
                (Ok(_), true) => local.ask(&to, message, timeout).await,
                (Ok(_), false) => local.send(&to, message, timeout).await.map(|()| Value::Null),
            };
            let response = match outcome {
                Ok(reply) => json!({"to": id, "answer": reply}),
                Err(error) => json!({"to": id, "error": error.to_string(), "reason": error.reason()}),
            };
            // If the connection is closed, the caller is gone too.
            let _gone = this.lines.send(line(&response)).await;
        });
        None
    }

    /// Handles the lines of a body until it ends.
    async fn listen(self: &Arc<Self>, mut body: Body, local: Arc<dyn Messenger>, mut on_open: impl FnMut(&PodNames)) {
        let mut buffer = BytesMut::new();
        let permits = Arc::new(Semaphore::new(MAX_CALLS));
        while let Some(Ok(frame)) = body.frame().await {
            buffer.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                let text = buffer.split_to(end + 1);
                if let Some(open) = self.handle_line(&text, &local, &permits) {
                    on_open(&open);
                }
            }
            if buffer.len() > MAX_LINE_BYTES {
                tracing::warn!("closing a connection between workers: a line exceeds {MAX_LINE_BYTES} bytes");
                break;
            }
        }
        self.close();
    }
}

#[async_trait::async_trait]
impl Messenger for MessageLink {
    async fn ask(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<Value, MessageError> {
        self.call(to, value, timeout, true).await
    }

    async fn send(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<(), MessageError> {
        self.call(to, value, timeout, false).await.map(drop)
    }
}

/// Returns the outgoing lines of a link as a body, until `done` resolves.
fn lines(unsent: mpsc::Receiver<Bytes>, done: impl Future<Output = ()> + Send + 'static) -> Body {
    let lines = stream::unfold(unsent, |mut unsent| async move { Some((Ok(unsent.recv().await?), unsent)) });
    Body::stream(lines.take_until(Box::pin(done)))
}

/// Connects a node's agent, which offers the mailboxes of its pods to `workers` and sends messages to
/// others through `local`. Returns the lines to the agent, until `stopping` becomes true.
pub(crate) fn accept_link(
    body: Body,
    workers: Arc<dyn RemoteWorkers>,
    local: Arc<dyn Messenger>,
    mut stopping: watch::Receiver<bool>,
) -> Body {
    let (link, unsent) = MessageLink::new();
    let (ended, end) = oneshot::channel::<()>();
    tokio::spawn(async move {
        link.listen(body, local, |open| workers.offer(open, &link)).await;
        workers.offer(&PodNames::new(), &link);
        drop(ended);
    });
    lines(unsent, async move {
        tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => {}
            _ = end => {}
        }
    })
}

/// Connection from the workers of a joined node to all others. While it is down, every call fails.
#[derive(Clone, Debug, Default)]
pub struct Uplink(Arc<Mutex<Option<Arc<MessageLink>>>>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for Uplink {}
impl RefUnwindSafe for Uplink {}

impl Uplink {
    fn link(&self, to: &Recipient) -> Result<Arc<MessageLink>, MessageError> {
        let link = self.0.lock().clone();
        link.ok_or_else(|| MessageError::NotReady(to.clone()))
    }
}

#[async_trait::async_trait]
impl Messenger for Uplink {
    async fn ask(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<Value, MessageError> {
        self.link(to)?.ask(to, value, timeout).await
    }

    async fn send(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<(), MessageError> {
        self.link(to)?.send(to, value, timeout).await
    }
}

impl RemoteClient {
    /// Offers the open mailboxes of a node's pods to the server, delivers incoming messages through
    /// `local`, and opens `uplink`. Runs until the connection closes, and returns the reason.
    pub async fn serve_workers(
        &self,
        node: &str,
        mut open: watch::Receiver<PodNames>,
        local: Arc<dyn Messenger>,
        uplink: &Uplink,
    ) -> ApiError {
        let (link, unsent) = MessageLink::new();
        let path = format!("/apis/steersman.io/v1/nodes/{node}/messages");
        let (done, end) = oneshot::channel::<()>();
        let body = lines(unsent, async move { drop(end.await) });
        let response = match self.open_stream(&path, body).await {
            Ok(response) => response,
            Err(error) => return error,
        };
        *uplink.0.lock() = Some(link.clone());
        let publish = async {
            loop {
                let names: Vec<[Str; 2]> = open
                    .borrow_and_update()
                    .iter()
                    .map(|(namespace, name)| [namespace.clone(), name.clone()])
                    .collect();
                if link.lines.send(line(&json!({"open": names}))).await.is_err() || open.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = link.listen(response, local, |_| {}) => {}
            () = publish => {}
        }
        link.close();
        *uplink.0.lock() = None;
        drop(done);
        ApiError::Unavailable("the server closed the connection between workers".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records the offered pods.
    #[derive(Debug, Default)]
    struct Offers(Mutex<Vec<PodNames>>);

    impl RemoteWorkers for Offers {
        fn offer(&self, open: &PodNames, _: &Arc<MessageLink>) {
            self.0.lock().push(open.clone());
        }
    }

    #[tokio::test]
    async fn mailboxes_are_offered_until_the_connection_closes() {
        let offers = Arc::new(Offers::default());
        let (_running, stopping) = watch::channel(false);
        let body = Body::whole("{\"open\": [[\"d\", \"a\"]]}\n");
        let lines = accept_link(body, offers.clone(), Arc::new(Uplink::default()), stopping);
        lines.collect_all().await.expect("ends with the connection");
        let offered = offers.0.lock().clone();
        assert_eq!(offered, [PodNames::from([("d".into(), "a".into())]), PodNames::new()]);
    }
}
