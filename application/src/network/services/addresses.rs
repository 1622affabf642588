//! The addresses at which hosts serve Services to other machines, of both IP versions.

use std::net::{IpAddr, Ipv4Addr};
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Node, Service};

/// On a node: a comma-separated list of addresses on which it serves load balancers, in addition to its `InternalIP`.
pub const FURTHER_ADDRESSES: &str = "steersman.io/external-addresses";
/// Each of these addresses is in the status of every load balancer, and has a listener for each of its ports.
const MAX_FURTHER_ADDRESSES: usize = 8;

/// Condition of a Service that gets no port on the hosts. It is absent from all others.
pub(crate) const PENDING: &str = "LoadBalancerPending";
/// The reason of that condition for a Service whose `externalIPs` would take a port from the gateway.
pub(crate) const PORT_OF_GATEWAY: &str = "PortOfGateway";

/// The condition on a Service whose `externalIPs` every node serves, even a node that does not have those addresses.
pub(crate) const EXTERNAL_IPS_SERVED: &str = "ExternalIPsServed";

fn entries(node: &Node) -> impl Iterator<Item = &str> {
    let list = node.metadata.annotations.get(FURTHER_ADDRESSES).map_or("", |list| list.as_str());
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Reads an address that other machines can connect to.
fn parse(entry: &str) -> Option<IpAddr> {
    let address = entry.parse::<IpAddr>().ok()?.to_canonical();
    let stays_on_link = match address {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_special = stays_on_link || address.is_unspecified() || address.is_loopback() || address.is_multicast();
    if is_special { None } else { Some(address) }
}

/// Returns the valid addresses in the annotation [`FURTHER_ADDRESSES`].
pub fn further_addresses(node: &Node) -> Vec<IpAddr> {
    entries(node).take(MAX_FURTHER_ADDRESSES).filter_map(parse).collect()
}

/// Says what [`further_addresses`] leaves out.
pub(crate) fn annotation_problem(node: &Node) -> Option<String> {
    if let Some(entry) = entries(node).take(MAX_FURTHER_ADDRESSES).find(|entry| parse(entry).is_none()) {
        return Some(format!(
            "the annotation {FURTHER_ADDRESSES} has an invalid entry, \"{entry:.64}\", which is ignored: list IP \
             addresses of this host that are neither loopback nor link-local, separated by commas"
        ));
    }
    let surplus = entries(node).nth(MAX_FURTHER_ADDRESSES)?;
    Some(format!(
        "the entries of the annotation {FURTHER_ADDRESSES} starting at \"{surplus:.64}\" are ignored: list at most \
         {MAX_FURTHER_ADDRESSES} addresses"
    ))
}

/// Returns the addresses in `status.loadBalancer.ingress`.
pub fn balancer_addresses(service: &Service) -> Vec<IpAddr> {
    service.ingress_points().iter().filter_map(|point| point.ip.parse().ok()).collect()
}

/// Returns the addresses whose packets reach the nodes with their destination unchanged (`ipMode: VIP`). Controllers such
/// as MetalLB and kube-vip only announce an address, and rely on the nodes to serve it.
pub fn announced_addresses(service: &Service) -> Vec<Ipv4Addr> {
    if !service.is_load_balancer() {
        return Vec::new();
    }
    let announced = service.ingress_points().iter().filter(|point| point.ip_mode != "Proxy");
    announced
        .filter_map(|point| match parse(&point.ip)? {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        })
        .collect()
}

/// Returns the addresses that every node serves when packets for them arrive: the [`announced_addresses`], and the
/// `externalIPs` if the load balancer controller has allowed that.
pub fn intercepted_addresses(service: &Service) -> Vec<Ipv4Addr> {
    let mut addresses = announced_addresses(service);
    if condition(&service.status.conditions, EXTERNAL_IPS_SERVED).is_some_and(Condition::is_true) {
        for entry in service.spec.external_ips() {
            if let Some(IpAddr::V4(address)) = parse(entry) {
                addresses.push(address);
            }
        }
    }
    addresses
}

/// Returns whether the `externalIPs` of a Service must not be served, since they name a port of the gateway.
pub fn yields_to_gateway(service: &Service) -> bool {
    condition(&service.status.conditions, PENDING).is_some_and(|pending| pending.reason == PORT_OF_GATEWAY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(list: &str) -> Node {
        serde_json::from_value(json!({"metadata": {"annotations": {FURTHER_ADDRESSES: list}}})).unwrap()
    }

    #[test]
    fn only_lan_addresses_that_are_not_proxied_count_as_announced() {
        let ingress = json!([{"ip": "192.0.2.50"}, {"ip": "192.0.2.51", "ipMode": "VIP"}, {"ip": "192.0.2.52", "ipMode": "Proxy"},
            {"ip": "127.64.0.1"}, {"ip": "0.0.0.0"}, {"ip": "2001:db8::5"}, {"hostname": "lb.example"}]);
        let announced = |kind: &str| {
            let service = json!({"spec": {"type": kind}, "status": {"loadBalancer": {"ingress": ingress}}});
            announced_addresses(&serde_json::from_value(service).unwrap())
        };
        assert_eq!(announced("LoadBalancer"), [Ipv4Addr::new(192, 0, 2, 50), Ipv4Addr::new(192, 0, 2, 51)]);
        assert!(announced("ClusterIP").is_empty());
    }

    #[test]
    fn entries_that_other_machines_cannot_reach_are_named_and_left_out() {
        let expected: [IpAddr; 2] = ["100.64.0.5", "2001:db8::5"].map(|ip| ip.parse().unwrap());
        let valid = node("::ffff:100.64.0.5, 2001:db8::5,");
        assert_eq!(further_addresses(&valid), expected);
        assert_eq!(annotation_problem(&valid), None);
        for entry in ["tailscale0", "192.0.2.1/24", "0.0.0.0", "::", "127.64.0.1", "::1", "fe80::1", "224.0.0.1"] {
            let node = node(&format!("100.64.0.5,{entry},2001:db8::5"));
            assert_eq!(further_addresses(&node), expected, "{entry}");
            assert!(annotation_problem(&node).unwrap().contains(&format!("\"{entry}\"")), "{entry}");
        }
        let many = node(&(1..=9).map(|last| format!("192.0.2.{last},")).collect::<String>());
        assert_eq!(further_addresses(&many).len(), MAX_FURTHER_ADDRESSES);
        assert!(annotation_problem(&many).unwrap().contains("starting at \"192.0.2.9\""));
    }
}
