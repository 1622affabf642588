//! The reasons why a request is not served.

use http::StatusCode;
use std::borrow::Cow;
use std::error::Error as _;
use std::io;
use steersman_application::gateway::TooCostly;

/// Converts an error of hyper for the access log. The text of hyper alone does not name the cause.
pub(crate) fn with_cause(error: hyper::Error) -> io::Error {
    match error.source() {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}

const WITHOUT_POD: &str = "the backend has no ready pod";

/// A response of the gateway itself, for a request that it cannot serve.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    /// The text for the client.
    pub(crate) reason: Cow<'static, str>,
    /// The text for the access log, which may have internal names.
    pub(crate) detail: Option<String>,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, reason: impl Into<Cow<'static, str>>) -> Self {
        Failure { status, reason: reason.into(), detail: None }
    }

    pub(crate) fn of_rule(status: u16, reason: &str) -> Self {
        Failure::new(StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), reason.to_owned())
    }

    pub(crate) fn of_backend(error: impl std::fmt::Display) -> Self {
        Failure {
            detail: Some(error.to_string()),
            ..Failure::new(StatusCode::BAD_GATEWAY, "the request to the backend failed")
        }
    }

    pub(crate) fn of_filter<E>(_: E) -> Self {
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "one of the route's filters produced an invalid request")
    }

    pub(crate) fn without_pod() -> Self {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, WITHOUT_POD)
    }

    pub(crate) fn is_without_pod(&self) -> bool {
        self.reason == WITHOUT_POD
    }

    pub(crate) fn stalled() -> Self {
        Failure::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")
    }

    pub(crate) fn too_large() -> Self {
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "the request body is too large")
    }
}

impl From<TooCostly> for Failure {
    fn from(error: TooCostly) -> Self {
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}
