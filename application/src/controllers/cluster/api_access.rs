//! API access for programs in pods: the Service `kubernetes` in `default` with the addresses of the
//! servers, and the ConfigMap `kube-root-ca.crt` with their CA certificate in every namespace. The
//! host publishes this data on an [`ApiBoard`]; without it, nothing is created. Source of the
//! format: Kubernetes `pkg/controlplane/controller/kubernetesservice`,
//! `pkg/controlplane/reconcilers` and `pkg/controller/certificates/rootcacertpublisher`.

use crate::authority::announcement;
use crate::client::{ApiError, DeleteOptions, Part, Write};
use crate::controllers::endpoints::SERVICE_NAME;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::fencing::Servers;
use crate::gateway::Certificates;
use crate::pod_certificates::PodSigner;
use crate::releases::{Inquiries, RequestBoard};
use crate::service_account::TokenSigner;
use crate::snapshot::Snapshot;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{
    ConfigMap, Endpoint, EndpointAddress, EndpointConditions, EndpointPort, EndpointSlice, EndpointSubset, Endpoints,
    IntOrString, Key, Kind, Map, Namespace, ObjectMeta, Resource, Service, ServicePort, Str,
};

/// Namespace and name of the API service.
pub(crate) const API_SERVICE: (&str, &str) = ("default", "kubernetes");
/// Name of the ConfigMap with the CA certificate of the API servers.
pub(crate) const ROOT_CERTIFICATE: &str = "kube-root-ca.crt";
/// Key of the certificate in the ConfigMap.
const CERTIFICATE_KEY: &str = "ca.crt";
/// Port of the service; the servers use their own ports.
const PORT: i32 = 443;
const PORT_NAME: &str = "https";
/// Disables mirroring of the API's Endpoints, which have their own slices.
pub(crate) const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Interval at which the server addresses are compared: they change without a change of an object.
const SYNC_INTERVAL: Duration = Duration::from_secs(10);

/// Addresses and CA certificate of the API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiAccess {
    /// CA certificate of all servers in PEM, unless the signer of tokens has one; empty: none.
    pub certificate: Str,
    /// Server addresses reachable from pods; empty: none.
    pub servers: BTreeSet<SocketAddrV4>,
    /// Preferred cluster IP of the service; another is used if it is taken.
    pub cluster_ip: Option<Ipv4Addr>,
}

/// Publishes the API access data to controllers.
#[derive(Debug, Default)]
pub struct ApiBoard {
    access: Mutex<Arc<ApiAccess>>,
    signer: OnceLock<Arc<dyn TokenSigner>>,
    certificates: OnceLock<Arc<dyn Certificates>>,
    pod_signer: OnceLock<Arc<dyn PodSigner>>,
    service_cidr: OnceLock<String>,
    servers: Mutex<Option<Servers>>,
    requests: RequestBoard,
    inquiries: Inquiries,
}

impl ApiBoard {
    /// Replaces the data.
    pub fn put(&self, access: ApiAccess) {
        *self.access.lock() = Arc::new(access);
    }

    /// Sets the signer of the tokens in Secrets. Later calls have no effect.
    pub fn set_signer(&self, signer: Arc<dyn TokenSigner>) {
        self.signer.get_or_init(|| signer);
    }

    pub(super) fn signer(&self) -> Option<&Arc<dyn TokenSigner>> {
        self.signer.get()
    }

    /// Sets the reader and issuer of the gateway's certificates. Later calls have no effect.
    pub fn set_certificates(&self, certificates: Arc<dyn Certificates>) {
        self.certificates.get_or_init(|| certificates);
    }

    pub(crate) fn certificates(&self) -> Option<Arc<dyn Certificates>> {
        self.certificates.get().cloned()
    }

    /// Sets the authority for the certificates of pods. Later calls have no effect.
    pub fn set_pod_signer(&self, signer: Arc<dyn PodSigner>) {
        self.pod_signer.get_or_init(|| signer);
    }

    pub(super) fn pod_signer(&self) -> Option<&dyn PodSigner> {
        Some(self.pod_signer.get()?.as_ref())
    }

    /// Sets the range of cluster IPs. Later calls have no effect.
    pub fn set_service_cidr(&self, range: String) {
        self.service_cidr.get_or_init(|| range);
    }

    pub(crate) fn service_cidr(&self) -> Option<&str> {
        self.service_cidr.get().map(String::as_str)
    }

