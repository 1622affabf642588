//! Reconciles Gateways and ListenerSets. Each gets an entry with its valid listeners, and a Gateway also gets a Service
//! with the ports of its own listeners and of its sets.

use super::class::unsupported_parameters;
use super::gateway_status::{self, Findings, GatewayFindings};
use super::listeners::{Checked, ListenerContext};
use super::view::{Parsed, View};
use crate::gateway::{Entry, KeyPair, Listener, Problem, Source};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::views::gateway_api::{GatewaySpec, StoredStatus};

/// The reason for an object that has an invalid listener.
const LISTENERS_NOT_VALID: &str = "ListenersNotValid";

/// A Gateway or a ListenerSet.
type Owner<'a> = Parsed<'a, GatewaySpec>;

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(owner) = view.own::<GatewaySpec>() else {
        view.withdraw();
        return;
    };
    match view.gateway_of(&owner) {
        Some(gateway) if gateway.source == owner.source => reconcile_gateway(view, &gateway),
        Some(gateway) => reconcile_set(view, &gateway, &owner),
        None => {
            // The Gateway may have had a class of this controller before. Without ports, its Service is deleted.
            if owner.source.kind == "Gateway" && view.service_of(&owner).is_ok() {
                let _deleted = view.plan_service(&owner, &BTreeSet::new());
            }
            view.withdraw();
        }
    }
}

fn reconcile_gateway(view: &mut View<'_>, gateway: &Owner<'_>) {
    let listeners = view.check_listeners(&ListenerContext { gateway, owner: gateway, senior: Vec::new() });
    let invalid_listener = first_invalid(&listeners);
    // A listener that only lacks its certificate keeps its port, so that the Gateway keeps its addresses meanwhile.
    let accepted_listeners = listeners.iter().filter(|checked| checked.rejection.is_none());
    let mut ports: BTreeSet<u16> = accepted_listeners.map(|checked| checked.listener.at.port).collect();
    let mut rejection = view.rejection_of(gateway);
    if rejection.is_none() && ports.is_empty() {
        rejection = invalid_listener.clone();
    }

    let mut accepted_sets = 0;
    for set in view.admitted_sets(gateway) {
        let status: StoredStatus = set.status();
        if status.conditions.is_true("Accepted") {
            accepted_sets += 1;
            ports.extend(accepted_ports(&set.spec, &status));
        }
    }
    if rejection.is_some() {
        ports.clear();
    }
    let service = view.plan_service(gateway, &ports);

    let identity = view.identity_of(gateway);
    let mut entry = gateway.empty_entry();
    if service.is_ok() && may_publish_listeners(rejection.as_ref()) {
        add_listeners(&listeners, &identity, &mut entry);
    }
    view.publish(&entry, &[]);

    let obstacle = service.clone().err().or_else(|| lack_of_listeners(&entry));
    let findings = Findings { listeners, rejection, obstacle };
    let details = GatewayFindings {
        invalid_listener,
        invalid_identity: identity.err(),
        service: service.ok().map(Arc::as_ref),
        accepted_sets,
    };
    gateway_status::write_for_gateway(view, gateway, &findings, &details);
}

fn reconcile_set(view: &mut View<'_>, gateway: &Owner<'_>, set: &Owner<'_>) {
    let sets = view.admitted_sets(gateway);
    let older_sets = sets.iter().filter(|other| other.seniority() < set.seniority());
    let mut senior: Vec<_> = older_sets.flat_map(|older| &older.spec.listeners).collect();
    senior.extend(&gateway.spec.listeners);
    let listeners = view.check_listeners(&ListenerContext { gateway, owner: set, senior });

    let rejection = if !view.admits_listeners_of(gateway, &set.source) {
        let message = format!("allowedListeners of {} does not allow this namespace", gateway.source);
        Some(Problem::new("NotAllowed", message))
    } else if let Some(problem) = view.rejection_of(gateway) {
        Some(Problem::new("ParentNotAccepted", problem.message))
    } else if listeners.iter().all(|checked| checked.obstacle().is_some()) {
        first_invalid(&listeners)
    } else {
        None
    };

    let service = view.service_of(gateway);
    let identity = view.identity_of(gateway);
    let mut entry = set.empty_entry();
    if service.is_ok() && may_publish_listeners(rejection.as_ref()) {
        add_listeners(&listeners, &identity, &mut entry);
    }
    view.publish(&entry, &[]);

    let obstacle = rejection.clone().or(service.err()).or_else(|| lack_of_listeners(&entry));
    gateway_status::write_for_set(view, set, &Findings { listeners, rejection, obstacle });
}

