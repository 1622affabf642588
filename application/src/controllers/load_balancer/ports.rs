//! The owners of the ports of the hosts.
//!
//! The Service on port 80 gets the requests for the host names of all namespaces, so a tenant must not take a port from
//! the gateway. But any tenant can start the gateway by creating an Ingress, so the gateway must not take a port from an
//! ingress controller of the administrator either. The namespace of a Service tells the two apart.

use super::hosts::KnownAddresses;
use crate::gateway::{BROWSER_PORT, ENTRY_NAMESPACE, SERVICE_LABEL};
use crate::limits::TooLarge;
use crate::network::services::PORT_OF_GATEWAY;
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CLUSTER_ROLE_BINDING;
use steersman_domain::{Key, Namespace, Protocol, Resource as _, Service};

const POD_SECURITY: &str = "pod-security.kubernetes.io/enforce";
const FIRST_UNPRIVILEGED_PORT: i32 = 1024;
const PORT_IN_USE: &str = "PortInUse";

type Port = (Protocol, i32);

/// The cause of a pending service.
pub(super) struct Obstacle {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

pub(super) struct Ports<'a> {
    /// The addresses of all nodes.
    of_nodes: &'a KnownAddresses,
    tenants: BTreeSet<&'a str>,
    /// The ports that no tenant gets, each with the Service of the gateway that wants it.
    of_gateway: BTreeMap<Port, Key>,
    /// The oldest Service, not of a tenant, that has a port at an address of a node by `externalIPs`.
    external: BTreeMap<Port, BTreeMap<IpAddr, &'a Service>>,
    claimed: BTreeMap<Port, Key>,
}

/// Returns whether the pods of a namespace are kept from the ports of the hosts.
pub(super) fn enforces_pod_security(namespace: &Namespace) -> bool {
    namespace.metadata.labels.get(POD_SECURITY).is_some_and(|level| *level != "privileged")
}

/// Returns the namespaces of these Services that are tenants. A namespace with a service account in a
/// ClusterRoleBinding is none: only an administrator can grant that, and an ingress controller needs it.
fn tenants<'a>(snapshot: &Snapshot, services: &[&'a Arc<Service>]) -> BTreeSet<&'a str> {
    let mut tenants: BTreeSet<&str> = services.iter().map(|&service| service.metadata.namespace.as_str()).collect();
    tenants.remove(ENTRY_NAMESPACE);
    tenants.retain(|name| snapshot.get::<Namespace>("", name).is_some_and(|found| enforces_pod_security(found)));
    for binding in snapshot.dynamic(&CLUSTER_ROLE_BINDING).filter_map(Dynamic::of) {
        if tenants.is_empty() {
            break;
        }
        for subject in binding.value()["subjects"].as_array().into_iter().flatten() {
            if subject["kind"] == "ServiceAccount" {
                tenants.remove(subject["namespace"].as_str().unwrap_or_default());
            }
        }
    }
    tenants
}

fn ports(service: &Service) -> impl Iterator<Item = Port> {
    service.spec.ports.iter().map(|port| (port.protocol, port.port))
}

fn taken(port: Port, place: &str, owner: &Key) -> String {
    let (protocol, number) = port;
    format!("{protocol} port {number} of {place} belongs to {owner}: choose another port")
}

impl<'a> Ports<'a> {
    pub(super) fn new(snapshot: &Snapshot, services: &[&'a Arc<Service>], of_nodes: &'a KnownAddresses) -> Self {
        let mut all = Ports {
            of_nodes,
            tenants: tenants(snapshot, services),
            of_gateway: BTreeMap::new(),
            external: BTreeMap::new(),
            claimed: BTreeMap::new(),
        };
        for &service in services {
            if all.is_of_tenant(service) || TooLarge::of_ports(service).is_some() {
                continue;
            }
            if service.is_balanced_by_hosts() && service.metadata.labels.contains_key(SERVICE_LABEL) {
                all.reserve_for_gateway(service);
            }
            all.record_external(service);
        }
        all
    }

    pub(super) fn is_of_tenant(&self, service: &Service) -> bool {
        self.tenants.contains(service.metadata.namespace.as_str())
    }

    /// Also reserves the ports at which a host without privileges serves the gateway.
    fn reserve_for_gateway(&mut self, service: &Service) {
        for (protocol, number) in ports(service) {
            let moved = (number < FIRST_UNPRIVILEGED_PORT).then_some(number + i32::from(LOW_PORT_OFFSET));
            let for_browsers = (number == 80).then_some(i32::from(BROWSER_PORT));
            for number in [Some(number), moved, for_browsers].into_iter().flatten() {
                self.of_gateway.entry((protocol, number)).or_insert_with(|| service.key());
            }
        }
    }

    fn record_external(&mut self, service: &'a Service) {
        for address in self.external_addresses(service) {
            for port in ports(service) {
                let oldest = self.external.entry(port).or_default().entry(address).or_insert(service);
                if service.metadata.creation_timestamp < oldest.metadata.creation_timestamp {
                    *oldest = service;
                }
            }
        }
    }

    /// Returns the `externalIPs` that are addresses of nodes, in the form that the status of a load balancer has.
    fn external_addresses(&self, service: &Service) -> Vec<IpAddr> {
        let listed = service.spec.external_ips().iter().filter_map(|ip| ip.parse::<IpAddr>().ok());
        listed.filter_map(|ip| self.of_nodes.get(&ip.to_canonical())).flatten().copied().collect()
    }

    /// Returns a port that a Service must leave to the gateway, with the Service of the gateway.
    fn reserved(&self, service: &Service) -> Option<(Port, &Key)> {
        if !self.is_of_tenant(service) {
            return None;
        }
        ports(service).find_map(|port| Some((port, self.of_gateway.get(&port)?)))
    }

    /// Checks that the `externalIPs` of a Service may be served.
    pub(super) fn check_external(&self, service: &Service) -> Result<(), Obstacle> {
        if let Some((port, gateway)) = self.reserved(service)
            && let Some(address) = self.external_addresses(service).first()
        {
            let message =
                format!("its externalIPs are not served, since {}", taken(port, &address.to_string(), gateway));
            return Err(Obstacle { reason: PORT_OF_GATEWAY, message });
        }
        Ok(())
    }

    /// Takes all ports of a load balancer, or none. Returns those of the addresses at which no older Service has one of
    /// the ports by `externalIPs`.
    pub(super) fn claim(&mut self, service: &Service, mut addresses: Vec<IpAddr>) -> Result<Vec<IpAddr>, Obstacle> {
        let claimed = ports(service).find_map(|port| Some((port, self.claimed.get(&port)?)));
        if let Some((port, owner)) = claimed.or_else(|| self.reserved(service)) {
            return Err(Obstacle { reason: PORT_IN_USE, message: taken(port, "the hosts", owner) });
        }
        for port in ports(service) {
            for (address, owner) in self.external.get(&port).into_iter().flatten() {
                if owner.metadata.creation_timestamp >= service.metadata.creation_timestamp {
                    continue;
                }
                if addresses == [*address] {
                    let message = taken(port, &address.to_string(), &owner.key());
                    return Err(Obstacle { reason: PORT_IN_USE, message });
                }
                addresses.retain(|other| other != address);
            }
        }
        self.claimed.extend(ports(service).map(|port| (port, service.key())));
        Ok(addresses)
    }
}
