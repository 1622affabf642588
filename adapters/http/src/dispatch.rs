//! From a request to its response: authentication, routing, access rules, the handler, and the
//! encoding of the response. The handlers are in the tables of [`routing`](crate::routing).

use crate::audit::Record;
use crate::auth::attributes::verb;
use crate::auth::grant::Grant;
use crate::auth::pki::Peer;
use crate::auth::registration::NodeConnection;
use crate::call::Call;
use crate::call::decode::MAX_WARNINGS;
use crate::request_metrics::{OTHER, RequestLabels};
use crate::routing::endpoint::{Endpoint, has_method};
use crate::routing::endpoints::{Route, counter_index, route};
use crate::routing::path::PathParams;
use crate::routing::route::{custom_address, rewrite_legacy_watch};
use crate::routing::subresources;
use crate::serve::{Handler, SniRouter, serve};
use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::encode::encode_response;
use crate::wire::error::failure_response;
use crate::wire::negotiate::{self, Format};
use crate::wire::query::Query;
use crate::wire::websocket::{Framing, Handshake};
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_apiserver::access::user::User;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_domain::ports::Task;
use tokio::net::TcpListener;

/// Maximum length of all warnings, above which each is cut, as in Kubernetes. Clients reject headers above 16 to 64 kB.
const MAX_WARNINGS_BYTES: usize = 4096;
const CUT_WARNING_CHARS: usize = 256;

impl ApiService {
    /// Handles a request. The user comes from a [`User`] in the request's extensions, which only
    /// code in this process can set, or from a bearer token.
    pub async fn call(&self, request: Request<Body>) -> Response<Body> {
        self.boxed_call(request).await
    }

    /// Keeps the code of requests in this crate: an `async fn` is compiled in each crate that awaits it.
    fn boxed_call(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>> {
        Box::pin(self.respond(request))
    }

    /// Like [`serve`], but compiled in this crate, with its optimization level.
    pub fn serve(listener: TcpListener, router: Arc<SniRouter<Self>>, stop: Task) -> Task {
        Box::pin(serve(listener, router, stop))
    }

    async fn respond(&self, request: Request<Body>) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        let handshake = Handshake::of(&parts);
        if let Some(uri) = rewrite_legacy_watch(&parts.uri) {
            parts.uri = uri;
        }
        let route = match route(parts.uri.path()) {
            None => Box::pin(self.custom_address(parts.uri.path())).await.map(Route::Object),
            Some(Route::Object(address)) if !address.is_served_in(self.api().kubernetes_version()) => None,
            builtin => builtin,
        };
        // The query and the response of such a request are the pod's.
        let is_connect = matches!(&route, Some(Route::Object(address)) if address.is_connect());
        let watch = matches!(route, Some(Route::Object(_)))
            && !is_connect
            && Query::parse(parts.uri.query()).flag("watch").unwrap_or_default();
        let framing = match &route {
            Some(Route::Object(address)) => Framing::of(address, watch),
            Some(Route::Endpoint(..)) | None => None,
        };
        let metric_labels = labels(route.as_ref(), &parts.method, watch);
        let requests = self.requests();
        let clock = self.api().clock();
        let started = clock.monotonic();
        let in_flight = requests.start_request(metric_labels);
        let mut warnings = Vec::new();
        let mut record = self.start_record(route.as_ref(), &parts, watch);
        let result = self.dispatch(route, &parts, body, &mut warnings, &mut record).await;
        let mut response = match record {
            Some(record) => Box::pin(record.finish(result)).await,
            None => result.unwrap_or_else(|failure| failure_response(&failure)),
        };
        if let Some(node) = parts.extensions.get::<Arc<NodeConnection>>() {
            response = response.map(|body| body.abort_on(node.revoked(self.api())));
        }
        response = match (framing, handshake) {
            (None, _) if is_connect => response,
            (None, _) => encode_response(&parts.headers, response).await,
            (Some(framing), Some(handshake)) if response.status() == StatusCode::OK => {
                handshake.accept(framing, response.into_body())
            }
            (Some(_), _) => response,
        };
        drop(in_flight);
        requests.record_response(metric_labels, response.status(), clock.monotonic().saturating_sub(started));
        let mut seen = BTreeSet::new();
        let is_long = warnings.iter().map(String::len).sum::<usize>() > MAX_WARNINGS_BYTES;
        for warning in warnings.iter().filter(|w| seen.insert(w.as_str())).take(MAX_WARNINGS) {
            if let Some(value) = warning_header(warning, if is_long { CUT_WARNING_CHARS } else { usize::MAX }) {
                response.headers_mut().append(header::WARNING, value);
            }
        }
        if parts.method == Method::HEAD {
            *response.body_mut() = Body::empty();
        }
        response
    }

