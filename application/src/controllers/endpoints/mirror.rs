//! Mirrors user-defined Endpoints of services without a selector to EndpointSlices, because proxies
//! and DNS only read slices. Source of the rules: Kubernetes
//! `pkg/controller/endpointslicemirroring`.

use super::slices::{MAX_ENDPOINTS, Names, delete};
use super::{HEADLESS, MANAGED_BY, MANAGER, SERVICE_NAME};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::Outcome;
use crate::controllers::cluster::api_access::SKIP_MIRROR;
use crate::snapshot::Snapshot;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::{
    Endpoint, EndpointAddress, EndpointConditions, EndpointPort, EndpointSlice, Endpoints, Key, Kind, Map, Resource,
    Service, Str,
};

/// The value of [`MANAGED_BY`] on mirrored slices.
pub(super) const MIRROR: &str = "endpointslicemirroring-controller.k8s.io";
/// Endpoints with this annotation contain no addresses, but a lock for leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

/// Content of one slice.
#[derive(Clone, Debug, PartialEq)]
struct SliceContent {
    address_type: Str,
    ports: Vec<EndpointPort>,
    endpoints: Vec<Endpoint>,
}

/// Plans the mirrored slices of a service; none if it has a selector, because the slices then
/// follow from its pods.
pub(super) fn plan(snapshot: &Snapshot, service: &Service, outcome: &mut Outcome) {
    let meta = &service.metadata;
    let source = snapshot.get::<Endpoints>(&meta.namespace, &meta.name).filter(|source| is_mirrored(service, source));
    // A service that had a selector keeps its slices of that time, which have the same content.
    let source = source.filter(|_| managed_slices(snapshot, &meta.namespace, &meta.name, MANAGER).next().is_none());
    let mut old: Vec<&Arc<EndpointSlice>> = managed_slices(snapshot, &meta.namespace, &meta.name, MIRROR).collect();
    let mut names = Names::new(snapshot, service);
    for wanted in source.map(|source| desired_slices(source)).unwrap_or_default() {
        let Some(source) = source else { break };
        let labels = labels(source, service);
        let same = |slice: &&Arc<EndpointSlice>| {
            slice.address_type == wanted.address_type && slice.ports == wanted.ports && !slice.metadata.is_deleting()
        };
        let Some(at) = old.iter().position(same) else {
            let mut slice = EndpointSlice {
                address_type: wanted.address_type,
                ports: wanted.ports,
                endpoints: wanted.endpoints,
                ..EndpointSlice::default()
            };
            slice.metadata.name = names.next();
            slice.metadata.generate_name = format!("{}-", meta.name).into();
            slice.metadata.namespace = meta.namespace.clone();
            slice.metadata.labels = labels;
            slice.metadata.owner_references = vec![source.controller_reference()];
            outcome.writes.push(Write::Create(EndpointSlice::into_object(Arc::new(slice))));
            continue;
        };
        let slice = old.remove(at);
        if slice.endpoints != wanted.endpoints || slice.metadata.labels != labels {
            let mut changed = EndpointSlice { endpoints: wanted.endpoints, ..EndpointSlice::clone(slice) };
            changed.metadata.labels = labels;
            outcome.writes.push(Write::Update(EndpointSlice::into_object(Arc::new(changed)), Part::Main));
        }
    }
    outcome.writes.extend(old.into_iter().filter(|slice| !slice.metadata.is_deleting()).map(delete));
    if !outcome.writes.is_empty() {
        outcome.why.push("its Endpoints are mirrored to EndpointSlices".into());
    }
}

/// Deletes the Endpoints of a deleted service, regardless of their creator, as in Kubernetes. Garbage
/// collection deletes their slices.
pub(super) fn delete_endpoints(snapshot: &Snapshot, service: &Key, outcome: &mut Outcome) {
    let key = Key::from_parts(Kind::Endpoints, service.namespace.clone(), service.name.clone());
    let endpoints = snapshot.get::<Endpoints>(&key.namespace, &key.name);
    let has_slices = managed_slices(snapshot, &key.namespace, &key.name, MIRROR).next().is_some();
    if let Some(endpoints) = endpoints.filter(|endpoints| has_slices && !endpoints.metadata.is_deleting()) {
        let options = DeleteOptions { uid: Some(endpoints.metadata.uid.clone()), ..DeleteOptions::default() };
        outcome.writes.push(Write::Delete(key, options));
    }
}

/// Returns the slices of a service with this manager.
fn managed_slices<'a>(
    snapshot: &'a Snapshot,
    namespace: &str,
    service: &'a str,
    manager: &'a str,
) -> impl Iterator<Item = &'a Arc<EndpointSlice>> {
    let slices = snapshot.slices_of(namespace, service);
    slices.filter(move |slice| slice.metadata.labels.get(MANAGED_BY).is_some_and(|label| label == manager))
}

fn is_mirrored(service: &Service, source: &Endpoints) -> bool {
    let meta = &source.metadata;
    service.spec.selector.is_empty()
        && !meta.is_deleting()
        && meta.labels.get(SKIP_MIRROR).is_none_or(|skip| skip != "true")
        && meta.annotations.get(LEADER).is_none()
}

fn labels(source: &Endpoints, service: &Service) -> Map<Str> {
    let mut labels = source.metadata.labels.clone();
    labels.insert(SERVICE_NAME, service.metadata.name.clone());
    labels.insert(MANAGED_BY, MIRROR.into());
    if service.is_headless() {
        labels.insert(HEADLESS, Str::default());
    }
    labels
}

/// Returns the slices with the content of the Endpoints, in their order.
fn desired_slices(source: &Endpoints) -> Vec<SliceContent> {
    let mut all: Vec<SliceContent> = Vec::new();
    for subset in &source.subsets {
        let ports: Vec<EndpointPort> = subset.ports.iter().map(named).collect();
        let ready = subset.addresses.iter().map(|address| (address, true));
        for (address, is_ready) in ready.chain(subset.not_ready_addresses.iter().map(|address| (address, false))) {
            let Ok(ip) = address.ip.parse::<IpAddr>() else { continue };
            let address_type = if ip.is_ipv4() { "IPv4" } else { "IPv6" };
            let has_capacity = |wanted: &&mut SliceContent| {
                wanted.address_type == address_type && wanted.ports == ports && wanted.endpoints.len() < MAX_ENDPOINTS
            };
            let endpoint = endpoint(address, is_ready);
            match all.iter_mut().find(has_capacity) {
                Some(wanted) => wanted.endpoints.push(endpoint),
                None => {
                    let address_type = address_type.into();
                    let ports = ports.clone();
                    all.push(SliceContent { address_type, ports, endpoints: vec![endpoint] });
                }
            }
        }
    }
    all
}

/// EndpointSlices name every port, possibly with an empty name.
fn named(port: &EndpointPort) -> EndpointPort {
    EndpointPort { name: Some(port.name.clone().unwrap_or_default()), ..port.clone() }
}

fn endpoint(address: &EndpointAddress, is_ready: bool) -> Endpoint {
    Endpoint {
        addresses: vec![address.ip.clone()],
        conditions: EndpointConditions { ready: Some(is_ready), ..EndpointConditions::default() },
        hostname: Some(address.hostname.clone()).filter(|name| !name.is_empty()),
        node_name: address.node_name.clone(),
        target_ref: address.target_ref.clone(),
        ..Endpoint::default()
    }
}
