//! API client for agents and tools: one HTTP/2 connection with mutual TLS, opened on demand and
//! reopened after a failure.
//!
//! Writes that were in flight during a failure are retried and take effect once. Reads fail as
//! `Unavailable`; callers decide whether to retry them and to reopen watches. With several servers,
//! the client uses one until it is unreachable or unavailable.

pub(crate) mod authority;
mod connection;
mod foreign;
mod join;
mod monitoring;
mod objects;
mod paths;
pub(crate) mod peers;
mod renew;
mod retry;
mod servers;
mod status;
mod streams;
mod token;
mod watch;

use crate::auth::pki::Identity;
use crate::node::log_relay::{decode_log_request, decode_page_request};
use crate::node::request_codec::Open;
use crate::node::stream_link::LinkBuilder;
use crate::node::stream_relay::decode_stream_request;
use crate::oldest_release::ServerVersion;
use crate::wire::body::Body;
use crate::wire::prefer;
use bytes::{Bytes, BytesMut};
use connection::Connection;
pub use foreign::{ForeignClient, Transport};
use futures_util::stream;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
pub use join::{join_as_node, join_cluster, join_servers};
use objects::Exchange;
pub use renew::keep_renewed;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::gateway::Source;
use steersman_application::image_sharing::ImageRequest;
use steersman_application::service_account::{Token, TokenRequest};
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{ListPage, LogStream, PodStream, WatchStream};
use steersman_domain::{Key, Kind, MetricReport, Revision, Stored, Str};
use steersman_driver::api::logs::LogSource;

/// Timeout for requests other than watches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Address of the API and credentials of the client.
#[derive(Clone)]
pub struct RemoteConfig {
    /// `https://HOST:PORT`. Several servers of one cluster are separated by commas; the client uses
    /// one that responds.
    pub server: String,
    /// CA certificate that signed the server's certificate, as PEM.
    pub authority: String,
    /// Client certificate. `None`: the client uses a token or is anonymous.
    pub identity: Option<Identity>,
    /// Bearer token.
    pub token: Option<String>,
}

impl std::fmt::Debug for RemoteConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteConfig").field("server", &self.server).finish_non_exhaustive()
    }
}

/// Permanent client errors.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// Invalid server address.
    #[error("invalid server address {0:?}: write https://HOST:PORT")]
    Address(String),
    /// Unusable keys or certificates.
    #[error("invalid keys or certificates: {0}")]
    Tls(String),
    /// The server rejected the request.
    #[error("{0}")]
    Refused(String),
    /// The server could not be reached.
    #[error("{0}")]
    Unreachable(String),
}

/// API client over one connection. Clones share the connection.
#[derive(Clone, Debug)]
pub struct RemoteClient(Arc<Connection>);

impl RemoteClient {
    /// Creates a client, which connects at the first request.
    ///
    /// # Errors
    /// If the address or the certificates are invalid.
    pub fn new(config: &RemoteConfig) -> Result<Self, ClientError> {
        Connection::new(config).map(|connection| RemoteClient(Arc::new(connection)))
    }

    /// Creates the client of an agent. Its watches leave out the periodic renewals of Nodes, which would reach every agent from
    /// every other one.
    ///
    /// # Errors
    /// If the address or the certificates are invalid.
    #[doc(hidden)]
    pub fn for_agent(config: &RemoteConfig) -> Result<Self, ClientError> {
        let mut connection = Connection::new(config)?;
        connection.omits_node_renewals = true;
        Ok(RemoteClient(Arc::new(connection)))
    }

    fn objects(&self) -> &dyn Exchange {
        self
    }

    async fn send(&self, method: Method, path: &str, body: Body) -> Result<Response<Incoming>, ApiError> {
        self.0.send(self.request(method, path, body)?).await
    }

    fn request(&self, method: Method, path: &str, body: Body) -> Result<Request<Body>, ApiError> {
        Request::builder()
            .method(method)
            .uri(self.0.uri(path))
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/json")
            .header(prefer::HEADER, prefer::REPRESENTATION)
            .body(body)
            .map_err(|e| ApiError::BadRequest(format!("{path}: {e}")))
    }

    /// Forwards a request of another client to a path of this server. Returns once the response
    /// headers have arrived.
    pub(crate) async fn forward(&self, path: &str, mut request: Request<Body>) -> Result<Response<Body>, ApiError> {
        *request.uri_mut() =
            self.0.uri(path).parse().map_err(|error| ApiError::BadRequest(format!("{path}: {error}")))?;
        Ok(self.0.send(request).await?.map(Body::from))
    }

