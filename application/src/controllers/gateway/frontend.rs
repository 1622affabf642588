//! The Services through which clients reach the gateway: one for all Ingresses, and one for each Gateway.
//!
//! These Services have no endpoints, because the gateway on each host serves their connections itself. They have the
//! type LoadBalancer, so they also get their ports on the hosts, if those ports are free.

use super::view::{Parsed, View};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::fnv64;
use crate::gateway::{ADDRESSES, ENTRY_NAMESPACE, GATEWAY_GROUP, INGRESS_SERVICE, Problem, SERVICE_LABEL, Source};
use crate::network::node_addresses::{external_address, internal_address};
use crate::network::services::{BALANCER_SETTINGS, BalancerSettings, balancer_addresses, further_addresses};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::views::gateway_api::GatewaySpec;
use steersman_domain::{
    ConfigMap, IntOrString, Key, Kind, Map, Node, Object, ObjectMeta, OwnerReference, Preserved, Resource as _,
    Service, ServicePort, ServiceSpec, Str, Time, names,
};

/// The longest value of a label.
const MAX_LABEL_BYTES: usize = 63;

/// On the Service shared by all Ingresses: the time since which there have been no Ingresses.
const UNUSED_SINCE: &str = "steersman.io/unused-since";
/// The time for which that Service then keeps its ports. Otherwise another Service would get the requests for an
/// Ingress that is deleted and created again.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// The reason for a Gateway whose Service does not exist yet.
const PENDING: &str = "Pending";

/// Returns the key of the Service of all Ingresses.
pub(super) fn ingress_service_key() -> Key {
    Key::new(Kind::Service, ENTRY_NAMESPACE, INGRESS_SERVICE)
}

/// Returns the name of a Gateway's Service. A hash replaces a name that is valid for a Gateway but not for a Service.
pub(super) fn service_name(gateway: &Source) -> Str {
    let plain = format!("{}-steersman", gateway.name);
    let is_valid = names::label(&plain).is_ok() && plain.starts_with(|first: char| first.is_ascii_alphabetic());
    if is_valid { plain.into() } else { format!("gateway-{:016x}", fnv64(&[&gateway.name])).into() }
}

/// Returns the addresses of the hosts that serve a Service, or its cluster IP if no host does.
pub(super) fn addresses(service: &Service) -> Vec<String> {
    let mut addresses: Vec<String> = balancer_addresses(service).iter().map(ToString::to_string).collect();
    if addresses.is_empty() {
        addresses.push(service.spec.cluster_ip.to_string());
    }
    addresses
}

/// Creates the Service of all Ingresses when the first Ingress gets an entry, and deletes it after the last entry.
/// Its spec is never updated, so that administrators can change it.
pub(super) fn reconcile_ingress_service(view: &mut View<'_>) {
    let is_needed = !view.linked("entries/Ingress".into()).is_empty();
    match view.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE) {
        None if is_needed => {
            let metadata = ObjectMeta {
                namespace: ENTRY_NAMESPACE.into(),
                name: INGRESS_SERVICE.into(),
                labels: Map::from_iter([(SERVICE_LABEL, Str::from("true"))]),
                ..ObjectMeta::default()
            };
            let service = load_balancer(metadata, &BTreeSet::from([80, 443]));
            view.outcome.writes.push(Write::Create(Object::Service(Arc::new(service))));
        }
        Some(old) if old.metadata.labels.contains_key(SERVICE_LABEL) && !old.metadata.is_deleting() => {
            delete_once_unused(view, old, is_needed);
        }
        _ => {}
    }
}

fn delete_once_unused(view: &mut View<'_>, old: &Service, is_needed: bool) {
    let since = old.metadata.annotations.get(UNUSED_SINCE).and_then(|time| Time::parse(time).ok());
    let mut new = old.clone();
    if is_needed {
        if new.metadata.annotations.remove(UNUSED_SINCE).is_none() {
            return;
        }
    } else if let Some(since) = since {
        let left = KEPT_FOR.saturating_sub(view.now.since(since));
        if left.is_zero() {
            view.outcome.writes.push(Write::Delete(old.key(), DeleteOptions::default()));
        } else {
            view.outcome.requeue_after(left);
        }
        return;
    } else {
        new.metadata.annotations.insert(UNUSED_SINCE, view.now.to_string().into());
    }
    view.outcome.writes.push(Write::Update(Object::Service(Arc::new(new)), Part::Main));
}

