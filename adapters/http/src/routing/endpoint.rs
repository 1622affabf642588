//! A row in the table of [`endpoints`](crate::routing::endpoints).

use super::access::Access;
use crate::call::{Call, ResponseFuture};
use crate::request_metrics::EndpointLabel;
use crate::routing::path::PathParams;
use crate::wire::body::Body;
use http::Method;

pub(crate) const GET: &[Method] = &[Method::GET];
pub(crate) const READ: &[Method] = &[Method::GET, Method::HEAD];
pub(crate) const POST: &[Method] = &[Method::POST];
pub(crate) const READ_AND_POST: &[Method] = &[Method::GET, Method::HEAD, Method::POST];
pub(crate) const READ_AND_REPORT: &[Method] = &[Method::GET, Method::HEAD, Method::POST, Method::PUT];
/// The handler distinguishes the methods, because they depend on more than the path.
pub(crate) const ANY: &[Method] = &[];

/// An endpoint: paths, rules, and the handler.
pub(crate) struct Endpoint {
    /// Patterns of its paths, see [`path`](crate::routing::path).
    pub(crate) paths: &'static [&'static str],
    /// Methods that it has. All others get 405.
    pub(crate) methods: &'static [Method],
    /// Users that may use it. All others get 403.
    pub(crate) access: Access,
    /// Group, version, resource and subresource in the request metrics. Endpoints with the same
    /// label are counted together.
    pub(crate) label: EndpointLabel,
    pub(crate) handler: for<'a> fn(Call<'a>, PathParams, Body) -> ResponseFuture<'a>,
}

/// Returns whether `methods`, which may be [`ANY`], contain a method.
pub(crate) fn has_method(methods: &[Method], method: &Method) -> bool {
    methods.is_empty() || methods.contains(method)
}
