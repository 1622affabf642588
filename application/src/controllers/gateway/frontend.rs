//! The Services through which clients reach the gateway: one for all Ingresses, and one for each Gateway. They have no
//! endpoints, since each host serves their connections itself. As load balancers, they get the hosts' ports if those are free.

use super::view::{Parsed, View, text};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::fnv64;
use crate::gateway::{ADDRESSES, ENTRY_NAMESPACE, GATEWAY_GROUP, INGRESS_SERVICE, Problem, SERVICE_LABEL, Source};
use crate::snapshot::links::items;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::{Key, Kind, Node, Object, Resource as _, Service, Str, names};

/// Returns the key of the Service of all Ingresses.
pub(super) fn of_ingresses() -> Key {
    Key::new(Kind::Service, ENTRY_NAMESPACE, INGRESS_SERVICE)
}

/// Returns the name of a Gateway's Service.
pub(super) fn name_for(gateway: &Source) -> Str {
    let plain = format!("{}-steersman", gateway.name);
    let is_valid = names::label(&plain).is_ok() && plain.starts_with(|first: char| first.is_ascii_alphabetic());
    if is_valid { plain.into() } else { format!("gateway-{:016x}", fnv64(&[&gateway.name])).into() }
}

/// Returns the addresses of a Service: those of the hosts, or else its cluster IP.
pub(super) fn addresses(service: &Service) -> Vec<String> {
    let mut all: Vec<String> = service.ingress_addresses().iter().map(ToString::to_string).collect();
    if all.is_empty() {
        all.push(service.spec.cluster_ip.to_string());
    }
    all
}

fn service(mut metadata: Value, ports: &BTreeSet<u16>) -> Option<Service> {
    metadata["labels"][SERVICE_LABEL] = "true".into();
    let ports: Vec<Value> =
        ports.iter().map(|port| json!({"name": format!("tcp-{port}"), "port": port, "targetPort": port})).collect();
    let spec = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports});
    steersman_domain::object::from_value(&json!({"metadata": metadata, "spec": spec})).ok()
}

/// Keeps the Service while an Ingress has an entry. Administrators may change it.
pub(super) fn reconcile_ingress_service(view: &mut View<'_>) {
    let is_needed = !view.linked("entries/Ingress".into()).is_empty();
    match view.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE) {
        None if is_needed => {
            let new = service(json!({"namespace": ENTRY_NAMESPACE, "name": INGRESS_SERVICE}), &[80, 443].into());
            view.outcome.writes.extend(new.map(|new| Write::Create(Object::Service(Arc::new(new)))));
        }
        Some(old) if !is_needed && old.metadata.labels.contains_key(SERVICE_LABEL) && !old.metadata.is_deleting() => {
            view.outcome.writes.push(Write::Delete(old.key(), DeleteOptions::default()));
        }
        _ => {}
    }
}

impl<'a> View<'a> {
    /// Returns the Service of a Gateway.
    pub(super) fn service_of(&mut self, gateway: &Parsed<'_>) -> Result<&'a Arc<Service>, Problem> {
        let name = name_for(&gateway.source);
        let service = self.get::<Service>(&gateway.source.namespace, &name);
        let service = service.ok_or_else(|| Problem::new("Pending", format!("Service {name} does not exist yet")))?;
        let is_own = service.metadata.controller().is_some_and(|owner| owner.uid == gateway.meta.uid);
        let taken = || Problem::new("NoResources", format!("Service {name} belongs to another object: delete it"));
        is_own.then_some(service).ok_or_else(taken)
    }

    /// Gives the Service of a Gateway these ports. Without ports, it is deleted.
    pub(super) fn plan_service(
        &mut self,
        gateway: &Parsed<'_>,
        ports: &BTreeSet<u16>,
    ) -> Result<&'a Arc<Service>, Problem> {
        let Source { namespace, name, .. } = &gateway.source;
        let requested = items(&gateway.spec["addresses"]).iter().map(|address| text(&address["value"]));
        let external: Vec<&str> = requested.filter(|address| !address.is_empty()).collect();
        let unusable = external.iter().find(|address| !self.is_of_node(address));
        let old = self.service_of(gateway);
        if ports.is_empty() || unusable.is_some() {
            self.outcome.writes.extend(old.map(|old| Write::Delete(old.key(), DeleteOptions::default())));
            return Err(match unusable {
                Some(address) => Problem::new("AddressNotUsable", format!("{address} is not the InternalIP of a node")),
                None => Problem::new("Invalid", "no listener is valid"),
            });
        }
        let infrastructure = &gateway.spec["infrastructure"];
        let owner = json!({"apiVersion": format!("{GATEWAY_GROUP}/v1"), "kind": "Gateway", "name": name,
            "uid": gateway.meta.uid, "controller": true});
        let mut metadata = json!({"namespace": namespace, "name": name_for(&gateway.source), "ownerReferences": [owner],
            "labels": infrastructure["labels"].as_object(), "annotations": infrastructure["annotations"].as_object()});
        if !external.is_empty() {
            metadata["annotations"][ADDRESSES] = external.join(",").into();
        }
        if name.len() < 64 {
            metadata["labels"][format!("{GATEWAY_GROUP}/gateway-name")] = name.as_str().into();
        }
        let mut new = service(metadata, ports).ok_or_else(|| Problem::new("Invalid", "invalid infrastructure"))?;
        let write = match &old {
            Ok(old) => {
                let mut metadata = old.metadata.clone();
                metadata.annotations.remove(ADDRESSES);
                for (name, value) in new.metadata.labels.iter() {
                    metadata.labels.insert(name.clone(), value.clone());
                }
                for (name, value) in new.metadata.annotations.iter() {
                    metadata.annotations.insert(name.clone(), value.clone());
                }
                let numbers = |service: &Service| Vec::from_iter(service.spec.ports.iter().map(|port| port.port));
                let is_same = metadata == old.metadata && numbers(old) == numbers(&new);
                new.metadata = metadata;
                (!is_same).then(|| Write::Update(Object::Service(Arc::new(new)), Part::Main))
            }
            Err(problem) if problem.reason == "Pending" && !gateway.meta.is_deleting() => {
                Some(Write::Create(Object::Service(Arc::new(new))))
            }
            Err(_) => None,
        };
        self.outcome.writes.extend(write);
        old
    }

    fn is_of_node(&mut self, address: &str) -> bool {
        self.follow("Node", "", "");
        let mut all = self.snapshot.all::<Node>().flat_map(|node| &node.status.addresses);
        all.any(|own| own.kind == "InternalIP" && own.address == address)
    }
}
