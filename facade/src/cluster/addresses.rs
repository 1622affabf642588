//! The addresses by which clients reach this host and its API.

use crate::nodes::machine;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Returns the default IP address by which other nodes reach this host.
pub(super) fn host_address(listen: SocketAddr) -> IpAddr {
    if !listen.ip().is_unspecified() {
        return listen.ip();
    }
    machine::default_route_address().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// Returns the URL of the API for other hosts.
pub(super) fn advertised_url(address: SocketAddr, host: IpAddr) -> String {
    let host = if address.ip().is_unspecified() { host } else { address.ip() };
    format!("https://{}", SocketAddr::new(host, address.port()))
}

/// Returns the address of the API for programs on this host: loopback if it listens on all
/// addresses.
pub(super) fn local_address(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())) } else { address }
}
