//! The addresses at which a request in the name of a pod would get what only its host may have.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use steersman_domain::container_network::is_private_to_host;

/// Metadata services outside the link-local range (Alibaba Cloud, Oracle Cloud; AWS by IPv6).
const METADATA_SERVICES: [IpAddr; 3] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
];

/// Returns whether an address is link-local, or that of a cloud's metadata service.
pub(crate) fn is_link_local_or_metadata(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    is_link_local || METADATA_SERVICES.contains(&ip)
}

/// Returns whether an address leads to the programs on the loopback of this host. Services, process pods and the node
/// have loopback addresses too, which every pod may reach.
pub fn is_host_loopback(ip: IpAddr) -> bool {
    // The kernel takes the unspecified address for the loopback address.
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_unspecified() || is_private_to_host(ip),
        IpAddr::V6(ip) => ip.is_unspecified() || ip.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_recognized_in_every_form() {
        for ip in ["127.0.0.1", "127.0.0.53", "127.200.0.1", "0.0.0.0", "::", "::1", "::ffff:127.0.0.1"] {
            assert!(is_host_loopback(ip.parse().unwrap()), "{ip}");
        }
        for ip in ["169.254.0.1", "::ffff:169.254.0.1", "fe80::1", "100.100.100.200"] {
            assert!(is_link_local_or_metadata(ip.parse().unwrap()), "{ip}");
        }
        for text in ["127.64.0.7", "127.72.0.2", "127.128.0.1", "192.0.2.1", "2001:db8::1"] {
            let ip = text.parse().unwrap();
            assert!(!is_host_loopback(ip) && !is_link_local_or_metadata(ip), "{ip}");
        }
    }
}
