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
    /// Another host announces it, or this one is not eligible at the moment.
    Standby,
    /// A device outside the cluster answers for the address. Contains its MAC address.
    InUse(String),
    /// None of the host's interfaces is in the address's subnet.
    NoSubnet,
    /// The host lacks root or the routed network.
    Unprivileged,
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
    let owned = format!("node {node} announces {address}");
    let is_named = current.message == owned.as_str();
    let (reason, message) = match standing {
        // Hosts on separate LANs with the same subnet can both be owners, and must not keep overwriting each other.
        Standing::Owner if is_named || current.is_true() && !is_new => return None,
        Standing::Owner => return Some(Condition::new(ANNOUNCED, true, "Announced", owned, now)),
        _ if is_named => return Some(waiting(address, now)),
        Standing::Standby => return None,
        Standing::InUse(mac) => (
            "AddressInUse",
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
        ] {
            let report = announcement_report(&service, node, &standing, is_new, at(second));
            assert_eq!(report.as_ref().map(|report| report.reason.as_str()), expected, "second {second}");
            if let Some(report) = report {
                set_condition(&mut service.status.conditions, report);
            }
        }
    }
}
