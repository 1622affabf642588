//! HTTPRoutes, GRPCRoutes and TLSRoutes: their parents, their entries and their statuses.

use super::attachment::AttachedListener;
use super::oversize;
use super::rules::{self, CompiledRules};
use super::status::{Report, SharedList, State};
use super::view::{Parsed, View};
use crate::gateway::limits::{Budget, MAX_BYTES};
use crate::gateway::{Attachment, Entry, Problem, Source};
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::gateway_api::{GatewaySpec, Reference, RouteSpec};

/// The kinds of routes.
pub(super) const KINDS: [&str; 3] = ["HTTPRoute", "GRPCRoute", "TLSRoute"];

/// A Gateway or ListenerSet of this controller that a route names as its parent.
struct Parent {
    /// The item of `parentRefs`, as it was written.
    reference: Value,
    /// The reason why none of its listeners serves the route.
    rejection: Option<Problem>,
    /// The IDs of its HTTPS listeners that serve the route.
    secure_listeners: Vec<Str>,
}

/// The rules and attachments that a route would get.
pub(crate) struct PlannedRoute {
    pub(crate) entry: Entry,
    /// The IDs of the attached listeners that use HTTPS.
    pub(crate) secure_listeners: Vec<Str>,
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(route) = view.own::<RouteSpec>() else {
        view.withdraw();
        return;
    };
    let mut entry = route.empty_entry();
    let parents = attach_to_parents(view, &route, &mut entry.attachments);
    if parents.is_empty() {
        view.withdraw();
        view.set_shared_status(&route, SharedList::Parents, Vec::new());
        return;
    }

    let compiled = rules::compile(view, &route);
    let mut reports: Vec<Report> = parents.iter().map(|parent| report(parent, &compiled)).collect();

    entry.problems.extend(parents.into_iter().filter_map(|parent| parent.rejection));
    entry.rules = compiled.rules;
    entry.problems.extend(compiled.unresolved);
    entry.problems.extend(compiled.unsupported);
    entry.is_measured = view.is_measured();
    if compiled.is_too_large || !entry.is_within_limits() {
        let problem = oversize::disable(&mut entry);
        for report in &mut reports {
            report.states = vec![State::unless("Accepted", Some(&problem))];
        }
    }
    view.publish(&entry, &[]);
    view.set_shared_status(&route, SharedList::Parents, reports);
}

/// Compiles a route without publishing it. Returns `None` if the gateway would not serve it.
pub(super) fn dry_run(view: &mut View<'_>) -> Option<PlannedRoute> {
    let route = view.own::<RouteSpec>()?;
    let mut entry = route.empty_entry();
    let parents = attach_to_parents(view, &route, &mut entry.attachments);
    if entry.attachments.is_empty() {
        return None;
    }
    let compiled = rules::compile(view, &route);
    entry.rules = compiled.rules;
    let secure_listeners = parents.into_iter().flat_map(|parent| parent.secure_listeners).collect();
    (!compiled.is_too_large && entry.is_within_limits()).then_some(PlannedRoute { entry, secure_listeners })
}

/// Returns the problems of a route's backends. There are none if another controller serves the route.
pub(super) fn unresolved_references(view: &mut View<'_>) -> Vec<Problem> {
    match view.own::<RouteSpec>() {
        Some(route) if !attach_to_parents(view, &route, &mut Vec::new()).is_empty() => {
            rules::compile(view, &route).unresolved
        }
        _ => Vec::new(),
    }
}

/// Adds the attachments of a route, and returns its parents that belong to this controller. `steer why` gets the reason
/// for each other parent.
fn attach_to_parents(
    view: &mut View<'_>,
    route: &Parsed<'_, RouteSpec>,
    attachments: &mut Vec<Attachment>,
) -> Vec<Parent> {
    let mut parents = Vec::new();
    let mut budget = Budget::new(MAX_BYTES);
    for reference in &route.spec.parent_refs {
        let source = Source::of_reference(&reference.fields, "Gateway", &route.source.namespace);
        let Some(parent) = find_parent(view, &reference.fields, &source) else {
            view.outcome.why.push(format!("its parent {source} does not exist"));
            continue;
        };
        let Some(gateway) = view.gateway_of(&parent) else {
            view.outcome.why.push(format!("its parent {source} does not use a Steersman GatewayClass"));
            continue;
        };
        let listeners = if view.admits_listeners_of(&gateway, &parent.source) {
            view.attach(route, &reference.fields, &parent)
        } else {
            Err(Problem::new("NoMatchingParent", format!("{} does not allow {source}", gateway.source)))
        };
        let secure = listeners.iter().flatten().filter(|listener| listener.is_https);
        let secure_listeners = secure.map(|listener| listener_id(&source, listener)).collect();
        let rejection = match listeners {
            Ok(listeners) => {
                add_attachments(&source, listeners, attachments, &mut budget);
                None
            }
            Err(rejection) => Some(rejection),
        };
        parents.push(Parent { reference: reference.json.clone(), rejection, secure_listeners });
    }
    parents
}

fn find_parent<'a>(view: &mut View<'a>, reference: &Reference, source: &Source) -> Option<Parsed<'a, GatewaySpec>> {
    if reference.is_in_gateway_group() && matches!(source.kind.as_str(), "Gateway" | "ListenerSet") {
        view.dynamic(source)
    } else {
        None
    }
}

fn listener_id(parent: &Source, listener: &AttachedListener) -> Str {
    format!("{parent}/{}", listener.name).into()
}

/// Adds an attachment for each listener. Two items of `parentRefs` may select the same listener, which counts once.
/// It adds none once the attachments are past the size of an entry, which is then disabled.
fn add_attachments(
    parent: &Source,
    listeners: Vec<AttachedListener>,
    attachments: &mut Vec<Attachment>,
    budget: &mut Budget,
) {
    for listener in listeners {
        let attachment = Attachment { listener: listener_id(parent, &listener), hosts: listener.hosts };
        if !budget.is_exceeded() && !attachments.contains(&attachment) {
            budget.charge(&attachment);
            attachments.push(attachment);
        }
    }
}

/// Returns the conditions of a route for one of its parents.
fn report(parent: &Parent, compiled: &CompiledRules) -> Report {
    let has_supported_rule = compiled.unsupported.len() < compiled.rules.len();
    let rejection = match &parent.rejection {
        Some(rejection) => Some(rejection),
        None if has_supported_rule => None,
        None => compiled.unsupported.first(),
    };
    let mut states =
        vec![State::unless("Accepted", rejection), State::unless("ResolvedRefs", compiled.unresolved.first())];
    if rejection.is_none()
        && let Some(problem) = compiled.unsupported.first()
    {
        states.push(State::new("PartiallyInvalid", true, problem.clone()));
    }
    Report { reference: parent.reference.clone(), states }
}
