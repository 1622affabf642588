//! The attributes by which an HTTP request is authorized.

use crate::wire::query::Query;
use http::Method;
use steersman_apiserver::access::attributes::Attributes;
use steersman_apiserver::address::Address;

/// Returns the authorization verb of a request.
pub(crate) fn verb(method: &Method, named: bool, watch: bool) -> &'static str {
    match (method, named) {
        (&Method::POST, _) => "create",
        (&Method::PUT, _) => "update",
        (&Method::PATCH, _) => "patch",
        (&Method::DELETE, true) => "delete",
        (&Method::DELETE, false) => "deletecollection",
        _ if watch => "watch",
        (_, true) => "get",
        (_, false) => "list",
    }
}

/// Returns the attributes of a request to an address.
pub(crate) fn attributes<'a>(verb: &'a str, address: &'a Address, query: &Query<'_>) -> Attributes<'a> {
    Attributes::of(verb, address, query.get("fieldSelector"), query.get("labelSelector"))
}
