//! A request from its head to its response: the checks, the rule, the filters and the backend.

use crate::acme::CHALLENGES;
use crate::client::{Client, Tunnel};
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::filters::{self, Context, Reroute, Rerouted, headers};
use crate::pool::{Lent, Source};
use crate::record::{Counters, Record};
use crate::upload::RequestBody;
use crate::upstream::{Destination, chance, pick};
use http::header::{CONNECTION, CONTENT_TYPE, HOST, ORIGIN, SET_COOKIE};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::borrow::Cow;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use steersman_application::gateway::{
    Backend, Canary, Filter, Found, PathMatch, Protocol, Query, ServiceRef, Table, path,
};

/// The length of a host name, with a port.
const MAX_HOST_BYTES: usize = 260;

/// Returns whether a request is a stream of gRPC. That may be idle for hours, and pings find its client if it has vanished.
fn is_stream<B>(request: &Request<B>) -> bool {
    request.version() >= Version::HTTP_2
        && request.headers().get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// Responds to a request that hyper has read.
pub(crate) async fn receive(
    client: Arc<Client>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let silence = (!is_stream(&request)).then_some(client.gateway.limits.silence);
    Ok(handle(&client, request.map(|body| RequestBody::of_client(body, silence))).await)
}

/// Responds to a request of a client.
pub(crate) async fn handle(client: &Arc<Client>, mut request: Request<RequestBody>) -> Response<ResponseBody> {
    client.was_used.store(true, Ordering::Relaxed);
    let is_http1 = request.version() < Version::HTTP_2;
    // Each stream may hold a connection to a backend.
    let seat = (!is_http1).then(|| client.gateway.seat(client.from, 0));
    let is_refused = matches!(seat, Some(None));
    let connection =
        seat.map_or_else(|| client.clone() as _, |seat| Arc::new((client.clone(), seat)) as Arc<dyn Send + Sync>);
    let mut record = Box::new(Record::begin(&client.gateway.recorder, connection, &request));
    let is_head = request.method() == Method::HEAD;
    record.note("client", &client.from);
    record.note("scheme", &client.scheme());
    let upgrade = request.extensions_mut().remove::<OnUpgrade>();
    let is_stream = is_stream(&request);
    let mut response = match is_refused {
        true => {
            Failure::new(StatusCode::TOO_MANY_REQUESTS, "this address has too many requests in flight").into_response()
        }
        false => route(client, &mut request, Some(&mut record)).await.unwrap_or_else(Failure::into_response),
    };
    if is_head && !is_http1 {
        response.body_mut().text = None;
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        match upgrade.and_then(|own| tunnel(own, &mut response)) {
            Some(tunnel) => *client.tunnel.lock() = Some(tunnel),
            None => response = Failure::of_backend("it has switched protocols unasked").into_response(),
        }
    }
    // Closing an idle connection could lose a request in transit. So the client leaves after its next one.
    if is_http1 && *client.gateway.retired.borrow() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    *response.version_mut() = Version::HTTP_11;
    record.status = response.status().as_u16();
    record.failure = response.body_mut().failure.take();
    response.body_mut().record = Some(record);
    response.body_mut().may_stall = is_stream;
    response
}

/// Returns the relay between a client and a backend that have switched protocols.
fn tunnel(client: OnUpgrade, response: &mut Response<ResponseBody>) -> Option<Tunnel> {
    let Lent { exchange, source: Source::Http1(mut backend), .. } = *response.body_mut().lent.take()? else {
        return None;
    };
    exchange.upgrade();
    Some(Box::pin(async move {
        let _counted = exchange;
        backend.relay(TokioIo::new(client.await.map_err(io::Error::other)?)).await
    }))
}

/// Returns the host of a request. It moves to its header, and the URI keeps only path and query.
fn take_authority(request: &mut Request<RequestBody>) -> Result<Authority, Failure> {
    let invalid = || Failure::new(StatusCode::BAD_REQUEST, "the request needs one valid host");
    let mut named = request.headers().get_all(HOST).iter();
    let header = named.next();
    let is_in_header = header.is_some() && request.uri().authority().is_none();
    let authority = match (request.uri().authority(), header, named.next()) {
        (Some(authority), _, None) => authority.clone(),
        (None, Some(host), None) => Authority::try_from(host.as_bytes()).map_err(|_| invalid())?,
        (None, None, _) if request.version() == Version::HTTP_10 => Authority::from_static("localhost"),
        _ => return Err(invalid()),
    };
    let port = &authority.as_str()[authority.host().len().min(authority.as_str().len())..];
    if authority.as_str().contains('@')
        || authority.as_str().len() > MAX_HOST_BYTES
        || port.len() > 1 && authority.port().is_none()
    {
        return Err(invalid());
    }
    if !is_in_header {
        request.headers_mut().insert(HOST, authority.as_str().try_into().map_err(|_| invalid())?);
        *request.uri_mut() = request.uri().path_and_query().cloned().map(Into::into).unwrap_or_default();
    }
    Ok(authority)
}

/// Returns the response to a challenge of ACME for a pending order.
fn challenge(table: &Table<Counters>, at: &ServiceRef, host: &str, path: &str) -> Option<Response<ResponseBody>> {
    let token = path
        .strip_prefix(CHALLENGES)
        .filter(|it| it.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it)))?;
    Some(ResponseBody::text(StatusCode::OK, table.key_authorization(at, host, token)?))
}

