//! The pages of a node at its own port, where a kubelet has them. A server authenticates and
//! authorizes each client.

use crate::auth::pki::Peer;
use crate::client::RemoteClient;
use crate::handlers::node_proxy::{find_page, page_response};
use crate::node::port_access::{Access, AccessRequest};
use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::error::failure_response;
use http::request::Parts;
use http::{Request, Response, header};
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_driver::api::logs::{LogRegistry, LogSource as _};
use steersman_network::http_server::{self, Handler, Settings};
use steersman_network::proxy::PodStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Time for the one request of a connection, so that no client keeps the place of a tunnel.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of request headers, which need little more than a token.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// Maximum concurrent reviews, which clients without credentials can cause too.
const MAX_REVIEWS: usize = 4;
/// Time for which a client keeps its access while no server responds, as long as a kubelet caches it.
const GRANT_LIFETIME: Duration = Duration::from_secs(300);
/// Time that such a client waits for a server: well within the timeout of a scrape.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum remembered grants: far more than a node has monitors.
const MAX_GRANTS: usize = 256;

/// The server that decides who may read the pages of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Reviewer {
    /// The server in this process.
    Local(ApiService),
    /// The servers that the node has joined.
    Remote(RemoteClient),
}

impl Reviewer {
    async fn review(&self, node: &str, request: &AccessRequest) -> Result<Access, Failure> {
        match self {
            Reviewer::Local(service) => service.node_access(node, request).await,
            Reviewer::Remote(client) => client.node_access(node, request).await.map_err(|error| {
                ApiError::Unavailable(format!("node {node} needs a server to verify the credentials, but the request to the server failed: {error}")).into()
            }),
        }
    }
}

/// Serves `/metrics`, `/metrics/cadvisor`, `/metrics/resource`, `/pods` and `/stats/summary` of one node.
#[derive(Debug)]
pub struct Monitoring {
    node: Str,
    agents: Arc<LogRegistry>,
    reviewer: Reviewer,
    reviews: Semaphore,
    /// Requests are handled here, so that they delay no traffic on the threads of the tunnels.
    runtime: Handle,
    /// Time of the last grant, by the hash of its request.
    grants: Mutex<BTreeMap<[u8; 32], Instant>>,
}

impl Monitoring {
    /// Creates the endpoint of a node whose agent registers in `agents`.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn new(node: &str, agents: Arc<LogRegistry>, reviewer: Reviewer) -> Self {
        let reviews = Semaphore::new(MAX_REVIEWS);
        Monitoring {
            node: node.into(),
            agents,
            reviewer,
            reviews,
            runtime: Handle::current(),
            grants: Mutex::default(),
        }
    }

    /// Responds to one request over HTTP/1.1.
    pub async fn serve(self: Arc<Self>, stream: Box<dyn PodStream>, peer: Option<Peer>) {
        let mut settings = Settings::default();
        settings.single_request_timeout = Some(REQUEST_TIMEOUT);
        settings.max_header_bytes = Some(MAX_HEADER_BYTES);
        let handler = Handler::new(self, move |this, request| this.respond_in_task(request, peer.clone()));
        http_server::serve_connection(stream, settings, handler).await;
    }

    /// Responds in a task of the node's runtime. The task ends with the connection.
    async fn respond_in_task(self: Arc<Self>, request: Request<Incoming>, peer: Option<Peer>) -> Response<Body> {
        let (parts, _) = request.into_parts();
        let runtime = self.runtime.clone();
        let mut task = JoinSet::new();
        task.spawn_on(async move { self.respond(&parts, peer.as_ref()).await }, &runtime);
        match task.join_next().await {
            Some(Ok(Ok(response))) => response,
            Some(Ok(Err(failure))) => failure_response(&failure),
            Some(Err(_)) | None => failure_response(&Failure::internal("the request was aborted")),
        }
    }

    async fn respond(&self, parts: &Parts, peer: Option<&Peer>) -> Result<Response<Body>, Failure> {
        let authorization = parts.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        if peer.is_none() && authorization.is_none() {
            return Err(Failure::unauthorized());
        }
        let (page, subresource) = find_page(&parts.method, parts.uri.path())?;
        let request = AccessRequest {
            certificate: peer.map(|peer| (peer.user.clone(), peer.groups.clone())),
            authorization: authorization.map(str::to_owned),
            subresource: subresource.to_owned(),
        };
        match self.access(&request).await? {
            Access::Granted => page_response(&parts.headers, self.agents.page(&self.node, page).await?),
            Access::Unauthorized => Err(Failure::unauthorized()),
            Access::Forbidden(message) => Err(Failure::forbidden(message)),
        }
    }

    /// Asks a server. If none responds, a recent grant still holds: monitoring matters most then.
    async fn access(&self, request: &AccessRequest) -> Result<Access, Failure> {
        let key: [u8; 32] = Sha256::digest(json!(request).to_string()).into();
        let grants = || self.grants.lock();
        grants().retain(|_, at| at.elapsed() < GRANT_LIFETIME);
        let is_known = grants().contains_key(&key);
        let review = async {
            let _permit = self.reviews.acquire().await;
            self.reviewer.review(&self.node, request).await
        };
        let access = if is_known {
            let Ok(Ok(access)) = timeout(REVIEW_TIMEOUT, review).await else { return Ok(Access::Granted) };
            access
        } else {
            review.await?
        };
        let mut grants = grants();
        grants.remove(&key);
        if matches!(access, Access::Granted) && grants.len() < MAX_GRANTS {
            grants.insert(key, Instant::now());
        }
        Ok(access)
    }
}
