//! A cluster without controllers, nodes or sockets, with request helpers.

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::future::Future as _;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use steersman_application::client::ApiError;
use steersman_domain::ports::{LogQuery, LogStream, RuntimeError};
use steersman_domain::testing::{ManualClock, SeededEntropy};
use steersman_domain::{Key, KubernetesVersion};
use steersman_driver::api::logs::LogSource;
use steersman_driver::api::{Api, ApiBuilder, ApiConfig, ApiPorts, EvictionTimeouts, ServiceCidr};
use steersman_http::{ApiService, ApiServiceBuilder, Body, ServiceConfig, TokenTable, User};
use steersman_store::MemoryStore;

/// The version of Kubernetes whose responses `cargo xtask suite compare` records.
pub(crate) const RECORDED: KubernetesVersion = KubernetesVersion::OLDEST;

pub(crate) const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub(crate) const PODS: &str = "/api/v1/namespaces/default/pods";
pub(crate) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
/// A bearer token of a user in `system:masters`.
pub(crate) const TOKEN: &str = "good-token";

/// The service and its dependencies.
pub(crate) struct TestEnv {
    pub(crate) api: Arc<Api>,
    pub(crate) service: ApiService,
    pub(crate) store: MemoryStore,
    pub(crate) clock: Arc<ManualClock>,
}

/// A complete response.
pub(crate) struct TestResponse {
    pub(crate) code: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) bytes: Bytes,
}

impl TestResponse {
    /// Returns the body as JSON, or null if it is not JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.bytes).unwrap_or(Value::Null)
    }

    /// Returns the body after checking the status.
    #[track_caller]
    pub(crate) fn expect(&self, code: u16) -> Value {
        let body = String::from_utf8_lossy(&self.bytes);
        assert_eq!(self.code.as_u16(), code, "{body}");
        self.json()
    }

    /// Returns the message of a `Status` with this code and reason.
    #[track_caller]
    pub(crate) fn failure(&self, code: u16, reason: &str) -> String {
        let status = self.expect(code);
        assert_eq!(
            (&status["kind"], &status["apiVersion"], &status["status"]),
            (&json!("Status"), &json!("v1"), &json!("Failure")),
            "{status}"
        );
        assert_eq!((&status["reason"], &status["code"]), (&json!(reason), &json!(code)), "{status}");
        status["message"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the texts of the `Warning` headers.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let values = self.headers.get_all(header::WARNING).iter();
        values.map(|v| String::from_utf8_lossy(v.as_bytes()).into_owned()).collect()
    }
}

/// A request builder.
pub(crate) struct TestRequest<'a> {
    env: &'a TestEnv,
    request: http::request::Builder,
    body: Body,
}

impl TestRequest<'_> {
    pub(crate) fn header(mut self, name: header::HeaderName, value: &str) -> Self {
        self.request = self.request.header(name, value);
        self
    }

    /// Sets a raw body with this media type; if empty, the header is omitted.
    pub(crate) fn body(mut self, media_type: &str, bytes: impl Into<Bytes>) -> Self {
        self.body = Body::whole(bytes);
        if media_type.is_empty() { self } else { self.header(header::CONTENT_TYPE, media_type) }
    }

    pub(crate) async fn open(self) -> Response<Body> {
        self.env.service.call(self.request.body(self.body).expect("a request")).await
    }

    pub(crate) async fn send(self) -> TestResponse {
        let (parts, body) = self.open().await.into_parts();
        let bytes = body.collect_all().await.expect("the body ends in order");
        TestResponse { code: parts.status, headers: parts.headers, bytes }
    }
}

impl TestEnv {
    /// Creates a cluster with the initial namespaces.
    pub(crate) async fn new() -> Self {
        Self::with_runtime("process", None).await
    }

    /// Creates a cluster with another default runtime, and one for pods without an image.
    pub(crate) async fn with_runtime(default: &str, imageless: Option<&str>) -> Self {
        Self::with_api(default, |api| api.imageless_runtime(imageless)).await
    }

    /// Creates a cluster with a default runtime and other settings.
    pub(crate) async fn with_api(default: &str, configure: impl FnOnce(ApiBuilder) -> ApiBuilder) -> Self {
        Self::assemble(default, configure, |service| service).await
    }

    /// Creates a cluster whose service has other settings.
    pub(crate) async fn with_service(configure: impl FnOnce(ApiServiceBuilder) -> ApiServiceBuilder) -> Self {
        Self::assemble("process", |api| api.imageless_runtime(None), configure).await
    }

    async fn assemble(
        default: &str,
        configure_api: impl FnOnce(ApiBuilder) -> ApiBuilder,
        configure_service: impl FnOnce(ApiServiceBuilder) -> ApiServiceBuilder,
    ) -> Self {
        let store = MemoryStore::new();
        let clock = Arc::new(ManualClock::default());
        let ports = ApiPorts {
            store: Arc::new(store.clone()),
            clock: clock.clone(),
            entropy: Arc::new(SeededEntropy::new(7)),
            logs: Arc::new(TwoLines),
        };
        let config = ApiConfig {
            default_runtime: default.into(),
            service_cidr: ServiceCidr::parse("127.64.0.0/20").expect("a range"),
            patience: EvictionTimeouts::default(),
        };
        let api = Arc::new(configure_api(Api::builder(ports, config)).build());
        api.bootstrap().await.expect("the store is there");
        let tokens = TokenTable::with_uids([(TOKEN.to_owned(), User::master("token-bearer"), "1".to_owned())]);
        let service = ApiService::builder(api.clone(), ServiceConfig { tokens, ..ServiceConfig::default() });
        TestEnv { api, service: configure_service(service).build(), store, clock }
    }

