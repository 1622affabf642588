//! The events of one request. The last one is written when the record is dropped, so a client
//! cannot avoid it by closing the connection.

use super::event::{Event, Exchange, ResponseStatus};
use super::log::AuditLog;
use super::policy::{Level, Selection, Stage, Target};
use crate::wire::body::Body;
use crate::wire::error::failure_response;
use futures_util::StreamExt as _;
use http::request::Parts;
use http::{HeaderValue, Method, Response, header};
use http_body_util::BodyDataStream;
use hyper::body::Body as _;
use serde_json::{Map, Value};
use std::net::SocketAddr;
use std::sync::Arc;
use steersman_apiserver::access::attributes::is_stream;
use steersman_apiserver::access::user::Identity;
use steersman_apiserver::status::Failure;
use steersman_domain::MicroTime;
use steersman_domain::ports::Clock;
use steersman_driver::api::Api;
use steersman_kubernetes::{protobuf, yaml_documents};

/// Maximum size of a body in an event. Larger ones are left out.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Maximum length of a text that the client chooses, such as its user agent.
const MAX_TEXT_CHARS: usize = 4096;

/// The audit state of a request.
pub(crate) struct Record {
    log: Arc<AuditLog>,
    clock: Arc<dyn Clock>,
    path: String,
    /// Set once the user is known.
    selection: Option<Selection>,
    exchange: Exchange,
}

