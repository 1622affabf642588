//! API client: HTTPS with credentials from a kubeconfig, and Kubernetes' wire protocol. It prints
//! errors in the server's words. It knows paths and JSON, not kinds.

mod connect;
mod discovery;
mod fallback;
mod flags;
mod forward;
mod impersonation;
mod kubeconfig;
mod objects;
mod plugin;
mod request;
mod retries;
mod target;
mod websocket;

use anyhow::Context as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use connect::Connector;
pub(crate) use connect::{check_certificate, is_loopback};
pub use discovery::{Discovery, Resource};
pub use fallback::{fall_back_to_kubectl_config, prefer_kubectl_config};
pub use flags::{ClientFlags, Scope, ScopeFlags, Target as TargetFlags};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, UPGRADE, USER_AGENT};
use hyper::{HeaderMap, Request, Response, StatusCode};
pub use kubeconfig::ContextId;
pub(crate) use kubeconfig::{SERVERS as SERVERS_EXTENSION, user_fingerprint};
pub(crate) use objects::ResumingWatch;
pub use request::ApiRequest;
pub(crate) use request::encode;
use retries::{AttemptError, Attempts};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use steersman_application::client::IdempotencyKey;
use steersman_domain::Time;
use steersman_network::retries::failover_order;
pub use target::{Target, resolve, resolve_one};
pub use websocket::{ChannelReceiver, ChannelSender};

/// Timeout for response headers. Watches and logs send theirs immediately; the slowest regular
/// response is a commit on a busy disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a response body in bytes. A chunk of 500 objects of the largest size would
/// exceed it, but no server sends one.
const MAX_RESPONSE_BYTES: usize = 512 * 1024 * 1024;
/// Maximum length of a watch line in bytes: an object of the largest size with its table row.
const MAX_LINE_BYTES: usize = 16 * 1024 * 1024;

/// Media type of JSON merge patches.
pub(crate) const MERGE_PATCH: &str = "application/merge-patch+json";
/// Media type of strategic merge patches.
pub(crate) const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";
/// Media type of JSON patches.
pub(crate) const JSON_PATCH: &str = "application/json-patch+json";
/// `Accept` header that requests a table, with the plain object as a fallback.
pub(crate) const ACCEPT_TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io, application/json";
/// The annotation that holds the last applied manifest. It is kubectl's, so both tools can manage
/// one object.
pub(crate) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// An error response of the server, read from its `Status`.
#[derive(Debug, Clone)]
pub struct StatusError {
    /// The HTTP status.
    pub code: u16,
    /// Machine-readable reason, such as `NotFound`.
    pub reason: String,
    pub message: String,
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.reason.is_empty() {
            write!(f, "Error from server: {} (status {})", self.message, self.code)
        } else {
            write!(f, "Error from server ({}): {}", self.reason, self.message)
        }
    }
}

impl std::error::Error for StatusError {}

impl StatusError {
    /// Parses an error response. A body that is not a `Status` becomes the message.
    fn parse(code: StatusCode, body: &[u8]) -> Self {
        let status: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = |field: &str| status[field].as_str().unwrap_or_default().to_owned();
        let mut message = text("message");
        if message.is_empty() {
            let body = String::from_utf8_lossy(body);
            let body = body.trim();
            message = if body.is_empty() { code.to_string() } else { body.chars().take(500).collect() };
        }
        Self { code: code.as_u16(), reason: text("reason"), message }
    }

    /// Converts a `Status` object, as watches deliver it.
    pub(crate) fn from_status(status: &Value) -> Self {
        let code = status["code"].as_u64().and_then(|code| u16::try_from(code).ok());
        let code = code.and_then(|code| StatusCode::from_u16(code).ok()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self::parse(code, status.to_string().as_bytes())
    }
}

/// Returns whether the error is a server response with this HTTP status.
pub fn has_status(error: &anyhow::Error, code: u16) -> bool {
    error.downcast_ref::<StatusError>().is_some_and(|status| status.code == code)
}

/// The client of a cluster. It uses one server at a time, connects on first use, and keeps idle connections.
#[derive(Debug)]
pub struct Api {
    connectors: Vec<Connector>,
    /// Index of the current server.
    current_server: AtomicUsize,
    /// Default namespace.
    pub namespace: String,
    /// The end of the credentials, if their plugin has named one.
    pub(crate) expiry: Option<Time>,
    /// The warnings that were printed; `None` prints none.
    warned: Option<Mutex<BTreeSet<String>>>,
}

impl Api {
    /// Reads the kubeconfig that the flags select; does not connect yet.
    ///
    /// # Errors
    /// When the kubeconfig is missing, malformed or uses an unsupported feature. Each error names
    /// the file.
    pub fn new(flags: &ClientFlags) -> anyhow::Result<Self> {
        let access = kubeconfig::load(flags)?;
        let namespace = access.namespace.clone();
        Ok(Self { expiry: access.expiry, ..Self::with_connectors(Connector::all(&access)?, namespace) })
    }