    /// Starts an anonymous request.
    pub(crate) fn anonymous(&self, method: Method, path: &str) -> TestRequest<'_> {
        TestRequest { env: self, request: Request::builder().method(method).uri(path), body: Body::empty() }
    }

    /// Starts a request of a user.
    pub(crate) fn request_as(&self, user: User, method: Method, path: &str) -> TestRequest<'_> {
        let mut ask = self.anonymous(method, path);
        ask.request = ask.request.extension(user);
        ask
    }

    /// Starts a request of the administrator.
    pub(crate) fn request(&self, method: Method, path: &str) -> TestRequest<'_> {
        self.request_as(User::master("admin"), method, path)
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.request(Method::GET, path).send().await
    }

    pub(crate) async fn delete(&self, path: &str) -> TestResponse {
        self.request(Method::DELETE, path).send().await
    }

    pub(crate) async fn post(&self, path: &str, value: &Value) -> TestResponse {
        self.request(Method::POST, path).body("application/json", value.to_string()).send().await
    }

    pub(crate) async fn put(&self, path: &str, value: &Value) -> TestResponse {
        self.request(Method::PUT, path).body("application/json", value.to_string()).send().await
    }

    /// Sends a patch; `form` is `json`, `merge` or `strategic-merge`.
    pub(crate) async fn patch(&self, path: &str, form: &str, value: &Value) -> TestResponse {
        self.request(Method::PATCH, path)
            .body(&format!("application/{form}-patch+json"), value.to_string())
            .send()
            .await
    }

    /// Creates a ConfigMap with one label and returns it.
    pub(crate) async fn config_map(&self, name: &str, app: &str) -> Value {
        let value = json!({"metadata": {"name": name, "labels": {"app": app}}, "data": {"k": "v"}});
        self.post(CONFIG_MAPS, &value).await.expect(201)
    }

    /// Opens a watch and returns its frames.
    pub(crate) async fn watch(&self, path: &str) -> Frames {
        let (parts, body) = self.request(Method::GET, path).open().await.into_parts();
        if parts.status != StatusCode::OK {
            let bytes = body.collect_all().await.unwrap_or_default();
            panic!("{path}: {} {}", parts.status, String::from_utf8_lossy(&bytes));
        }
        Frames { body, pending: Vec::new() }
    }
}

/// The frames of a watch.
pub(crate) struct Frames {
    body: Body,
    pending: Vec<u8>,
}

impl Frames {
    /// Returns the next frame, or `None` when the watch has ended.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.pending.iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = self.pending.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).expect("a frame is one line of JSON"));
            }
            let frame = self.body.frame().await?.expect("the watch ends in order");
            self.pending.extend_from_slice(&frame.into_data().expect("watches have no trailers"));
        }
    }

    /// Returns the next frame, which must be available.
    #[track_caller]
    pub(crate) fn ready(&mut self) -> Value {
        self.poll().expect("a frame is there").expect("the watch is open")
    }

    /// Polls without waiting: pending, the end, or a frame.
    pub(crate) fn poll(&mut self) -> Option<Option<Value>> {
        match pin!(self.next()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(frame) => Some(frame),
            Poll::Pending => None,
        }
    }

    /// Returns type and name of the next frame, which must be available.
    #[track_caller]
    pub(crate) fn short(&mut self) -> (String, String) {
        let frame = self.ready();
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        (text(&frame["type"]), text(&frame["object"]["metadata"]["name"]))
    }
}

/// Returns two log lines that contain the request.
struct TwoLines;

#[async_trait::async_trait]
impl LogSource for TwoLines {
    async fn logs(&self, node: &str, _: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        let echoed = format!(
            "{node} {} tail={:?} since={:?} timestamps={} limit={:?}\n",
            query.container,
            query.tail,
            query.since.map(|t| t.to_string()),
            query.timestamps,
            query.limit_bytes
        );
        Ok(Box::new(Lines { lines: vec!["second\n".into(), echoed], follow: query.follow }))
    }
}

struct Lines {
    lines: Vec<String>,
    follow: bool,
}

#[async_trait::async_trait]
impl LogStream for Lines {
    async fn next(&mut self) -> Result<Option<Bytes>, RuntimeError> {
        match self.lines.pop() {
            Some(line) => Ok(Some(line.into())),
            None if self.follow => std::future::pending().await,
            None => Ok(None),
        }
    }
}

/// A Deployment with three replicas.
pub(crate) fn deployment(name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": name}}, "template": {
            "metadata": {"labels": {"app": name}},
            "spec": {"containers": [{"name": "main", "image": "one"}, {"name": "side", "image": "two"}]},
        }},
    })
}

/// A pod with one container.
pub(crate) fn pod(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"containers": [{"name": "main", "image": "one"}]},
    })
}

/// A node with free capacity.
pub(crate) fn node(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
        "status": {"capacity": {"cpu": "4", "memory": "8Gi", "pods": "110"}},
    })
}
