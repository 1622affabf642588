//! Endpoints other than the objects of Kubernetes: one row with path, methods, access rule, metric
//! label and handler for each. The dispatcher applies the rules, self-reviews read them, and the
//! request metrics take their labels from here.
//!
//! To add an endpoint, write a handler, and a row in the table of its subject. As an example, an endpoint that restarts
//! a node:
//!
//! ```text
//! // handlers/restart.rs
//! impl Call<'_> {
//!     pub(crate) async fn restart(&self, node: &str) -> Result<Response<Body>, Failure> { … }
//! }
//!
//! // endpoints/nodes.rs
//! Endpoint {
//!     paths: &["/apis/steersman.io/v1/nodes/{node}/restart"],
//!     methods: POST,
//!     access: Access::only(Users::Masters, "User {user} may not restart nodes"),
//!     label: ["steersman.io", "v1", "nodes", "restart"],
//!     handler: |call, path, _| Box::pin(async move { call.restart(path.get("node")).await }),
//! },
//! ```
//!
//! [`path`](crate::routing::path) explains the patterns, [`Access`] the rules. A kind of Kubernetes
//! needs no row: its paths follow from its schema. Its subresources have [their own
//! table](crate::routing::subresources).

mod kubernetes;
mod nodes;
mod steersman;

use crate::request_metrics::{EndpointLabel, MAX_ENDPOINTS};
use crate::routing::endpoint::Endpoint;
use crate::routing::path::PathParams;
use crate::routing::route::{address, segments};
use steersman_apiserver::access::user::User;
use steersman_apiserver::address::Address;

fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    const COUNT: usize = kubernetes::ENDPOINTS.len() + steersman::ENDPOINTS.len() + nodes::ENDPOINTS.len();
    const { assert!(COUNT < MAX_ENDPOINTS, "raise MAX_ENDPOINTS") };
    kubernetes::ENDPOINTS.iter().chain(steersman::ENDPOINTS).chain(nodes::ENDPOINTS)
}

/// Target of a path.
pub(crate) enum Route {
    /// An object, a collection, or a subresource.
    Object(Address),
    Endpoint(&'static Endpoint, PathParams),
}

/// Returns the target of a path, or `None` for unknown paths.
pub(crate) fn route(path: &str) -> Option<Route> {
    let segments = segments(path)?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    if let Some(address) = address(&segments) {
        return Some(Route::Object(address));
    }
    endpoints().find_map(|endpoint| {
        let params = endpoint.paths.iter().find_map(|pattern| PathParams::parse(pattern, &segments))?;
        Some(Route::Endpoint(endpoint, params))
    })
}

/// Returns whether the groups of a user allow a path with a verb such as `get`. Access to objects is decided by
/// their attributes, and not here.
fn may_use(user: &User, verb: &str, path: &str) -> bool {
    match route(path) {
        _ if user.is_master() => true,
        Some(Route::Endpoint(endpoint, path)) => {
            let has_verb = endpoint.methods.iter().any(|method| method.as_str().to_lowercase() == verb);
            has_verb && endpoint.access.allows(user, &path)
        }
        Some(Route::Object(_)) | None => false,
    }
}

/// Returns the index of the counters for a label: that of the first endpoint with it.
pub(crate) fn counter_index(label: EndpointLabel) -> usize {
    endpoints().position(|endpoint| endpoint.label == label).unwrap_or_default()
}

#[cfg(test)]
mod tests;
