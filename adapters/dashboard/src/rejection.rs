//! Errors in the API's `Status` format, so that pages parse only one format.

use http::{HeaderValue, Response, StatusCode, header};
use serde_json::json;
use std::fmt::Display;
use steersman_http::Body;
use steersman_projects::Error;
use steersman_projects::errors::format_causes;

/// A request that is rejected before it reaches the API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) code: StatusCode,
    pub(crate) message: String,
}

impl Rejection {
    pub(crate) fn new(code: StatusCode, message: impl Into<String>) -> Self {
        Rejection { code, message: message.into() }
    }

    pub(crate) fn bad_request(error: impl Display) -> Self {
        Rejection::new(StatusCode::BAD_REQUEST, error.to_string())
    }

    /// The API's response was cut short or malformed.
    pub(crate) fn bad_gateway(error: impl Display) -> Self {
        Rejection::new(StatusCode::BAD_GATEWAY, error.to_string())
    }

    pub(crate) fn method_not_allowed() -> Self {
        Rejection::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed for this path")
    }

    pub(crate) fn signed_out() -> Self {
        let message = "not signed in, or the session has expired: run `steer dashboard` for a sign-in link";
        Rejection::new(StatusCode::UNAUTHORIZED, message)
    }

    pub(crate) fn response(&self) -> Response<Body> {
        let code = self.code.as_u16();
        json_response(
            self.code,
            &json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
            "message": self.message, "code": code}),
        )
    }
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        let code = match error.root() {
            Error::Status(status) => StatusCode::from_u16(status.code).unwrap_or(StatusCode::BAD_GATEWAY),
            Error::NotFound(_) => StatusCode::NOT_FOUND,
            Error::Connection(_) | Error::InvalidResponse(_) => StatusCode::BAD_GATEWAY,
            _ => StatusCode::BAD_REQUEST,
        };
        match error {
            Error::Status(status) => Rejection::new(code, status.message),
            error => Rejection::new(code, format_causes(&error)),
        }
    }
}

/// The media type of a stream with one JSON document on each line.
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

/// Returns a response with a JSON document.
pub(crate) fn json_response(code: StatusCode, value: &serde_json::Value) -> Response<Body> {
    let mut response = typed_response("application/json", Body::whole(value.to_string()));
    *response.status_mut() = code;
    response
}

/// Returns a successful response.
pub(crate) fn typed_response(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
