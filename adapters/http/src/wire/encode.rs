//! Response encodings besides plain JSON: YAML for clients that prefer it, and gzip for large
//! responses.

use crate::wire::body::{Body, Compressed};
use crate::wire::negotiate;
use http::{HeaderMap, HeaderValue, Response, header};
use serde_json::Value;
use steersman_kubernetes::to_yaml;

/// Encodes a response as the request's `headers` prefer.
pub(crate) async fn encode_response(headers: &HeaderMap, response: Response<Body>) -> Response<Body> {
    let is_json = response.headers().get(header::CONTENT_TYPE).is_some_and(|v| v == "application/json");
    match is_json {
        true if negotiate::prefers_yaml(headers) => yaml(response).await,
        true if negotiate::accepts_gzip(headers) && !response.headers().contains_key(header::ETAG) => gzip(response),
        _ => response,
    }
}

async fn yaml(response: Response<Body>) -> Response<Body> {
    let (mut parts, body) = response.into_parts();
    let bytes = body.collect_all().await.unwrap_or_default();
    let value: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/yaml"));
    Response::from_parts(parts, Body::whole(to_yaml(&value)))
}

fn gzip(response: Response<Body>) -> Response<Body> {
    let (mut parts, body) = response.into_parts();
    let body = match body.compress() {
        Compressed::No(body) => body,
        Compressed::Yes(body) => {
            parts.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            body
        }
    };
    parts.headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    Response::from_parts(parts, body)
}
