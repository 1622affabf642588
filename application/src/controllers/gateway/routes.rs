//! HTTPRoutes, GRPCRoutes and TLSRoutes: their parents, their entries and their statuses.

use super::api::{GatewaySpec, Reference, RouteSpec};
use super::attachment::AttachedListener;
use super::rules::{self, CompiledRules};
use super::status::{Report, SharedList, State};
use super::view::{Parsed, View};
use crate::gateway::{Attachment, Problem, Source};
use serde_json::Value;

/// The kinds of routes.
pub(super) const KINDS: [&str; 3] = ["HTTPRoute", "GRPCRoute", "TLSRoute"];

/// A Gateway or ListenerSet of this controller that a route names as its parent.
struct Parent {
    source: Source,
    /// The item of `parentRefs`, as it was written.
    reference: Value,
    /// The listeners that serve the route, or the reason why none does.
    listeners: Result<Vec<AttachedListener>, Problem>,
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(route) = view.own::<RouteSpec>() else {
        view.withdraw();
        return;
    };
    let parents = own_parents(view, &route);
    if parents.is_empty() {
        view.withdraw();
        view.set_shared_status(&route, SharedList::Parents, Vec::new());
        return;
    }

    let compiled = rules::compile(view, &route);
    let reports = parents.iter().map(|parent| report(parent, &compiled)).collect();

    let mut entry = route.empty_entry();
    for parent in parents {
        match parent.listeners {
            Ok(listeners) => add_attachments(&parent.source, listeners, &mut entry.attachments),
            Err(rejection) => entry.problems.push(rejection),
        }
    }
    entry.rules = compiled.rules;
    entry.problems.extend(compiled.unresolved);
    entry.problems.extend(compiled.unsupported);
    entry.is_measured = view.is_measured();
    view.publish(&entry, &[]);
    view.set_shared_status(&route, SharedList::Parents, reports);
}

/// Returns the parents of a route that belong to this controller. `steer why` gets the reason for each other parent.
fn own_parents(view: &mut View<'_>, route: &Parsed<'_, RouteSpec>) -> Vec<Parent> {
    let mut parents = Vec::new();
    for reference in &route.spec.parent_refs {
        let source = reference.fields.resolve("Gateway", &route.source.namespace);
        let Some(parent) = find_parent(view, &reference.fields, &source) else {
            view.outcome.why.push(format!("its parent {source} does not exist"));
            continue;
        };
        let Some(gateway) = view.gateway_of(&parent) else {
            view.outcome.why.push(format!("its parent {source} has no class of Steersman"));
            continue;
        };
        let listeners = if view.admits_listeners_of(&gateway, &parent.source) {
            view.attach(route, &reference.fields, &parent)
        } else {
            Err(Problem::new("NoMatchingParent", format!("{} does not admit {source}", gateway.source)))
        };
        parents.push(Parent { source, reference: reference.json.clone(), listeners });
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

/// Adds an attachment for each listener. Two items of `parentRefs` may select the same listener, which counts once.
fn add_attachments(parent: &Source, listeners: Vec<AttachedListener>, attachments: &mut Vec<Attachment>) {
    for listener in listeners {
        let attachment = Attachment { listener: format!("{parent}/{}", listener.name).into(), hosts: listener.hosts };
        if !attachments.contains(&attachment) {
            attachments.push(attachment);
        }
    }
}

/// Returns the conditions of a route for one of its parents.
fn report(parent: &Parent, compiled: &CompiledRules) -> Report {
    let has_supported_rule = compiled.unsupported.len() < compiled.rules.len();
    let rejection = match &parent.listeners {
        Err(rejection) => Some(rejection),
        Ok(_) if has_supported_rule => None,
        Ok(_) => compiled.unsupported.first(),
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
