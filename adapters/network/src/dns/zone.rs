//! The names of a cluster and their records: plain data and a pure lookup.

use super::custom::CustomNames;
use super::projects::Projects;
use crate::proxy::{Protocol, ServiceKey};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use steersman_domain::DNS_SERVICE;

/// Version of the DNS schema, as in the `dns-version` record.
const SCHEMA: &str = "1.1.0";
/// Maximum number of aliases that a response follows. It ends cycles.
const MAX_ALIASES: usize = 8;

/// A port in an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedPort {
    /// Name of the port. An unnamed port appears only in the records of the whole Service.
    pub name: Arc<str>,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The port number.
    pub port: u16,
}

/// A pod behind a headless Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedEndpoint {
    /// Name of the pod below the Service.
    pub host: Arc<str>,
    /// Address of the pod, as reached from this host.
    pub address: Ipv4Addr,
    /// Ports of the pod.
    pub ports: Vec<NamedPort>,
}

/// The target of a Service name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedService {
    /// A Service with a virtual address.
    Virtual {
        /// The address.
        address: Ipv4Addr,
        /// The ports of the Service.
        ports: Vec<NamedPort>,
    },
    /// A headless Service, with its pods.
    Headless(Vec<NamedEndpoint>),
}

/// The data of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordData {
    Address(Ipv4Addr),
    /// AAAA, of the target of an alias or of a custom name.
    AddressV6(Ipv6Addr),
    /// CNAME: the name to which the records after it belong.
    Alias(String),
    /// SRV: the port, the full name of the target, and its address for the additional section.
    Service(u16, String, Ipv4Addr),
    /// PTR: the full name of an address.
    Pointer(String),
    Text(&'static str),
}

/// The queried record type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryType {
    Address,
    AddressV6,
    Service,
    Pointer,
    Text,
    Any,
    /// A type that no name of this zone has.
    Other,
}

/// All names of a cluster.
#[derive(Debug)]
pub struct Zone {
    domain: String,
    services: BTreeMap<ServiceKey, NamedService>,
    /// Targets of Services of type `ExternalName`.
    aliases: BTreeMap<ServiceKey, String>,
    /// The names that Services have in their namespaces beside their own. Several Services may share one.
    further_names: BTreeMap<ServiceKey, Vec<String>>,
    /// The addresses that headless Services have in place of those of their pods.
    stable_addresses: BTreeMap<ServiceKey, Ipv4Addr>,
    /// Full names by address. A pod has one for each headless Service that selects it.
    addresses: BTreeMap<Ipv4Addr, BTreeSet<String>>,
    pub(super) custom: CustomNames,
    /// The names that only the pods of Compose projects get.
    pub projects: Projects,
    /// The addresses of the names by which this host reaches the API.
    servers: BTreeMap<String, Vec<IpAddr>>,
}

impl Zone {
    /// Creates an empty zone for a domain such as `cluster.local`.
    pub fn new(domain: &str) -> Self {
        Zone {
            domain: domain.trim_matches('.').to_ascii_lowercase(),
            services: BTreeMap::new(),
            aliases: BTreeMap::new(),
            further_names: BTreeMap::new(),
            stable_addresses: BTreeMap::new(),
            addresses: BTreeMap::new(),
            custom: CustomNames::default(),
            projects: Projects::default(),
            servers: BTreeMap::new(),
        }
    }

    /// Returns the domain of the zone.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Replaces the custom names and forwarders.
    pub fn customize(&mut self, custom: CustomNames) {
        self.custom = custom;
    }

    /// Sets the addresses of a name by which this host reaches the API. Custom names come first.
    pub fn put_server(&mut self, name: &str, addresses: Vec<IpAddr>) {
        self.servers.insert(name.trim_end_matches('.').to_ascii_lowercase(), addresses);
    }

    /// Returns the addresses of a name outside the domain, unless its queries are forwarded.
    fn outside_addresses(&self, name: &str) -> Option<&[IpAddr]> {
        self.custom.addresses(name).or_else(|| self.servers.get(name).map(Vec::as_slice))
    }

    /// Adds or replaces a Service.
    pub fn put(&mut self, key: &ServiceKey, service: NamedService) {
        if self.services.get(key) == Some(&service) {
            return;
        }
        self.remove(key);
        for (address, name) in self.names(key, &service) {
            self.addresses.entry(address).or_default().insert(name);
        }
        self.services.insert(key.clone(), service);
    }

