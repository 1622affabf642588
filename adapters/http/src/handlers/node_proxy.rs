//! The pages of a node for monitoring: the subresource `proxy` of nodes, and the check of the
//! clients that call a node's own port.

use super::exposition::metrics_response;
use super::proxy::{Target, path_below_proxy};
use crate::call::Call;
use crate::node::port_access::{Access, AccessRequest};
use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use serde_json::json;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::user::User;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::{Key, Kind, Node};
use steersman_driver::api::logs::{NodePage, PageContent};

/// Path of each page, and the subresource of nodes that authorizes it at the node's port.
const PAGES: [(&str, NodePage, &str); 5] = [
    ("metrics", NodePage::Agent, "metrics"),
    ("metrics/cadvisor", NodePage::Cadvisor, "metrics"),
    ("metrics/resource", NodePage::Resource, "metrics"),
    ("pods", NodePage::Pods, "pods"),
    ("stats/summary", NodePage::Summary, "stats"),
];

/// The usual port of a kubelet, which clients put into the path.
const KUBELET_PORT: &str = "10250";

/// Returns the page of a request, and the subresource that authorizes it.
pub(crate) fn find_page(method: &Method, path: &str) -> Result<(NodePage, &'static str), Failure> {
    let Some((_, page, subresource)) = PAGES.iter().find(|(known, ..)| *known == path.trim_matches('/')) else {
        let message = format!("a node serves only /{}", PAGES.map(|(path, ..)| path).join(", /"));
        return Err(Failure { message, ..Failure::no_such_path() });
    };
    match *method {
        Method::GET | Method::HEAD => Ok((*page, subresource)),
        _ => Err(Failure::method_not_allowed()),
    }
}

/// Returns a page in the format that the headers of its request accept.
pub(crate) fn page_response(headers: &HeaderMap, content: PageContent) -> Result<Response<Body>, Failure> {
    match content {
        PageContent::Json(document) => Ok(json_response(StatusCode::OK, &document)),
        PageContent::Metrics(metrics) if metrics.is_well_named() => Ok(metrics_response(headers, metrics)),
        _ => Err(Failure::internal("the node sent an invalid page")),
    }
}

impl ApiService {
    /// Authenticates the client of a node's port, and decides whether it may read a page.
    pub(crate) async fn node_access(&self, node: &str, request: &AccessRequest) -> Result<Access, Failure> {
        let (mut parts, ()) = Request::new(()).into_parts();
        if let Some((name, groups)) = &request.certificate {
            parts.extensions.insert(User { name: name.as_str().into(), groups: groups.as_slice().into() });
        }
        if let Some(value) = request.authorization.as_deref().and_then(|text| HeaderValue::from_str(text).ok()) {
            parts.headers.insert(header::AUTHORIZATION, value);
        }
        let user = match self.authenticate(None, &parts, &mut None).await {
            Err(failure) if failure.code == StatusCode::UNAUTHORIZED => return Ok(Access::Unauthorized),
            authenticated => authenticated?.0.user,
        };
        let subresource = &request.subresource;
        let attrs = Attributes { verb: "get", resource: "nodes", subresource, name: node, ..Attributes::default() };
        Ok(match self.server().decide(&user, &attrs).await? {
            Decision::Allowed(_) => Access::Granted,
            Decision::Denied(reason) => Access::Forbidden(user.forbidden(&attrs, &reason).message),
        })
    }
}

impl Call<'_> {
    /// Responds with a page of a node, which its agent sends on its connection to a server.
    pub(crate) async fn node_proxy(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let id = address.partial_key().name;
        let target = Target::parse(&id).ok_or_else(|| Failure::bad_request(format!("invalid node request {id:?}")))?;
        let stored = self.api().get(&Key::cluster(Kind::Node, target.name)).await?;
        let own_port = stored.typed::<Node>().map(|node| node.status.daemon_endpoints.kubelet_endpoint.port);
        if !matches!(target.port, "" | KUBELET_PORT) && target.port.parse().ok() != own_port {
            let message = format!("nodes/proxy can only connect to the node's agent: remove the port from {id:?}");
            return Err(Failure::bad_request(message));
        }
        let (page, _) = find_page(self.method, path_below_proxy(self.uri).unwrap_or_default())?;
        match self.api().node_page(target.name, page).await {
            // The node's agent may be connected to another server.
            Err(error @ ApiError::Unavailable(_)) => self.forward_to_any(Bytes::new(), error.into()).await,
            content => page_response(self.headers, content?),
        }
    }

    /// Tells an agent whether a client may read one of its pages (`POST …/access`).
    pub(crate) async fn review_node_access(&self, node: &str, body: Body) -> Result<Response<Body>, Failure> {
        let request: AccessRequest = serde_json::from_slice(&body.read().await?)
            .map_err(|error| Failure::bad_request(format!("invalid access request: {error}")))?;
        Ok(json_response(StatusCode::OK, &json!(self.service.node_access(node, &request).await?)))
    }
}