    /// Returns the CA certificates of the servers as PEM, or an empty text.
    fn authority(&self) -> Str {
        let of_signer = self.signer().map(|signer| signer.authority()).filter(|certificates| !certificates.is_empty());
        of_signer.unwrap_or_else(|| self.read().certificate.clone())
    }

    /// Replaces the number of servers.
    pub fn set_servers(&self, servers: Servers) {
        *self.servers.lock() = Some(servers);
    }

    /// Returns the number of servers, if they have been counted.
    pub(crate) fn servers(&self) -> Option<Servers> {
        *self.servers.lock()
    }

    /// Returns the counts of the gateways, by which releases are judged.
    pub fn requests(&self) -> &RequestBoard {
        &self.requests
    }

    /// Returns the visits and diagnoses that releases wait for.
    pub fn inquiries(&self) -> &Inquiries {
        &self.inquiries
    }

    /// Returns the current data.
    pub fn read(&self) -> Arc<ApiAccess> {
        self.access.lock().clone()
    }
}

/// Publishes the CA certificate in every namespace.
#[derive(Clone, Debug)]
pub struct RootCertificates(pub Arc<ApiBoard>);

impl Reconciler for RootCertificates {
    fn name(&self) -> &'static str {
        "root-ca-certificate-publisher"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::ConfigMap if *key == announcement() => self.all(snapshot),
            Kind::Namespace => vec![key.clone()],
            Kind::ConfigMap if key.name == ROOT_CERTIFICATE => vec![Key::cluster(Kind::Namespace, &key.namespace)],
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Namespace>().map(|namespace| namespace.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let certificate = self.0.authority();
        let is_active = snapshot.get::<Namespace>("", &key.name).is_some_and(|namespace| !namespace.is_terminating());
        if certificate.is_empty() || !is_active {
            return outcome;
        }
        let data: Map<Str> = [(CERTIFICATE_KEY, certificate)].into_iter().collect();
        match snapshot.get::<ConfigMap>(&key.name, ROOT_CERTIFICATE) {
            Some(old) if old.data == data || old.metadata.is_deleting() => {}
            Some(old) => {
                let changed = ConfigMap { data, ..ConfigMap::clone(old) };
                outcome.writes.push(Write::Update(ConfigMap::into_object(Arc::new(changed)), Part::Main));
            }
            None => {
                let map = ConfigMap { metadata: meta(&key.name, ROOT_CERTIFICATE), data, ..ConfigMap::default() };
                outcome.writes.push(Write::Create(ConfigMap::into_object(Arc::new(map))));
            }
        }
        outcome
    }
}

fn meta(namespace: &str, name: &str) -> ObjectMeta {
    ObjectMeta { namespace: namespace.into(), name: name.into(), ..ObjectMeta::default() }
}

/// Maintains the API service with its Endpoints and EndpointSlices.
#[derive(Clone, Debug, Default)]
pub struct ApiService {
    board: Arc<ApiBoard>,
    /// True if the preferred cluster IP was rejected.
    is_ip_taken: bool,
}

impl ApiService {
    /// Creates a controller that reads this board.
    pub fn new(board: Arc<ApiBoard>) -> Self {
        ApiService { board, is_ip_taken: false }
    }

    fn service(&self, access: &ApiAccess) -> Service {
        let (namespace, name) = API_SERVICE;
        let mut service = Service { metadata: meta(namespace, name), ..Service::default() };
        service.metadata.labels = labels(&[("component", "apiserver"), ("provider", "kubernetes")]);
        let address = access.cluster_ip.filter(|_| !self.is_ip_taken);
        service.spec.cluster_ip = address.map(|ip| ip.to_string()).unwrap_or_default().into();
        let target = access.servers.first().map_or(PORT, |server| server.port().into());
        service.spec.ports = vec![ServicePort {
            name: PORT_NAME.into(),
            port: PORT,
            target_port: Some(IntOrString::Int(target)),
            ..ServicePort::default()
        }];
        service
    }
}

