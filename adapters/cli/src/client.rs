//! API client: HTTPS with credentials from a kubeconfig, and Kubernetes' wire protocol. It prints
//! errors in the server's words. It knows paths and JSON, not kinds.

mod announcement;
mod connect;
mod extensions;
mod fallback;
mod flags;
mod forward;
mod impersonation;
mod kubeconfig;
pub(crate) mod kubeconfig_variable;
mod plugin;
mod retries;
mod select;
mod ssh_tunnel;
mod target;
mod websocket;

use crate::errors::connection_error;
pub use crate::errors::has_status;
use crate::host;
pub use announcement::announce_changes;
use anyhow::Context as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use connect::Connector;
pub(crate) use connect::{check_certificate, check_direct, host_of, is_loopback};
pub(crate) use extensions::SERVERS as SERVERS_EXTENSION;
pub use fallback::{fall_back_to_kubectl_config, prefer_kubectl_config};
pub use flags::{ClientFlags, Scope, ScopeFlags, Target as TargetFlags};
use futures_util::StreamExt as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, UPGRADE, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Response};
pub use kubeconfig::ContextId;
pub(crate) use kubeconfig::user_fingerprint;
use parking_lot::Mutex;
use retries::{AttemptError, Attempts};
pub use select::Select;
use serde_json::Value;
pub(crate) use ssh_tunnel::SshTunnel;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::IdempotencyKey;
use steersman_domain::Time;
use steersman_network::retries::failover_order;
use steersman_projects::Error;
pub(crate) use steersman_projects::api::{ACCEPT_TABLE, MERGE_PATCH, ResumingWatch, encode};
pub use steersman_projects::api::{
    ApiClient, ApiRequest, ChannelReceiver, ChannelSender, Discovery, Resource, StatusError,
};
use steersman_projects::ports::{ByteStream, Transport, WebSocket};
pub use target::{Target, resolve, resolve_one};

/// Timeout for response headers. Watches and logs send theirs immediately; the slowest regular
/// response is a commit on a busy disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a response body in bytes. A chunk of 500 objects of the largest size would
/// exceed it, but no server sends one.
const MAX_RESPONSE_BYTES: usize = 512 * 1024 * 1024;

/// The client of a cluster. It dereferences to an [`ApiClient`], and adds the operations that are specific to HTTP.
#[derive(Debug)]
pub struct Api {
    client: ApiClient,
    http: Arc<HttpTransport>,
    /// The end of the credentials, if their plugin has named one.
    pub(crate) expiry: Option<Time>,
}

impl Deref for Api {
    type Target = ApiClient;

    fn deref(&self) -> &ApiClient {
        &self.client
    }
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
        let http =
            HttpTransport { environment: access.environment.clone(), ..HttpTransport::new(Connector::all(&access)?) };
        Ok(Self { expiry: access.expiry, ..Self::with_transport(http, namespace) })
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

    fn with_transport(http: HttpTransport, namespace: String) -> Self {
        let http = Arc::new(http);
        Self { client: ApiClient::new(http.clone(), namespace, host::local().clone()), http, expiry: None }
    }

    pub(crate) fn with_namespace(mut self, namespace: String) -> Self {
        self.client.namespace = namespace;
        self
    }

    pub(crate) fn without_warnings(self) -> Self {
        *self.http.warned.lock() = None;
        self
    }

    /// Returns the addresses of all servers, of which there is at least one, in the order of the kubeconfig.
    pub(crate) fn servers(&self) -> Vec<&str> {
        self.http.connectors.iter().map(|connector| connector.server.as_str()).collect()
    }

    /// Returns whether requests go through SSH.
    pub(crate) fn is_tunnelled(&self) -> bool {
        self.http.connector().ssh_destination.is_some()
    }

    /// Sends a request and returns the response once its headers have arrived.
    ///
    /// # Errors
    /// [`StatusError`] for every error status; else why the server could not be reached.
    pub async fn send(&self, call: ApiRequest) -> anyhow::Result<Response<Incoming>> {
        Attempts::new(&self.http, &call).response().await
    }

