//! Streams to the TCP ports of pods.

use crate::pod_sockets::{self, connect_within};
use async_trait::async_trait;
use bytes::BytesMut;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::time::Duration;
use steersman_domain::ports::{PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpSocket, TcpStream};

/// Maximum bytes of one read.
const CHUNK_BYTES: usize = 32 * 1024;
/// Timeout for connecting. On loopback, only a full backlog takes time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A loopback address that belongs to no pod or service.
const UNUSED_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 255, 255, 254);

/// Refuses a port on which a program listens at all addresses. Such a program also accepts the
/// connections to every pod, but belongs to the host.
pub fn refuse_host_port(port: u16) -> Result<(), RuntimeError> {
    let bind = || {
        let socket = TcpSocket::new_v4()?;
        // With this option, only a listener is in the way, and the socket is in the way of none.
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddrV4::new(UNUSED_ADDRESS, port).into())
    };
    let is_wildcard = match bind() {
        Ok(()) => false,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => true,
        // An unprivileged user cannot bind low ports, but can connect to them.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => has_wildcard_listener(port),
        Err(_) => false,
    };
    match is_wildcard {
        true => Err(RuntimeError::Refused(format!(
            "port {port} belongs to a program that listens on all addresses of the host, not to the pod"
        ))),
        false => Ok(()),
    }
}

/// Looks a port up in the kernel's tables of sockets, which is slower than a bind.
fn has_wildcard_listener(port: u16) -> bool {
    let port = format!(":{port:04X}");
    let is_listener = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let address = fields.nth(1).and_then(|local| local.strip_suffix(&port));
        address.is_some_and(|address| address.bytes().all(|digit| digit == b'0')) && fields.nth(1) == Some("0A")
    };
    let has_listener = |path| std::fs::read_to_string(path).is_ok_and(|table| table.lines().any(is_listener));
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().any(has_listener)
}

/// Connects to a port at the address of a pod.
pub async fn connect(ip: Ipv4Addr, port: u16) -> Result<PodStream, RuntimeError> {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, dial(ip, port)).await;
    let stream = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    let stream = stream.map_err(|error| RuntimeError::Refused(format!("cannot connect to {ip}:{port}: {error}")))?;
    let (output, input) = stream.into_split();
    Ok(PodStream { input: Box::new(Input(input)), output: Box::new(Output(output)) })
}

/// Port forwarding reaches the `localhost` of a pod that has its own, as in Kubernetes.
async fn dial(ip: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    if ip.is_loopback() {
        return TcpStream::connect((ip, port)).await;
    }
    for local in [(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()] {
        if let Ok(stream) = connect_within(ip, local).await {
            return Ok(stream);
        }
    }
    pod_sockets::connect((ip, port).into()).await
}

/// The input of a stream that ends in a socket.
#[derive(Debug)]
pub struct Input<W>(pub W);

#[async_trait]
impl<W: AsyncWrite + Send + Unpin> StreamSender for Input<W> {
    async fn send(&mut self, input: StreamInput) {
        let _reported_by_output = match input {
            StreamInput::Data(bytes) => self.0.write_all(&bytes).await,
            StreamInput::End => self.0.shutdown().await,
            StreamInput::Resize(_) => Ok(()),
        };
    }
}

struct Output(OwnedReadHalf);

#[async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let broken = |error: io::Error| RuntimeError::Unavailable(format!("the connection to the pod broke: {error}"));
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        match self.0.read_buf(&mut chunk).await.map_err(broken)? {
            0 => Ok(StreamOutput::End(0)),
            _ => Ok(StreamOutput::Data(chunk.freeze())),
        }
    }
}
