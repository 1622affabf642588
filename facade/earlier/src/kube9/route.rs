//! The routes of a listener, with the requests and responses of their handlers.

use super::fields::{Field, ValidatedBody};
use hyper::{Method, StatusCode};
use serde_json::{Map, Value, json};
use std::pin::Pin;
use steersman_core::ApiError;

/// A successful response.
#[derive(Debug, PartialEq)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) body: Body,
}

/// A response body.
#[derive(Debug, PartialEq)]
pub(super) enum Body {
    Text(String),
    Json(Value),
}

impl Reply {
    pub(super) fn text(text: impl Into<String>) -> Self {
        Reply { status: StatusCode::OK, body: Body::Text(text.into()) }
    }

    pub(super) fn json(value: Value) -> Self {
        Reply { status: StatusCode::OK, body: Body::Json(value) }
    }

    pub(super) fn created(value: Value) -> Self {
        Reply { status: StatusCode::CREATED, body: Body::Json(value) }
    }

    pub(super) fn message(text: impl Into<String>) -> Self {
        Reply::json(json!({"message": text.into()}))
    }

    /// Lists the request fields that had no effect, if there are any.
    pub(super) fn with_ignored(mut self, ignored: &[String]) -> Self {
        if let (Body::Json(Value::Object(object)), false) = (&mut self.body, ignored.is_empty()) {
            object.insert("ignored_fields".to_owned(), ignored.into());
        }
        self
    }
}

/// An error response.
#[derive(Debug, PartialEq)]
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    pub(super) error: String,
    /// Additional fields of the response.
    pub(super) extra: Map<String, Value>,
}

impl ErrorResponse {
    pub(super) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        ErrorResponse { status, error: error.into(), extra: Map::new() }
    }

    pub(super) fn bad_request(error: impl Into<String>) -> Self {
        ErrorResponse::new(StatusCode::BAD_REQUEST, error)
    }

    pub(super) fn not_found(error: impl Into<String>) -> Self {
        ErrorResponse::new(StatusCode::NOT_FOUND, error)
    }

    pub(super) fn internal(error: impl Into<String>) -> Self {
        ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    }

    pub(super) fn unavailable(error: impl Into<String>) -> Self {
        ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, error)
    }
}

impl From<ApiError> for ErrorResponse {
    fn from(error: ApiError) -> Self {
        let status = match &error {
            ApiError::NotFound(_) => StatusCode::NOT_FOUND,
            ApiError::Invalid { .. } | ApiError::BadRequest(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ErrorResponse::new(status, error.to_string())
    }
}

pub(super) type HandlerResult = Result<Reply, ErrorResponse>;
pub(super) type HandlerFuture<'a> = Pin<Box<dyn Future<Output = HandlerResult> + Send + 'a>>;

/// Input of a handler.
#[derive(Debug, Default)]
pub(super) struct RouteRequest {
    /// The value of `{id}` or `{name}` in the path.
    pub(super) path_param: String,
    pub(super) body: ValidatedBody,
}

impl RouteRequest {
    /// Returns the ID in the path.
    ///
    /// # Errors
    /// When it is not an integer, which is treated as not found.
    pub(super) fn id(&self, kind: &str) -> Result<u32, ErrorResponse> {
        let id = self.path_param.parse().ok().filter(|_| self.path_param.bytes().all(|byte| byte.is_ascii_digit()));
        id.ok_or_else(|| {
            ErrorResponse::not_found(format!("{kind} {:?} not found: an ID is an integer", self.path_param))
        })
    }

    /// Parses the body as a type with the fields of the route's table.
    pub(super) fn parse_body<T: serde::de::DeserializeOwned>(&mut self) -> Result<T, ErrorResponse> {
        let object = Value::Object(std::mem::take(&mut self.body.object));
        serde_json::from_value(object).map_err(|error| ErrorResponse::bad_request(error.to_string()))
    }
}

/// One route.
pub(super) struct Route<S> {
    pub(super) method: Method,
    /// Path with `{id}` or `{name}` as a variable segment.
    pub(super) path: &'static str,
    pub(super) about: &'static str,
    /// Status codes of its responses besides 400.
    pub(super) codes: &'static [u16],
    /// Fields of the body; `None` if it has no body.
    pub(super) body: Option<&'static [Field]>,
    pub(super) handler: for<'a> fn(&'a S, RouteRequest) -> HandlerFuture<'a>,
}