impl Reconciler for ApiService {
    fn name(&self) -> &'static str {
        "kubernetes-service-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let is_service = (key.namespace.as_str(), key.name.as_str()) == API_SERVICE;
        let is_slice =
            key.kind == Kind::EndpointSlice && key.namespace == API_SERVICE.0 && key.name.starts_with(API_SERVICE.1);
        let is_service = is_service && matches!(key.kind, Kind::Service | Kind::Endpoints);
        if is_service || is_slice { vec![service_key()] } else { Vec::new() }
    }

    fn all(&self, _: &Snapshot) -> Vec<Key> {
        vec![service_key()]
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let access = self.board.read();
        let mut outcome = Outcome::default();
        if access.servers.is_empty() || snapshot.get::<Namespace>("", &key.namespace).is_none() {
            return outcome;
        }
        outcome.requeue_after = Some(SYNC_INTERVAL);
        let Some(service) = snapshot.get::<Service>(&key.namespace, &key.name) else {
            outcome.writes.push(Write::Create(Service::into_object(Arc::new(self.service(&access)))));
            return outcome;
        };
        // A service with a selector was defined by a user.
        if service.metadata.is_deleting() || !service.spec.selector.is_empty() {
            return outcome;
        }
        plan_endpoints(snapshot, &access, &mut outcome);
        plan_slices(snapshot, &access, &mut outcome);
        outcome
    }

    fn answered(&mut self, _: &Key, error: Option<&ApiError>) {
        self.is_ip_taken |= matches!(error, Some(ApiError::Invalid { .. }));
    }
}

fn service_key() -> Key {
    Key::new(Kind::Service, API_SERVICE.0, API_SERVICE.1)
}

fn labels(pairs: &[(&'static str, &'static str)]) -> Map<Str> {
    pairs.iter().map(|(key, value)| (*key, Str::new_static(value))).collect()
}

/// Returns the server addresses by port.
fn by_port(access: &ApiAccess) -> BTreeMap<u16, Vec<Ipv4Addr>> {
    let mut by_port = BTreeMap::<u16, Vec<Ipv4Addr>>::new();
    for server in &access.servers {
        by_port.entry(server.port()).or_default().push(*server.ip());
    }
    by_port
}

fn port(number: u16) -> EndpointPort {
    EndpointPort { name: Some(PORT_NAME.into()), port: Some(number.into()), ..EndpointPort::default() }
}

fn plan_endpoints(snapshot: &Snapshot, access: &ApiAccess, outcome: &mut Outcome) {
    let address = |ip: Ipv4Addr| EndpointAddress { ip: ip.to_string().into(), ..EndpointAddress::default() };
    let subset = |(number, ips): (u16, Vec<Ipv4Addr>)| EndpointSubset {
        addresses: ips.into_iter().map(address).collect(),
        ports: vec![port(number)],
        ..EndpointSubset::default()
    };
    let subsets: Vec<EndpointSubset> = by_port(access).into_iter().map(subset).collect();
    let (namespace, name) = API_SERVICE;
    match snapshot.get::<Endpoints>(namespace, name) {
        Some(old) if old.subsets == subsets || old.metadata.is_deleting() => {}
        Some(old) => {
            let changed = Endpoints { subsets, ..Endpoints::clone(old) };
            outcome.writes.push(Write::Update(Endpoints::into_object(Arc::new(changed)), Part::Main));
        }
        None => {
            let mut new = Endpoints { metadata: meta(namespace, name), subsets, ..Endpoints::default() };
            new.metadata.labels = labels(&[(SKIP_MIRROR, "true")]);
            outcome.writes.push(Write::Create(Endpoints::into_object(Arc::new(new))));
        }
    }
}