/// Returns the problem of the first listener that does not serve, as a problem of its owner.
fn first_invalid(listeners: &[Checked]) -> Option<Problem> {
    let obstacle = listeners.iter().find_map(Checked::obstacle)?;
    Some(Problem::new(LISTENERS_NOT_VALID, obstacle.message))
}

/// Returns whether the entry of an object gets its listeners and orders. An object that is rejected only for its
/// listeners still needs its orders, since they bring the missing certificates.
fn may_publish_listeners(rejection: Option<&Problem>) -> bool {
    rejection.is_none_or(|problem| problem.reason == LISTENERS_NOT_VALID)
}

/// Adds the listeners that can serve, and the orders of all listeners.
fn add_listeners(listeners: &[Checked], identity: &Result<Option<Arc<KeyPair>>, Problem>, entry: &mut Entry) {
    let identity = identity.clone().unwrap_or_default();
    for checked in listeners {
        if checked.obstacle().is_none() {
            entry.listeners.push(Arc::new(Listener { identity: identity.clone(), ..checked.listener.clone() }));
        }
        entry.orders.extend_from_slice(&checked.orders);
    }
}

fn lack_of_listeners(entry: &Entry) -> Option<Problem> {
    if entry.listeners.is_empty() { Some(Problem::new("Invalid", "no listener is valid")) } else { None }
}

/// Returns the ports of the listeners that the status of a set reports as accepted.
fn accepted_ports(set: &GatewaySpec, status: &StoredStatus) -> Vec<u16> {
    let mut ports = Vec::new();
    for reported in &status.listeners {
        if reported.conditions.is_true("Accepted")
            && let Some(spec) = set.listeners.iter().find(|spec| spec.name == reported.name)
            && let Some(port) = spec.port.as_number()
        {
            ports.push(port);
        }
    }
    ports
}

impl<'a> View<'a> {
    /// Returns the Gateway that an object is or extends, if the class of that Gateway names this controller.
    pub(super) fn gateway_of(&mut self, owner: &Owner<'a>) -> Option<Owner<'a>> {
        let gateway = if owner.source.kind == "Gateway" {
            owner.clone()
        } else {
            let parent = Source::of_reference(&owner.spec.parent_ref, "Gateway", &owner.source.namespace);
            if parent.kind != "Gateway" {
                return None;
            }
            self.dynamic(&parent)?
        };
        self.class_of(&gateway.spec)?;
        Some(gateway)
    }

    /// Returns the ListenerSets that name a Gateway as their parent, and that the Gateway admits.
    fn admitted_sets(&mut self, gateway: &Owner<'_>) -> Vec<Owner<'a>> {
        let sets = self.linked_objects::<GatewaySpec>(format!("sets/{}", gateway.source));
        sets.filter(|set| self.admits_listeners_of(gateway, &set.source)).collect()
    }

    /// Returns the reason why a Gateway is not accepted, whatever its listeners are.
    fn rejection_of(&mut self, gateway: &Owner<'_>) -> Option<Problem> {
        let class = self.class_of(&gateway.spec);
        let class_has_parameters = class.is_some_and(|class| class.spec.parameters_ref.is_some());
        if class_has_parameters || gateway.spec.infrastructure.parameters_ref.is_some() {
            return Some(unsupported_parameters());
        }
        if gateway.spec.addresses.iter().any(|address| !address.is_supported()) {
            return Some(Problem::new("UnsupportedAddress", "addresses must be IPv4 addresses of type IPAddress"));
        }
        None
    }

    /// Returns the certificate that a Gateway presents to its backends, if it names one.
    pub(super) fn identity_of(&mut self, gateway: &Owner<'_>) -> Result<Option<Arc<KeyPair>>, Problem> {
        const REASON: &str = "InvalidClientCertificateRef";
        let Some(reference) = &gateway.spec.tls.backend.client_certificate_ref else { return Ok(None) };
        let loaded = self.load_reference(&gateway.source, reference, REASON)?;
        match loaded.problem {
            Some(message) => Err(Problem::new(REASON, message)),
            None => Ok(loaded.pair),
        }
    }
}