    /// Adds or replaces a Service that is another name of `target`.
    pub fn put_alias(&mut self, key: &ServiceKey, target: &str) {
        self.remove(key);
        self.aliases.insert(key.clone(), target.trim_end_matches('.').to_ascii_lowercase());
    }

    /// Replaces the further names of a Service. Call it after [`Zone::put`], which may remove them.
    pub fn set_further_names(&mut self, key: &ServiceKey, names: &[&str]) {
        if names.is_empty() {
            self.further_names.remove(key);
        } else {
            self.further_names.insert(key.clone(), names.iter().map(|name| name.to_ascii_lowercase()).collect());
        }
    }

    /// Gives the names of a headless Service one address, while its pods keep their own names. Call it after
    /// [`Zone::put`] too.
    pub fn set_stable_address(&mut self, key: &ServiceKey, address: Option<Ipv4Addr>) {
        match address {
            Some(address) => self.stable_addresses.insert(key.clone(), address),
            None => self.stable_addresses.remove(key),
        };
    }

    /// Returns the chain of targets of a name; empty unless it is an alias.
    pub(super) fn follow(&self, name: &str) -> Vec<&str> {
        let target = |name: &str| {
            let (name, namespace) = name.strip_suffix(self.domain.as_str())?.strip_suffix(".svc.")?.split_once('.')?;
            self.aliases.get(&ServiceKey::new(namespace, name)).map(String::as_str)
        };
        let first = if self.aliases.is_empty() { None } else { target(name) };
        std::iter::successors(first, |name| target(name)).take(MAX_ALIASES).collect()
    }

    /// Removes a Service.
    pub fn remove(&mut self, key: &ServiceKey) {
        self.aliases.remove(key);
        self.further_names.remove(key);
        self.stable_addresses.remove(key);
        let Some(old) = self.services.remove(key) else { return };
        for (address, name) in self.names(key, &old) {
            let Some(names) = self.addresses.get_mut(&address) else { continue };
            names.remove(&name);
            if names.is_empty() {
                self.addresses.remove(&address);
            }
        }
    }

    /// Removes all Services for which `exists` returns false.
    pub fn retain(&mut self, exists: impl Fn(&ServiceKey) -> bool) {
        self.projects.retain(&exists);
        self.aliases.retain(|key, _| exists(key));
        self.further_names.retain(|key, _| exists(key));
        let gone: Vec<ServiceKey> = self.services.keys().filter(|key| !exists(key)).cloned().collect();
        for key in gone {
            self.remove(&key);
        }
    }

    /// Returns whether the cluster uses an address.
    pub(super) fn contains(&self, address: Ipv4Addr) -> bool {
        self.addresses.contains_key(&address)
    }

    /// Returns whether an address is that of the Service in front of this server.
    pub(super) fn is_own_service(&self, address: IpAddr) -> bool {
        let (namespace, name) = DNS_SERVICE;
        let service = self.services.get(&ServiceKey::new(namespace, name));
        matches!(service, Some(NamedService::Virtual { address: own, .. }) if *own == address)
    }

    fn names(&self, key: &ServiceKey, service: &NamedService) -> Vec<(Ipv4Addr, String)> {
        match service {
            NamedService::Virtual { address, .. } => vec![(*address, self.service_name(key))],
            NamedService::Headless(endpoints) => {
                endpoints.iter().map(|e| (e.address, self.endpoint_name(key, &e.host))).collect()
            }
        }
    }

    fn service_name(&self, key: &ServiceKey) -> String {
        format!("{}.{}.svc.{}", key.name, key.namespace, self.domain)
    }

    fn endpoint_name(&self, key: &ServiceKey, host: &str) -> String {
        format!("{host}.{}", self.service_name(key))
    }

    /// Returns the records of a name, which must be in lower case and without the final dot.
    /// `None`: the name does not exist. Empty: it exists without records of this type.
    pub(super) fn find(&self, name: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        if !self.is_in_domain(name) {
            return self.pointer(name, qtype).or_else(|| self.custom_records(name, qtype));
        }
        let Some(inner) = name.strip_suffix(self.domain.as_str())?.strip_suffix('.') else { return Some(Vec::new()) };
        self.schema_records(inner, qtype).or_else(|| self.further_records(inner, qtype))
    }

