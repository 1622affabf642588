//! Packs endpoints into slices so that a change of one pod affects one slice. Endpoints keep their
//! slice, changed slices are filled first, and only the rest goes into others or new ones.

use super::members::{PodEndpoint, Port, endpoint_port};
use super::{MANAGED_BY, MANAGER, SERVICE_NAME, inherited_labels};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Outcome, fnv64};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::{
    Endpoint, EndpointConditions, EndpointPort, EndpointSlice, Map, Resource, Service, Str, Uid, names,
};

/// Maximum number of endpoints per slice, as in Kubernetes: most services need only one, and it is
/// small enough to send on every change.
pub(super) const MAX_ENDPOINTS: usize = 100;

/// A slice in its current and its desired state.
struct Draft<'a> {
    old: Option<&'a Arc<EndpointSlice>>,
    endpoints: Vec<Endpoint>,
}

impl Draft<'_> {
    fn changed(&self) -> bool {
        self.old.is_none_or(|old| old.endpoints != self.endpoints)
    }

    fn free_slots(&self) -> usize {
        MAX_ENDPOINTS.saturating_sub(self.endpoints.len())
    }
}

/// Plans the slices of a service. Creates come first and deletes last, so that no endpoint is
/// missing in between.
pub(super) fn plan(snapshot: &Snapshot, service: &Service, members: &[PodEndpoint<'_>], outcome: &mut Outcome) {
    let mut wanted: BTreeMap<&[Port], Vec<&PodEndpoint<'_>>> = BTreeMap::new();
    for member in members {
        wanted.entry(&member.ports).or_default().push(member);
    }
    if wanted.is_empty() {
        // One empty slice represents a known service without endpoints.
        wanted.insert(&[], Vec::new());
    }
    let (owned, foreign) = existing(snapshot, service);
    let mut retained = BTreeSet::new();
    let mut drafts = Vec::new();
    for (ports, members) in &wanted {
        let ports: Vec<EndpointPort> = ports.iter().map(|p| endpoint_port(p, true)).collect();
        let old: Vec<_> = owned.iter().copied().filter(|s| s.ports == ports).collect();
        retained.extend(old.iter().map(|s| s.metadata.name.clone()));
        for draft in pack(&old, members) {
            drafts.push((ports.clone(), draft));
        }
    }
    // Slices with unused ports are reused before new ones are created.
    let mut spare: Vec<_> = owned.iter().rev().copied().filter(|s| !retained.contains(&s.metadata.name)).collect();
    let mut deletes: Vec<Write> = foreign.iter().map(|s| delete(s)).collect();
    let mut creates = Vec::new();
    let mut updates = Vec::new();
    let mut names = Names::new(snapshot, service);
    let placeholder = members.is_empty();
    let mut has_slice = false;
    for (ports, draft) in drafts {
        match draft.old {
            Some(old) if draft.endpoints.is_empty() && (has_slice || !placeholder) => deletes.push(delete(old)),
            Some(old) => {
                has_slice = true;
                updates.extend(update(service, old, ports, draft.endpoints));
            }
            None => match spare.pop() {
                Some(old) => updates.extend(update(service, old, ports, draft.endpoints)),
                None => creates.push(create(service, names.next(), ports, draft.endpoints)),
            },
        }
    }
    deletes.extend(spare.into_iter().rev().map(delete));
    if !creates.is_empty() || !updates.is_empty() || !deletes.is_empty() {
        let c = creates.len();
        let u = updates.len();
        let d = deletes.len();
        outcome.why.push(format!("{} endpoints: {c} slices to create, {u} to update, {d} to delete", members.len()));
    }
    outcome.writes.extend(creates.into_iter().chain(updates).chain(deletes));
}

/// Returns the slices that this controller maintains for the service, in name order, and those of
/// an earlier service with the same name.
fn existing<'a>(
    snapshot: &'a Snapshot,
    service: &Service,
) -> (Vec<&'a Arc<EndpointSlice>>, Vec<&'a Arc<EndpointSlice>>) {
    snapshot
        .slices_of(&service.metadata.namespace, &service.metadata.name)
        .filter(|s| s.metadata.labels.get(MANAGED_BY).is_some_and(|manager| manager == MANAGER))
        .filter(|s| !s.metadata.is_deleting() && s.address_type == "IPv4")
        .partition(|s| s.metadata.controller().is_some_and(|c| c.uid == service.metadata.uid))
}

