//! A client for the Kubernetes API on top of the [`Transport`] port. It works with URL paths and JSON.

mod channels;
mod deletion;
mod disconnects;
mod discovery;
mod lines;
mod objects;
mod paths;

use crate::errors::{Error, Result, WithContext as _};
use crate::host::Host;
use crate::ports::Transport;
pub use crate::ports::{ApiRequest, StatusError, encode};
use bytes::Bytes;
pub use channels::{ChannelReceiver, ChannelSender};
pub use deletion::{ObjectAddress, wait_gone};
pub use discovery::{Discovery, Resource};
pub use lines::{Lines, Piece};
pub use objects::{Chunks, ResumingWatch};
pub use paths::path_of;
use serde_json::Value;
use std::fmt;
use std::sync::Arc;

/// Media type of JSON merge patches.
pub const MERGE_PATCH: &str = "application/merge-patch+json";
/// Media type of strategic merge patches.
pub const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";
/// Media type of JSON patches.
pub const JSON_PATCH: &str = "application/json-patch+json";
/// `Accept` header that requests a table, with the plain object as a fallback.
pub const ACCEPT_TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io, application/json";
/// The annotation that holds the last applied manifest. It is kubectl's, so both tools can manage
/// one object.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The endpoint that maps times to revisions, which only Steersman has.
pub const REVISIONS: &str = "/apis/steersman.io/v1/revisions";

/// A user's connection to a cluster. Clones share the transport.
#[derive(Clone)]
pub struct ApiClient {
    transport: Arc<dyn Transport>,
    /// The namespace for objects that do not specify one.
    pub namespace: String,
    /// The clock, files and output for operations that use this client.
    pub host: Host,
}

impl fmt::Debug for ApiClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiClient").field("server", &self.server()).finish_non_exhaustive()
    }
}

impl ApiClient {
    /// Creates a client with a default namespace.
    pub fn new(transport: Arc<dyn Transport>, namespace: impl Into<String>, host: Host) -> Self {
        ApiClient { transport, namespace: namespace.into(), host }
    }

    /// Returns the server's address, for messages.
    pub fn server(&self) -> &str {
        self.transport.server()
    }

    /// Lets the transport tell the user which namespace an operation is about to change, and from which files.
    pub fn announce(&self, namespace: &str, files: &[String]) {
        self.transport.announce(namespace, files);
    }

    /// Fails if the server is older than 0.1.5, and so would silently ignore `feature`.
    pub(crate) async fn require_0_1_5(&self, feature: &str) -> Result<()> {
        let version = self.json(ApiRequest::get("/version")).await?;
        let version = version.get("gitVersion").and_then(Value::as_str).unwrap_or_default();
        let numbers = version.split_once("+steersman-").map_or("", |(_, own)| own).split(['.', '-']);
        let numbers: Vec<u64> = numbers.map_while(|number| number.parse().ok()).collect();
        if numbers[..] < [0, 1, 5][..] {
            return Err(Error::Unsupported(format!(
                "{feature} needs Steersman 0.1.5 or later, but the server is {version}"
            )));
        }
        Ok(())
    }

    /// Sends a request and returns the whole response body.
    pub(crate) async fn bytes(&self, call: &ApiRequest) -> Result<Bytes> {
        self.transport.send(call).await
    }

    /// Sends a request and returns the response body as it arrives.
    pub(crate) async fn stream(&self, call: &ApiRequest) -> Result<crate::ports::ByteStream> {
        self.transport.stream(call).await
    }

    /// Sends a request and parses the response as JSON.
    ///
    /// # Errors
    /// A [`StatusError`] for any error status. Also fails if the server is unreachable or the response is not JSON.
    pub async fn json(&self, call: ApiRequest) -> Result<Value> {
        let body = self.bytes(&call).await?;
        serde_json::from_slice(&body)
            .with_context(|| format!("the response of {} to {} is not JSON", self.server(), call.path))
    }

    /// Like [`ApiClient::json`], but returns `None` when the path does not exist.
    ///
    /// # Errors
    /// As [`ApiClient::json`], except `NotFound`.
    pub async fn find(&self, call: ApiRequest) -> Result<Option<Value>> {
        match self.json(call).await {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.has_status(404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request and reads the response line by line as it arrives.
    ///
    /// # Errors
    /// A [`StatusError`] for any error status. Also fails if the server is unreachable.
    pub async fn lines(&self, call: ApiRequest) -> Result<Lines> {
        Ok(Lines::new(self.transport.stream(&call).await?))
    }
}
