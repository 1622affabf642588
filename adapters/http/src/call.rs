//! The request that a handler works on. `decode` reads its body, and `render` encodes its response.

pub(crate) mod decode;
pub(crate) mod render;

use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use crate::wire::negotiate::Format;
use crate::wire::query::Query;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, Response, StatusCode, Uri};
use std::sync::Arc;
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::user::{Identity, User};
use steersman_apiserver::status::Failure;
use steersman_driver::api::Api;

/// Response of a handler, once it is ready.
pub(crate) type ResponseFuture<'a> = BoxFuture<'a, Result<Response<Body>, Failure>>;

/// One request by one user, after routing.
pub(crate) struct Call<'a> {
    pub(crate) service: &'a ApiService,
    pub(crate) identity: &'a Identity,
    /// User of the identity.
    pub(crate) user: &'a User,
    /// The grant whose end also ends the streams of this request.
    pub(crate) grant: Option<&'a crate::auth::grant::Grant>,
    pub(crate) method: &'a Method,
    pub(crate) uri: &'a Uri,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) extensions: &'a http::Extensions,
    pub(crate) query: Query<'a>,
    pub(crate) format: Format,
    pub(crate) warnings: &'a mut Vec<String>,
    /// `None` without an audit log.
    pub(crate) record: Option<&'a mut crate::audit::Record>,
}

impl Call<'_> {
    pub(crate) fn api(&self) -> &Arc<Api> {
        self.service.api()
    }

    pub(crate) fn server(&self) -> &ApiServer {
        self.service.server()
    }

    pub(crate) fn json(&self, code: StatusCode, value: &serde_json::Value) -> Response<Body> {
        json_response(code, value)
    }
}