    /// Returns the records that a name has for the pod whose queries come from `source`, if it is a name of that pod's
    /// project. The first search domain may follow the name.
    pub(super) fn find_in_project(&self, source: Ipv4Addr, name: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        let pod = self.projects.pod_at(source)?;
        let addresses = || {
            let search_domain = format!(".{}.svc.{}", pod.namespace, self.domain);
            self.projects.addresses(pod, name.strip_suffix(&search_domain).unwrap_or(name))
        };
        match qtype {
            QueryType::Address | QueryType::Any => Some(addresses()?.into_iter().map(RecordData::Address).collect()),
            QueryType::AddressV6 => addresses().map(|_| Vec::new()),
            QueryType::Pointer => {
                let container = self.projects.container_name(parse_reverse_name(name)?)?;
                Some(vec![RecordData::Pointer(container.to_owned())])
            }
            QueryType::Service | QueryType::Text | QueryType::Other => None,
        }
    }

    /// Resolves `my_db.default.svc`: a further name of one or more Services.
    fn further_records(&self, inner: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        let (name, namespace) = inner.strip_suffix(".svc")?.rsplit_once('.')?;
        let from_namespace = self.further_names.range(ServiceKey::new(namespace, "")..);
        let mut found: Option<Vec<RecordData>> = None;
        for (key, names) in from_namespace.take_while(|(key, _)| *key.namespace == *namespace) {
            if names.iter().any(|further| further == name)
                && let Some(service) = self.services.get(key)
            {
                found.get_or_insert_default().extend(self.service_records(key, service, qtype));
            }
        }
        found
    }

    /// Resolves the names of Kubernetes' DNS schema. `inner` is the name without the domain.
    fn schema_records(&self, inner: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        let labels: Vec<&str> = inner.split('.').collect();
        match labels[..] {
            ["dns-version"] => {
                Some(if matches_type(qtype, QueryType::Text) { vec![RecordData::Text(SCHEMA)] } else { Vec::new() })
            }
            ["svc"] => Some(Vec::new()),
            [namespace, "svc"] => {
                self.services.keys().chain(self.aliases.keys()).any(|key| *key.namespace == *namespace).then(Vec::new)
            }
            [name, namespace, "svc"] => {
                let key = ServiceKey::new(namespace, name);
                Some(self.service_records(&key, self.services.get(&key)?, qtype))
            }
            [port, protocol, name, namespace, "svc"] => self.port_records(port, protocol, name, namespace, qtype),
            [host, name, namespace, "svc"] => {
                let key = ServiceKey::new(namespace, name);
                let NamedService::Headless(endpoints) = self.services.get(&key)? else { return None };
                let found = endpoints.iter().filter(|e| *e.host == *host);
                let found: Vec<RecordData> = found.map(|e| RecordData::Address(e.address)).collect();
                let exists = !found.is_empty();
                exists.then(|| if matches_type(qtype, QueryType::Address) { found } else { Vec::new() })
            }
            // Like CoreDNS in a default cluster, it does not check that the pod exists.
            [address, _, "pod"] => {
                let address = RecordData::Address(address.replace('-', ".").parse().ok()?);
                Some(if matches_type(qtype, QueryType::Address) { vec![address] } else { Vec::new() })
            }
            _ => None,
        }
    }

    fn custom_records(&self, name: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        let mut found = Vec::new();
        for address in self.outside_addresses(name)? {
            match *address {
                IpAddr::V4(ip) if matches_type(qtype, QueryType::Address) => found.push(RecordData::Address(ip)),
                IpAddr::V6(ip) if matches_type(qtype, QueryType::AddressV6) => found.push(RecordData::AddressV6(ip)),
                IpAddr::V4(_) | IpAddr::V6(_) => {}
            }
        }
        Some(found)
    }

    fn service_records(&self, key: &ServiceKey, service: &NamedService, qtype: QueryType) -> Vec<RecordData> {
        let mut found = Vec::new();
        if matches_type(qtype, QueryType::Address) {
            match (service, self.stable_addresses.get(key)) {
                (NamedService::Virtual { address, .. }, _) | (NamedService::Headless(_), Some(address)) => {
                    found.push(RecordData::Address(*address))
                }
                (NamedService::Headless(endpoints), None) => {
                    found.extend(endpoints.iter().map(|e| RecordData::Address(e.address)))
                }
            }
        }
        if matches_type(qtype, QueryType::Service) {
            found.extend(self.ports(key, service, |_| true));
        }
        found
    }