/// Distributes the endpoints with one set of ports over their current slices and as few others as
/// possible.
fn pack<'a>(old: &[&'a Arc<EndpointSlice>], members: &[&PodEndpoint<'_>]) -> Vec<Draft<'a>> {
    let mut unassigned: BTreeMap<&Uid, &PodEndpoint<'_>> = members.iter().map(|m| (&m.pod.metadata.uid, *m)).collect();
    let mut drafts = Vec::new();
    for slice in old {
        let mut endpoints = Vec::new();
        for endpoint in &slice.endpoints {
            let uid = endpoint.target_ref.as_ref().map(|t| &t.uid);
            if endpoints.len() < MAX_ENDPOINTS {
                // Updated endpoints keep their position.
                endpoints.extend(uid.and_then(|u| unassigned.remove(u)).map(|m| endpoint_of(m, endpoint)));
            }
        }
        drafts.push(Draft { old: Some(slice), endpoints });
    }
    let left = members.iter().filter(|m| unassigned.contains_key(&m.pod.metadata.uid));
    let mut left: Vec<Endpoint> = left.map(|m| endpoint_of(m, &Endpoint::default())).collect();
    left.reverse();
    for draft in drafts.iter_mut().filter(|d| d.changed()) {
        fill(draft, &mut left);
    }
    // One slice with room for the whole rest is better than a new one: use the fullest such slice.
    if !left.is_empty() {
        let fitting = drafts.iter_mut().filter(|d| d.free_slots() >= left.len()).min_by_key(|d| d.free_slots());
        if let Some(draft) = fitting {
            fill(draft, &mut left);
        }
    }
    while !left.is_empty() || drafts.is_empty() {
        let mut draft = Draft { old: None, endpoints: Vec::new() };
        fill(&mut draft, &mut left);
        drafts.push(draft);
    }
    drafts
}

/// Moves endpoints from the end of the (reversed) list into a slice until it is full.
fn fill(draft: &mut Draft<'_>, left: &mut Vec<Endpoint>) {
    let count = draft.free_slots().min(left.len());
    draft.endpoints.extend(left.drain(left.len() - count..).rev());
}

/// Returns the endpoint of a pod. Fields that others set on the old endpoint are kept.
fn endpoint_of(member: &PodEndpoint<'_>, old: &Endpoint) -> Endpoint {
    let mut endpoint = old.clone();
    let conditions = EndpointConditions {
        ready: Some(member.ready),
        serving: Some(member.serving),
        terminating: Some(member.terminating),
        ..EndpointConditions::default()
    };
    endpoint.addresses = vec![member.pod.status.pod_ip.clone()];
    endpoint.conditions = conditions;
    endpoint.target_ref = Some(member.target());
    endpoint.node_name = member.node_name();
    endpoint.hostname = member.hostname.clone();
    endpoint
}

fn labels(service: &Service) -> Map<Str> {
    let mut labels = inherited_labels(service);
    labels.insert(SERVICE_NAME, service.metadata.name.clone());
    labels.insert(MANAGED_BY, MANAGER.into());
    labels
}

fn create(service: &Service, name: Str, ports: Vec<EndpointPort>, endpoints: Vec<Endpoint>) -> Write {
    let mut slice = EndpointSlice { address_type: "IPv4".into(), endpoints, ports, ..EndpointSlice::default() };
    slice.metadata.name = name;
    slice.metadata.generate_name = format!("{}-", service.metadata.name).into();
    slice.metadata.namespace = service.metadata.namespace.clone();
    slice.metadata.labels = labels(service);
    slice.metadata.owner_references = vec![service.controller_reference()];
    Write::Create(EndpointSlice::into_object(Arc::new(slice)))
}

/// Returns the update of a slice, if it differs.
fn update(
    service: &Service,
    old: &Arc<EndpointSlice>,
    ports: Vec<EndpointPort>,
    endpoints: Vec<Endpoint>,
) -> Option<Write> {
    let labels = labels(service);
    if old.endpoints == endpoints && old.ports == ports && old.metadata.labels == labels {
        return None;
    }
    let mut slice = (**old).clone();
    slice.endpoints = endpoints;
    slice.ports = ports;
    slice.metadata.labels = labels;
    Some(Write::Update(EndpointSlice::into_object(Arc::new(slice)), Part::Main))
}

pub(in crate::controllers) fn delete(slice: &Arc<EndpointSlice>) -> Write {
    let options = DeleteOptions {
        uid: Some(slice.metadata.uid.clone()),
        resource_version: Some(slice.metadata.resource_version),
        ..DeleteOptions::default()
    };
    Write::Delete(slice.key(), options)
}

/// Deterministic names for new slices, derived from service and index. A repeated create request,
/// after a crash or on a stale snapshot, then conflicts instead of creating a duplicate.
pub(super) struct Names<'a> {
    snapshot: &'a Snapshot,
    service: &'a Service,
    index: u64,
}

impl<'a> Names<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, service: &'a Service) -> Self {
        Names { snapshot, service, index: 0 }
    }

    pub(super) fn next(&mut self) -> Str {
        let meta = &self.service.metadata;
        loop {
            let suffix = names::suffix(fnv64(&[meta.uid.as_str(), &self.index.to_string()]));
            self.index += 1;
            let name = names::generated(&format!("{}-", meta.name), &suffix);
            // Ends because the cluster is finite, and almost every index gives a different name.
            let taken = self.snapshot.get::<EndpointSlice>(&meta.namespace, &name).is_some();
            if !taken || self.index > MAX_NAME_ATTEMPTS {
                return name.into();
            }
        }
    }
}

/// Maximum number of names to try: more than the slices of any service. The last one is returned
/// even if taken, and the API then reports the conflict.
const MAX_NAME_ATTEMPTS: u64 = 100_000;