    /// Returns the `cluster` entry of the kubeconfig that the flags select, with its certificate inline.
    pub(crate) fn cluster_entry(flags: &ClientFlags) -> anyhow::Result<Value> {
        let access = kubeconfig::load(flags)?;
        let mut entry = serde_json::json!({"server": access.server});
        if let Some(certificate) = access.ca_certificate {
            entry["certificate-authority-data"] = base64::Engine::encode(&STANDARD, certificate).into();
        }
        if access.is_insecure {
            entry["insecure-skip-tls-verify"] = true.into();
        }
        if let Some(name) = access.tls_server_name {
            entry["tls-server-name"] = name.into();
        }
        Ok(entry)
    }

    fn with_connectors(connectors: Vec<Connector>, namespace: String) -> Self {
        Self {
            connectors,
            current_server: AtomicUsize::new(0),
            namespace,
            expiry: None,
            warned: Some(Mutex::default()),
        }
    }

    pub(crate) fn without_warnings(self) -> Self {
        Self { warned: None, ..self }
    }

    fn connector(&self) -> &Connector {
        &self.connectors[self.current_server.load(Ordering::Relaxed) % self.connectors.len()]
    }

    /// Returns the address of the current server, as the kubeconfig writes it.
    pub fn server(&self) -> &str {
        &self.connector().server
    }

    /// Returns the addresses of all servers, of which there is at least one, in the order of the kubeconfig.
    pub(crate) fn servers(&self) -> Vec<&str> {
        self.connectors.iter().map(|connector| connector.server.as_str()).collect()
    }

