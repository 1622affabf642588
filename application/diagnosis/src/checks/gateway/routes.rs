//! The routes of the Gateway API, and the Services to which routes and Ingresses send requests.

use crate::checks::check_key;
use crate::checks::cluster::conditions;
use crate::checks::network::{network_policies, services};
use crate::facts::calls;
use crate::finding::{Finding, named};
use crate::view::View;
use serde_json::json;
use steersman_application::gateway::{CONTROLLER, GATEWAY_GROUP};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::views::gateway_api::{Reference, RouteSpec, StoredStatus};
use steersman_domain::views::{Condition, spec_of, status_of};
use steersman_domain::{IntOrString, Key, Kind, Object, Resource as _, Service};

/// The reason by which Steersman's gateway reports an Ingress or a route that it has set aside.
pub(super) const TOO_LARGE: &str = "RouteTooLarge";
pub(super) const TOO_LARGE_REMEDY: &str = "Split it into smaller objects, or delete it.";

fn gateway_kind() -> DynamicKind {
    DynamicKind { group: GATEWAY_GROUP.into(), kind: "Gateway".into(), plural: "gateways".into(), namespaced: true }
}

/// Returns the key of the Gateway that a route refers to, unless the parent is of another kind.
fn gateway_key(route: &Key, parent: &Reference) -> Option<Key> {
    if parent.kind.as_ref().is_some_and(|kind| kind != "Gateway") {
        return None;
    }
    let namespace = parent.namespace.as_deref().unwrap_or(route.namespace.as_str());
    Some(gateway_kind().key(namespace, parent.name.text()))
}

/// Returns the key of the Service that a route refers to, unless the backend is of another kind.
fn service_key(route: &Key, backend: &Reference) -> Option<Key> {
    if backend.kind.as_ref().is_some_and(|kind| kind != "Service") {
        return None;
    }
    let namespace = backend.namespace.as_deref().unwrap_or(route.namespace.as_str());
    Some(Key::new(Kind::Service, namespace, backend.name.text()))
}

fn has_port(service: &Service, wanted: &IntOrString) -> bool {
    match wanted {
        IntOrString::Int(number) => service.spec.ports.iter().any(|port| port.port == *number),
        IntOrString::Text(name) => service.spec.ports.iter().any(|port| port.name == *name),
    }
}

fn port_not_found(route: &Key, service: &Service, wanted: &IntOrString) -> Finding {
    let key = service.key();
    let ports: Vec<String> =
        service.spec.ports.iter().map(|port| format!("{} {}", port.port, port.name).trim().to_owned()).collect();
    // As JSON, a name is in quotes and a number is not.
    let wanted = json!(wanted);
    let (exposed, remedy) = if ports.is_empty() {
        ("exposes no ports".to_owned(), "Add that port to the Service, or send the requests to another Service.")
    } else {
        (format!("only exposes {}", ports.join(", ")), "Use the Service's port, not the port of its pods.")
    };
    let cause = format!("the route sends requests to port {wanted} of {}, which {exposed}", named(&key));
    Finding::error(route, "PortNotFound", cause).remedy(remedy).part(&key.name).suspect(route).suspect(&key)
}

pub(crate) fn check_route(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let spec: RouteSpec = spec_of(object);
    let status: StoredStatus = status_of(object);
    let mut conditions = status.parents.iter().flat_map(|parent| parent.fields.conditions.iter());
    // None of its rules is served, so their backends do not matter.
    if let Some(too_large) = conditions.find(|condition| condition.reason() == TOO_LARGE) {
        let finding = Finding::error(&key, TOO_LARGE, &too_large.message).since(too_large.since());
        return vec![finding.remedy(TOO_LARGE_REMEDY).suspect(&key)];
    }
    let is_on_gateway = status.parents.iter().any(|parent| parent.fields.controller_name == CONTROLLER);
    let mut findings = Vec::new();
    for parent in &spec.parent_refs {
        let Some(gateway) = gateway_key(&key, &parent.fields) else { continue };
        match view.missing(&gateway, &format!("{} attaches to it", named(&key))) {
            Some(missing) => findings.push(missing.suspect(&key)),
            None => findings.extend(check_key(view, &gateway)),
        }
    }
    for backend in spec.rules.iter().flat_map(|rule| &rule.backend_refs) {
        // A backend with the weight 0 gets no requests.
        if backend.weight != Some(0)
            && let Some(service) = service_key(&key, &backend.reference)
        {
            let port = backend.reference.port.as_port();
            findings.extend(check_destination(view, &key, &service, port.as_ref()));
            if is_on_gateway {
                findings.extend(network_policies::blocked_gateway(view, &service, port.as_ref()));
            }
        }
    }
    if !findings.is_empty() {
        return findings;
    }
    // The conditions of a route mostly repeat the causes above in less exact words, so they come last.
    for parent in &status.parents {
        let reported: Vec<Condition> = parent.fields.conditions.iter().cloned().collect();
        findings.extend(conditions::failed_condition(view, object, &reported));
    }
    findings
}

/// Checks a port of a Service to which a route or an Ingress sends requests.
pub(super) fn check_destination(view: &View<'_>, route: &Key, key: &Key, port: Option<&IntOrString>) -> Vec<Finding> {
    if let Some(missing) = view.missing(key, &format!("{} sends requests to it", named(route))) {
        return vec![missing.suspect(route)];
    }
    let Some(service) = view.get::<Service>(&key.namespace, &key.name) else { return Vec::new() };
    // A Service of the type ExternalName need not list the ports of its host.
    if let Some(port) = port
        && service.external_name().is_none()
        && !has_port(service, port)
    {
        return vec![port_not_found(route, service, port)];
    }
    let causes = services::check_backend(view, service);
    if calls::has_ready_pod(view, service) {
        return causes;
    }
    // Without a ready pod every request fails, so even a cause that is a warning elsewhere is an error here.
    causes.into_iter().map(Finding::into_error).collect()
}
