//! The `AddressAnnounced` condition, which marks a Service as having a pool address and says which node announces it.
//!
//! The controller adds the condition when it assigns the address. From then on, the hosts keep it up to date.

use super::addresses::announced_addresses;
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Node, Service, Time};

/// The condition's type.
pub const ANNOUNCED: &str = "AddressAnnounced";
const WAITING: &str = "WaitingForNode";
const IN_USE: &str = "AddressInUse";
/// Nodes with this label do not serve load balancers.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// A host that cannot announce an address waits this long before saying so, since another host may be able to.
const OBSTACLE_DELAY: Duration = Duration::from_secs(5);

/// What a host does for a pool address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// The host announces the address.
    Owner,
    /// The host announces the address, but its firewall drops the requests. Contains the cause and the remedy.
    Firewalled(String),
    /// Another host announces it, or this one is not eligible at the moment.
    Standby,
    /// A device outside the cluster answers for the address. Contains its MAC address.
    InUse(String),
    /// None of the host's interfaces is in the address's subnet.
    NoSubnet,
    /// The host lacks root or the routed network.
    Unprivileged,
}

/// Whether a device outside the cluster uses a pool address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occupancy {
    /// No host has reported yet.
    Unchecked,
    /// No host has found such a device.
    Free,
    /// A device answers for the address.
    Foreign,
}

/// Returns whether a node can receive a load balancer's traffic.
pub fn serves_load_balancers(node: &Node) -> bool {
    node.is_ready() && !node.metadata.labels.contains_key(EXCLUDED)
}

/// Returns the address that a Service has from the pool.
pub fn pool_address(service: &Service) -> Option<Ipv4Addr> {
    condition(&service.status.conditions, ANNOUNCED)?;
    announced_addresses(service).first().copied()
}

/// Returns a Service's pool address, and what the hosts have reported about it.
pub fn pool_occupancy(service: &Service) -> Option<(Ipv4Addr, Occupancy)> {
    let occupancy = match condition(&service.status.conditions, ANNOUNCED)?.reason.as_str() {
        WAITING => Occupancy::Unchecked,
        IN_USE => Occupancy::Foreign,
        _ => Occupancy::Free,
    };
    Some((pool_address(service)?, occupancy))
}

fn announces(node: &str, address: Ipv4Addr) -> String {
    format!("node {node} announces {address}")
}

/// Returns whether a Service's status names a node as the owner of its pool address.
pub fn is_announced_by(service: &Service, node: &str) -> bool {
    let report = condition(&service.status.conditions, ANNOUNCED).zip(pool_address(service));
    report.is_some_and(|(report, address)| report.message.split(',').next() == Some(&announces(node, address)))
}

/// Returns the condition of an address that no node has taken.
pub(crate) fn waiting(address: Ipv4Addr, now: Time) -> Condition {
    let message = format!(
        "no node announces {address} yet: check that a node is ready and can open the Service's ports, and, if \
         externalTrafficPolicy is Local, that a pod is ready"
    );
    Condition::new(ANNOUNCED, false, WAITING, message, now)
}

/// Returns the condition that `node` should write, if any. `is_new` is true until it has reported its current standing.
pub fn announcement_report(
    service: &Service,
    node: &str,
    standing: &Standing,
    is_new: bool,
    now: Time,
) -> Option<Condition> {
    let current = condition(&service.status.conditions, ANNOUNCED)?;
    let address = pool_address(service)?;
    let owned = announces(node, address);
    let is_named = is_announced_by(service, node);
    let (reason, message) = match standing {
        // Hosts on separate LANs with the same subnet can both be owners, and must not keep overwriting each other.
        Standing::Owner if current.is_true() && (is_named || !is_new) => return None,
        Standing::Owner => return Some(Condition::new(ANNOUNCED, true, "Announced", owned, now)),
        Standing::Firewalled(obstacle) => {
            let message = format!("{owned}, but {obstacle}");
            let is_news = current.message != message.as_str() && (is_new || is_named || current.reason == WAITING);
            return is_news.then(|| Condition::new(ANNOUNCED, false, "BlockedByFirewall", message, now));
        }
        _ if is_named => return Some(waiting(address, now)),
        Standing::Standby => return None,
        Standing::InUse(mac) => (
            IN_USE,
            format!(
                "the device {mac} already uses {address}: keep the pool out of the DHCP range, or request another address"
            ),
        ),
        Standing::NoSubnet => (
            "NoSubnet",
            format!("node {node} has no Ethernet interface in the subnet of {address}: use a pool in the nodes' LAN"),
        ),
        Standing::Unprivileged => (
            "NeedsRoot",
            format!(
                "node {node} cannot announce {address}: run steer as root with the routed pod network, or remove the address pool"
            ),
        ),
    };
    let has_waited = current.last_transition_time.is_none_or(|since| now.since(since) >= OBSTACLE_DELAY);
    if current.reason == WAITING && has_waited {
        Some(Condition::new(ANNOUNCED, false, reason, message, now))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::meta::set_condition;

    #[test]
    fn the_owner_overrides_other_reports_and_withdraws_its_own() {
        let at = |second: u32| Time::parse(&format!("2026-01-01T00:00:{second:02}Z")).unwrap();
        let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.50", "ipMode": "VIP"}]}});
        let service = json!({"spec": {"type": "LoadBalancer"}, "status": status});
        let mut service: Service = serde_json::from_value(service).unwrap();
        service.status.conditions.push(waiting(Ipv4Addr::new(192, 0, 2, 50), at(0)));
        for (second, node, standing, is_new, expected) in [
            (1, "a", Standing::Unprivileged, true, None),
            (6, "a", Standing::Unprivileged, true, Some("NeedsRoot")),
            (7, "b", Standing::NoSubnet, true, None),
            (8, "c", Standing::Owner, false, Some("Announced")),
            (20, "a", Standing::Unprivileged, true, None),
            (21, "d", Standing::Owner, true, Some("Announced")),
            (22, "c", Standing::Owner, false, None),
            (23, "c", Standing::Standby, true, None),
            (24, "d", Standing::Standby, true, Some(WAITING)),
            (25, "d", Standing::Firewalled("ufw".into()), true, Some("BlockedByFirewall")),
            (26, "d", Standing::Firewalled("ufw".into()), false, None),
            (27, "d", Standing::Owner, true, Some("Announced")),
            (28, "d", Standing::Firewalled("ufw".into()), true, Some("BlockedByFirewall")),
            (29, "d", Standing::Standby, true, Some(WAITING)),
        ] {
            let report = announcement_report(&service, node, &standing, is_new, at(second));
            assert_eq!(report.as_ref().map(|report| report.reason.as_str()), expected, "second {second}");
            if let Some(report) = report {
                set_condition(&mut service.status.conditions, report);
            }
        }
    }
}
