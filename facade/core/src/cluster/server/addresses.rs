//! The addresses by which clients reach this host and its API.

use super::ClusterBuilder;
use crate::nodes::host_address::is_foreign;
use crate::nodes::machine;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Returns the default IP address by which other nodes reach this host.
pub(super) fn host_address(listen: SocketAddr) -> IpAddr {
    if !listen.ip().is_unspecified() {
        return listen.ip();
    }
    machine::main_address().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// Returns the URL of the API for other hosts.
pub(super) fn advertised_url(options: &ClusterBuilder, listen: SocketAddr) -> String {
    let host = match options.address {
        Some(given) if leads_to_listener(options, given, listen.ip()) => given,
        Some(_) | None => host_address(listen),
    };
    format!("https://{}", SocketAddr::new(host, listen.port()))
}

/// Returns whether connections to the advertised address arrive at the listener of the API.
///
/// A server without nodes that listens on a single address may advertise that of a load balancer, to have it in its
/// certificate. The other servers would not reach this one there.
fn leads_to_listener(options: &ClusterBuilder, advertised: IpAddr, listen: IpAddr) -> bool {
    let has_nodes = options.data_dir.is_some() && options.nodes > 0;
    listen.is_unspecified() || has_nodes && !listen.is_loopback() && is_foreign(advertised)
}

/// Returns the address of the API for programs on this host: loopback if it listens on all
/// addresses.
pub(super) fn local_address(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())) } else { address }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;

    #[test]
    fn a_translated_address_is_published_unless_it_may_be_that_of_a_load_balancer() {
        let url = |nodes: u16, listen: &str| {
            let options = Cluster::builder().data_dir("unused").nodes(nodes).address([203, 0, 113, 7].into());
            advertised_url(&options, listen.parse().expect("an address"))
        };
        assert_eq!(url(0, "0.0.0.0:6443"), "https://203.0.113.7:6443");
        assert_eq!(url(1, "10.0.0.2:6443"), "https://203.0.113.7:6443");
        assert_eq!(url(0, "10.0.0.2:6443"), "https://10.0.0.2:6443");
        assert_eq!(url(1, "127.0.0.1:6443"), "https://127.0.0.1:6443");
    }
}
