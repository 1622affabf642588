//! The filters of rules. [`apply`] runs one on a request, and [`finish`] on the response if the request has passed it.

mod cors;
mod external_auth;
pub(crate) mod headers;
mod redirect;

use crate::acme::CHALLENGES;
use crate::client::Client;
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::gateway::RouteState;
use crate::passwords::Requester;
use crate::upload::{RequestBody, copy_of};
use crate::upstream::{Destination, chance};
use crate::visitor::Visitor;
use http::header::{HOST, UPGRADE};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::time::Duration;
use steersman_application::gateway::variables::Variables;
use steersman_application::gateway::{Filter, Found, Listener, Options, PathChange, Target, Timeouts, path};

/// The time for the whole exchange with a mirror or an authentication server.
const SIDE_TIMEOUTS: Timeouts = Timeouts { total: Some(Duration::from_secs(30)), silence: None };

/// Serves a request of the gateway itself by the table.
pub(crate) type Reroute = for<'a> fn(&'a Client, &'a mut Request<RequestBody>) -> Rerouted<'a>;
pub(crate) type Rerouted<'a> = Pin<Box<dyn Future<Output = Result<Response<ResponseBody>, Failure>> + Send + 'a>>;

/// A request as its client has sent it, and its rule.
pub(crate) struct Context<'a> {
    pub(crate) client: &'a Client,
    pub(crate) visitor: &'a Visitor,
    pub(crate) listener: &'a Listener,
    pub(crate) authority: &'a Authority,
    pub(crate) host: &'a str,
    pub(crate) method: Method,
    pub(crate) uri: &'a Uri,
    /// The header `origin`, if the rule has a filter for CORS.
    pub(crate) origin: Option<HeaderValue>,
    pub(crate) found: &'a Found<RouteState>,
    pub(crate) options: &'a Options,
    /// `None` if the gateway has made this request itself.
    pub(crate) reroute: Option<Reroute>,
    /// The cookies that an authentication server has set while it admitted the request. The response gets them.
    pub(crate) cookies: Mutex<Vec<HeaderValue>>,
}

impl Context<'_> {
    /// Returns whether the request is a challenge of ACME that has a rule of its own.
    fn is_challenge(&self) -> bool {
        self.found.matched().path.is_for_challenges() && self.uri.path().starts_with(CHALLENGES)
    }

    /// Returns whether the visitor is in a list of admitted or of refused clients, which has these IPv4 ranges.
    fn is_listed(&self, is_allowlist: bool, ranges: &[RangeInclusive<Ipv4Addr>]) -> bool {
        match self.visitor.address {
            IpAddr::V4(address) => ranges.iter().any(|range| range.contains(&address)),
            IpAddr::V6(address) => self.options.lists_ipv6(is_allowlist, address),
        }
    }

    /// Returns the path, changed or not, with the query.
    fn target(&self, change: Option<&PathChange>) -> String {
        let own = self.uri.path();
        let matched = &self.found.matched().path;
        let mut path = match change {
            Some(PathChange::Template(template)) => path::rewritten(own, matched, template, &self.variables()),
            Some(change) => path::changed(own, matched, change),
            None => own.to_owned(),
        };
        // In nginx, a question mark at the end of a rewrite drops the query of the request.
        if matches!(change, Some(PathChange::Template(template)) if template.ends_with('?')) {
            path.pop();
            return path;
        }
        let separator = if path.contains('?') { '&' } else { '?' };
        self.uri.query().map(|query| format!("{path}{separator}{query}")).unwrap_or(path)
    }

    /// Replaces the variables of nginx in a URL.
    fn expand(&self, template: &str) -> String {
        self.variables().expand(template)
    }

    fn variables(&self) -> Variables<'_> {
        let Context { visitor, host, authority, method, uri, .. } = self;
        Variables::new(visitor.scheme(), host, authority.as_str(), method.as_str(), uri.path(), uri.query())
    }
}

/// Returns whether nginx applies a filter before the rate limits. These filters cost little, and a response past a limit
/// needs the headers of CORS to be readable by a script.
pub(crate) fn precedes_rate_limits(filter: &Filter) -> bool {
    matches!(filter, Filter::Cors(_) | Filter::BodyLimit(_) | Filter::RedirectTo(..) | Filter::RequireTls(_))
}

