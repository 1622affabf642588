//! The agent's side of its pages for monitoring.

use super::{RemoteClient, connection};
use crate::handlers::node_proxy::{Access, AccessRequest};
use http::Method;
use serde_json::json;
use steersman_application::client::ApiError;
use steersman_domain::{Key, Kind};

impl RemoteClient {
    /// Asks a server whether a client may read a page of this node.
    pub(crate) async fn node_access(&self, node: &str, request: &AccessRequest) -> Result<Access, ApiError> {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/access");
        let body = json!(request).to_string().into();
        let response = self.exchange(Method::POST, &path, body, &Key::cluster(Kind::Node, node)).await?;
        serde_json::from_slice(&response).map_err(connection::lost)
    }
}