    async fn dispatch(
        &self,
        route: Option<Route>,
        parts: &Parts,
        body: Body,
        warnings: &mut Vec<String>,
        record: &mut Option<Box<Record>>,
    ) -> Result<Response<Body>, Failure> {
        let (identity, grant) = self.authenticate(route.as_ref(), parts, record).await?;
        let _seats = self.take_seats(route.as_ref(), parts, &identity.user).await?;
        let body = match record {
            Some(record) => record.read_body(&parts.method, body).await?,
            None => body,
        };
        let format = negotiate::format(&parts.headers);
        let mut call = Call {
            service: self,
            identity: &identity,
            user: &identity.user,
            grant: grant.as_deref(),
            method: &parts.method,
            uri: &parts.uri,
            headers: &parts.headers,
            extensions: &parts.extensions,
            query: Query::parse(parts.uri.query()),
            format: format.unwrap_or(Format::Json),
            warnings,
            record: record.as_deref_mut(),
        };
        // The query of a proxied request is not for this server.
        if !call.query.flag("watch").unwrap_or_default()
            && !matches!(&route, Some(Route::Object(it)) if it.is_connect())
        {
            call.query.check_timeout()?;
        }
        if let Some(mirror) = self.mirrored()
            && let Some(response) = Box::pin(call.pass_mirror(mirror, route.as_ref())).await?
        {
            return Ok(response);
        }
        let response = match route {
            None => Box::pin(call.unknown_path(body)).await,
            Some(Route::Endpoint(endpoint, path)) => call.endpoint(endpoint, path, body).await,
            Some(Route::Object(address)) if address.is_connect() => call.connect(&address, body).await,
            // Logs are plain text, whatever the client accepts.
            Some(Route::Object(address)) if format.is_none() && address.subresource != "log" => {
                Err(Failure::not_acceptable())
            }
            Some(Route::Object(address)) => call.object_or_subresource(&address, body).await,
        }?;
        Ok(match grant.as_deref() {
            Some(grant) => response.map(|body| body.abort_on(Grant::ended(Some(grant)))),
            None => response,
        })
    }

    /// Returns the custom resource with a path, by the definitions that this server knows.
    async fn custom_address(&self, path: &str) -> Option<Address> {
        custom_address(path, &*self.server().definitions().await.ok()?)
    }
}

impl Handler for ApiService {
    type Body = Body;

    async fn handle(&self, peer: Option<Arc<Peer>>, request: Request<Incoming>) -> Response<Body> {
        let mut request = request.map(Body::from);
        if let Some(peer) = peer {
            request.extensions_mut().insert(User::from(&*peer));
        }
        self.call(request).await
    }
}

impl Call<'_> {
    /// Applies the rules in an endpoint's row, then calls its handler.
    async fn endpoint(self, endpoint: &Endpoint, path: PathParams, body: Body) -> Result<Response<Body>, Failure> {
        let is_supported = has_method(endpoint.methods, self.method);
        if is_supported || endpoint.access.precedes_method() {
            self.authorize_endpoint(endpoint, &path).await?;
        }
        if !is_supported {
            return Err(Failure::method_not_allowed());
        }
        (endpoint.handler)(self, path, body).await
    }

    /// Handles a path without a route: that of an aggregated server, or of a definition that another
    /// server has just accepted.
    async fn unknown_path(self, body: Body) -> Result<Response<Body>, Failure> {
        if !self.uri.path().starts_with("/apis/") {
            return Err(Failure::no_such_path());
        }
        self.api().head().await?;
        match self.service.custom_address(self.uri.path()).await {
            Some(address) => self.object_or_subresource(&address, body).await,
            None => self.aggregate(body).await,
        }
    }

    /// Handles a request for an object, a collection or a subresource.
    async fn object_or_subresource(self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let verb = verb(self.method, address.name.is_some(), self.query.flag("watch")?);
        self.authorize(verb, address).await?;
        self.warnings.extend(address.wire.deprecation());
        if let Some(response) = self.replay_response(address).await? {
            return Ok(response);
        }
        let is_endless = self.query.flag("watch")? || address.subresource == "log";
        let share = if is_endless { self.service.shares().streams.take(self.user)? } else { None };
        let response = match address.subresource.as_str() {
            "" => self.object_or_collection(address, body).await?,
            _ => (subresources::find(address, self.method)?.handler)(self, address, body).await?,
        };
        Ok(response.map(|body| share.into_iter().fold(body, Body::holding)))
    }

    /// Handles a request that reaches into a pod.
    async fn connect(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        // A WebSocket starts with GET, but allows as much as a POST.
        let verb = if address.subresource == "proxy" { verb(self.method, true, false) } else { "create" };
        self.authorize(verb, address).await?;
        let subresource = subresources::find(address, self.method)?;
        self.admit_connect(address).await?;
        (subresource.handler)(self, address, body).await
    }

    /// Handles a request for an object or a collection, without a subresource. The boxes keep the future of a get small.
    async fn object_or_collection(self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let named = address.name.is_some();
        match *self.method {
            Method::GET | Method::HEAD if self.query.flag("watch")? => Box::pin(self.watch(address)).await,
            Method::GET | Method::HEAD if named => self.get(address).await,
            Method::GET | Method::HEAD => Box::pin(self.list(address)).await,
            Method::POST if !named => Box::pin(self.create(address, body)).await,
            Method::PUT if named => Box::pin(self.update(address, body)).await,
            Method::PATCH if named => Box::pin(self.patch(address, body)).await,
            Method::DELETE if named => Box::pin(self.delete(address, body)).await,
            Method::DELETE if address.wire.verbs().contains(&"deletecollection") => {
                Box::pin(self.delete_collection(address, body)).await
            }
            _ => Err(Failure::method_not_allowed()),
        }
    }
}

/// Returns the labels of a request in the metrics.
pub(crate) fn labels(route: Option<&Route>, method: &Method, watch: bool) -> RequestLabels {
    match route {
        Some(Route::Object(address)) => {
            RequestLabels::object(address, method, watch, subresources::label(&address.subresource))
        }
        Some(Route::Endpoint(endpoint, _)) => {
            RequestLabels::endpoint(counter_index(endpoint.label), endpoint.label, method)
        }
        None => RequestLabels::endpoint(0, OTHER, method),
    }
}

/// Returns `299 - "text"` without characters that are invalid in a header.
fn warning_header(text: &str, max_chars: usize) -> Option<HeaderValue> {
    let mut quoted = String::with_capacity(text.len() + 8);
    quoted.push_str("299 - \"");
    for c in text.chars().take(max_chars) {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => {}
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    HeaderValue::from_bytes(quoted.as_bytes()).ok()
}