/// Runs a filter. Returns its response, if it has one.
pub(crate) async fn apply(
    filter: &Filter,
    request: &mut Request<RequestBody>,
    context: &Context<'_>,
) -> Result<Option<Response<ResponseBody>>, Failure> {
    let client = context.client;
    match filter {
        Filter::Fail(status, reason) => return Err(Failure::of_rule(*status, reason)),
        Filter::Clients(admits, ranges) if *admits != context.is_listed(*admits, ranges) => {
            return Err(Failure::new(StatusCode::FORBIDDEN, "this client address is not allowed to use the route"));
        }
        Filter::RequireTls(always) => return redirect::to_https(*always, context).transpose(),
        Filter::BasicAuth(..) if context.is_challenge() => {}
        Filter::ExternalAuth(auth) if context.is_challenge() => {
            // The backend trusts these headers, so they must not come from the client.
            for name in &auth.headers {
                headers::remove_spellings(request.headers_mut(), name);
            }
        }
        Filter::BasicAuth(realm, users) => {
            let route = &context.found.route;
            let namespace = &route.entry.source.namespace;
            let requester = Requester { address: context.visitor.address, route: route.data.id, namespace };
            return Box::pin(client.gateway.passwords.check(realm, users, request.headers(), &requester)).await;
        }
        Filter::ExternalAuth(auth) => return Box::pin(external_auth::check(auth, request, context)).await,
        Filter::Redirect(redirect) => return redirect::changed(redirect, context).map(Some),
        Filter::RedirectTo(status, url) => return redirect::to(*status, context.expand(url)).map(Some),
        Filter::Cors(cors) => return Ok(cors::preflight(cors, request, context)),
        Filter::BodyLimit(bytes) => request.body_mut().limit(*bytes)?,
        Filter::RequestHeaders(changes) => headers::change(changes, request.headers_mut()),
        Filter::RewriteHost(host) => {
            _ = request.headers_mut().insert(HOST, context.expand(host).try_into().map_err(Failure::of_filter)?)
        }
        Filter::RewritePath(change @ PathChange::Template(template)) if path::is_url(template) => {
            return redirect::to(302, context.target(Some(change))).map(Some);
        }
        Filter::RewritePath(change) => {
            let uri: Uri = context.target(Some(change)).try_into().map_err(Failure::of_filter)?;
            // A group of a pattern can begin within a segment, as in `/api../admin`.
            if path::has_dot_segment(&path::canonical(uri.path())) {
                return Err(Failure::new(StatusCode::BAD_REQUEST, "the rewritten path contains a . or .. segment"));
            }
            *request.uri_mut() = uri;
        }
        Filter::Mirror(target, share) if chance(*share) => mirror(target, request, context),
        Filter::Clients(..) | Filter::Mirror(..) | Filter::ResponseHeaders(_) => {}
    }
    Ok(None)
}

/// Runs the part of a filter that changes the response.
pub(crate) fn finish(filter: &Filter, context: &Context<'_>, response: &mut HeaderMap) {
    match filter {
        Filter::ResponseHeaders(changes) => headers::change(changes, response),
        Filter::Cors(cors) => _ = cors::allow(cors, context, response),
        _ => {}
    }
}

/// Sends a copy of a request, and discards its response.
fn mirror(target: &Target, request: &mut Request<RequestBody>, context: &Context<'_>) {
    let gateway = context.client.gateway.clone();
    let Ok(permit) = gateway.copies.clone().try_acquire_owned() else { return };
    let body = request.body_mut().copy();
    let mut copy = copy_of(request, body);
    copy.headers_mut().remove(UPGRADE);
    let target = target.clone();
    let identity = context.listener.identity.clone();
    let client = context.visitor.address;
    tokio::spawn(async move {
        let to = Destination {
            target: &target,
            identity: identity.as_ref(),
            client,
            preferred: None,
            timeouts: SIDE_TIMEOUTS,
            scratch: &Default::default(),
        };
        if let Ok(mut response) = gateway.send(&to, &mut copy).await {
            while let Some(Ok(_)) = response.body_mut().frame().await {}
        }
        drop(permit);
    });
}