impl<'a> View<'a> {
    /// Returns the Service of a Gateway, if it exists and belongs to that Gateway.
    pub(super) fn service_of(&mut self, gateway: &Parsed<'_, GatewaySpec>) -> Result<&'a Arc<Service>, Problem> {
        let name = service_name(&gateway.source);
        let Some(service) = self.get::<Service>(&gateway.source.namespace, &name) else {
            return Err(Problem::new(PENDING, format!("Service {name} does not exist yet")));
        };
        if service.metadata.controller().is_none_or(|owner| owner.uid != gateway.meta.uid) {
            return Err(Problem::new(
                "NoResources",
                format!(
                    "Service {name} already exists and does not belong to \
                this Gateway: delete the Service"
                ),
            ));
        }
        Ok(service)
    }

    /// Adds the write that gives the Service of a Gateway these ports, and returns the Service as it is before that
    /// write. The Service is deleted if there are no ports, or if the Gateway asks for an address that it cannot get.
    pub(super) fn plan_service(
        &mut self,
        gateway: &Parsed<'_, GatewaySpec>,
        ports: &BTreeSet<u16>,
    ) -> Result<&'a Arc<Service>, Problem> {
        let mut requested: Vec<&str> = gateway.spec.addresses.iter().map(|address| address.value.as_str()).collect();
        requested.retain(|address| !address.is_empty());
        let existing = self.service_of(gateway);
        if let Some(obstacle) = self.obstacle_to_service(&requested, ports) {
            if let Ok(service) = existing {
                self.outcome.writes.push(Write::Delete(service.key(), DeleteOptions::default()));
            }
            return Err(obstacle);
        }

        let Some(metadata) = service_metadata(gateway, &requested) else {
            return Err(Problem::new("Invalid", "invalid infrastructure"));
        };
        let mut wanted = load_balancer(metadata, ports);
        match &existing {
            Ok(old) => {
                wanted.metadata = merged_metadata(&old.metadata, &wanted.metadata);
                if wanted.metadata != old.metadata || port_numbers(&wanted) != port_numbers(old) {
                    self.outcome.writes.push(Write::Update(Object::Service(Arc::new(wanted)), Part::Main));
                }
            }
            Err(problem) if problem.reason == PENDING && !gateway.meta.is_deleting() => {
                self.outcome.writes.push(Write::Create(Object::Service(Arc::new(wanted))));
            }
            Err(_) => {}
        }
        existing
    }

    /// Returns the reason why a Gateway with these addresses and ports can have no Service.
    fn obstacle_to_service(&mut self, requested: &[&str], ports: &BTreeSet<u16>) -> Option<Problem> {
        if let Some(address) =
            requested.iter().find(|address| !self.is_address_of_node(address) && !self.is_in_pool(address))
        {
            return Some(Problem::new(
                "AddressNotUsable",
                format!("{address} is neither a node's address nor in the address pool"),
            ));
        }
        if ports.is_empty() {
            return Some(Problem::new("Invalid", "no listener is valid"));
        }
        None
    }

    fn is_in_pool(&mut self, address: &str) -> bool {
        let (namespace, name) = BALANCER_SETTINGS;
        let settings = BalancerSettings::of(self.get::<ConfigMap>(namespace, name).map(Arc::as_ref));
        settings.has_pool() && address.parse().is_ok_and(|address| settings.pool.contains(address))
    }

    fn is_address_of_node(&mut self, address: &str) -> bool {
        self.follow("Node", "", "");
        let Ok(ip) = address.parse::<IpAddr>() else { return false };
        self.snapshot.all::<Node>().any(|node| {
            [internal_address(node), external_address(node)].contains(&Some(ip))
                || further_addresses(node).contains(&ip)
        })
    }
}

fn load_balancer(metadata: ObjectMeta, ports: &BTreeSet<u16>) -> Service {
    let mut spec = ServiceSpec {
        kind: "LoadBalancer".into(),
        allocate_load_balancer_node_ports: Preserved::new(false),
        ..ServiceSpec::default()
    };
    for &port in ports {
        spec.ports.push(ServicePort {
            name: format!("tcp-{port}").into(),
            port: port.into(),
            target_port: Some(IntOrString::Int(port.into())),
            ..ServicePort::default()
        });
    }
    Service { metadata, spec, ..Service::default() }
}

fn port_numbers(service: &Service) -> Vec<i32> {
    service.spec.ports.iter().map(|port| port.port).collect()
}

/// Returns the metadata of a Gateway's Service, or `None` if `spec.infrastructure` has an invalid label or annotation.
fn service_metadata(gateway: &Parsed<'_, GatewaySpec>, requested_addresses: &[&str]) -> Option<ObjectMeta> {
    let Source { namespace, name, .. } = &gateway.source;
    let mut labels = gateway.spec.infrastructure.labels.clone();
    labels.insert(SERVICE_LABEL.into(), "true".into());
    if name.len() <= MAX_LABEL_BYTES {
        labels.insert(format!("{GATEWAY_GROUP}/gateway-name").into(), name.as_str().into());
    }
    let mut annotations = gateway.spec.infrastructure.annotations.clone();
    if !requested_addresses.is_empty() {
        annotations.insert(ADDRESSES.into(), requested_addresses.join(",").into());
    }
    let owner = OwnerReference {
        api_version: format!("{GATEWAY_GROUP}/v1").into(),
        kind: "Gateway".into(),
        name: name.clone(),
        uid: gateway.meta.uid.clone(),
        controller: Some(true),
        ..OwnerReference::default()
    };
    Some(ObjectMeta {
        namespace: namespace.clone(),
        name: service_name(&gateway.source),
        labels: text_values(labels)?,
        annotations: text_values(annotations)?,
        owner_references: vec![owner],
        ..ObjectMeta::default()
    })
}

/// Converts labels or annotations as the API does: null becomes the empty text, and other values must be strings.
fn text_values(values: BTreeMap<Str, Value>) -> Option<Map<Str>> {
    let mut texts = Map::new();
    for (name, value) in values {
        let text = if value.is_null() { "" } else { value.as_str()? };
        texts.insert(name, Str::from(text));
    }
    Some(texts)
}

/// Returns the metadata of an existing Service with the wanted labels and annotations. Those that others have added
/// stay. Only the annotation with the addresses is removed when the Gateway no longer asks for any.
fn merged_metadata(existing: &ObjectMeta, wanted: &ObjectMeta) -> ObjectMeta {
    let mut merged = existing.clone();
    merged.annotations.remove(ADDRESSES);
    for (name, value) in wanted.labels.iter() {
        merged.labels.insert(name.clone(), value.clone());
    }
    for (name, value) in wanted.annotations.iter() {
        merged.annotations.insert(name.clone(), value.clone());
    }
    merged
}
