//! The endpoints controller: maintains EndpointSlices, and the legacy Endpoints object, for every
//! service with a selector. User-defined Endpoints of services without a selector are mirrored to
//! slices. Slices of other managers are left alone. All objects name the service as their owner, so
//! that garbage collection deletes them with it. Source of the rules: Kubernetes
//! `pkg/controller/endpointslice`, `staging/src/k8s.io/endpointslice`, `pkg/controller/endpoint`.

mod legacy;
mod members;
mod mirror;
mod names;
mod slices;
#[cfg(test)]
mod tests;

use super::{Moment, Note, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use members::{MAX_LISTED_PORTS, PodEndpoint, PortLists};
pub(super) use slices::delete as delete_slice;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{EndpointSlice, Key, Kind, Map, Object, Pod, Resource, Service, Str};

/// The label with the service name of a slice.
pub const SERVICE_NAME: &str = crate::snapshot::SERVICE_NAME;
/// The label with the manager of a slice.
pub const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// The value of [`MANAGED_BY`] on slices that this controller maintains.
pub const MANAGER: &str = "endpointslice-controller.k8s.io";
/// The label of all objects of a headless service.
const HEADLESS: &str = "service.kubernetes.io/headless";

/// Maintains EndpointSlices and Endpoints. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct EndpointsReconciler;

impl Reconciler for EndpointsReconciler {
    fn name(&self) -> &'static str {
        "endpointslice-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let (before, after) = before_and_after(change);
        match change.key().kind {
            Kind::Service => vec![change.key().clone()],
            Kind::Endpoints => {
                let key = Key::from_parts(Kind::Service, change.key().namespace.clone(), change.key().name.clone());
                snapshot.object(&key).map(|_| key).into_iter().collect()
            }
            Kind::EndpointSlice => {
                let services: BTreeSet<Key> =
                    [before, after].into_iter().flatten().filter_map(service_of_slice).collect();
                services.into_iter().collect()
            }
            Kind::Pod => pod_triggers(typed(before), typed(after), snapshot),
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Service>().map(|s| s.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(service) = snapshot.get::<Service>(&key.namespace, &key.name) else {
            mirror::delete_endpoints(snapshot, key, &mut outcome);
            return outcome;
        };
        // A terminating service keeps its objects: new ones would block a foreground deletion.
        // An alias has no endpoints.
        if service.metadata.is_deleting() || service.external_name().is_some() {
            return outcome;
        }
        mirror::plan(snapshot, service, &mut outcome);
        if service.spec.selector.is_empty() {
            return outcome;
        }
        let selected = snapshot.selected_pods(&key.namespace, &Selector::from_map(&service.spec.selector));
        let pods = selected.into_iter().filter(|pod| names::matches_name(service, pod));
        let mut lists = PortLists::new(service);
        let members: Vec<PodEndpoint<'_>> = pods.filter_map(|pod| PodEndpoint::new(service, pod, &mut lists)).collect();
        slices::plan(snapshot, service, &members, &mut outcome);
        legacy::plan(snapshot, service, &members, &mut outcome);
        if members.is_empty() && names::is_by_name(service) && !outcome.is_converged() {
            outcome.notes.push(no_endpoints_event(service));
        }
        if lists.left_out > 0 {
            outcome.notes.push(left_out_event(service, lists.left_out));
        }
        outcome
    }
}

fn before_and_after(change: &Change) -> (Option<&Object>, Option<&Object>) {
    match change {
        Change::Put { before, after } => (before.as_ref().map(|s| &s.object), Some(&after.object)),
        Change::Delete { before, .. } => (Some(&before.object), None),
    }
}

fn typed<T: Resource>(object: Option<&Object>) -> Option<&Arc<T>> {
    object.and_then(T::from_object)
}

fn service_of_slice(object: &Object) -> Option<Key> {
    let slice = EndpointSlice::from_object(object)?;
    let labels = &slice.metadata.labels;
    if !labels.get(MANAGED_BY).is_some_and(|by| by == MANAGER || by == mirror::MIRROR) {
        return None;
    }
    labels.get(SERVICE_NAME).map(|name| Key::new(Kind::Service, &slice.metadata.namespace, name))
}

/// Returns the services that select the pod before or after a change, if the change affects
/// endpoints.
fn pod_triggers(before: Option<&Arc<Pod>>, after: Option<&Arc<Pod>>, snapshot: &Snapshot) -> Vec<Key> {
    if before.zip(after).is_some_and(|(old, new)| members::has_same_endpoints(old, new)) {
        return Vec::new();
    }
    let mut keys = BTreeSet::new();
    // A pod without an address is in no endpoints.
    for pod in [before, after].into_iter().flatten().filter(|pod| !pod.status.pod_ip.is_empty()) {
        let services = snapshot.selecting_services(pod).into_iter();
        keys.extend(services.filter(|service| names::matches_name(service, pod)).map(|service| service.key()));
    }
    keys.into_iter().collect()
}

/// Returns an event for a service that selects by name and matches no pod.
fn no_endpoints_event(service: &Service) -> Note {
    Note {
        about: service.key(),
        uid: service.metadata.uid.clone(),
        is_warning: true,
        reason: "NoEndpoints",
        message: "no pod matches this Service's selector by name, so messages to the Service are rejected".into(),
    }
}

/// Returns an event for a service whose pods differ too much in their ports.
fn left_out_event(service: &Service, pods: usize) -> Note {
    Note {
        about: service.key(),
        uid: service.metadata.uid.clone(),
        is_warning: true,
        reason: "TooManyPorts",
        message: format!(
            "{pods} of the Service's pods receive no connections, because their named target ports have different \
             numbers than in the other pods. Including them would make the EndpointSlices differ in more than \
             {MAX_LISTED_PORTS} ports. Give each name the same number in all pods, or split the Service"
        ),
    }
}

/// Returns the labels of the service for its slices: without those that only slices have, and with
/// the headless label if it applies.
fn inherited_labels(service: &Service) -> Map<Str> {
    let is_reserved = |key: &str| key == SERVICE_NAME || key == MANAGED_BY || key == HEADLESS;
    let mut labels: Map<Str> = service
        .metadata
        .labels
        .iter()
        .filter(|(key, _)| !is_reserved(key))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    if service.is_headless() {
        labels.insert(HEADLESS, Str::default());
    }
    labels
}
