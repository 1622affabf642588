//! DNS names of Services, and of pods behind headless ones, on this host. It updates the zone of
//! the DNS server.
//!
//! Pods on other hosts have no address that is valid here, except routed containers. If they have a name, they get a local
//! stand-in address, which the proxy serves. The stable address of a headless Service is from the same range.

use super::LocalNodeNames;
use super::specs::{endpoint, transport, width};
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use steersman_application::controllers::fnv64;
use steersman_application::network::services::endpoint_limit;
use steersman_domain::AddressRange;
use steersman_domain::{DNS_SERVICE, EndpointSlice, Service, compose};
use steersman_network::dns::{DnsServer, NamedEndpoint, NamedPort, NamedService, Zone};
use steersman_network::proxy::{Endpoint, EndpointState, PodUid, PortSpec, ServiceKey, ServiceSpec, SessionAffinity};

/// Separates the Service name from the pod name in the proxy's keys. Valid names do not contain it.
const POD_SEPARATOR: char = '/';

/// Local stand-in addresses for pods on other hosts.
#[derive(Debug)]
pub(crate) struct StandInAddresses {
    first: u32,
    count: u32,
    /// Assigned addresses by proxy key.
    assigned: BTreeMap<ServiceKey, Ipv4Addr>,
    used: BTreeSet<Ipv4Addr>,
}

impl StandInAddresses {
    pub(crate) fn new(AddressRange { first, count }: AddressRange) -> Self {
        StandInAddresses { first: first.into(), count: count.max(1), assigned: BTreeMap::new(), used: BTreeSet::new() }
    }

    /// Returns the address of a key, or `None` if all are in use. It is derived from a hash, so
    /// that it stays the same after a restart unless there is a collision.
    fn assign(&mut self, key: &ServiceKey) -> Option<Ipv4Addr> {
        if let Some(address) = self.assigned.get(key) {
            return Some(*address);
        }
        if self.used.len() >= self.count as usize {
            return None;
        }
        let start = fnv64(&[&key.namespace, &key.name]) % u64::from(self.count);
        let start = u32::try_from(start).unwrap_or(0);
        let mut steps = (0..self.count).map(|step| Ipv4Addr::from(self.first + (start + step) % self.count));
        let free = steps.find(|address| !self.used.contains(address))?;
        self.used.insert(free);
        self.assigned.insert(key.clone(), free);
        Some(free)
    }

    /// Returns the keys of the pods of a Service.
    fn keys_of(&self, service: &ServiceKey) -> impl Iterator<Item = &ServiceKey> {
        self.assigned.range(stable_key(service)..).map(|(key, _)| key).take_while(move |key| owner(key) == *service)
    }

    fn release(&mut self, key: &ServiceKey) {
        if let Some(address) = self.assigned.remove(key) {
            self.used.remove(&address);
        }
    }
}

/// The changes that follow from the DNS names of one Service.
#[derive(Debug, Default)]
pub(crate) struct NameChanges {
    /// Pods on other hosts, each as a Service for the proxy.
    pub(crate) remote: Vec<ServiceSpec>,
    /// Endpoints on this host that are reached only by name.
    pub(crate) local: Vec<Endpoint>,
    /// Keys to remove from the proxy.
    pub(crate) removed: Vec<ServiceKey>,
    /// The address that the router is to translate to the pods of a headless Service.
    pub(crate) stable_address: Option<Ipv4Addr>,
}

/// The DNS names of a cluster on this host.
#[derive(Debug)]
pub(crate) struct DnsNames {
    server: DnsServer,
    stand_ins: StandInAddresses,
}

/// Returns the Service that a proxy key belongs to: itself, or that of a pod on another host.
pub(crate) fn owner(key: &ServiceKey) -> ServiceKey {
    match key.name.split_once(POD_SEPARATOR) {
        Some((service, _)) => ServiceKey::new(key.namespace.clone(), service),
        None => key.clone(),
    }
}

/// Returns the key of the stable address of a Service: that of a pod without a name.
fn stable_key(service: &ServiceKey) -> ServiceKey {
    ServiceKey::new(service.namespace.clone(), format!("{}{POD_SEPARATOR}", service.name))
}

impl DnsNames {
    pub(crate) fn new(server: DnsServer, stand_ins: StandInAddresses) -> Self {
        DnsNames { server, stand_ins }
    }

    pub(crate) fn zone(&self) -> Arc<RwLock<Zone>> {
        self.server.zone().clone()
    }

