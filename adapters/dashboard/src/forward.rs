//! Forwards the requests of pages to the API.

use crate::api::Api;
use crate::rejection::Rejection;
use crate::yaml;
use http::header::{self, HeaderName};
use http::request::Parts;
use http::{Extensions, HeaderMap, Method, Request, Response, StatusCode};
use hyper::upgrade::OnUpgrade;
use steersman_http::{Body, BoxError, WithoutStreams};

/// Prefix of an API path whose response is for the editor.
const YAML_PREFIX: &str = "/yaml";
/// Request headers that are forwarded. Cookies and headers that name a user are not.
const FORWARDED_HEADERS: [HeaderName; 2] = [header::ACCEPT, header::CONTENT_TYPE];
/// Request headers that are also forwarded for a shell.
const HANDSHAKE_HEADERS: [HeaderName; 5] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_KEY,
    header::SEC_WEBSOCKET_PROTOCOL,
    header::SEC_WEBSOCKET_VERSION,
];

/// Returns whether requests for a path are forwarded.
pub(crate) fn is_api(path: &str) -> bool {
    let path = path.strip_prefix(YAML_PREFIX).unwrap_or(path);
    matches!(path, "/api" | "/apis" | "/version") || path.starts_with("/api/") || path.starts_with("/apis/")
}

/// Returns the response of an API that has its user.
pub(crate) async fn respond<B>(api: &Api, request: Request<B>) -> Result<Response<Body>, Rejection>
where
    B: hyper::body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let (mut parts, body) = request.into_parts();
    let upgrade = parts.extensions.remove::<OnUpgrade>().filter(|_| is_shell(&parts));
    let handshake = HANDSHAKE_HEADERS.into_iter().filter(|_| upgrade.is_some());
    let names = FORWARDED_HEADERS.into_iter().chain(handshake);
    let headers: HeaderMap = names.filter_map(|name| parts.headers.remove(&name).map(|value| (name, value))).collect();
    parts.headers = headers;
    parts.extensions = Extensions::new();
    if let Some(upgrade) = upgrade {
        parts.extensions.insert(upgrade);
    } else {
        parts.extensions.insert(WithoutStreams);
    }
    let uri = parts.uri.clone();
    let yaml_target = uri.path_and_query().and_then(|target| target.as_str().strip_prefix(YAML_PREFIX));
    if let Some(target) = yaml_target {
        parts.uri = target.parse().map_err(|_| Rejection::new(StatusCode::BAD_REQUEST, "the path is not valid"))?;
        parts.headers.remove(header::ACCEPT);
    }
    let response = api.call(Request::from_parts(parts, body)).await;
    match yaml_target {
        Some(_) => yaml::convert(response, uri.query().unwrap_or_default()).await,
        None => Ok(response),
    }
}

/// Returns whether a request opens `exec` as a WebSocket, the only stream that pages get: its output
/// reaches them as messages, never as a document of this origin. Browsers send `Origin` with every
/// handshake, and the site has compared it.
fn is_shell(parts: &Parts) -> bool {
    let segments: Vec<&str> = parts.uri.path().split('/').collect();
    matches!(segments[..], ["", "api", "v1", "namespaces", _, "pods", _, "exec"])
        && !parts.uri.path().contains('%')
        && parts.method == Method::GET
        && parts.headers.contains_key(header::ORIGIN)
        && parts.headers.get(header::UPGRADE).is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"))
}
