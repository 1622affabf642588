//! The addresses by which clients reach this host and its API.

use crate::nodes::machine;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Returns the default IP address by which other nodes reach this host.
pub(super) fn host_address(listen: SocketAddr) -> IpAddr {
    if !listen.ip().is_unspecified() {
        return listen.ip();
    }
    let found = machine::default_route_address().or_else(|| only_external(&machine::addresses()));
    found.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// Returns the IPv4 address beside those of loopback, unless there are several to choose from.
fn only_external(addresses: &[IpAddr]) -> Option<IpAddr> {
    let mut external = addresses.iter().copied().filter(|ip| ip.is_ipv4() && !ip.is_loopback());
    let first = external.next()?;
    external.next().is_none().then_some(first)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_taken_only_if_there_is_no_choice() {
        let [loopback, lan, bridge, v6] =
            ["127.0.0.1", "192.0.2.7", "172.17.0.1", "2001:db8::7"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
        assert_eq!(only_external(&[loopback, lan, v6]), Some(lan));
        assert_eq!(only_external(&[loopback, lan, bridge]), None);
        assert_eq!(only_external(&[loopback]), None);
    }
}
