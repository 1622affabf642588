//! Access data for node processes: how to reach the service and the cluster. It is a file that only
//! its owner can read.

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_core::http::pki::Identity;
use steersman_core::http::{RemoteClient, RemoteConfig};
use steersman_core::{Handle, SystemClock};
use steersman_http::pki::write_private;

/// Timeout for responses of the service to a node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum response size in bytes that a node reads.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Access data of a node.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Access {
    /// Address of the service.
    pub(super) service: SocketAddr,
    /// Bearer token of the service.
    pub(super) token: Option<String>,
    /// Host names of the service.
    pub(super) hosts: Vec<String>,
    /// Data directory of the cluster.
    pub(super) data_dir: PathBuf,
    pub(super) heartbeat_interval: Duration,
    /// API address of the cluster, and its certificates.
    pub(super) api: String,
    pub(super) authority: String,
    pub(super) certificate: String,
    pub(super) key: String,
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Access {
    pub(super) fn write(&self, path: &Path) -> anyhow::Result<()> {
        Ok(write_private(path, &serde_json::to_string(self)?)?)
    }

    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        serde_json::from_str(&text).with_context(|| format!("{} was not created by this program", path.display()))
    }

    /// Returns a handle to the cluster of the service.
    pub(super) fn cluster(&self) -> anyhow::Result<Handle> {
        let identity = Identity { certificate: self.certificate.clone(), key: self.key.clone() };
        let server = self.api.clone();
        let authority = self.authority.clone();
        let client = RemoteClient::new(&RemoteConfig { server, authority, identity: Some(identity), token: None })?;
        Ok(Handle::over(Arc::new(client), Arc::new(SystemClock::new())))
    }

    /// Sends a POST request to the service. A response with an error status is returned as well.
    pub(super) async fn post(&self, path: &str, body: &Value) -> anyhow::Result<(StatusCode, Value)> {
        let exchange = async {
            let stream = tokio::net::TcpStream::connect(self.service).await?;
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            // The task ends with the response, whose reader receives connection errors.
            let connection = tokio::spawn(connection);
            let mut request = Request::builder().method(Method::POST).uri(path);
            request = request.header(header::HOST, self.service.to_string());
            request = request.header(header::CONTENT_TYPE, "application/json");
            if let Some(token) = &self.token {
                request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
            }
            let response = sender.send_request(request.body(Full::new(Bytes::from(body.to_string())))?).await?;
            let status = response.status();
            let payload = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
            connection.abort();
            let payload = payload.map_err(|error| anyhow::anyhow!("{error}"))?.to_bytes();
            anyhow::Ok((status, serde_json::from_slice(&payload).unwrap_or_default()))
        };
        let timed_out = || format!("the service at {} did not respond in time", self.service);
        tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await.with_context(timed_out)?
    }
}
