//! Forwards the requests of pages to the API, and masks the responses that can contain confidential values.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::Rejection;
use crate::texts;
use http::header::{self, HeaderName};
use http::request::Parts;
use http::{Extensions, HeaderMap, HeaderValue, Method, Request, Response};
use hyper::upgrade::OnUpgrade;
use serde_json::Value;
use steersman_http::{Body, WithoutStreams};
use steersman_projects::hiding::Place;

/// The resources whose messages the pages show.
const QUOTING_RESOURCES: [&str; 4] = ["events", "jobqueues", "queuedjobs", "releases"];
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

/// Returns the API's response. With the prefix `/yaml`, that is the object as YAML, masked unless the query has
/// `showValues=true`.
pub(crate) async fn respond(caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let shows_values = Query::of(&request).text("showValues") == "true";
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
    let is_yaml = uri.path().starts_with(YAML_PREFIX);
    let path = uri.path().strip_prefix(YAML_PREFIX).unwrap_or(uri.path());
    let (namespace, resource) = location(path);
    let is_masked = parts.method == Method::GET && !shows_values && (is_yaml || QUOTING_RESOURCES.contains(&resource));
    let hiding = if is_masked { "hideSecrets=true&" } else { "" };
    parts.uri =
        format!("{path}?{hiding}{}", uri.query().unwrap_or_default()).parse().map_err(Rejection::bad_request)?;
    if is_yaml {
        parts.headers.remove(header::ACCEPT);
    }
    let response = caller.api.call(Request::from_parts(parts, body)).await;
    if !response.status().is_success() || !(is_yaml || is_masked) {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let body = body.collect_all().await.map_err(Rejection::bad_gateway)?;
    let mut json: Value = serde_json::from_slice(&body).map_err(Rejection::bad_gateway)?;
    head.headers.remove(header::CONTENT_LENGTH);
    if !is_yaml {
        let list = ["items", "rows"].into_iter().find(|field| json[field].is_array());
        let items = match list {
            Some(field) => json[field].as_array_mut().map(Vec::as_mut_slice).unwrap_or_default(),
            None => std::slice::from_mut(&mut json),
        };
        caller.mask_messages(items, namespace).await;
        return Ok(Response::from_parts(head, Body::whole(json.to_string())));
    }
    if let Some(metadata) = json.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    if is_masked {
        let mut known = caller.mask(namespace).await.known.clone();
        known.add_live_object(json.clone());
        known.filter().hide(&mut json, Place::default());
    }
    head.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/yaml"));
    Ok(Response::from_parts(head, texts::yaml(&json)?))
}

/// Returns the namespace and the resource in an API path. Either may be empty.
fn location(path: &str) -> (&str, &str) {
    let segments = Vec::from_iter(path.split('/').skip(if path.starts_with("/api/") { 3 } else { 4 }));
    match segments[..] {
        ["namespaces", namespace, resource, ..] => (namespace, resource),
        [resource, ..] => ("", resource),
        [] => ("", ""),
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
