//! A request from its head to its response: the checks, the rule, the filters and the backend.

use crate::acme::CHALLENGES;
use crate::canary::{self, CanaryTarget};
use crate::client::{Client, Tunnel};
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::filters::{self, Context, Reroute, Rerouted, headers};
use crate::forward::forward;
use crate::gateway::RouteState;
use crate::linger::ClientBody;
use crate::loops::RequestedUrl;
use crate::rate_limits::InFlight;
use crate::record::Record;
use crate::sender;
use crate::upload::RequestBody;
use crate::upstream::{origin_form, pick};
use crate::visitor::Visitor;
use http::header::{CONNECTION, CONTENT_TYPE, HOST, ORIGIN, SET_COOKIE};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use steersman_application::gateway::{
    Choice, Filter, Found, Listener, Options, PathMatch, Protocol, Query, ServiceRef, Table, path,
};

/// The length of a host name, with a port.
const MAX_HOST_BYTES: usize = 260;

/// Returns whether a request is a stream of gRPC. Such a stream may be idle for hours, so it has no limit of silence.
/// Pings find out whether its client has vanished.
fn is_stream<B>(request: &Request<B>) -> bool {
    request.version() >= Version::HTTP_2
        && request.headers().get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// Responds to a request of a client.
pub(crate) async fn handle(
    client: Arc<Client>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    client.was_used.store(true, Ordering::Relaxed);
    let is_http1 = request.version() < Version::HTTP_2;
    let is_head = request.method() == Method::HEAD;
    let is_stream = is_stream(&request);
    let silence = if is_stream { None } else { Some(client.gateway.limits.silence) };
    // With HTTP/1, the connection lingers instead.
    let lingers = !is_http1 && !is_stream;
    let mut request = request.map(|body| RequestBody::of_client(ClientBody::new(body, lingers), silence));
    let visitor = Visitor::of(&client, request.headers());
    let upgrade = request.extensions_mut().remove::<OnUpgrade>();

    // Each stream of HTTP/2 may hold a connection to a backend, so it counts like a connection of its client.
    let seat = if is_http1 {
        None
    } else {
        client.gateway.seat(visitor.address, visitor.is_relayed && visitor.address == client.from)
    };
    let is_refused = !is_http1 && seat.is_none();
    let connection: Arc<dyn Send + Sync> = match seat {
        Some(seat) => Arc::new((client.clone(), seat)),
        None => client.clone(),
    };
    let mut record = Box::new(Record::begin(&client.gateway.recorder, connection, &request));
    record.note("client", &visitor.address);
    record.note("scheme", &visitor.scheme());
    let url = RequestedUrl::of(&request, visitor.scheme());

    let mut response = if is_refused {
        Failure::new(StatusCode::TOO_MANY_REQUESTS, "this client address has too many requests in flight")
            .into_response()
    } else {
        route(&client, &visitor, &mut request, Some(&mut record)).await.unwrap_or_else(Failure::into_response)
    };
    if is_head && !is_http1 {
        response.body_mut().text = None;
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        match upgrade.and_then(|own| tunnel(own, &mut response, record.in_flight.take())) {
            Some(tunnel) => *client.tunnel.lock() = Some(tunnel),
            None => {
                response =
                    Failure::of_backend("the backend switched protocols without an upgrade request").into_response()
            }
        }
    }
    // A retired gateway does not close idle connections, which could lose a request in transit. It tells each client
    // to leave after the next response.
    if is_http1 && *client.gateway.retired.borrow() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    *response.version_mut() = Version::HTTP_11;
    record.status = response.status().as_u16();
    record.is_loop = url.is_some_and(|url| url.is_repeated_by(&response));
    record.failure = response.body_mut().failure.take();
    response.body_mut().record = Some(record);
    response.body_mut().may_stall = is_stream;
    Ok(response)
}

/// Returns the relay between a client and a backend that have switched protocols.
fn tunnel(client: OnUpgrade, response: &mut Response<ResponseBody>, in_flight: Option<InFlight>) -> Option<Tunnel> {
    let pod = response.extensions_mut().remove::<OnUpgrade>()?;
    let exchange = response.body_mut().pooled.take()?.exchange;
    exchange.upgrade();
    Some(Box::pin(async move {
        let _counted = exchange;
        let _limited = in_flight;
        sender::relay(client, pod).await
    }))
}

fn invalid_host() -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, "the request must specify exactly one valid host")
}

