//! The port for requests to the cluster's API.

use super::ApiRequest;
use crate::errors::{Error, Result};
use bytes::Bytes;
use futures_util::Sink;
use futures_util::stream::BoxStream;
use std::pin::Pin;

/// The chunks of a response body, or the incoming messages of a WebSocket.
pub type ByteStream = BoxStream<'static, Result<Bytes>>;

/// The outgoing messages of a WebSocket.
pub type ByteSink = Pin<Box<dyn Sink<Bytes, Error = Error> + Send>>;

/// The binary messages of an open WebSocket.
pub struct WebSocket {
    pub outgoing: ByteSink,
    pub incoming: ByteStream,
}

/// Delivers requests to a cluster. Authentication, retries and failover are up to the implementation.
///
/// Return [`Error::Status`] for a 4xx or 5xx response, and [`Error::connection`] if there was no complete response.
#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    /// Returns the server's address, for messages.
    fn server(&self) -> &str;

    /// Called before an operation changes anything in a namespace, with the files that it has read. A transport to a
    /// remote cluster can use this to tell the user where the changes will go.
    fn announce(&self, _namespace: &str, _files: &[String]) {}

    /// Sends a request and returns the whole response body.
    async fn send(&self, request: &ApiRequest) -> Result<Bytes>;

    /// Sends a request and returns the response body as it arrives, for watches and logs.
    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream>;

    /// Opens a WebSocket. Without one, the diagnosis cannot test whether a pod listens on a port.
    async fn upgrade(&self, _request: &ApiRequest, _protocol: &'static str) -> Result<WebSocket> {
        Err(Error::Unsupported("this connection does not support WebSockets".to_owned()))
    }
}