/// Returns whether a rule is for this one challenge, as those of other clients of ACME are.
fn is_solver(found: &Found<Counters>, uri: &http::Uri) -> bool {
    matches!(&found.matched().path, PathMatch::Exact(own) | PathMatch::Prefix(own) if own == uri.path())
}

fn goes_to_canary(canary: &Canary, all: &HeaderMap) -> bool {
    let header = |name: &str| all.get(name).and_then(|value| value.to_str().ok());
    let choices = [
        canary.header.as_ref().and_then(|name| header(name)),
        canary.cookie.as_ref().and_then(|name| headers::cookie(all, name)),
    ];
    let choice = choices.into_iter().flatten().find(|value| matches!(*value, "always" | "never"));
    canary.condition.as_ref().is_some_and(|condition| condition.holds(header))
        || choice.map_or_else(|| chance(canary.share), |value| value == "always")
}

fn reroute<'a>(client: &'a Client, request: &'a mut Request<RequestBody>) -> Rerouted<'a> {
    Box::pin(route(client, request, None))
}

/// Serves a request by its rule. Without a record, it is one of the gateway itself.
async fn route(
    client: &Client,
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
            "the path must start with a slash, and have no segment . or ..",
        ));
    }
    headers::prepare_request(request, client)?;
    let (listener, found, canary) = {
        let not_found = || Failure::new(StatusCode::NOT_FOUND, "no route has this host and path");
        let table = client.gateway.table.read();
        let listener = table.listener(&client.at, &host).ok_or_else(not_found)?;
        let is_own = client.secured_by.as_ref().map_or(listener.protocol == Protocol::Http, |id| *id == listener.id);
        if !is_own && record.is_some() {
            return Err(Failure::new(StatusCode::MISDIRECTED_REQUEST, "this host needs a connection of its own"));
        }
        let header = |name: &str| request.headers().get(name).map(HeaderValue::as_bytes);
        let method = request.method().as_str();
        let query = Query { host: &host, path: &path, method, query: uri.query().unwrap_or_default(), header: &header };
        let found = table.find(listener, &query);
        if let Some(response) = challenge(&table, &client.at, &host, uri.path())
            .filter(|_| !found.as_ref().is_some_and(|(it, _)| is_solver(it, &uri)))
        {
            return Ok(response);
        }
        let (found, canary) = found.filter(|(found, _)| client.may_ask(found, &host)).ok_or_else(not_found)?;
        (listener.clone(), found, canary)
    };
    let canary =
        canary.filter(|found| found.rule().canary.as_ref().is_some_and(|it| goes_to_canary(it, request.headers())));
    let serving = canary.as_ref().unwrap_or(&found);
    record.iter_mut().for_each(|record| record.set_route(&serving.route));
    let rule = found.rule();
    let backend = pick(&serving.rule().backends);
    let filters =
        found.route.entry.filters.iter().chain(&rule.filters).chain(backend.into_iter().flat_map(|it| &it.filters));
    let origin =
        filters.clone().find(|it| matches!(it, Filter::Cors(_))).and_then(|_| request.headers().get(ORIGIN)).cloned();
    let reroute = record.is_some().then_some::<Reroute>(reroute);
    let context =
        Context { client, listener: &listener, authority: &authority, host: &host, uri: &uri, found: &found, reroute };
    let mut passed = 0;
    let serve = async {
        for filter in filters.clone() {
            if let Some(response) = filters::apply(filter, request, &context).await? {
                return Ok(response);
            }
            passed += 1;
        }
        forward(&context, backend, request, record).await
    };
    let mut response = serve.await.unwrap_or_else(Failure::into_response);
    filters.take(passed).for_each(|filter| filters::finish(filter, origin.as_ref(), response.headers_mut()));
    Ok(response)
}

/// Sends a request that has passed the filters to its backend.
async fn forward(
    context: &Context<'_>,
    backend: Option<&Backend>,
    request: &mut Request<RequestBody>,
    mut record: Option<&mut Record>,
) -> Result<Response<ResponseBody>, Failure> {
    let Context { client, listener, found, .. } = context;
    let rule = found.rule();
    let backend = backend.ok_or_else(|| Failure::of_rule(500, "the rule has no backend"))?;
    let target = backend.target.as_ref().map_err(|(status, reason)| Failure::of_rule(*status, reason))?;
    let pinned = rule.cookie.as_ref().and_then(|it| headers::cookie(request.headers(), &it.name)).map(str::to_owned);
    let identity = listener.identity.as_ref();
    let to = Destination {
        target,
        identity,
        client: client.from,
        preferred: pinned.as_deref(),
        timeouts: rule.timeouts,
        spare: &client.spare,
    };
    let mut response = client.gateway.send(&to, request).await?;
    headers::prepare_response(&mut response);
    if let Some(endpoint) = response.body().lent.as_ref().map(|lent| lent.exchange.endpoint()) {
        record.iter_mut().for_each(|record| record.note("endpoint", &endpoint.address()));
        if let Some(cookie) = rule.cookie.as_ref().filter(|_| to.preferred != Some(&*endpoint.pod().0)) {
            let secure = if client.secured_by.is_some() { "; Secure" } else { "" };
            let value = format!("{}={}{}{secure}", cookie.name, endpoint.pod(), cookie.attributes);
            HeaderValue::try_from(value)
                .into_iter()
                .for_each(|value| _ = response.headers_mut().append(SET_COOKIE, value));
        }
    }
    Ok(response)
}
