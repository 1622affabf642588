//! The load balancer addresses that one host announces on the LAN: those from the built-in pool, and those of a controller
//! such as MetalLB or kube-vip. Every host serves them, since the traffic can move to it at any moment.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use steersman_application::network::services::{Occupancy, further_addresses, intercepted_addresses, pool_occupancy};
use steersman_domain::{Node, Protocol, Service, Str};
use steersman_network::proxy::{self, PortState, Proxy, ServiceKey};
use steersman_network::router::InterceptedPort;

#[derive(Default)]
pub(crate) struct AnnouncedAddresses {
    by_service: BTreeMap<ServiceKey, Vec<Ipv4Addr>>,
    /// These are never served this way. A host would otherwise intercept its own traffic to another node.
    of_nodes: BTreeSet<IpAddr>,
    /// The pool addresses that no device outside the cluster uses.
    cleared: BTreeSet<Ipv4Addr>,
    /// The other pool addresses. Serving them could cut the host and its pods off from a device such as a NAS.
    withheld: BTreeSet<Ipv4Addr>,
}

impl AnnouncedAddresses {
    pub(crate) fn set_service(&mut self, key: &ServiceKey, service: Option<&Service>) {
        let addresses = service.map(intercepted_addresses).unwrap_or_default();
        if addresses.is_empty() {
            self.by_service.remove(key);
        } else {
            self.by_service.insert(key.clone(), addresses);
        }
    }

    /// Takes the addresses of the nodes. Returns whether they have changed.
    pub(crate) fn set_nodes(&mut self, nodes: &BTreeMap<Str, Arc<Node>>) -> bool {
        let mut of_nodes = BTreeSet::new();
        for node in nodes.values() {
            of_nodes.extend(node.status.addresses.iter().filter_map(|entry| entry.address.parse::<IpAddr>().ok()));
            of_nodes.extend(further_addresses(node));
        }
        let has_changed = of_nodes != self.of_nodes;
        self.of_nodes = of_nodes;
        has_changed
    }

    /// Decides which pool addresses to withhold, and returns them. `owned` are those that this host has won.
    ///
    /// An address stays cleared while it moves between nodes, although its Service then reports that it has no owner.
    pub(crate) fn update_withheld(
        &mut self,
        services: &BTreeMap<ServiceKey, Arc<Service>>,
        owned: &BTreeSet<Ipv4Addr>,
    ) -> BTreeSet<Ipv4Addr> {
        let reports: Vec<_> = self.services().filter_map(|key| pool_occupancy(services.get(key)?)).collect();
        let with = |wanted| BTreeSet::from_iter(reports.iter().filter(|it| it.1 == wanted).map(|it| it.0));
        let free = with(Occupancy::Free);
        let foreign = with(Occupancy::Foreign);
        let is_cleared = |address: &Ipv4Addr| {
            owned.contains(address)
                || free.contains(address)
                || self.cleared.contains(address) && !foreign.contains(address)
        };
        (self.cleared, self.withheld) = reports.iter().map(|(address, _)| *address).partition(is_cleared);
        self.withheld.clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_service.is_empty()
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &ServiceKey> {
        self.by_service.keys()
    }

    pub(crate) fn of(&self, key: &ServiceKey) -> Vec<Ipv4Addr> {
        let listed = self.by_service.get(key).into_iter().flatten().copied();
        listed.filter(|address| !self.of_nodes.contains(&IpAddr::V4(*address))).collect()
    }

    pub(crate) fn all(&self) -> BTreeSet<Ipv4Addr> {
        self.services().flat_map(|key| self.of(key)).collect()
    }

    /// Returns the ports to intercept. Those on which the proxy does not listen, such as a port that is reserved for the
    /// API server, must keep their normal route.
    pub(crate) fn bound_ports(&self, proxy: &Proxy) -> BTreeSet<InterceptedPort> {
        let mut ports = BTreeSet::new();
        for key in self.services() {
            let addresses = self.of(key);
            for report in proxy.ports(key) {
                if let PortState::Listening { address: SocketAddr::V4(address) } = report.state
                    && addresses.contains(address.ip())
                    && !self.withheld.contains(address.ip())
                {
                    let protocol = match report.protocol {
                        proxy::Protocol::Tcp => Protocol::Tcp,
                        proxy::Protocol::Udp => Protocol::Udp,
                    };
                    ports.insert(InterceptedPort { address, protocol });
                }
            }
        }
        ports
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_address_of_a_node_is_never_intercepted() {
        let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.2"}, {"ip": "192.0.2.50"}]}});
        let service = serde_json::from_value(json!({"spec": {"type": "LoadBalancer"}, "status": status})).unwrap();
        let node = json!({"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]}});
        let nodes = BTreeMap::from([("b".into(), Arc::new(serde_json::from_value(node).unwrap()))]);
        let key = ServiceKey::new("default", "web");
        let mut announced = AnnouncedAddresses::default();
        announced.set_service(&key, Some(&service));
        assert!(announced.set_nodes(&nodes) && !announced.set_nodes(&nodes));
        assert_eq!(announced.of(&key), [Ipv4Addr::new(192, 0, 2, 50)]);
        announced.set_service(&key, None);
        assert!(announced.is_empty());
    }

    #[test]
    fn a_pool_address_is_withheld_until_a_host_has_found_it_free() {
        let key = ServiceKey::new("default", "web");
        let mut announced = AnnouncedAddresses::default();
        for (reason, is_owned, is_withheld) in [
            ("WaitingForNode", false, true),
            ("Announced", false, false),
            ("WaitingForNode", false, false),
            ("AddressInUse", false, true),
            ("AddressInUse", true, false),
        ] {
            let conditions = json!([{"type": "AddressAnnounced", "status": "False", "reason": reason}]);
            let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.50"}]}, "conditions": conditions});
            let service = serde_json::from_value(json!({"spec": {"type": "LoadBalancer"}, "status": status})).unwrap();
            announced.set_service(&key, Some(&service));
            let owned = BTreeSet::from_iter(is_owned.then_some(Ipv4Addr::new(192, 0, 2, 50)));
            let withheld = announced.update_withheld(&BTreeMap::from([(key.clone(), Arc::new(service))]), &owned);
            assert_eq!(!withheld.is_empty(), is_withheld, "{reason}");
        }
    }
}
