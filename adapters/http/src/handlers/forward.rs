//! Forwarding to the other servers of the cluster. Requests that only the leader can handle go to
//! the leader. Requests that only the server of a node can handle go to the servers in turn until
//! one succeeds. Clients do not notice. Each request is forwarded at most once, after its user is
//! authorized.

use crate::call::Call;
use crate::client::RemoteClient;
use crate::client::peers::Peers;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, header};
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;

/// Marks a forwarded request, which the receiving server must handle itself.
const FORWARDED: HeaderName = HeaderName::from_static("steersman-passed-on");
/// Headers that are forwarded.
const HEADERS: [HeaderName; 3] = [header::ACCEPT, header::CONTENT_TYPE, header::USER_AGENT];

impl Call<'_> {
    /// Returns the other servers, unless one of them forwarded this request.
    fn peers(&self) -> Option<&Peers> {
        let is_forwarded = self.headers.contains_key(FORWARDED) && self.user.is_master();
        self.service.config().peers.as_deref().filter(|_| !is_forwarded)
    }

    async fn forward(&self, to: &RemoteClient, body: Bytes) -> Result<Response<Body>, ApiError> {
        let path = self.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = Request::new(Body::whole(body));
        *request.method_mut() = self.method.clone();
        for name in HEADERS {
            if let Some(value) = self.headers.get(&name) {
                request.headers_mut().insert(name, value.clone());
            }
        }
        request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));
        to.forward(path, request).await
    }

    /// Forwards a request that only the leader can handle. Returns `None` if this server is the
    /// leader.
    pub(crate) async fn forward_to_leader(&self, body: Bytes) -> Result<Option<Response<Body>>, Failure> {
        let Some(peers) = self.peers() else { return Ok(None) };
        match peers.leader()? {
            None => Ok(None),
            Some(leader) => Ok(Some(self.forward(&leader, body).await?)),
        }
    }

    /// Forwards a request that this server cannot handle for the given reason to the other servers
    /// in turn.
    pub(crate) async fn forward_to_any(&self, body: Bytes, reason: Failure) -> Result<Response<Body>, Failure> {
        let Some(peers) = self.peers() else { return Err(reason) };
        for other in peers.others().await {
            match self.forward(&other, body.clone()).await {
                Ok(response) if response.status() != StatusCode::SERVICE_UNAVAILABLE => return Ok(response),
                // This server cannot handle it either: try the next.
                Ok(_) | Err(_) => {}
            }
        }
        Err(reason)
    }
}
