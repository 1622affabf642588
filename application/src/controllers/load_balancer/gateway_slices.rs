//! EndpointSlices for the gateway's Services, while another load balancer is in charge.
//!
//! The gateway has no pods, but MetalLB only announces a Service that has a ready endpoint. So each of these Services
//! gets a slice with the nodes that run the gateway. It has no ports, so no proxy forwards to it.

use super::hosts::Member;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::endpoints::{MANAGED_BY, SERVICE_NAME};
use crate::controllers::ownership::controller_reference;
use crate::gateway::SERVICE_LABEL;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{Endpoint, EndpointConditions, EndpointSlice, Node, Object, Resource as _, Service, Str};

const MANAGER: &str = "load-balancer.steersman.io";
/// The default size of a slice in Kubernetes.
const MAX_ENDPOINTS: usize = 100;

pub(super) fn is_own(slice: &EndpointSlice) -> bool {
    slice.metadata.labels.get(MANAGED_BY).is_some_and(|manager| *manager == MANAGER)
}

/// Returns the write that creates, updates or deletes a Service's slice.
pub(super) fn plan(snapshot: &Snapshot, service: &Service, is_needed: bool) -> Option<Write> {
    let meta = &service.metadata;
    if !meta.labels.contains_key(SERVICE_LABEL) || meta.is_deleting() {
        return None;
    }
    // A Service name cannot contain a dot, so this is not the name of another Service's slice.
    let name = Str::from(format!("{}.nodes", meta.name));
    match snapshot.get::<EndpointSlice>(&meta.namespace, &name) {
        Some(old) if !is_own(old) || old.metadata.is_deleting() => None,
        Some(old) if !is_needed => Some(Write::Delete(old.key(), DeleteOptions::default())),
        Some(old) => {
            let changed = EndpointSlice { endpoints: endpoints(snapshot), ..EndpointSlice::clone(old) };
            (changed.endpoints != old.endpoints)
                .then(|| Write::Update(Object::EndpointSlice(Arc::new(changed)), Part::Main))
        }
        None if is_needed => {
            let mut slice = EndpointSlice {
                address_type: "IPv4".into(),
                endpoints: endpoints(snapshot),
                ..EndpointSlice::default()
            };
            slice.metadata.namespace = meta.namespace.clone();
            slice.metadata.name = name;
            slice.metadata.labels =
                [(SERVICE_NAME, meta.name.clone()), (MANAGED_BY, MANAGER.into())].into_iter().collect();
            slice.metadata.owner_references = vec![controller_reference(service)];
            Some(Write::Create(Object::EndpointSlice(Arc::new(slice))))
        }
        None => None,
    }
}

fn endpoints(snapshot: &Snapshot) -> Vec<Endpoint> {
    let of_nodes = snapshot.all::<Node>().filter_map(|node| {
        Some(Endpoint {
            addresses: vec![Member::of(node)?.gateway_address()?.to_string().into()],
            conditions: EndpointConditions { ready: Some(true), serving: Some(true), ..EndpointConditions::default() },
            node_name: Some(node.metadata.name.clone()),
            ..Endpoint::default()
        })
    });
    of_nodes.take(MAX_ENDPOINTS).collect()
}