/// Returns the host of a request. Afterwards the host is in the header `host`, and the URI has only path and query.
fn take_authority(request: &mut Request<RequestBody>) -> Result<Authority, Failure> {
    let mut named = request.headers().get_all(HOST).iter();
    let header = named.next();
    let is_in_header = header.is_some() && request.uri().authority().is_none();
    let authority = match (request.uri().authority(), header, named.next()) {
        (Some(authority), _, None) => authority.clone(),
        (None, Some(host), None) => Authority::try_from(host.as_bytes()).map_err(|_| invalid_host())?,
        (None, None, _) if request.version() == Version::HTTP_10 => Authority::from_static("localhost"),
        _ => return Err(invalid_host()),
    };
    let port = &authority.as_str()[authority.host().len().min(authority.as_str().len())..];
    let has_invalid_port = port.len() > 1 && authority.port().is_none();
    if authority.as_str().contains('@') || authority.as_str().len() > MAX_HOST_BYTES || has_invalid_port {
        return Err(invalid_host());
    }
    if !is_in_header {
        request.headers_mut().insert(HOST, authority.as_str().try_into().map_err(|_| invalid_host())?);
        *request.uri_mut() = origin_form(request.uri());
    }
    Ok(authority)
}

/// Returns the text that answers a challenge of ACME, if the path is that of a pending order.
fn challenge(table: &Table<RouteState>, at: &ServiceRef, host: &str, path: &str) -> Option<String> {
    let token = path.strip_prefix(CHALLENGES)?;
    if !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_') {
        return None;
    }
    table.key_authorization(at, host, token)
}

/// Returns whether a rule matches the path of just this challenge. Other clients of ACME create such rules.
fn is_solver(found: &Found<RouteState>, uri: &http::Uri) -> bool {
    matches!(&found.matched().path, PathMatch::Exact(own) | PathMatch::Prefix(own) if own == uri.path())
}

/// What the table says about a request.
enum Selection {
    /// The request is a challenge of ACME, which the gateway answers with this text.
    Challenge(String),
    Rule {
        listener: Arc<Listener>,
        found: Found<RouteState>,
        options: Arc<Options>,
        canary: Option<CanaryTarget>,
    },
}

fn not_found() -> Failure {
    Failure::new(StatusCode::NOT_FOUND, "no route matches this host and path")
}

/// Looks a request up in the table, by its canonical host and path.
fn select(
    client: &Client,
    request: &Request<RequestBody>,
    host: &str,
    path: &[u8],
    is_from_client: bool,
) -> Result<Selection, Failure> {
    let table = client.gateway.table.read();
    let listener = table.listener(&client.at, host).ok_or_else(not_found)?;
    let fits_connection = match &client.secured_by {
        Some(id) => *id == listener.id,
        None => listener.protocol == Protocol::Http,
    };
    if is_from_client && !fits_connection {
        return Err(Failure::new(
            StatusCode::MISDIRECTED_REQUEST,
            "requests for this host require a separate connection",
        ));
    }
    let uri = request.uri();
    let query = Query {
        host,
        path,
        method: request.method().as_str(),
        query: uri.query().unwrap_or_default(),
        header: &|name: &str| request.headers().get(name).map(HeaderValue::as_bytes),
    };
    let choice = table.find(listener, &query)?;
    if let Some(text) = challenge(&table, &client.at, host, uri.path())
        && !choice.as_ref().is_some_and(|choice| is_solver(&choice.found, uri))
    {
        return Ok(Selection::Challenge(text));
    }
    let Some(Choice { found, canary }) = choice else {
        if is_from_client {
            client.gateway.sites.lock().note_miss(listener, host, Some(uri.path()), Instant::now());
        }
        return Err(not_found());
    };
    found.route.data.matched_hosts.mark(host);
    if !client.may_ask(&found, host) {
        return Err(not_found());
    }
    let canary = match canary {
        Some(other) => canary::divert(&found, &other, request.headers())?,
        None => None,
    };
    let options = found.route.data.options.read().clone();
    Ok(Selection::Rule { listener: listener.clone(), found, options, canary })
}

