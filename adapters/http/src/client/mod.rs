//! API client for agents and tools: one HTTP/2 connection with mutual TLS, opened on demand and
//! reopened after a failure.
//!
//! Writes that were in flight during a failure are retried and take effect once. Reads fail as
//! `Unavailable`; callers decide whether to retry them and to reopen watches. With several servers,
//! the client uses one until it is unreachable or unavailable.

mod connection;
mod join;
mod monitoring;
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
use crate::node::stream_relay::decode_stream_request;
use crate::wire::body::Body;
use bytes::{Bytes, BytesMut};
use connection::Connection;
use futures_util::future::join_all;
use futures_util::stream;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
pub use join::{join_cluster, join_servers};
pub use renew::keep_renewed;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{
    ApiError, Client, DeleteOptions, Part, Propagation, Selection, Write, WriteOptions,
};
use steersman_application::gateway::Source;
use steersman_application::service_account::{Token, TokenRequest};
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{ListPage, LogStream, WatchStream};
use steersman_domain::{Key, Kind, MetricReport, Object, Revision, Stored, Str};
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

    async fn send(&self, method: Method, path: &str, body: Body) -> Result<Response<Incoming>, ApiError> {
        self.0.send(self.request(method, path, body)?).await
    }

    fn request(&self, method: Method, path: &str, body: Body) -> Result<Request<Body>, ApiError> {
        Request::builder()
            .method(method)
            .uri(self.0.uri(path))
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/json")
            // Deletions return the deleted object.
            .header("prefer", "return=representation")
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

    /// Returns whether the server accepts tokens with EdDSA only, or `None` if it does not tell.
    pub(crate) async fn knows_only_eddsa(&self) -> Option<bool> {
        let request = self.request(Method::GET, "/.well-known/openid-configuration", Body::empty()).ok()?;
        let (_, document) = self.round_trip(request, Duration::from_secs(3)).await.ok()?;
        let document: Value = serde_json::from_slice(&document).ok()?;
        Some(*document["id_token_signing_alg_values_supported"].as_array()? == ["EdDSA"])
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

    async fn write_one(&self, write: Write, options: &WriteOptions) -> Result<Arc<Stored>, ApiError> {
        match write {
            Write::Create(object) => {
                let key = paths::key_of(&object);
                let path = format!("{}?{}", paths::collection(key.kind, &key.namespace), paths::options(options));
                decode_stored(&key, &self.send_idempotent(Method::POST, &path, object.encode(), &key, options).await?)
            }
            Write::Update(object, part) => {
                let key = paths::key_of(&object);
                let sub = match part {
                    Part::Main => "",
                    Part::Status => "/status",
                    Part::Finalize => "/finalize",
                };
                let path = format!("{}{sub}?{}", paths::object(&key), paths::options(options));
                if key.kind == Kind::Lease {
                    // Lease renewals are not retried: if a response is lost, the next renewal
                    // follows soon.
                    return decode_stored(
                        &key,
                        &self.exchange(Method::PUT, &path, object.encode().into(), &key).await?,
                    );
                }
                decode_stored(&key, &self.send_idempotent(Method::PUT, &path, object.encode(), &key, options).await?)
            }
            Write::Delete(key, delete) => {
                let body = delete_body(&delete, options.dry_run).to_string();
                decode_stored(
                    &key,
                    &self.send_idempotent(Method::DELETE, &paths::object(&key), body, &key, options).await?,
                )
            }
            Write::Evict(key, delete) => {
                let body = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": key.name, "namespace": key.namespace},
                    "deleteOptions": delete_body(&delete, options.dry_run)});
                let path = format!("{}/eviction?{}", paths::object(&key), paths::options(options));
                let before = self.get(&key).await?;
                self.send_idempotent(Method::POST, &path, body.to_string(), &key, options).await?;
                // Without a grace period the object is already deleted.
                Ok(self.get(&key).await.unwrap_or(before))
            }
            Write::Replace(..) => {
                let message = "replacing an object is possible only inside the server process: over the network, delete and \
                        create it";
                Err(ApiError::NotSupported(message.into()))
            }
            Write::Bind { pod, uid, node } => {
                let body = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod.name, "uid": uid},
                    "target": {"kind": "Node", "name": node}});
                let path = format!("{}/binding?{}", paths::object(&pod), paths::options(options));
                self.send_idempotent(Method::POST, &path, body.to_string(), &pod, options).await?;
                self.get(&pod).await
            }
        }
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
            Ok(response) => return ApiError::Unavailable(format!("the server accepts no logs: {}", response.status())),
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
            tracing::debug!(%error, "sending a log or a page failed");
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