fn shortened(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

impl Record {
    /// Starts the record of a request. `target` is `None` for a path that is not a resource.
    pub(crate) fn new(log: Arc<AuditLog>, api: &Api, parts: &Parts, verb: String, target: Option<Target>) -> Self {
        let uri = parts.uri.path_and_query().map_or("/", |uri| uri.as_str());
        let source = parts.extensions.get::<SocketAddr>();
        let agent = parts.headers.get(header::USER_AGENT);
        let exchange = Exchange {
            id: api.entropy().uid(),
            uri: shortened(uri),
            verb,
            user: Value::Object(Map::new()),
            source_ips: Vec::from_iter(source.map(|source| source.ip().to_canonical())),
            user_agent: agent.map(|agent| shortened(&String::from_utf8_lossy(agent.as_bytes()))),
            target,
            request_received_timestamp: MicroTime(api.now()),
            ..Exchange::default()
        };
        Record { log, clock: api.clock().clone(), path: parts.uri.path().to_owned(), selection: None, exchange }
    }

    /// Applies the policy to the authenticated user.
    pub(crate) fn authenticated(&mut self, identity: &Identity) {
        self.exchange.user = identity.info();
        self.select(identity);
        self.write(Stage::RequestReceived);
    }

    pub(crate) fn impersonates(&mut self, identity: &Identity) {
        self.exchange.impersonated_user = Some(identity.info());
    }

    pub(crate) fn annotate(&mut self, key: &str, value: &str) {
        self.exchange.annotations.insert(key.to_owned(), shortened(value));
    }

    fn select(&mut self, identity: &Identity) {
        let user = identity.user.authenticated();
        let mut selection =
            self.log.policy.select(&user, &self.exchange.verb, self.exchange.target.as_ref(), &self.path);
        if !self.has_loggable_bodies() {
            selection.level = selection.level.min(Level::Metadata);
        }
        self.selection = Some(selection);
    }

    fn level(&self) -> Level {
        self.selection.as_ref().map_or(Level::None, |selection| selection.level)
    }

    /// Returns false for bodies that hold credentials, and for those of streams and messages.
    fn has_loggable_bodies(&self) -> bool {
        self.exchange.target.as_ref().is_some_and(|Target { api_group, resource, subresource, .. }| {
            !matches!(api_group.as_str(), "authentication.k8s.io" | "steersman.io")
                && !matches!((api_group.as_str(), resource.as_str()), ("", "secrets"))
                && subresource != "token"
                && !is_stream(subresource)
        })
    }

    /// Records the body of a request, and returns it for the handler. It also has the name of an
    /// object to create.
    pub(crate) async fn read_body(&mut self, method: &Method, body: Body) -> Result<Body, Failure> {
        let is_unnamed = self.exchange.verb == "create"
            && self.exchange.target.as_ref().is_some_and(|target| target.name.is_empty());
        let is_own = self.exchange.target.as_ref().is_some_and(|target| target.api_group == "steersman.io");
        let needed = if is_unnamed && !is_own { Level::Metadata } else { Level::Request };
        if self.level() < needed || matches!(*method, Method::GET | Method::HEAD) {
            return Ok(body);
        }
        let bytes = body.read().await?;
        let Some(object) = parse(&bytes) else { return Ok(Body::whole(bytes)) };
        if let (true, Some(target)) = (is_unnamed, &mut self.exchange.target) {
            target.name = shortened(object["metadata"]["name"].as_str().unwrap_or_default());
        }
        if self.level() >= Level::Request {
            self.exchange.request_object = self.loggable(object);
        }
        Ok(Body::whole(bytes))
    }

    /// Returns a body as an event may have it.
    fn loggable(&self, mut object: Value) -> Option<Value> {
        // A misdirected request can hold a Secret.
        if object["kind"] == "Secret" {
            return None;
        }
        if self.selection.as_ref().is_some_and(|selection| selection.omit_managed_fields)
            && let Some(Value::Object(metadata)) = object.get_mut("metadata")
        {
            metadata.remove("managedFields");
        }
        Some(object)
    }

    /// Records the result of a request, and returns its response.
    pub(crate) async fn finish(mut self, result: Result<Response<Body>, Failure>) -> Response<Body> {
        if self.selection.is_none() {
            self.select(&Identity::anonymous());
        }
        let mut status = ResponseStatus::default();
        let (mut parts, mut body) = result
            .unwrap_or_else(|failure| {
                let code = failure.code.as_u16();
                // Other messages can quote values of the body.
                let is_loggable = self.has_loggable_bodies() || matches!(code, 401 | 403 | 404 | 429);
                let message = is_loggable.then(|| shortened(&failure.message));
                status = ResponseStatus::failure(code, Some(failure.reason.to_string()), message);
                failure_response(&failure)
            })
            .into_parts();
        status.code = parts.status.as_u16();
        self.exchange.response_status = Some(status);
        if let Ok(id) = HeaderValue::from_str(self.exchange.id.as_str()) {
            parts.headers.insert("audit-id", id);
        }
        let subresource = self.exchange.target.as_ref().map_or("", |target| target.subresource.as_str());
        let is_open = self.exchange.verb == "watch" || subresource == "log";
        if parts.status.as_u16() == 101 || is_open && parts.status.is_success() {
            self.write(Stage::ResponseStarted);
        }
        if is_open && parts.status.is_success() && self.level() > Level::None {
            body = Body::stream(BodyDataStream::new(body).map(move |chunk| {
                let _completes_with_the_stream = &self;
                chunk
            }));
        } else if self.level() == Level::RequestResponse && body.size_hint().exact().is_some() {
            let bytes = body.collect_all().await.unwrap_or_default();
            self.exchange.response_object = parse(&bytes).and_then(|object| self.loggable(object));
            body = Body::whole(bytes);
        }
        Response::from_parts(parts, body)
    }

    fn write(&self, stage: Stage) {
        let Some(selection) = &self.selection else { return };
        if selection.level == Level::None || selection.omit_stages.contains(&stage) {
            return;
        }
        self.log.write(&Event {
            api_version: "audit.k8s.io/v1",
            level: selection.level,
            stage,
            stage_timestamp: MicroTime(self.clock.now()),
            exchange: &self.exchange,
        });
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if self.exchange.response_status.is_none() {
            let message = "the client closed the request: the outcome of a write is unknown";
            self.exchange.response_status = Some(ResponseStatus::failure(499, None, Some(message.to_owned())));
        }
        self.write(Stage::ResponseComplete);
    }
}

/// Parses a body of any format that the API accepts.
fn parse(bytes: &[u8]) -> Option<Value> {
    if bytes.is_empty() || bytes.len() > MAX_BODY_BYTES {
        return None;
    }
    if protobuf::is_protobuf(bytes) {
        return protobuf::decode(bytes).ok();
    }
    serde_json::from_slice(bytes).ok().or_else(|| yaml_documents(std::str::from_utf8(bytes).ok()?).ok()?.pop())
}
