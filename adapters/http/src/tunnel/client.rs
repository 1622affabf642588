//! Client side of tunnels: one connection to each other node, opened on demand and reopened after a
//! failure.

use super::keys::{TunnelKeys, server_name};
use super::link::{Link, PROTOCOL, buffered};
use super::stream::TunnelStream;
use super::{CONNECTION_WINDOW, ORIGIN_HEADER, POD_HEADER, PROTOCOL_HEADER, STREAM_WINDOW, TunnelTarget};
use bytes::Bytes;
use futures_util::FutureExt as _;
use h2::client::SendRequest;
use h2::{RecvStream, client};
use http::{HeaderValue, Method, Request, StatusCode};
use parking_lot::Mutex;
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;

/// Timeout for connecting to another node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// That timeout for the socket alone, if there is a detour.
const DIRECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Time without an acknowledgement of sent data after which a connection counts as broken.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle time before the first keepalive probe, and interval between probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum bytes that are read of an error message.
const MAX_ERROR_BYTES: usize = 1024;

/// Returns a socket and its destination, if there is a second way to a node.
type Detour<'a> = &'a (dyn Fn() -> Option<(TcpSocket, SocketAddr)> + Sync);

/// Errors of opening a stream. No data was sent on it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenFailure {
    /// The node could not be reached.
    #[error("{0}")]
    Unreachable(String),
    /// The node, or the pod on it, rejected the stream.
    #[error("{0}")]
    Refused(String),
}

/// Opens streams to other nodes. Clones share their connections.
#[derive(Clone, Debug)]
pub struct TunnelClient {
    keys: Arc<TunnelKeys>,
    nodes: Arc<Mutex<BTreeMap<String, Arc<Node>>>>,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for TunnelClient {}
impl RefUnwindSafe for TunnelClient {}

/// Another node and the connection to it.
#[derive(Debug, Default)]
struct Node {
    open: tokio::sync::Mutex<Option<OpenConnection>>,
}

#[derive(Debug)]
struct OpenConnection {
    address: SocketAddr,
    sender: SendRequest<Bytes>,
}

impl TunnelClient {
    /// Creates a client that uses these keys.
    pub fn new(keys: Arc<TunnelKeys>) -> Self {
        TunnelClient { keys, nodes: Arc::default() }
    }

    /// Opens a stream to a pod on a node whose tunnel server listens at `address`. Cancel-safe.
    ///
    /// # Errors
    /// [`OpenFailure`], with the message of the remote side if it rejected the stream.
    pub async fn open(
        &self,
        node: &str,
        address: SocketAddr,
        target: &TunnelTarget,
    ) -> Result<TunnelStream, OpenFailure> {
        self.open_with(node, address, target, &|| None).await
    }

    /// Like [`TunnelClient::open`], with a detour for a node that `address` does not reach.
    pub async fn open_with(
        &self,
        node: &str,
        address: SocketAddr,
        target: &TunnelTarget,
        detour: Detour<'_>,
    ) -> Result<TunnelStream, OpenFailure> {
        let failed = |e: h2::Error| OpenFailure::Unreachable(format!("connection lost: {e}"));
        let mut sender = self.sender(node, address, detour).await?;
        let mut request = Request::new(());
        *request.method_mut() = Method::CONNECT;
        *request.uri_mut() = target.address.to_string().parse().expect("address and port form a valid authority");
        let pod = HeaderValue::from_str(&target.pod)
            .map_err(|_| OpenFailure::Refused("the pod UID is not a valid header value".into()))?;
        request.headers_mut().insert(POD_HEADER, pod);
        request.headers_mut().insert(PROTOCOL_HEADER, target.protocol());
        if let Some(origin) = target.origin_header() {
            request.headers_mut().insert(ORIGIN_HEADER, origin);
        }
        let (response, send) = sender.send_request(request, false).map_err(failed)?;
        let response = response.await.map_err(failed)?;
        let (head, receive) = response.into_parts();
        if head.status == StatusCode::OK {
            return Ok(TunnelStream::new(send, receive));
        }
        Err(OpenFailure::Refused(read_error(receive, head.status).await))
    }

    /// Removes nodes for which `exists` returns false. Their connections close once their streams
    /// have ended.
    pub fn retain(&self, mut exists: impl FnMut(&str) -> bool) {
        self.nodes.lock().retain(|node, _| exists(node));
    }