    /// Returns the server's version, or `None` if the server does not report it.
    pub(crate) async fn server_version(&self) -> Option<ServerVersion> {
        let request = self.request(Method::GET, "/version", Body::empty()).ok()?;
        let (_, document) = self.round_trip(request, Duration::from_secs(3)).await.ok()?;
        serde_json::from_slice(&document).ok()
    }

    /// Sends a request and returns the response body, or an error for a failure status.
    async fn exchange(&self, method: Method, path: &str, body: Bytes, key: &Key) -> Result<Bytes, ApiError> {
        let (code, bytes) = self.round_trip(self.request(method, path, Body::whole(body))?, REQUEST_TIMEOUT).await?;
        if code.is_success() { Ok(bytes) } else { Err(status::error(code, &bytes, key)) }
    }

    /// Sends a request and returns its status and whole response body.
    async fn round_trip(&self, request: Request<Body>, timeout: Duration) -> Result<(StatusCode, Bytes), ApiError> {
        let exchange = async {
            let response = self.0.send(request).await?;
            let code = response.status();
            let result = response.into_body().collect().await.map_err(connection::lost)?;
            Ok((code, result.to_bytes()))
        };
        let timed_out = || ApiError::Unavailable(format!("the server did not respond within {} s", timeout.as_secs()));
        let server = self.0.servers.current();
        let result = tokio::time::timeout(timeout, exchange).await.unwrap_or_else(|_| Err(timed_out()));
        let served =
            result.as_ref().is_ok_and(|(code, _)| !code.is_server_error() || *code == StatusCode::NOT_IMPLEMENTED);
        self.0.record_result(&server, served).await;
        result
    }

    /// Pushes the metrics of a node's agent.
    ///
    /// # Errors
    /// `Forbidden` if the client is not this node, `Unavailable` if the server cannot be reached.
    pub async fn deliver_metrics(&self, node: &str, snapshot: &MetricsSnapshot) -> Result<(), ApiError> {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/metrics");
        let body = serde_json::to_vec(snapshot).expect("a snapshot has only strings and numbers");
        self.exchange(Method::POST, &path, body.into(), &Key::cluster(Kind::Node, node)).await.map(drop)
    }

    /// Sends an encryption key to the server, which stores it.
    pub(crate) async fn send_key(&self, key: &str) -> Result<(), ApiError> {
        let path = "/apis/steersman.io/v1/encryptionkeys";
        let body = json!({"key": key}).to_string();
        self.exchange(Method::POST, path, body.into(), &Key::cluster(Kind::Secret, "")).await.map(drop)
    }

    /// Serves the server's requests for logs and streams of a node's pods from `source` until the
    /// connection closes, and returns the reason. Each has its own task.
    pub async fn serve_logs(&self, node: &str, source: Arc<dyn LogSource>) -> ApiError {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/logs");
        let mut body = match self.send(Method::GET, &format!("{path}?streams=true&pages=true"), Body::empty()).await {
            Ok(response) if response.status() == StatusCode::OK => response.into_body(),
            Ok(response) => {
                return ApiError::Unavailable(format!("the server does not accept logs: {}", response.status()));
            }
            Err(error) => return error,
        };
        let mut buffer = BytesMut::new();
        loop {
            match body.frame().await {
                None => return ApiError::Unavailable("the server closed the stream of log requests".into()),
                Some(Err(error)) => return connection::lost(error),
                Some(Ok(frame)) => buffer.extend_from_slice(frame.data_ref().map_or(&[], |d| d)),
            }
            while let Some(end) = buffer.iter().position(|b| *b == b'\n') {
                let line = buffer.split_to(end + 1);
                let client = self.clone();
                let source = source.clone();
                let node = node.to_owned();
                let path = path.clone();
                tokio::spawn(async move {
                    match decode_stream_request(&line) {
                        Some(id) => client.serve_stream(id, &*source, &node).await,
                        None => client.serve_log_request(&line, &*source, &node, &path).await,
                    }
                });
            }
        }
    }