    /// Returns the reasons why the current server is not live, if it is one of Steersman and names any.
    pub(crate) async fn liveness_problems(&self) -> Option<String> {
        // A retry would ask another server.
        match self.http.attempt(&ApiRequest::get("/livez"), None).await {
            Err(AttemptError::Status(status)) => Some(status.message.strip_prefix("not live: ")?.to_owned()),
            _ => None,
        }
    }
}

/// The connections to a cluster. It uses one server at a time, connects on first use, and keeps idle connections.
#[derive(Debug)]
struct HttpTransport {
    connectors: Vec<Connector>,
    /// Index of the current server.
    current_server: AtomicUsize,
    /// The warnings that were printed; `None` prints none.
    warned: Mutex<Option<BTreeSet<String>>>,
    /// The name of the environment that selected the cluster.
    environment: Option<String>,
}

impl HttpTransport {
    fn new(connectors: Vec<Connector>) -> Self {
        Self {
            connectors,
            current_server: AtomicUsize::new(0),
            warned: Mutex::new(Some(BTreeSet::new())),
            environment: None,
        }
    }

    fn connector(&self) -> &Connector {
        &self.connectors[self.current_server.load(Ordering::Relaxed) % self.connectors.len()]
    }

    /// Switches to the next server.
    fn switch_server(&self) {
        self.current_server.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends a request once, with its idempotency key if it has one.
    async fn attempt(
        &self,
        call: &ApiRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<Response<Incoming>, AttemptError> {
        if call.method != Method::GET {
            let namespace = announcement::namespace_in(&call.path);
            announcement::announce(self.server(), self.environment.as_deref(), namespace, &[]);
        }
        let mut headers = HeaderMap::new();
        if let Some(key) = key {
            let value = key.to_string().parse().expect("the key consists of digits and letters");
            headers.insert(IdempotencyKey::HEADER, value);
        }
        let response = self.send_to_first_reachable(call, &headers).await?;
        self.print_warnings(&response);
        let code = response.status();
        if code.is_client_error() || code.is_server_error() {
            let mut status = StatusError::parse(code, &read_body(response).await.map_err(AttemptError::ResponseLost)?);
            if let (401, Some(name), Some(_)) = (status.code, &self.environment, &self.connector().ssh_destination) {
                status.message += &format!(
                    ". If you administer the server, renew your credentials with `steer environment init {name}`"
                );
            }
            return Err(AttemptError::Status(status));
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
        let mut warned = self.warned.lock();
        let Some(warned) = &mut *warned else { return };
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
}

#[async_trait::async_trait]
impl Transport for HttpTransport {
    fn server(&self) -> &str {
        &self.connector().server
    }

    fn announce(&self, namespace: &str, files: &[String]) {
        announcement::announce(self.server(), self.environment.as_deref(), Some(namespace), files);
    }

    async fn send(&self, call: &ApiRequest) -> Result<Bytes, Error> {
        let mut attempts = Attempts::new(self, call);
        loop {
            match read_body(attempts.response().await.map_err(connection_error)?).await {
                Ok(body) => return Ok(body),
                Err(error) => {
                    attempts.prepare_retry(AttemptError::ResponseLost(error)).await.map_err(connection_error)?
                }
            }
        }
    }

    async fn stream(&self, call: &ApiRequest) -> Result<ByteStream, Error> {
        let response = Attempts::new(self, call).response().await.map_err(connection_error)?;
        let body = response.into_body().into_data_stream();
        Ok(body
            .map(|data| data.context("the connection closed during the response").map_err(Error::connection))
            .boxed())
    }

    async fn upgrade(&self, call: &ApiRequest, protocol: &'static str) -> Result<WebSocket, Error> {
        self.open_websocket(call, protocol).await.map_err(connection_error)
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

#[cfg(test)]
#[path = "client/testing.rs"]
pub(crate) mod testing;
#[cfg(test)]
#[path = "client/tests.rs"]
mod tests;
