//! Requests for monitoring: of an agent for its pages, and of a server for the counts and logs of another one.

use super::{RemoteClient, connection};
use crate::node::port_access::{Access, AccessRequest};
use crate::node::request_counts::RequestCounts;
use crate::wire::body::Body;
use bytes::Bytes;
use http::Method;
use serde_json::json;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_diagnosis::Log;
use steersman_domain::{Key, Kind};

/// The wait for the counts of a server, without which a diagnosis goes on.
const COUNTS_TIMEOUT: Duration = Duration::from_secs(3);

impl RemoteClient {
    /// Returns the recent requests of the gateways that report to this server, or `None` if it returns none.
    pub(crate) async fn request_counts(&self) -> Option<RequestCounts> {
        // Without `unmatched`, a 0.1.5 server leaves out the requests that matched no rule.
        let path = "/apis/steersman.io/v1/traffic?local=true&unmatched=true";
        let request = self.request(Method::GET, path, Body::empty()).ok()?;
        let (code, body) = self.round_trip(request, COUNTS_TIMEOUT).await.ok()?;
        if code.is_success() { serde_json::from_slice(&body).ok() } else { None }
    }

    /// Returns the end of a container's log, or `None` if this server cannot get it.
    pub(crate) async fn last_lines(&self, log: &Log) -> Option<Bytes> {
        self.exchange(Method::GET, &log.path(), Bytes::new(), &log.pod).await.ok()
    }

    /// Asks a server whether a client may read a page of this node.
    pub(crate) async fn node_access(&self, node: &str, request: &AccessRequest) -> Result<Access, ApiError> {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/access");
        let body = json!(request).to_string().into();
        let response = self.exchange(Method::POST, &path, body, &Key::cluster(Kind::Node, node)).await?;
        serde_json::from_slice(&response).map_err(connection::lost)
    }
}