    async fn sender(
        &self,
        node: &str,
        address: SocketAddr,
        detour: Detour<'_>,
    ) -> Result<SendRequest<Bytes>, OpenFailure> {
        let peer = {
            let mut nodes = self.nodes.lock();
            nodes.entry(node.to_owned()).or_default().clone()
        };
        let mut open = peer.open.lock().await;
        if let Some(current) = open.as_ref().filter(|current| current.address == address)
            && let Ok(sender) = current.sender.clone().ready().await
        {
            return Ok(sender);
        }
        *open = None;
        let connecting = async {
            let direct = TcpStream::connect(address);
            let Some((socket, other)) = detour() else { return connect(&self.keys, node, address, direct.await).await };
            let direct = tokio::time::timeout(DIRECT_TIMEOUT, direct).await.map_err(io::Error::from).flatten();
            match connect(&self.keys, node, address, direct).await {
                Ok(sender) => Ok(sender),
                Err(_) => connect(&self.keys, node, other, socket.connect(other).await).await,
            }
        };
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let timed_out =
            || OpenFailure::Unreachable(format!("{address} did not respond within {} s", CONNECT_TIMEOUT.as_secs()));
        let sender = connecting.unwrap_or_else(|_| Err(timed_out()))?;
        *open = Some(OpenConnection { address, sender: sender.clone() });
        sender.ready().await.map_err(|e| OpenFailure::Unreachable(format!("{address} closed the connection: {e}")))
    }
}

impl TunnelKeys {
    /// Opens a link to the port of a node.
    ///
    /// # Errors
    /// When it is unreachable, is another node, or takes no links.
    pub async fn open_link(&self, node: &str, address: SocketAddr) -> io::Result<Link> {
        let mut config = ClientConfig::clone(&self.configs().client);
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        let name = server_name(node).map_err(io::Error::other)?;
        let connecting = async {
            let stream = TcpStream::connect(address).await?;
            keep_alive(&stream)?;
            TlsConnector::from(Arc::new(config)).connect(name, buffered(stream)).await
        };
        Ok(self.link(tokio::time::timeout(CONNECT_TIMEOUT, connecting).await??.into()))
    }
}

async fn connect(
    keys: &TunnelKeys,
    node: &str,
    address: SocketAddr,
    stream: io::Result<TcpStream>,
) -> Result<SendRequest<Bytes>, OpenFailure> {
    let fail = |e: &dyn std::fmt::Display| OpenFailure::Unreachable(format!("{address}: {e}"));
    let name = server_name(node).map_err(OpenFailure::Unreachable)?;
    let stream = stream.map_err(|e| fail(&e))?;
    keep_alive(&stream).map_err(|e| fail(&e))?;
    let connector = TlsConnector::from(keys.configs().client);
    let stream = connector.connect(name, buffered(stream)).await.map_err(|e| fail(&e))?;
    let mut revoked = Box::pin(keys.revocations.of_peer(stream.get_ref().1));
    if let Some(reason) = revoked.as_mut().now_or_never() {
        return Err(fail(&reason));
    }
    let mut builder = client::Builder::new();
    builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW).enable_push(false);
    let (sender, connection) = builder.handshake(stream).await.map_err(|e| fail(&e))?;
    tokio::spawn(async move {
        tokio::select! {
            biased;
            reason = revoked => tracing::debug!(reason, %address, "tunnel connection closed"),
            result = connection => if let Err(error) = result {
                tracing::debug!(%error, %address, "tunnel connection lost");
            },
        }
    });
    Ok(sender)
}

/// Enables TCP keepalive, so that the kernel detects a lost host.
pub(super) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = socket2::SockRef::from(stream);
    socket.set_tcp_keepalive(
        &socket2::TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL),
    )?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Ok(())
}

/// Returns the error message of the remote side, or its status.
async fn read_error(mut receive: RecvStream, status: StatusCode) -> String {
    let mut message = Vec::new();
    while let Some(Ok(data)) = receive.data().await {
        message.extend_from_slice(&data[..data.len().min(MAX_ERROR_BYTES - message.len())]);
        if message.len() == MAX_ERROR_BYTES {
            break;
        }
    }
    if message.is_empty() {
        format!("the node responded with {status}")
    } else {
        String::from_utf8_lossy(&message).into_owned()
    }
}