    /// Updates the names of a Service. `None` removes them. With `is_stable`, a headless Service gets one address.
    pub(crate) fn update(
        &mut self,
        key: &ServiceKey,
        service: Option<&Service>,
        slices: &[&Arc<EndpointSlice>],
        local: &LocalNodeNames,
        is_stable: bool,
    ) -> NameChanges {
        let stable = is_stable.then(|| stable_key(key));
        let stable_address = stable.as_ref().and_then(|stable| self.stand_ins.assign(stable));
        let mut changes = NameChanges { stable_address, ..NameChanges::default() };
        let named = service.and_then(|service| {
            let Ok(address) = service.spec.cluster_ip.parse() else {
                let limit = endpoint_limit(width(service, slices));
                return service.is_headless().then(|| self.headless(key, slices, limit, local, &mut changes));
            };
            let ports = service.spec.ports.iter().filter_map(|port| {
                let protocol = transport(port.protocol)?;
                let number = u16::try_from(port.port).ok()?;
                Some(NamedPort { name: port.name.as_str().into(), protocol, port: number })
            });
            Some(NamedService::Virtual { address, ports: ports.collect() })
        });
        let served: BTreeSet<&ServiceKey> = changes.remote.iter().map(|spec| &spec.key).chain(&stable).collect();
        changes.removed = self.stand_ins.keys_of(key).filter(|key| !served.contains(key)).cloned().collect();
        for removed in &changes.removed {
            self.stand_ins.release(removed);
        }
        let mut zone = self.server.zone().write();
        match (named, service.and_then(Service::external_name)) {
            (Some(named), _) => zone.put(key, named),
            (None, Some(target)) => zone.put_alias(key, &target),
            (None, None) => zone.remove(key),
        }
        zone.set_stable_address(key, stable_address);
        if let Some(service) = service {
            zone.set_further_names(key, &compose::items(&service.metadata, compose::ALIASES));
        }
        drop(zone);
        changes
    }

    /// Removes all Services for which `exists` returns false.
    pub(crate) fn retain(&mut self, exists: impl Fn(&ServiceKey) -> bool) {
        self.stand_ins.assigned.retain(|key, _| exists(&owner(key)));
        self.stand_ins.used = self.stand_ins.assigned.values().copied().collect();
        self.server.zone().write().retain(exists);
    }

    fn headless(
        &mut self,
        key: &ServiceKey,
        slices: &[&Arc<EndpointSlice>],
        limit: usize,
        local: &LocalNodeNames,
        changes: &mut NameChanges,
    ) -> NamedService {
        let mut named = Vec::new();
        for (slice, found) in slices.iter().flat_map(|slice| slice.endpoints.iter().map(move |e| (slice, e))) {
            if named.len() == limit {
                break;
            }
            // The port does not matter here: only the pod, its state and its node.
            let Some(target) = endpoint(found, 1, local).filter(|e| e.state == EndpointState::Ready) else { continue };
            let ports = slice.ports.iter().filter_map(|port| {
                let protocol = transport(port.protocol)?;
                let number = u16::try_from(port.port?).ok()?;
                Some(NamedPort { name: port.name.as_deref().unwrap_or_default().into(), protocol, port: number })
            });
            let ports: Vec<NamedPort> = ports.collect();
            let hostname = found.hostname.as_deref();
            let address = match &target.node {
                None => {
                    let ip = *target.address.ip();
                    let at =
                        |port: &NamedPort| Endpoint { address: SocketAddrV4::new(ip, port.port), ..target.clone() };
                    changes.local.extend(ports.iter().map(at));
                    ip
                }
                Some(_) => {
                    let name = format!("{}{POD_SEPARATOR}{}", key.name, hostname.unwrap_or(&target.pod.0));
                    let remote_key = ServiceKey::new(key.namespace.clone(), name);
                    // If no address is free, the pod has no name here until another one is removed.
                    let Some(address) = self.stand_ins.assign(&remote_key) else { continue };
                    changes.remote.push(remote_pod_spec(remote_key, address, &ports, &target));
                    address
                }
            };
            let host = hostname.map_or_else(|| address.to_string().replace('.', "-"), str::to_owned);
            named.push(NamedEndpoint { host: host.into(), address, ports });
        }
        NamedService::Headless(named)
    }

    /// Lets the DNS server of this host serve the cluster's DNS Service, unless the Service has
    /// pods of its own.
    pub(crate) fn add_dns_endpoint(&self, spec: &mut ServiceSpec, service: &Service) {
        let is_dns = (&*spec.key.namespace, &*spec.key.name) == DNS_SERVICE;
        if !is_dns || !service.spec.selector.is_empty() {
            return;
        }
        for port in spec.ports.iter_mut().filter(|port| port.endpoints.is_empty()) {
            port.endpoints = vec![Endpoint {
                pod: PodUid::from(PodUid::DNS),
                address: self.server.address(),
                node: None,
                state: EndpointState::Ready,
            }];
        }
    }
}

