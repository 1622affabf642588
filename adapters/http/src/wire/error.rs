//! Responses with an error or a JSON document.

use crate::wire::body::{Body, BodyError};
use http::{HeaderValue, Response, StatusCode, header};
use serde_json::Value;
use steersman_apiserver::status::Failure;

/// Returns an error as a response.
pub(crate) fn failure_response(failure: &Failure) -> Response<Body> {
    let mut response = json_response(failure.code, &failure.status());
    if let Some(secs) = failure.details["retryAfterSeconds"].as_u64()
        && let Ok(value) = HeaderValue::from_str(&secs.to_string())
    {
        response.headers_mut().insert(header::RETRY_AFTER, value);
    }
    if failure.code == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Returns a JSON response.
pub(crate) fn json_response(code: StatusCode, value: &Value) -> Response<Body> {
    bytes_response(code, "application/json", value.to_string())
}

/// Returns a response of bytes.
pub(crate) fn bytes_response(
    code: StatusCode,
    media_type: &'static str,
    bytes: impl Into<bytes::Bytes>,
) -> Response<Body> {
    let mut response = Response::new(Body::whole(bytes));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

impl From<BodyError> for Failure {
    fn from(error: BodyError) -> Self {
        let message = error.to_string();
        match error {
            BodyError::TooLarge(_) => Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", message),
            BodyError::Timeout(_) => Failure::new(StatusCode::REQUEST_TIMEOUT, "Timeout", message),
            BodyError::Interrupted(_) => Failure::bad_request(message),
        }
    }
}
