//! Connections to pods on other nodes. The proxy does not know the addresses or keys of other
//! nodes: its owner provides a [`Tunnel`].

use super::spec::{PodUid, Protocol};
use async_trait::async_trait;
use std::io;
use std::net::SocketAddrV4;
use std::pin::Pin;
use std::task::{Context, Poll};
use steersman_domain::network_policy::Origin;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The destination of a connection between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The pod.
    pub pod: PodUid,
    /// The pod's address on its own node.
    pub address: SocketAddrV4,
    /// The transport protocol. Datagrams are sent as frames with a two-byte big-endian length
    /// prefix.
    pub protocol: Protocol,
    /// The client.
    pub origin: Origin,
}

/// A connection to a pod on another node. If it is dropped before its shutdown, the other side gets
/// an error, not a normal end.
pub trait PodStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> PodStream for T {}

/// The reason why a pod on another node was not reached. No byte of the client was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TunnelError {
    /// The other node is unreachable.
    #[error("node {node} is unreachable: {reason}")]
    Unreachable {
        /// Name of the other node.
        node: String,
        /// The error.
        reason: String,
    },
    /// The other node rejected the connection: the pod is terminating, does not exist, or does not
    /// listen.
    #[error("node {node} refused the connection: {reason}")]
    Refused {
        /// Name of the other node.
        node: String,
        /// The reason that it returned.
        reason: String,
    },
}

/// Connects to pods on other nodes.
#[async_trait]
pub trait Tunnel: Send + Sync + 'static {
    /// Connects to the target. Returns once the target has accepted. Cancel safe.
    async fn open(&self, node: &str, target: &Target) -> Result<Box<dyn PodStream>, TunnelError>;
}

/// The endpoint's side of a connection.
pub(super) enum Upstream {
    /// A pod on this node.
    Local(TcpStream),
    /// A pod on another node.
    Remote(Box<dyn PodStream>),
}

impl Upstream {
    /// Makes the connection end with a reset when it is dropped.
    pub(super) fn reset(&self) {
        match self {
            Self::Local(socket) => {
                // If the option is rejected, the socket closes normally.
                let _ = socket.set_zero_linger();
            }
            Self::Remote(_) => {}
        }
    }
}

impl AsyncRead for Upstream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(socket) => Pin::new(socket).poll_read(cx, buffer),
            Self::Remote(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Upstream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Local(socket) => Pin::new(socket).poll_write(cx, data),
            Self::Remote(stream) => Pin::new(stream).poll_write(cx, data),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(socket) => Pin::new(socket).poll_flush(cx),
            Self::Remote(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Remote(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