    /// Resolves `_http._tcp.web.default.svc`: a named port of a Service.
    fn port_records(
        &self,
        port: &str,
        protocol: &str,
        name: &str,
        namespace: &str,
        qtype: QueryType,
    ) -> Option<Vec<RecordData>> {
        let port = port.strip_prefix('_')?;
        let protocol = match protocol {
            "_tcp" => Protocol::Tcp,
            "_udp" => Protocol::Udp,
            _ => return None,
        };
        let key = ServiceKey::new(namespace, name);
        let found = self.ports(&key, self.services.get(&key)?, |p| p.protocol == protocol && *p.name == *port);
        let exists = !found.is_empty();
        exists.then(|| if matches_type(qtype, QueryType::Service) { found } else { Vec::new() })
    }

    fn ports(&self, key: &ServiceKey, service: &NamedService, filter: impl Fn(&NamedPort) -> bool) -> Vec<RecordData> {
        match service {
            NamedService::Virtual { address, ports } => {
                let ports = ports.iter().filter(|p| filter(p));
                ports.map(|p| RecordData::Service(p.port, self.service_name(key), *address)).collect()
            }
            NamedService::Headless(endpoints) => {
                let mut found = Vec::new();
                for endpoint in endpoints {
                    let ports = endpoint.ports.iter().filter(|p| filter(p));
                    let name = self.endpoint_name(key, &endpoint.host);
                    found.extend(ports.map(|p| RecordData::Service(p.port, name.clone(), endpoint.address)));
                }
                found
            }
        }
    }

    /// Resolves `9.34.64.127.in-addr.arpa`: the name of a cluster address.
    fn pointer(&self, name: &str, qtype: QueryType) -> Option<Vec<RecordData>> {
        let names = self.addresses.get(&parse_reverse_name(name)?)?;
        if !matches_type(qtype, QueryType::Pointer) {
            return Some(Vec::new());
        }
        // Clients take the first name. The host name of a pod says more than a label that is made of its address.
        let mut names: Vec<&String> = names.iter().collect();
        names.sort_by_key(|name| name.starts_with(|first: char| first.is_ascii_digit()));
        Some(names.into_iter().cloned().map(RecordData::Pointer).collect())
    }

    /// Returns whether this zone is authoritative for a name. Queries for all others are forwarded.
    pub(super) fn is_authoritative(&self, name: &str) -> bool {
        self.is_in_domain(name)
            || parse_reverse_name(name).is_some_and(|address| self.addresses.contains_key(&address))
            || self.outside_addresses(name).is_some()
    }

    /// Returns whether this zone has only the addresses of a name, whose other records are at the resolvers of the host.
    pub(super) fn has_only_addresses(&self, name: &str) -> bool {
        self.servers.contains_key(name) && self.custom.addresses(name).is_none()
    }

    fn is_in_domain(&self, name: &str) -> bool {
        name.strip_suffix(self.domain.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

fn matches_type(qtype: QueryType, kind: QueryType) -> bool {
    qtype == kind || qtype == QueryType::Any
}

/// Returns the address in a name below `in-addr.arpa`.
fn parse_reverse_name(name: &str) -> Option<Ipv4Addr> {
    let parts: Vec<u8> =
        name.strip_suffix(".in-addr.arpa")?.split('.').map(str::parse).collect::<Result<_, _>>().ok()?;
    let [d, c, b, a] = parts[..] else { return None };
    Some(Ipv4Addr::new(a, b, c, d))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_keeps_a_reverse_name_for_each_of_its_services() {
        let mut zone = Zone::new("cluster.local");
        for (service, host) in [("db", "db-0"), ("metrics", "10-216-0-1")] {
            let pod = NamedEndpoint { host: host.into(), address: Ipv4Addr::new(10, 216, 0, 1), ports: Vec::new() };
            zone.put(&ServiceKey::new("shop", service), NamedService::Headless(vec![pod]));
        }
        let names = |zone: &Zone| zone.find("1.0.216.10.in-addr.arpa", QueryType::Pointer);
        let pointer = |name: &str| RecordData::Pointer(format!("{name}.shop.svc.cluster.local"));
        assert_eq!(names(&zone), Some(vec![pointer("db-0.db"), pointer("10-216-0-1.metrics")]));
        zone.remove(&ServiceKey::new("shop", "metrics"));
        assert_eq!(names(&zone), Some(vec![pointer("db-0.db")]));
        zone.remove(&ServiceKey::new("shop", "db"));
        assert_eq!(names(&zone), None);
    }
}
