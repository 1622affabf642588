//! Addresses of pods that have a network namespace.

mod cidr;
mod host_loopback;

pub use cidr::{ClusterCidr, InvalidClusterCidr};
pub use host_loopback::{HOST_LOOPBACK, HostLoopback};
use std::net::Ipv4Addr;

/// The node condition that is true while a route on the node's host overlaps the [`ClusterCidr`].
pub const ROUTE_CONFLICT: &str = "RouteConflict";

/// The name that containers use to reach their host's loopback address.
pub const HOST_ALIAS_NAME: &str = "host.steersman.internal";
/// The address of [`HOST_ALIAS_NAME`].
pub const HOST_ALIAS: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);

/// The node address that is used if the host only has a loopback interface. Unlike 127.0.0.1, it also reaches the host
/// from inside a container.
pub const NODE_LOOPBACK: Ipv4Addr = Ipv4Addr::new(127, 128, 0, 1);

/// On a pod: it cannot opt in to reaching its host's loopback interface, and neither can its probes, hooks and image
/// pulls. The annotation stays for the life of the pod.
pub const NO_HOST_LOOPBACK: &str = "steersman.io/no-host-loopback";

/// The offset added to a Service port that the proxy is not privileged to bind.
pub const LOW_PORT_OFFSET: u16 = 10_000;

/// The difference between the second octets of the container range (10.216.0.0/13) and the process range
/// (127.72.0.0/13).
const RANGE_DISTANCE: u8 = 216 - 72;

/// The loopback range that represents containers on the host: 127.192.0.0/10. See [`source_of`].
const SOURCES: u32 = Ipv4Addr::new(127, 192, 0, 0).to_bits();
const SOURCE_MASK: u32 = (1 << 22) - 1;

/// Returns whether an address is in 10.216.0.0/13, the default [`ClusterCidr`].
pub fn is_container_address(ip: Ipv4Addr) -> bool {
    ClusterCidr::default().contains(ip)
}

/// Returns whether the proxy serves an address, meaning that it belongs to a Service or to a pod on another host.
pub fn is_proxied_address(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [127, 64..=71 | 96..=127, ..])
}

/// Returns whether an address is a host loopback address that does not belong to a process pod, node or Service.
pub fn is_private_to_host(ip: Ipv4Addr) -> bool {
    ip.is_loopback() && !matches!(ip.octets(), [127, 64..=127, ..]) && ip != NODE_LOOPBACK
}

/// Returns whether an address belongs to a cloud metadata service, which holds the host's credentials and cannot tell a
/// pod from the host. Some clouds also run their DNS server there.
pub fn is_metadata_service(remote: std::net::SocketAddrV4) -> bool {
    remote.ip().octets() == [169, 254, 169, 254] && remote.port() != 53
}

/// Returns the first address in a pod's /24. It represents the pod's node, and is never assigned to a pod.
pub fn range_of(pod: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from(pod.to_bits() & !0xff)
}

/// Returns the loopback address that represents a container on the host. Connections made on the container's behalf
/// come from this address, so that the DNS server and the proxy can identify the client.
pub fn source_of(container: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from_bits(SOURCES | container.to_bits() & SOURCE_MASK)
}

/// Returns the container behind a client address, which may be the container's own address or its [loopback
/// stand-in](source_of). Returns `None` if the client is not a container.
pub fn container_behind(client: Ipv4Addr, cluster: ClusterCidr) -> Option<Ipv4Addr> {
    let address = if client.to_bits() & !SOURCE_MASK == SOURCES {
        Ipv4Addr::from_bits(cluster.network().to_bits() & !SOURCE_MASK | client.to_bits() & SOURCE_MASK)
    } else {
        client
    };
    (cluster.contains(address) && address != range_of(address)).then_some(address)
}

/// Returns a node's container range, given its process range.
pub fn container_subnet(process_subnet: Ipv4Addr) -> Ipv4Addr {
    let [_, second, third, _] = process_subnet.octets();
    Ipv4Addr::new(10, second.wrapping_add(RANGE_DISTANCE), third, 0)
}

/// Returns the process range of the node that a container address belongs to, or `None` for other addresses.
pub fn process_subnet(container: Ipv4Addr) -> Option<Ipv4Addr> {
    let [_, second, third, _] = container.octets();
    is_container_address(container).then(|| Ipv4Addr::new(127, second - RANGE_DISTANCE, third, 0))
}

/// Returns the address that a container uses to reach an address on its host. A container has its own 127.0.0.0/24, so
/// the host's appears as 169.254.1.0/24.
pub fn seen_from_container(on_host: Ipv4Addr) -> Ipv4Addr {
    match on_host.octets() {
        [127, 0, 0, last] => Ipv4Addr::new(169, 254, 1, last),
        _ => on_host,
    }
}

/// Reverses [`seen_from_container`].
pub fn seen_from_host(in_container: Ipv4Addr) -> Ipv4Addr {
    match in_container.octets() {
        [169, 254, 1, last] => Ipv4Addr::new(127, 0, 0, last),
        _ => in_container,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_recognised_by_its_source_in_any_range() {
        for (cluster, container) in
            [("10.216.0.0/13", "10.217.3.4"), ("10.0.0.0/8", "10.0.3.4"), ("192.168.7.0/24", "192.168.7.4")]
        {
            let cluster: ClusterCidr = cluster.parse().unwrap();
            let container: Ipv4Addr = container.parse().unwrap();
            for client in [container, source_of(container)] {
                assert_eq!(container_behind(client, cluster), Some(container));
            }
            for client in [range_of(container), Ipv4Addr::LOCALHOST, Ipv4Addr::new(192, 0, 2, 1)] {
                assert_eq!(container_behind(client, cluster), None);
            }
        }
    }

    #[test]
    fn translations_are_reversible() {
        for subnet in [Ipv4Addr::new(127, 72, 0, 0), Ipv4Addr::new(127, 79, 255, 0)] {
            assert_eq!(process_subnet(container_subnet(subnet)), Some(subnet));
        }
        assert_eq!(process_subnet(Ipv4Addr::new(10, 0, 0, 1)), None);
        assert_eq!(seen_from_container(Ipv4Addr::LOCALHOST), HOST_ALIAS);
        for ip in [Ipv4Addr::new(127, 0, 0, 53), Ipv4Addr::new(127, 64, 0, 10), Ipv4Addr::new(192, 0, 2, 1)] {
            assert_eq!(seen_from_host(seen_from_container(ip)), ip);
        }
    }
}
