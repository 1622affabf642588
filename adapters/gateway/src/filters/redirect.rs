//! Redirects.

use super::Context;
use crate::acme::CHALLENGES;
use crate::download::ResponseBody;
use crate::failure::Failure;
use http::header::LOCATION;
use http::{Response, StatusCode};
use steersman_application::gateway::variables::MAX_EXPANDED_BYTES;
use steersman_application::gateway::{BROWSER_PORT, Redirect};
use steersman_domain::container_network::LOW_PORT_OFFSET;

pub(super) fn to(status: u16, location: String) -> Result<Response<ResponseBody>, Failure> {
    if location.len() > MAX_EXPANDED_BYTES {
        return Err(Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "the redirect URL is too long"));
    }
    let mut response = ResponseBody::text(StatusCode::from_u16(status).map_err(Failure::of_filter)?, String::new());
    response.headers_mut().insert(LOCATION, location.try_into().map_err(Failure::of_filter)?);
    Ok(response)
}

/// Returns the number of a port for a client that has reached the listener's `own` port at `dialled`. Without root, the
/// client has come to a higher port, and the other low ports are moved as well.
fn moved_port(port: u16, own: u16, dialled: Option<u16>) -> u16 {
    let Some(dialled) = dialled else { return port };
    if own >= 1024 || port >= 1024 {
        return port;
    }
    let is_moved = dialled == own + LOW_PORT_OFFSET || (own == 80 && dialled == BROWSER_PORT);
    if !is_moved {
        port
    } else if port == own {
        dialled
    } else {
        port + LOW_PORT_OFFSET
    }
}

pub(super) fn changed(redirect: &Redirect, context: &Context<'_>) -> Result<Response<ResponseBody>, Failure> {
    let visitor = context.visitor;
    let scheme = redirect.scheme.as_deref().unwrap_or(visitor.scheme());
    let default = if scheme == "https" { 443 } else { 80 };
    let own = visitor.port;
    let dialled = visitor.host.as_ref().unwrap_or(context.authority).port_u16();
    let port = redirect.port.unwrap_or(if redirect.scheme.is_some() { default } else { own });
    let port = if redirect.host.is_none() { moved_port(port, own, dialled) } else { port };
    let port = if port == default { String::new() } else { format!(":{port}") };
    let asked = visitor.host.as_ref().map_or(context.host, |host| host.host());
    let host = redirect.host.as_deref().unwrap_or(asked);
    to(redirect.status, format!("{scheme}://{host}{port}{}", context.target(redirect.path.as_ref())))
}

/// Redirects a request without TLS: `always`, or if an Ingress asks for TLS for its host.
pub(super) fn to_https(always: bool, context: &Context<'_>) -> Option<Result<Response<ResponseBody>, Failure>> {
    let client = context.client;
    // The certificate may not exist yet.
    if context.uri.path().starts_with(CHALLENGES) {
        return None;
    }
    let is_declared = || client.gateway.table.read().asks_for_tls(context.host, context.found);
    let redirect = Redirect { status: 308, scheme: Some("https".into()), host: None, port: None, path: None };
    (!context.visitor.is_secure && context.reroute.is_some() && (always || is_declared()))
        .then(|| changed(&redirect, context))
}