    /// Switches to the next server.
    fn switch_server(&self) {
        self.current_server.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends a request and returns the response once its headers have arrived.
    ///
    /// # Errors
    /// [`StatusError`] for every error status; else why the server could not be reached.
    pub async fn send(&self, call: ApiRequest) -> anyhow::Result<Response<Incoming>> {
        Attempts::new(self, &call).response().await
    }

    /// Returns the reasons why the current server is not live, if it is one of Steersman and names any.
    pub(crate) async fn liveness_problems(&self) -> Option<String> {
        // A retry would ask another server.
        match self.attempt(&ApiRequest::get("/livez"), None).await {
            Err(AttemptError::Status(status)) => Some(status.message.strip_prefix("not live: ")?.to_owned()),
            _ => None,
        }
    }

    /// Sends a request once, with its idempotency key if it has one.
    async fn attempt(
        &self,
        call: &ApiRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<Response<Incoming>, AttemptError> {
        let mut headers = HeaderMap::new();
        if let Some(key) = key {
            let value = key.to_string().parse().expect("the key consists of digits and letters");
            headers.insert(IdempotencyKey::HEADER, value);
        }
        let response = self.send_to_first_reachable(call, &headers).await?;
        self.print_warnings(&response);
        let code = response.status();
        if code.is_client_error() || code.is_server_error() {
            return Err(AttemptError::Status(StatusError::parse(
                code,
                &read_body(response).await.map_err(AttemptError::ResponseLost)?,
            )));
        }
        Ok(response)
    }

    /// Sends a request with further headers to the first server that accepts a connection. That server becomes the
    /// current one.
    async fn send_to_first_reachable(
        &self,
        call: &ApiRequest,
        headers: &HeaderMap,
    ) -> Result<Response<Incoming>, AttemptError> {
        let mut errors = Vec::new();
        for index in failover_order(self.current_server.load(Ordering::Relaxed), self.connectors.len()) {
            let connector = &self.connectors[index];
            let request = build_request(connector, call, headers).map_err(AttemptError::NotSent)?;
            match send_to(connector, request).await {
                Err(AttemptError::NotSent(error)) => errors.push(error),
                sent => return sent,
            }
            self.current_server.store(index + 1, Ordering::Relaxed);
        }
        let count = errors.len();
        let mut first = errors.swap_remove(0);
        if count > 1 {
            first = first.context(format!("none of the {count} servers is reachable"));
        }
        Err(AttemptError::NotSent(first))
    }

    /// Prints the warnings of a response, each distinct text once.
    fn print_warnings(&self, response: &Response<Incoming>) {
        let Some(warned) = &self.warned else { return };
        let mut warned = warned.lock().unwrap_or_else(PoisonError::into_inner);
        for value in response.headers().get_all("warning") {
            let value = value.to_str().unwrap_or_default();
            // `299 - "text"`, where the text escapes quotes and backslashes.
            let text = value.split_once('"').map_or(value, |(_, text)| text.trim_end().trim_end_matches('"'));
            let text = text.replace("\\\"", "\"").replace("\\\\", "\\");
            if warned.insert(text.clone()) {
                crate::out::eprintln(format!("Warning: {text}"));
            }
        }
    }

    /// Sends a request and parses the response as JSON.
    ///
    /// # Errors
    /// As [`Api::send`], and for a response that is not JSON.
    pub async fn json(&self, call: ApiRequest) -> anyhow::Result<Value> {
        let mut attempts = Attempts::new(self, &call);
        let body = loop {
            match read_body(attempts.response().await?).await {
                Ok(body) => break body,
                Err(error) => attempts.prepare_retry(AttemptError::ResponseLost(error)).await?,
            }
        };
        let not_json = || format!("the response of {} to {} is not JSON", self.server(), call.path);
        serde_json::from_slice(&body).with_context(not_json)
    }

    /// Like [`Api::json`], but returns `None` when the path does not exist.
    ///
    /// # Errors
    /// As [`Api::json`], except `NotFound`.
    pub async fn find(&self, call: ApiRequest) -> anyhow::Result<Option<Value>> {
        match self.json(call).await {
            Ok(value) => Ok(Some(value)),
            Err(error) if has_status(&error, 404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request and reads the response line by line as it arrives.
    ///
    /// # Errors
    /// As [`Api::send`].
    pub async fn lines(&self, call: ApiRequest) -> anyhow::Result<Lines> {
        Ok(Lines { body: self.send(call).await?.into_body(), buffer: Vec::new(), ended: false })
    }
}

fn build_request(connector: &Connector, call: &ApiRequest, headers: &HeaderMap) -> anyhow::Result<Request<Bytes>> {
    let mut request = Request::builder()
        .method(call.method.clone())
        .uri(connector.url(&call.target())?)
        .header(USER_AGENT, concat!("steer/", env!("CARGO_PKG_VERSION")))
        .header(ACCEPT, call.accept);
    if let Some(token) = &connector.token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    if let Some((content_type, _)) = &call.body {
        request = request.header(CONTENT_TYPE, *content_type);
    }
    for (name, value) in &connector.impersonation {
        request = request.header(name, value);
    }
    let mut request = request.body(call.body.as_ref().map(|(_, body)| body.clone()).unwrap_or_default())?;
    // These replace the headers of the same names.
    request.headers_mut().extend(headers.clone());
    Ok(request)
}

/// Sends a request to one server, and waits for the headers of the response.
async fn send_to(connector: &Connector, request: Request<Bytes>) -> Result<Response<Incoming>, AttemptError> {
    let sending = async {
        // An upgrade is not repeated, so it must not meet a kept connection that the server has just closed.
        if request.headers().contains_key(UPGRADE) {
            connector.client.send_on_new_connection(request).await
        } else {
            connector.client.send(request).await
        }
    };
    match tokio::time::timeout(RESPONSE_TIMEOUT, Box::pin(sending)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) if error.may_be_sent() => {
            Err(AttemptError::ResponseLost(connector.unreachable(connector.explain(error))))
        }
        Ok(Err(error)) => Err(AttemptError::NotSent(connector.unreachable(connector.explain(error)))),
        Err(_) => {
            let reason = anyhow::anyhow!("no response within {} s", RESPONSE_TIMEOUT.as_secs());
            Err(AttemptError::ResponseLost(connector.unreachable(reason)))
        }
    }
}

/// Reads a complete response body.
async fn read_body(response: Response<Incoming>) -> anyhow::Result<Bytes> {
    let body = http_body_util::Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    Ok(body.map_err(|error| anyhow::anyhow!("the connection closed during the response: {error}"))?.to_bytes())
}

/// A response that is read line by line.
#[derive(Debug)]
pub struct Lines {
    body: Incoming,
    buffer: Vec<u8>,
    ended: bool,
}

impl Lines {
    /// Returns the next line without its line feed, or `None` at the end. Cancel safe.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn next(&mut self) -> anyhow::Result<Option<Vec<u8>>> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(searched + at + 1);
                let mut line = std::mem::replace(&mut self.buffer, rest);
                line.pop();
                return Ok(Some(line));
            }
            searched = self.buffer.len();
            if self.ended {
                return Ok((!self.buffer.is_empty()).then(|| std::mem::take(&mut self.buffer)));
            }
            anyhow::ensure!(searched <= MAX_LINE_BYTES, "a line of the response is longer than {MAX_LINE_BYTES} bytes");
            match self.body.frame().await {
                None => self.ended = true,
                Some(frame) => {
                    if let Ok(data) = frame.context("the connection closed during the response")?.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "client/testing.rs"]
pub(crate) mod testing;
#[cfg(test)]
#[path = "client/tests.rs"]
mod tests;
