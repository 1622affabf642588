//! The statuses of Gateways and ListenerSets.

use super::listeners::{Checked, served_kinds};
use super::status::{Conditions, State};
use super::view::{Parsed, View};
use super::{frontend, routes};
use crate::gateway::{ADDRESSES, GATEWAY_GROUP, Problem, Source};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::meta::condition;
use steersman_domain::views::Verbatim;
use steersman_domain::views::gateway_api::{ClientValidation, GatewaySpec, RouteSpec, StoredStatus};
use steersman_domain::{Service, Str};

/// What the reconciliation of a Gateway or a ListenerSet has found.
pub(super) struct Findings {
    /// The listeners, in the order of the spec.
    pub(super) listeners: Vec<Checked>,
    /// The reason why the object is not accepted.
    pub(super) rejection: Option<Problem>,
    /// The reason why none of its listeners serves.
    pub(super) obstacle: Option<Problem>,
}

/// The further findings that only a Gateway has.
pub(super) struct GatewayFindings<'a> {
    /// The problem of the first listener that does not serve.
    pub(super) invalid_listener: Option<Problem>,
    /// The problem of the certificate that the Gateway presents to backends.
    pub(super) invalid_identity: Option<Problem>,
    pub(super) service: Option<&'a Service>,
    pub(super) accepted_sets: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GatewayStatus {
    conditions: Conditions,
    listeners: Vec<ListenerStatus>,
    addresses: Vec<Address>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attached_listener_sets: Option<usize>,
}

