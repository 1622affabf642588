//! Connections from the host to pods.
//!
//! A pod with a network namespace cannot be reached by its address. Its shim listens on an abstract
//! Unix socket that is named after the address, and hands out sockets that were created inside. The
//! connection itself then does not pass through the shim.

use crate::descriptors;
use socket2::{Domain, SockAddr, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use steersman_domain::container_network::ClusterCidr;
use tokio::io::Interest;
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

/// Prefix of the socket names. The address follows.
pub const PREFIX: &str = "steersman-pod-";

/// The request to a shim, as one byte. The response is that byte with a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Wanted {
    /// A TCP socket for IPv4.
    Tcp = b'T',
    /// A TCP socket for IPv6.
    TcpV6 = b'6',
    /// A UDP socket.
    Udp = b'U',
    /// The pod's network device, which takes the packets of other pods. It is valid while the
    /// connection is open.
    Device = b'D',
    /// A netlink socket for devices and routes. Only a pod that waits for a router has one.
    Routing = b'R',
    /// A netlink socket that lists the pod's connections.
    Diagnosis = b'C',
    /// Not a request for a descriptor: it comes with a file that holds the pod's ingress rules, and gets no response.
    Filtering = b'F',
}

impl Wanted {
    /// Returns the request that a byte stands for.
    pub fn from_byte(byte: u8) -> Option<Self> {
        [Wanted::Tcp, Wanted::TcpV6, Wanted::Udp, Wanted::Device, Wanted::Routing, Wanted::Diagnosis, Wanted::Filtering]
            .into_iter()
            .find(|wanted| *wanted as u8 == byte)
    }
}

/// Returns whether the other end of a socket is a process of this user. Abstract names have no
/// permissions.
#[cfg(target_os = "linux")]
pub fn is_same_user(socket: &UnixStream) -> bool {
    rustix::net::sockopt::socket_peercred(socket).is_ok_and(|peer| peer.uid == rustix::process::geteuid())
}

/// Connects to the socket that is named after a pod's address, without blocking.
pub fn connect_to_shim(pod: Ipv4Addr) -> io::Result<UnixStream> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(format!("\0{PREFIX}{pod}"))?)?;
    Ok(UnixStream::from(OwnedFd::from(socket)))
}

/// Sends a request to the shim of a pod, without blocking. Returns the connection for the response.
pub fn request(pod: Ipv4Addr, wanted: Wanted) -> io::Result<UnixStream> {
    request_with(pod, wanted, None)
}

/// Like [`request`], and passes a file to the shim.
pub fn request_with(pod: Ipv4Addr, wanted: Wanted, file: Option<BorrowedFd<'_>>) -> io::Result<UnixStream> {
    let socket = connect_to_shim(pod)?;
    #[cfg(target_os = "linux")]
    if !is_same_user(&socket) {
        return Err(io::Error::new(io::ErrorKind::ConnectionRefused, "the pod belongs to another user"));
    }
    descriptors::send(socket.as_fd(), &[wanted as u8], file).map(|()| socket)
}

pub(crate) async fn socket_in(pod: Ipv4Addr, wanted: Wanted) -> io::Result<OwnedFd> {
    let shim = tokio::net::UnixStream::from_std(request(pod, wanted)?)?;
    let (_, socket) = shim.async_io(Interest::READABLE, || descriptors::receive(shim.as_fd(), &mut [0])).await?;
    socket.ok_or_else(|| io::Error::new(io::ErrorKind::ConnectionRefused, "the pod's shim did not send a socket"))
}

/// Returns a socket that can connect to an address. In the range of the cluster, only a container of this host has one.
pub(crate) async fn tcp_socket(to: Ipv4Addr, cluster: ClusterCidr) -> io::Result<TcpSocket> {
    match cluster.contains(to) {
        true => Ok(TcpSocket::from_std_stream(socket_in(to, Wanted::Tcp).await?.into())),
        false => TcpSocket::new_v4(),
    }
}

/// Connects to any address: inside the container that has it, or else from the host.
pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    if let SocketAddr::V4(v4) = address
        && !v4.ip().is_loopback()
    {
        match socket_in(*v4.ip(), Wanted::Tcp).await {
            Ok(socket) => return TcpSocket::from_std_stream(socket.into()).connect(address).await,
            // No shim has that address.
            Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound) => {}
            Err(error) => return Err(error),
        }
    }
    TcpStream::connect(address).await
}

/// Connects to an address as a pod with a network namespace sees it, such as its `localhost`.
pub async fn connect_within(pod: Ipv4Addr, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket_in(pod, if address.is_ipv4() { Wanted::Tcp } else { Wanted::TcpV6 }).await?;
    TcpSocket::from_std_stream(socket.into()).connect(address).await
}

/// Returns a UDP socket that is connected to a pod on this host, or to an endpoint outside the cluster.
pub(crate) async fn connect_udp(address: SocketAddrV4, cluster: ClusterCidr) -> io::Result<UdpSocket> {
    let socket = match cluster.contains(*address.ip()) {
        true => UdpSocket::from_std(socket_in(*address.ip(), Wanted::Udp).await?.into())?,
        false if address.ip().is_loopback() => UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?,
        false => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
    };
    socket.connect(address).await.map(|()| socket)
}