pub(crate) fn reroute<'a>(client: &'a Client, request: &'a mut Request<RequestBody>) -> Rerouted<'a> {
    Box::pin(async move { route(client, &Visitor::direct(client), request, None).await })
}

/// Serves a request by its rule. A request that the gateway has made itself has no record.
async fn route(
    client: &Client,
    visitor: &Visitor,
    request: &mut Request<RequestBody>,
    mut record: Option<&mut Record>,
) -> Result<Response<ResponseBody>, Failure> {
    let authority = take_authority(request)?;
    let mut host = Cow::from(authority.host().trim_end_matches('.'));
    if host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        host.to_mut().make_ascii_lowercase();
    }
    let uri = request.uri().clone();
    let path = path::canonical(uri.path());
    if request.method() == Method::CONNECT || !path.starts_with(b"/") || path::has_dot_segment(&path) {
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            "the path must start with a slash and must not contain . or .. segments",
        ));
    }
    headers::prepare_request(request, client, visitor)?;
    let is_from_client = record.is_some();
    let (listener, found, options, canary) = match select(client, request, &host, &path, is_from_client)? {
        Selection::Challenge(text) => return Ok(ResponseBody::text(StatusCode::OK, text)),
        Selection::Rule { listener, found, options, canary } => (listener, found, options, canary),
    };
    // The route's counters leave out these responses, or they would fail a release and raise alerts.
    if let Some(page) = options.maintenance_page.as_ref().filter(|_| !found.matched().path.is_for_challenges()) {
        return Ok(ResponseBody::maintenance(page));
    }
    if let Some(record) = &mut record {
        let serving = canary.as_ref().map_or(&found.route, |canary| &canary.route);
        record.set_route(&serving.entry.source, &serving.data.counters);
    }
    let rule = found.rule();
    let backend = pick(&rule.backends);
    let filters =
        found.route.entry.filters.iter().chain(&rule.filters).chain(backend.into_iter().flat_map(|it| &it.filters));
    let has_cors = filters.clone().any(|filter| matches!(filter, Filter::Cors(_)));
    let reroute: Option<Reroute> = if is_from_client { Some(reroute) } else { None };
    let context = Context {
        client,
        visitor,
        listener: &listener,
        authority: &authority,
        host: &host,
        method: request.method().clone(),
        uri: &uri,
        origin: if has_cors { request.headers().get(ORIGIN).cloned() } else { None },
        found: &found,
        options: &options,
        reroute,
        cookies: Mutex::default(),
    };
    let mut passed = 0;
    let serve = async {
        let mut is_counted = false;
        for filter in filters.clone() {
            if !is_counted && !filters::precedes_rate_limits(filter) {
                count(&context, record.as_deref_mut())?;
                is_counted = true;
            }
            if let Some(response) = filters::apply(filter, request, &context).await? {
                return Ok(response);
            }
            passed += 1;
        }
        if !is_counted {
            count(&context, record.as_deref_mut())?;
        }
        forward(&context, backend, canary.as_ref().map(|canary| &canary.target), request, record).await
    };
    let mut response = serve.await.unwrap_or_else(Failure::into_response);
    add_earlier_cookies(response.headers_mut(), std::mem::take(&mut *context.cookies.lock()));
    for filter in filters.take(passed) {
        filters::finish(filter, &context, response.headers_mut());
    }
    Ok(response)
}

/// Counts a request against the rate limits of its route. The requests of the gateway itself have no limits.
fn count(context: &Context<'_>, record: Option<&mut Record>) -> Result<(), Failure> {
    if let Some(limits) = &context.options.rate_limits
        && let Some(record) = record
    {
        let Context { client, found, visitor, .. } = context;
        record.in_flight =
            client.gateway.limiter.admit(found.route.data.id, limits, visitor.address, &visitor.settings)?;
    }
    Ok(())
}

/// Puts the cookies of an authentication server before those of the backend. A client keeps the last cookie of a name,
/// and a refreshed session must not undo a logout by the backend.
fn add_earlier_cookies(response: &mut HeaderMap, mut cookies: Vec<HeaderValue>) {
    if cookies.is_empty() {
        return;
    }
    cookies.extend(response.get_all(SET_COOKIE).iter().cloned());
    response.remove(SET_COOKIE);
    for cookie in cookies {
        response.append(SET_COOKIE, cookie);
    }
}