/// Plans one slice per port, because all endpoints of a slice share their ports. The first slice
/// has the name of the service.
fn plan_slices(snapshot: &Snapshot, access: &ApiAccess, outcome: &mut Outcome) {
    let (namespace, name) = API_SERVICE;
    let mut wanted = BTreeSet::new();
    for (at, (number, ips)) in by_port(access).into_iter().enumerate() {
        let slice_name = if at == 0 { Str::new_static(name) } else { format!("{name}-{number}").into() };
        let endpoint = |ip: Ipv4Addr| Endpoint {
            addresses: vec![ip.to_string().into()],
            conditions: EndpointConditions { ready: Some(true), ..EndpointConditions::default() },
            ..Endpoint::default()
        };
        let endpoints: Vec<Endpoint> = ips.into_iter().map(endpoint).collect();
        let ports = vec![port(number)];
        match snapshot.get::<EndpointSlice>(namespace, &slice_name) {
            Some(old) if old.endpoints == endpoints && old.ports == ports || old.metadata.is_deleting() => {}
            Some(old) => {
                let changed = EndpointSlice { endpoints, ports, ..EndpointSlice::clone(old) };
                outcome.writes.push(Write::Update(EndpointSlice::into_object(Arc::new(changed)), Part::Main));
            }
            None => {
                let mut new =
                    EndpointSlice { address_type: "IPv4".into(), endpoints, ports, ..EndpointSlice::default() };
                new.metadata = meta(namespace, &slice_name);
                new.metadata.labels = labels(&[(SERVICE_NAME, name)]);
                outcome.writes.push(Write::Create(EndpointSlice::into_object(Arc::new(new))));
            }
        }
        wanted.insert(slice_name);
    }
    let is_managed =
        |slice: &&Arc<EndpointSlice>| !slice.metadata.labels.contains_key(crate::controllers::endpoints::MANAGED_BY);
    let spare = snapshot.slices_of(namespace, name).filter(is_managed);
    for slice in spare.filter(|slice| !slice.metadata.is_deleting() && !wanted.contains(&slice.metadata.name)) {
        let options = DeleteOptions { uid: Some(slice.metadata.uid.clone()), ..DeleteOptions::default() };
        outcome.writes.push(Write::Delete(slice.key(), options));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::Cluster;

    fn board(certificate: &str, servers: &[&str]) -> Arc<ApiBoard> {
        let board = Arc::new(ApiBoard::default());
        put(&board, certificate, servers);
        board
    }

    fn put(board: &ApiBoard, certificate: &str, servers: &[&str]) {
        let servers = servers.iter().map(|server| server.parse().expect("an address")).collect();
        let cluster_ip = Some(Ipv4Addr::new(10, 96, 0, 1));
        board.put(ApiAccess { certificate: certificate.into(), servers, cluster_ip });
    }

    fn cluster(namespaces: &[&str]) -> Cluster {
        let mut cluster = Cluster::new();
        for name in namespaces {
            let mut namespace = Namespace::default();
            namespace.metadata.name = (*name).into();
            namespace.status.phase = "Active".into();
            cluster.put(namespace);
        }
        cluster
    }

    #[test]
    fn every_namespace_has_the_certificate_of_the_servers() {
        let mut cluster = cluster(&["default", "shop"]);
        let mut publisher = RootCertificates(board("PEM", &[]));
        cluster.converge(&mut publisher);
        let read = |cluster: &Cluster| cluster.get::<ConfigMap>("shop", ROOT_CERTIFICATE).data.get("ca.crt").cloned();
        assert_eq!(read(&cluster).as_deref(), Some("PEM"));
        cluster.edit::<ConfigMap>("shop", ROOT_CERTIFICATE, |map| map.data = Map::default());
        cluster.converge(&mut publisher);
        assert_eq!(read(&cluster).as_deref(), Some("PEM"), "a change is reverted");
        let key = Key::new(Kind::ConfigMap, "shop", ROOT_CERTIFICATE);
        cluster.remove(&key);
        cluster.converge(&mut publisher);
        assert!(cluster.find::<ConfigMap>("shop", ROOT_CERTIFICATE).is_some(), "it is recreated");
    }

    #[test]
    fn the_service_kubernetes_has_the_addresses_of_all_servers() {
        let mut cluster = cluster(&["default"]);
        let board = board("PEM", &["10.0.0.1:6443", "10.0.0.2:6443", "10.0.0.2:7443"]);
        let mut controller = ApiService::new(board.clone());
        cluster.converge(&mut controller);
        let service = cluster.get::<Service>("default", "kubernetes");
        assert_eq!((service.spec.cluster_ip.as_str(), service.spec.ports[0].port), ("10.96.0.1", 443));
        let slice = cluster.get::<EndpointSlice>("default", "kubernetes");
        assert_eq!((slice.endpoints.len(), slice.ports[0].port), (2, Some(6443)));
        assert_eq!(cluster.get::<EndpointSlice>("default", "kubernetes-7443").endpoints.len(), 1);
        assert_eq!(cluster.get::<Endpoints>("default", "kubernetes").subsets.len(), 2);
        put(&board, "PEM", &["10.0.0.2:6443"]);
        cluster.converge(&mut controller);
        assert_eq!(cluster.get::<EndpointSlice>("default", "kubernetes").endpoints.len(), 1);
        assert!(cluster.find::<EndpointSlice>("default", "kubernetes-7443").is_none(), "its server is gone");
    }

    #[test]
    fn no_service_is_created_without_api_addresses() {
        let mut cluster = cluster(&["default"]);
        cluster.converge(&mut ApiService::default());
        cluster.converge(&mut RootCertificates(Arc::default()));
        assert!(cluster.find::<Service>("default", "kubernetes").is_none());
        assert!(cluster.find::<ConfigMap>("default", ROOT_CERTIFICATE).is_none());
    }
}