    /// Opens a request with a bidirectional stream: both sides write their bodies at any time.
    pub(crate) async fn open_stream(&self, path: &str, body: Body) -> Result<Body, ApiError> {
        let response = self.send(Method::POST, path, body).await?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body().into()),
            code => Err(ApiError::Unavailable(format!("the server responded with {code}"))),
        }
    }

    async fn serve_log_request(&self, line: &[u8], source: &dyn LogSource, node: &str, path: &str) {
        let (id, body) = match (decode_log_request(line), decode_page_request(line)) {
            (Some((id, pod, query)), _) => (id, source.logs(node, &pod, query).await.map(log_body)),
            (_, Some((id, page))) => {
                (id, source.page(node, page).await.map(|page| Body::whole(json!(page).to_string())))
            }
            (None, None) => return,
        };
        let request = Request::builder().method(Method::POST).uri(self.0.uri(&format!("{path}/{id}")));
        let request = match body {
            Ok(body) => request.header(header::CONTENT_TYPE, "application/octet-stream").body(body),
            Err(error) => {
                let code = if matches!(error, ApiError::Unavailable(_)) { 503 } else { 400 };
                let status = json!({"message": error.to_string(), "code": code}).to_string();
                request.header(header::CONTENT_TYPE, "application/json").body(Body::whole(status))
            }
        };
        let Ok(request) = request else { return };
        if let Err(error) = self.0.send(request).await {
            tracing::debug!(%error, "failed to send a log or a metrics page");
        }
    }
}

fn log_body(log: Box<dyn LogStream>) -> Body {
    Body::stream(stream::unfold(log, |mut log| async move {
        match log.next().await {
            Ok(Some(chunk)) => Some((Ok(chunk), log)),
            Ok(None) => None,
            Err(error) => Some((Err(error.into()), log)),
        }
    }))
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ListMeta {
    resource_version: Revision,
}

#[async_trait::async_trait]
impl Client for RemoteClient {
    async fn request_token(&self, request: &TokenRequest) -> Result<Token, ApiError> {
        let key = &request.account;
        let body = token::encode(request);
        let response =
            self.exchange(Method::POST, &format!("{}/token", paths::of("v1", key)), body.into(), key).await?;
        token::decode(&response, self.0.authority())
    }

    /// Reports metrics of Ingresses and routes. The paths of other kinds need discovery.
    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        for MetricReport { series, milli, window } in reports {
            let is_routed = |(kind, _): &(Str, Str)| matches!(&**kind, "Ingress" | "HTTPRoute" | "GRPCRoute");
            let Some((kind, name)) = series.about.filter(is_routed) else {
                let message = "this metric cannot be reported through this client: report it over HTTP, or from inside \
                    the server process";
                return Err(ApiError::NotSupported(message.into()));
            };
            let key = Source { kind, namespace: series.namespace, name }.key();
            let object = [key.namespace.as_str(), key.kind_names().plural, key.name.as_str(), &series.metric].join("/");
            let body = serde_json::json!({"value": format!("{milli}m"), "metricLabels": series.labels, "windowSeconds": window.as_secs()});
            let path = format!("/apis/custom.metrics.k8s.io/v1beta2/namespaces/{object}");
            self.exchange(Method::POST, &path, body.to_string().into(), &key).await?;
        }
        Ok(())
    }

    async fn open_image(&self, node: &str, request: &ImageRequest) -> Result<PodStream, ApiError> {
        let (link, body) = LinkBuilder::new();
        let body = self.open_stream(&format!("/apis/steersman.io/v1/nodes/{node}/images"), body).await?;
        link.connect(body).open(Open::from_image_request(request)?).await
    }

    async fn leave_server(&self) {
        self.0.fail_over().await;
    }

    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.objects().get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.objects().list(selection, None).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        Ok(Box::new(self.objects().watch(selection, after).await?))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        self.objects().write(writes, options).await
    }
}

#[async_trait::async_trait]
impl Exchange for RemoteClient {
    async fn read(&self, path: &str, key: &Key) -> Result<Bytes, ApiError> {
        self.exchange(Method::GET, path, Bytes::new(), key).await
    }

    async fn open(&self, path: &str) -> Result<Response<Body>, ApiError> {
        let mut request = self.request(Method::GET, path, Body::empty())?;
        if self.0.omits_node_renewals {
            request.headers_mut().append(prefer::HEADER, HeaderValue::from_static(prefer::NO_NODE_RENEWALS));
        }
        Ok(self.0.send(request).await?.map(Body::from))
    }

    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        key: &Key,
        options: &WriteOptions,
    ) -> Result<Bytes, ApiError> {
        match (key.kind, &method) {
            // If the response to a renewal is lost, the next renewal follows soon.
            (Kind::Lease, &Method::PUT) => self.exchange(method, path, body.into(), key).await,
            _ => self.send_idempotent(method, path, body, key, options).await,
        }
    }
}