#[derive(Serialize)]
struct SetStatus {
    conditions: Conditions,
    listeners: Vec<ListenerStatus>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ListenerStatus {
    name: Verbatim,
    supported_kinds: Vec<RouteKind>,
    attached_routes: usize,
    conditions: Conditions,
}

#[derive(Serialize)]
struct RouteKind {
    group: &'static str,
    kind: &'static str,
}

#[derive(Serialize)]
struct Address {
    #[serde(rename = "type")]
    kind: &'static str,
    value: String,
}

pub(super) fn write_for_gateway(
    view: &mut View<'_>,
    gateway: &Parsed<'_, GatewaySpec>,
    findings: &Findings,
    details: &GatewayFindings<'_>,
) {
    let accepted = match (&findings.rejection, &details.invalid_listener) {
        // The Gateway is accepted for its other listeners, and the reason points to the invalid one.
        (None, Some(problem)) => State::new("Accepted", true, problem.clone()),
        (rejection, _) => State::unless("Accepted", rejection.as_ref()),
    };
    let programmed = match (&findings.obstacle, details.service) {
        (None, Some(service)) => programmed_by(service),
        (obstacle, _) => State::unless("Programmed", obstacle.as_ref()),
    };
    let unresolved = details.invalid_identity.clone().or_else(|| first_unresolved(&findings.listeners));
    let mut states = vec![accepted, programmed, State::unless("ResolvedRefs", unresolved.as_ref())];
    if admits_unverified_clients(&gateway.spec) {
        let cause = Problem::new("ConfigurationChanged", "clients without a valid certificate are allowed");
        states.push(State::new("InsecureFrontendValidationMode", true, cause));
    }

    let old: StoredStatus = gateway.status();
    let addresses = details.service.map(frontend::addresses).unwrap_or_default();
    let allows_sets = gateway.spec.allowed_listeners.is_some();
    let status = GatewayStatus {
        conditions: view.conditions(gateway.meta.generation, Some(&old.conditions), &states),
        listeners: listener_statuses(view, gateway, &old, findings),
        addresses: addresses.into_iter().map(|value| Address { kind: "IPAddress", value }).collect(),
        attached_listener_sets: if allows_sets { Some(details.accepted_sets) } else { None },
    };
    view.set_status(gateway, &status);
}

pub(super) fn write_for_set(view: &mut View<'_>, set: &Parsed<'_, GatewaySpec>, findings: &Findings) {
    let states = [
        State::unless("Accepted", findings.rejection.as_ref()),
        State::unless("Programmed", findings.obstacle.as_ref()),
    ];
    let old: StoredStatus = set.status();
    let status = SetStatus {
        conditions: view.conditions(set.meta.generation, Some(&old.conditions), &states),
        listeners: listener_statuses(view, set, &old, findings),
    };
    view.set_status(set, &status);
}

/// Returns the condition `Programmed` of a Gateway that has valid listeners. A Service that gets no port on the hosts
/// still works at its cluster IP, so the condition is false only if the Gateway asks for certain addresses.
fn programmed_by(service: &Service) -> State {
    let conditions = &service.status.conditions;
    let unbound = condition(conditions, "PortsBound").filter(|bound| !bound.is_true());
    let message = match condition(conditions, "LoadBalancerPending").or(unbound) {
        Some(cause) => cause.message.as_str(),
        None => "",
    };
    if service.metadata.annotations.contains_key(ADDRESSES) && service.ingress_addresses().is_empty() {
        State::new("Programmed", false, Problem::new("AddressNotUsable", message))
    } else {
        State::new("Programmed", true, Problem::new("Programmed", message))
    }
}

/// Returns the first invalid reference of a listener, as a problem of its Gateway.
fn first_unresolved(listeners: &[Checked]) -> Option<Problem> {
    let problem = listeners.iter().find_map(|checked| checked.unresolved.as_ref())?;
    Some(Problem::new("ListenersNotResolved", problem.message.as_str()))
}

fn admits_unverified_clients(gateway: &GatewaySpec) -> bool {
    let mut validations = gateway.listeners.iter().filter_map(|listener| gateway.client_validation(&listener.port));
    validations.any(ClientValidation::is_optional)
}

fn listener_statuses(
    view: &mut View<'_>,
    owner: &Parsed<'_, GatewaySpec>,
    old: &StoredStatus,
    findings: &Findings,
) -> Vec<ListenerStatus> {
    let route_counts = count_routes(view, owner);
    let mut statuses = Vec::new();
    for (spec, checked) in owner.spec.listeners.iter().zip(&findings.listeners) {
        let states = listener_states(checked, findings.obstacle.as_ref());
        let old_listener = old.listeners.iter().find(|listener| listener.name == spec.name);
        let old_conditions = old_listener.map(|listener| &listener.conditions);
        let kinds = served_kinds(spec).into_iter().map(|kind| RouteKind { group: GATEWAY_GROUP, kind });
        statuses.push(ListenerStatus {
            name: spec.name.clone(),
            supported_kinds: kinds.collect(),
            attached_routes: route_counts.get(spec.name.text()).copied().unwrap_or(0),
            conditions: view.conditions(owner.meta.generation, old_conditions, &states),
        });
    }
    statuses
}

fn listener_states(checked: &Checked, obstacle_of_owner: Option<&Problem>) -> [State; 4] {
    let pending = obstacle_of_owner.map(|obstacle| Problem::new("Pending", obstacle.message.as_str()));
    let conflicted = match &checked.conflict {
        Some(conflict) => State::new("Conflicted", true, conflict.clone()),
        None => State::new("Conflicted", false, Problem::new("NoConflicts", "")),
    };
    [
        State::unless("Accepted", checked.rejection.as_ref()),
        State::unless("Programmed", checked.obstacle().or(pending).as_ref()),
        State::unless("ResolvedRefs", checked.unresolved.as_ref()),
        conflicted,
    ]
}

/// Returns the number of attached routes, by the name of the listener.
fn count_routes(view: &mut View<'_>, owner: &Parsed<'_, GatewaySpec>) -> BTreeMap<Str, usize> {
    let mut counts = BTreeMap::new();
    for route in view.linked_objects::<RouteSpec>(format!("routes/{}", owner.source)) {
        if !routes::KINDS.contains(&route.source.kind.as_str()) {
            continue;
        }
        // A route counts once for a listener, even if several of its references select that listener.
        let mut names = BTreeSet::new();
        for reference in &route.spec.parent_refs {
            if Source::of_reference(&reference.fields, "Gateway", &route.source.namespace) == owner.source
                && let Ok(listeners) = view.attach(&route, &reference.fields, owner)
            {
                names.extend(listeners.into_iter().map(|listener| listener.name));
            }
        }
        for name in names {
            *counts.entry(name).or_default() += 1;
        }
    }
    counts
}
