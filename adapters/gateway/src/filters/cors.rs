//! Cross-origin resource sharing.

use crate::download::ResponseBody;
use crate::upload::RequestBody;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use steersman_application::gateway::Cors;

fn value(text: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(text).ok().filter(|value| !value.is_empty())
}

fn matches(allowed: &str, origin: &str) -> bool {
    let default = if allowed.starts_with("https:") { ":443" } else { ":80" };
    let allowed = allowed.strip_suffix(default).unwrap_or(allowed);
    match allowed.split_once('*') {
        Some((start, end)) => origin.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => allowed.eq_ignore_ascii_case(origin),
    }
}

/// Adds the headers for an origin to a response. Returns whether the origin is allowed.
pub(super) fn allow(cors: &Cors, origin: Option<&HeaderValue>, headers: &mut HeaderMap) -> bool {
    headers.append(VARY, HeaderValue::from_static("origin"));
    let is_allowed =
        |origin: &&HeaderValue| origin.to_str().is_ok_and(|it| cors.origins.iter().any(|own| matches(own, it)));
    let Some(origin) = origin.filter(is_allowed) else { return false };
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
    headers
        .extend(cors.allows_credentials.then(|| (ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"))));
    headers.extend(value(&cors.exposed).map(|value| (ACCESS_CONTROL_EXPOSE_HEADERS, value)));
    true
}

/// Responds to a preflight request.
pub(super) fn preflight(cors: &Cors, request: &Request<RequestBody>) -> Option<Response<ResponseBody>> {
    let asked = request.headers();
    if request.method() != Method::OPTIONS || !asked.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let mut response = ResponseBody::text(StatusCode::NO_CONTENT, String::new());
    let headers = response.headers_mut();
    if allow(cors, asked.get(ORIGIN), headers) {
        for (name, allowed, wanted) in [
            (ACCESS_CONTROL_ALLOW_METHODS, &cors.methods, ACCESS_CONTROL_REQUEST_METHOD),
            (ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers, ACCESS_CONTROL_REQUEST_HEADERS),
        ] {
            // With credentials, browsers do not take the wildcard.
            let allowed = if allowed == "*" { asked.get(wanted).cloned() } else { value(allowed) };
            headers.extend(allowed.map(|allowed| (name, allowed)));
        }
        headers.insert(ACCESS_CONTROL_MAX_AGE, cors.max_age.into());
    }
    Some(response)
}
