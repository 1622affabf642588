//! The HTTP server of the service and its nodes: finds the route of a request, and responds in JSON.

use super::fields::{self, Field, ValidatedBody};
use super::guard::Guard;
use super::openapi;
use super::route::{Body, ErrorResponse, Reply, Route, RouteRequest};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::Duration;
use steersman_network::http_server::{self, Handler, Settings};
use tokio::net::TcpListener;

/// Maximum body size in bytes, hundreds of times the size of a pod with all its lists.
const MAX_BODY: usize = 1 << 20;
/// Maximum concurrent connections, well below the usual limit of open files.
const MAX_CONNECTIONS: usize = 512;
/// Timeout for request headers.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for running requests to finish during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Routes and access rules of a listener.
pub(super) struct Endpoint<S: 'static> {
    pub(super) state: Arc<S>,
    pub(super) routes: &'static [Route<S>],
    pub(super) guard: Guard,
}

/// Returns the variable segment of a path that matches the pattern.
fn match_path<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    let mut path_param = "";
    let mut wanted = pattern.split('/');
    let mut given = path.split('/');
    loop {
        match (wanted.next(), given.next()) {
            (None, None) => return Some(path_param),
            (Some(part), Some(text)) if part.starts_with('{') && !text.is_empty() => path_param = text,
            (Some(part), Some(text)) if part == text => {}
            _ => return None,
        }
    }
}

impl<S: Send + Sync + 'static> Endpoint<S> {
    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let path = request.uri().path().to_owned();
        // Existing Kube-9 clients omit the trailing slash.
        if self.guard.authorize(request.headers()).is_ok()
            && self.routes.iter().any(|route| path == route.path.trim_end_matches('/') && path != route.path)
        {
            return redirect(&request, &path);
        }
        let is_head = request.method() == Method::HEAD;
        let (status, body, allow) = match self.handle(&path, request).await {
            Ok(reply) => (reply.status, reply.body, None),
            Err((rejection, allow)) => {
                let error = ("error".to_owned(), rejection.error.into());
                let object: Map<String, Value> = std::iter::once(error).chain(rejection.extra).collect();
                (rejection.status, Body::Json(Value::Object(object)), allow)
            }
        };
        let (kind, text) = match body {
            Body::Text(text) => ("text/plain; charset=utf-8", text),
            Body::Json(value) => ("application/json", value.to_string()),
        };
        let bytes = if is_head { Bytes::new() } else { Bytes::from(text) };
        let mut response = Response::new(Full::new(bytes));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if status == StatusCode::PAYLOAD_TOO_LARGE {
            // The rest of the body is not read.
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(allow) = allow.and_then(|allow| HeaderValue::from_str(&allow).ok()) {
            headers.insert(header::ALLOW, allow);
        }
        response
    }

    /// Handles a request. The second part of an error lists the allowed methods if the path exists
    /// with another method.
    async fn handle(&self, path: &str, request: Request<Incoming>) -> Result<Reply, (ErrorResponse, Option<String>)> {
        let plain = |rejection| (rejection, None);
        self.guard.authorize(request.headers()).map_err(plain)?;
        let method = if request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
        if path == openapi::PATH && method == Method::GET {
            return Ok(Reply::json(openapi::document(self.routes, self.guard.token.is_some())));
        }
        let candidates: Vec<_> =
            self.routes.iter().filter_map(|route| Some((route, match_path(route.path, path)?))).collect();
        let Some((route, path_param)) = candidates.iter().find(|(route, _)| route.method == method) else {
            let methods: Vec<&str> = candidates.iter().map(|(route, _)| route.method.as_str()).collect();
            return Err(match methods.is_empty() {
                true => {
                    let error = format!("no route {path:?}: {} lists all routes", openapi::PATH);
                    plain(ErrorResponse::not_found(error))
                }
                false => {
                    let allow = methods.join(", ");
                    let error = format!("{path} accepts {allow}, not {method}");
                    (ErrorResponse::new(StatusCode::METHOD_NOT_ALLOWED, error), Some(allow))
                }
            });
        };
        let body = read_body(request, route.body).await.map_err(plain)?;
        let call = RouteRequest { path_param: (*path_param).to_owned(), body };
        (route.handler)(&self.state, call).await.map_err(plain)
    }
}

/// Redirects a client to the path with a trailing slash.
fn redirect(request: &Request<Incoming>, path: &str) -> Response<Full<Bytes>> {
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut response = Response::new(Full::default());
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    if let Ok(to) = HeaderValue::from_str(&format!("{path}/{query}")) {
        response.headers_mut().insert(header::LOCATION, to);
    }
    response
}

/// Reads and checks a body.
async fn read_body(
    request: Request<Incoming>,
    fields: Option<&'static [Field]>,
) -> Result<ValidatedBody, ErrorResponse> {
    let kind = request.headers().get(header::CONTENT_TYPE).map(|kind| kind.to_str().unwrap_or("?").to_owned());
    let collected = tokio::time::timeout(BODY_TIMEOUT, Limited::new(request.into_body(), MAX_BODY).collect());
    let body = match collected.await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            let error = format!("the body is larger than {MAX_BODY} bytes");
            return Err(ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, error));
        }
        Ok(Err(error)) => {
            return Err(ErrorResponse::bad_request(format!(
                "the connection closed while the body was being read: {error}"
            )));
        }
        Err(_) => return Err(ErrorResponse::new(StatusCode::REQUEST_TIMEOUT, "timed out while reading the body")),
    };
    let text = std::str::from_utf8(&body).map_err(|_| ErrorResponse::bad_request("the body is not UTF-8"))?;
    let text = text.trim_start_matches('\u{feff}').trim();
    let is_json = kind.as_deref().is_some_and(|kind| {
        kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
    });
    if !is_json && (fields.is_some() || !text.is_empty()) {
        let given = kind.map_or_else(|| "but the header is missing".to_owned(), |kind| format!("not {kind:?}"));
        return Err(ErrorResponse::bad_request(format!(
            "the body must be JSON, with the Content-Type application/json, {given}"
        )));
    }
    let Some(fields) = fields else { return Ok(ValidatedBody::default()) };
    if text.is_empty() {
        return Err(ErrorResponse::bad_request("the body is empty: send a JSON object"));
    }
    let value: Value = serde_json::from_str(text)
        .map_err(|error| ErrorResponse::bad_request(format!("the body is not JSON: {error}")))?;
    fields::check(&value, fields).map_err(ErrorResponse::bad_request)
}

/// Serves until `stop` resolves, then gives running requests a short time to finish.
pub(super) async fn serve<S: Send + Sync + 'static>(
    listener: TcpListener,
    endpoint: Arc<Endpoint<S>>,
    stop: impl Future<Output = ()> + Send + 'static,
) {
    let mut settings = Settings::default();
    settings.max_connections = MAX_CONNECTIONS;
    settings.header_timeout = HEAD_TIMEOUT;
    settings.drain_timeout = Some(DRAIN_TIMEOUT);
    let handler = Handler::new(endpoint, |endpoint, request| async move { endpoint.respond(request).await });
    http_server::serve(listener, settings, handler, stop).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_match_segment_by_segment() {
        assert_eq!(match_path("/nodes/{id}/heartbeat", "/nodes/7/heartbeat"), Some("7"));
        assert_eq!(match_path("/nodes/", "/nodes/"), Some(""));
        for path in ["/nodes//heartbeat", "/nodes/7", "/nodes/7/heartbeat/"] {
            assert_eq!(match_path("/nodes/{id}/heartbeat", path), None, "{path}");
        }
    }
}
