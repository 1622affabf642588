//! HTTPRoutes, GRPCRoutes and TLSRoutes: the listeners to which they attach, and their statuses.

use super::rules::Compiler;
use super::status::State;
use super::view::{View, referent};
use crate::gateway::{Attachment, GATEWAY_GROUP, Problem};
use crate::snapshot::links::items;

/// The kinds of routes.
pub(super) const KINDS: [&str; 3] = ["HTTPRoute", "GRPCRoute", "TLSRoute"];

impl View<'_> {
    /// Returns whether an autoscaler reads a metric of the reconciled object.
    pub(super) fn is_measured(&mut self) -> bool {
        !self.linked(format!("scalers/{}", self.source)).is_empty()
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(route) = view.own() else { return view.publish(None, &[]) };
    let mut entry = route.entry();
    let mut parents = Vec::new();
    for reference in items(&route.spec["parentRefs"]) {
        let named = referent(reference, "Gateway", &route.source.namespace);
        let is_known = reference["group"].as_str().is_none_or(|group| group == GATEWAY_GROUP)
            && matches!(&*named.kind, "Gateway" | "ListenerSet");
        let Some(parent) = is_known.then(|| view.dynamic(&named)).flatten() else {
            view.outcome.why.push(format!("its parent {named} does not exist"));
            continue;
        };
        let Some(gateway) = view.gateway_of(&parent) else {
            view.outcome.why.push(format!("its parent {named} has no class of Steersman"));
            continue;
        };
        let attached = match view.includes(&gateway, &parent) {
            true => view.attach(&route, reference, &parent),
            false => Err(Problem::new("NoMatchingParent", format!("{} does not admit {named}", gateway.source))),
        };
        for (name, hosts) in attached.clone().into_iter().flatten() {
            let attachment = Attachment { listener: format!("{named}/{name}").into(), hosts };
            entry.attachments.extend((!entry.attachments.contains(&attachment)).then_some(attachment));
        }
        parents.push((reference.clone(), attached.err()));
    }
    if parents.is_empty() {
        view.publish(None, &[]);
        return view.set_shared_status(&route, ["parents", "parentRef"], Vec::new());
    }
    let mut compiler = Compiler { view, from: &route.source, unresolved: Vec::new(), unsupported: Vec::new() };
    entry.rules = items(&route.spec["rules"]).iter().map(|rule| compiler.rule(rule)).collect();
    let Compiler { unresolved, unsupported, .. } = compiler;
    let has_valid_rule = unsupported.len() < entry.rules.len();
    let invalid = unsupported.first().filter(|_| !has_valid_rule);
    let states = |(reference, rejection): &(_, Option<Problem>)| {
        let mut states = vec![
            State::unless("Accepted", rejection.as_ref().or(invalid)),
            State::unless("ResolvedRefs", unresolved.first()),
        ];
        let partial = unsupported.first().filter(|_| has_valid_rule && rejection.is_none());
        states.extend(partial.map(|problem| State::new("PartiallyInvalid", true, problem.clone())));
        (Clone::clone(reference), states)
    };
    let statuses = parents.iter().map(states).collect();
    entry.problems =
        parents.into_iter().filter_map(|(_, rejection)| rejection).chain(unresolved).chain(unsupported).collect();
    entry.is_measured = view.is_measured();
    view.publish(Some(&entry), &[]);
    view.set_shared_status(&route, ["parents", "parentRef"], statuses);
}
