//! Traffic between nodes: one HTTP/2 connection with mutual TLS per pair of nodes, with a `CONNECT`
//! stream for each connection to a pod. Both ends present a node certificate of this cluster, and
//! other peers and revoked nodes are rejected. Clients of HTTP/1.1 get the node's pages for
//! [`Monitoring`] instead.
//!
//! Tunnels only transport bytes. A handler accepts or rejects each stream; this module knows
//! neither services nor pods.

mod client;
mod keys;
mod link;
mod monitoring;
mod revocations;
mod server;
mod stream;

#[cfg(test)]
mod tests;

pub use client::{OpenFailure, TunnelClient};
use http::{HeaderMap, HeaderValue};
pub use keys::TunnelKeys;
pub use link::Link;
pub use monitoring::{Monitoring, Reviewer};
pub use server::{Call, serve_node, serve_tunnel};
pub use server::{Pages, serve_port};
use std::net::SocketAddrV4;
use steersman_domain::network_policy::Origin;
pub use stream::TunnelStream;

/// Header with the UID of the pod.
const POD_HEADER: &str = "steersman-pod";
/// Header with the protocol, `tcp` or `udp`.
const PROTOCOL_HEADER: &str = "steersman-protocol";
/// Optional header with the client: a container's address, or [`GATEWAY_ORIGIN`].
const ORIGIN_HEADER: &str = "steersman-origin";
const GATEWAY_ORIGIN: &str = "gateway";

/// Flow-control window of a stream and of a connection, in bytes. It limits what a node buffers for
/// a slow pod.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;

/// Maximum concurrent streams of a connection: more than the proxy's share of file descriptors
/// allows.
const MAX_STREAMS: u32 = 16_384;

/// Target of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TunnelTarget {
    /// UID of the pod.
    pub pod: String,
    /// Address at which the pod listens on its node.
    pub address: SocketAddrV4,
    /// True if the stream carries datagrams, each with a two-byte length prefix.
    pub datagrams: bool,
    /// The client, for the pod's NetworkPolicies.
    pub origin: Origin,
}

impl TunnelTarget {
    fn protocol(&self) -> HeaderValue {
        HeaderValue::from_static(if self.datagrams { "udp" } else { "tcp" })
    }

    fn origin_header(&self) -> Option<HeaderValue> {
        match self.origin {
            Origin::Container(address) => HeaderValue::from_str(&address.to_string()).ok(),
            Origin::Gateway => Some(HeaderValue::from_static(GATEWAY_ORIGIN)),
            Origin::Unknown => None,
        }
    }

    /// Parses the target in a request, or returns what is invalid.
    fn parse(authority: Option<&str>, headers: &HeaderMap) -> Result<Self, &'static str> {
        let address =
            authority.and_then(|a| a.parse().ok()).ok_or("the authority must be the pod's IP address and port")?;
        let pod = headers.get(POD_HEADER).and_then(|v| v.to_str().ok()).ok_or("the pod's UID is missing")?.to_owned();
        let datagrams = match headers.get(PROTOCOL_HEADER).map(HeaderValue::as_bytes) {
            Some(b"tcp") => false,
            Some(b"udp") => true,
            _ => return Err("the protocol must be tcp or udp"),
        };
        let origin = match headers.get(ORIGIN_HEADER).and_then(|value| value.to_str().ok()) {
            Some(GATEWAY_ORIGIN) => Origin::Gateway,
            Some(text) => text.parse().map_or(Origin::Unknown, Origin::Container),
            None => Origin::Unknown,
        };
        Ok(TunnelTarget { pod, address, datagrams, origin })
    }
}
