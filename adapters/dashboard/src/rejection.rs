//! Errors in the API's `Status` format, so that pages parse only one format.

use http::{HeaderValue, Response, StatusCode, header};
use serde_json::json;
use steersman_http::Body;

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

/// Returns a response with a JSON document.
pub(crate) fn json_response(code: StatusCode, value: &serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::whole(value.to_string()));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