/// Returns a pod on another host as a Service of its own, with the ports on which the pod listens.
fn remote_pod_spec(key: ServiceKey, virtual_ip: Ipv4Addr, ports: &[NamedPort], target: &Endpoint) -> ServiceSpec {
    let mut specs: Vec<PortSpec> = Vec::new();
    let mut seen = BTreeSet::new();
    for port in ports {
        // Two names of the same port need one listener.
        if !seen.insert((port.protocol, port.port)) {
            continue;
        }
        let address = SocketAddrV4::new(*target.address.ip(), port.port);
        specs.push(PortSpec {
            name: port.name.clone(),
            protocol: port.protocol,
            port: port.port,
            node_port: None,
            app_protocol: None,
            endpoints: vec![Endpoint { address, ..target.clone() }],
        });
    }
    ServiceSpec { key, virtual_ip, ports: specs, session_affinity: SessionAffinity::None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::path::Path;

    fn decode<T: for<'de> serde::Deserialize<'de>>(value: serde_json::Value) -> T {
        serde_json::from_value(value).expect("an object")
    }

    async fn names() -> DnsNames {
        let server = DnsServer::start(Zone::new("cluster.local"), Path::new("/dev/null")).await.expect("a port");
        DnsNames::new(server, StandInAddresses::new(AddressRange { first: Ipv4Addr::new(127, 96, 0, 1), count: 100 }))
    }

    #[tokio::test]
    async fn remote_pods_get_a_stable_local_address() {
        let mut names = names().await;
        let local_nodes = LocalNodeNames(vec!["here".into()], None);
        let key = ServiceKey::new("data", "db");
        let service: Service = decode(json!({"spec": {"clusterIP": "None"}}));
        let slice = |there: &str| -> Arc<EndpointSlice> {
            decode(json!({"ports": [{"name": "sql", "port": 5432, "protocol": "TCP"}], "endpoints": [
                {"addresses": ["127.72.0.1"], "conditions": {"ready": true}, "hostname": "db-0", "nodeName": "here", "targetRef": {"uid": "a"}},
                {"addresses": ["127.72.0.1"], "conditions": {"ready": true}, "hostname": "db-1", "nodeName": there, "targetRef": {"uid": "b"}},
                {"addresses": ["127.72.0.2"], "conditions": {"ready": false}, "hostname": "db-2", "nodeName": there, "targetRef": {"uid": "c"}}]}))
        };
        let first = names.update(&key, Some(&service), &[&slice("there")], &local_nodes, false);
        let [remote] = &first.remote[..] else { panic!("{first:?}") };
        let address = remote.virtual_ip;
        let port = &remote.ports[0];
        assert_eq!(address.octets()[..2], [127, 96]);
        assert_eq!((port.port, port.endpoints[0].address.to_string().as_str()), (5432, "127.72.0.1:5432"));
        assert_eq!(port.endpoints[0].node.as_deref(), Some("there"));
        assert_eq!(owner(&remote.key), key);
        let local: Vec<String> = first.local.iter().map(|e| e.address.to_string()).collect();
        assert_eq!(local, ["127.72.0.1:5432"], "others reach it by name alone");
        let moved = names.update(&key, Some(&service), &[&slice("yonder")], &local_nodes, false);
        assert_eq!(moved.remote[0].virtual_ip, address, "the pod keeps its address");
        let home = names.update(&key, Some(&service), &[&slice("here")], &local_nodes, false);
        assert!(home.remote.is_empty());
        assert_eq!(home.removed, std::slice::from_ref(&remote.key));
    }

    #[tokio::test]
    async fn a_stable_address_lasts_as_long_as_its_service() {
        let mut names = names().await;
        let local = LocalNodeNames(Vec::new(), None);
        let key = ServiceKey::new("shop", "db");
        let service: Service = decode(json!({"spec": {"clusterIP": "None"}}));
        let first = names.update(&key, Some(&service), &[], &local, true);
        let second = names.update(&key, Some(&service), &[], &local, true);
        assert!(first.stable_address.is_some() && second.removed.is_empty(), "{first:?} {second:?}");
        assert_eq!(second.stable_address, first.stable_address);
        assert_eq!(names.update(&key, None, &[], &local, false).stable_address, None);
        assert!(names.stand_ins.used.is_empty());
    }

    #[tokio::test]
    async fn the_dns_service_is_served_locally_unless_it_has_pods() {
        let names = names().await;
        let service = |selector: serde_json::Value| -> Service {
            decode(
                json!({"spec": {"clusterIP": "127.64.0.10", "selector": selector, "ports": [{"port": 53, "protocol": "UDP"}]}}),
            )
        };
        let (namespace, name) = DNS_SERVICE;
        let key = ServiceKey::new(namespace, name);
        let local = LocalNodeNames(Vec::new(), None);
        for (selector, stands) in [(json!({}), 1), (json!({"k8s-app": "kube-dns"}), 0)] {
            let service = service(selector);
            let mut spec = super::super::specs::service_spec(&key, &service, &[], &local).expect("an address");
            names.add_dns_endpoint(&mut spec, &service);
            assert_eq!(spec.ports[0].endpoints.len(), stands);
        }
    }
}