fn delete_body(delete: &DeleteOptions, dry_run: bool) -> Value {
    let mut body = json!({"kind": "DeleteOptions", "apiVersion": "v1"});
    if let Some(secs) = delete.grace_period_seconds {
        body["gracePeriodSeconds"] = json!(secs);
    }
    if let Some(policy) = delete.propagation {
        body["propagationPolicy"] = json!(match policy {
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
            Propagation::Orphan => "Orphan",
        });
    }
    if let Some(uid) = &delete.uid {
        body["preconditions"]["uid"] = json!(uid);
    }
    if let Some(revision) = delete.resource_version {
        body["preconditions"]["resourceVersion"] = json!(revision);
    }
    if delete.dry_run || dry_run {
        body["dryRun"] = json!(["All"]);
    }
    body
}

/// Decodes an object from a response.
fn decode_stored(key: &Key, json: &[u8]) -> Result<Arc<Stored>, ApiError> {
    let object = Object::decode(key.kind, json)
        .map_err(|e| ApiError::Unavailable(format!("the server's response is not a {}: {e}", key.kind)))?;
    let revision = object.meta().resource_version;
    Ok(Arc::new(Stored::new(paths::key_of(&object), revision, object)))
}

#[derive(Deserialize)]
struct List<'a> {
    #[serde(default)]
    metadata: ListMeta,
    #[serde(borrow, default)]
    items: Vec<&'a RawValue>,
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
        let response = self.exchange(Method::POST, &format!("{}/token", paths::object(key)), body.into(), key).await?;
        token::decode(&response, self.0.authority.clone())
    }

    /// Reports metrics of Ingresses and routes. The paths of other kinds need discovery.
    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        for MetricReport { series, milli, window } in reports {
            let is_routed = |(kind, _): &(Str, Str)| matches!(&**kind, "Ingress" | "HTTPRoute" | "GRPCRoute");
            let Some((kind, name)) = series.about.filter(is_routed) else {
                let message =
                    "this client cannot report this metric: report it to the server over HTTP, or in its own process";
                return Err(ApiError::NotSupported(message.into()));
            };
            let key = Source { kind, namespace: series.namespace, name }.key();
            let object = [key.object_namespace(), key.kind_names().plural, key.object_name(), &series.metric].join("/");
            let body = serde_json::json!({"value": format!("{milli}m"), "metricLabels": series.labels, "windowSeconds": window.as_secs()});
            let path = format!("/apis/custom.metrics.k8s.io/v1beta2/namespaces/{object}");
            self.exchange(Method::POST, &path, body.to_string().into(), &key).await?;
        }
        Ok(())
    }

    async fn leave_server(&self) {
        self.0.fail_over().await;
    }

    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        decode_stored(key, &self.exchange(Method::GET, &paths::object(key), Bytes::new(), key).await?)
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let (kind, path) = paths::selection(selection)?;
        let key = Key::new(kind, selection.scope.namespace.as_deref().unwrap_or_default(), "");
        let bytes = self.exchange(Method::GET, &path, Bytes::new(), &key).await?;
        let list: List<'_> = serde_json::from_slice(&bytes)
            .map_err(|e| ApiError::Unavailable(format!("the server's response is not a list: {e}")))?;
        let invalid = |e| ApiError::Unavailable(format!("the server's response is not a {kind}: {e}"));
        let decode =
            |raw: &&RawValue| paths::decode(selection, kind, raw.get().as_bytes()).map(Arc::new).map_err(invalid);
        let items: Result<_, ApiError> = list.items.iter().map(decode).collect();
        Ok(ListPage { items: items?, revision: list.metadata.resource_version, remaining: 0 })
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        let (kind, path) = paths::selection(selection)?;
        let query = format!("watch=1&allowWatchBookmarks=true&resourceVersion={after}");
        let path = if path.contains('?') { format!("{path}&{query}") } else { format!("{path}?{query}") };
        let open = async {
            let response = self.send(Method::GET, &path, Body::empty()).await?;
            let code = response.status();
            if code == StatusCode::OK {
                return Ok(response.into_body());
            }
            let bytes = response.into_body().collect().await.map_err(connection::lost)?.to_bytes();
            Err(status::error(code, &bytes, &Key::new(kind, "", "")))
        };
        let timed_out =
            || ApiError::Unavailable(format!("the server did not respond within {} s", REQUEST_TIMEOUT.as_secs()));
        let body = tokio::time::timeout(REQUEST_TIMEOUT, open).await.unwrap_or_else(|_| Err(timed_out()))?;
        Ok(Box::new(watch::RemoteWatch::new(selection.clone(), kind, body, after)))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        if options.atomic {
            let message = "atomic writes are possible only inside the server process: over the network, send the writes one by \
                    one";
            return writes.iter().map(|_| Err(ApiError::NotSupported(message.into()))).collect();
        }
        let mut results = Vec::with_capacity(writes.len());
        let mut batch = Vec::new();
        let mut touched = BTreeSet::new();
        for write in writes {
            // Writes to different objects run concurrently. Writes to the same object run in order.
            if !touched.insert(paths::key_of_write(&write)) {
                results.extend(join_all(std::mem::take(&mut batch)).await);
                touched = BTreeSet::from([paths::key_of_write(&write)]);
            }
            batch.push(self.write_one(write, options));
        }
        results.extend(join_all(batch).await);
        results
    }
}
