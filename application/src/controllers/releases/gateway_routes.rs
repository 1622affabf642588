//! Checks a release's HTTPRoutes and GRPCRoutes, and decides which of them wait for the new pods.

use super::target::Target;
use crate::controllers::gateway::unresolved_references;
use crate::gateway::{Problem, Source};
use crate::releases::Reference;
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use steersman_domain::views::gateway_api::RouteSpec;
use steersman_domain::views::spec_of;
use steersman_domain::{Key, Object, Str, Time};

/// Returns a route that would refer to a missing Service or port, unless it has that problem already.
pub(super) fn new_problem(target: &Target, snapshot: &Snapshot, now: Time) -> Option<(Reference, Problem)> {
    let mut routes = target.gateway_routes().peekable();
    routes.peek()?;
    let planned = target.applied_to(snapshot);
    routes.map(Object::key).find_map(|key| {
        let known = unresolved_references(snapshot, &key, now);
        let mut problems = unresolved_references(&planned, &key, now).into_iter();
        let problem = problems.find(|problem| known.iter().all(|other| other.message != problem.message))?;
        Some((Reference::of(&key), problem))
    })
}

/// Returns the routes that would move today's requests to another Service, whose pods may not be ready yet. A route
/// for a new hostname does not wait, because a pod may need its public URL in order to start.
pub(super) fn moving_requests(target: &Target, snapshot: &Snapshot) -> BTreeSet<Key> {
    let all = target.gateway_routes().map(Object::key).chain(target.removed().iter().cloned());
    let live = all.filter(|key| Reference::of(key).is_gateway_route()).filter_map(|key| snapshot.object(&key));
    let live: Vec<&Object> = live.collect();
    let moving = target.gateway_routes().filter(|wanted| {
        let serving = match snapshot.object(&wanted.key()) {
            Some(own) => vec![own],
            None => live.iter().copied().filter(|other| share_a_hostname(wanted, other)).collect(),
        };
        !serving.is_empty() && !backends(wanted).is_subset(&serving.into_iter().flat_map(backends).collect())
    });
    moving.map(Object::key).collect()
}

/// Returns the Services in their own namespace that the `changed` routes send requests to, before or after the release.
pub(super) fn backends_of_changed(target: &Target, changed: &BTreeSet<Key>, snapshot: &Snapshot) -> BTreeSet<Str> {
    let routes = target.gateway_routes().filter(|route| changed.contains(&route.key()));
    let own = |route: &Object| {
        Vec::from_iter(backends(route).into_iter().filter(|it| it.namespace == route.meta().namespace))
    };
    let versions = routes.flat_map(|route| [Some(route), snapshot.object(&route.key())]).flatten();
    versions.flat_map(own).map(|backend| backend.name).collect()
}

/// A route without hostnames matches every hostname on its Gateway.
fn share_a_hostname(one: &Object, other: &Object) -> bool {
    let [one, other] = [one, other].map(|route| spec_of::<RouteSpec>(route).hostnames);
    one.is_empty() || other.is_empty() || one.iter().any(|name| other.contains(name))
}

fn backends(route: &Object) -> BTreeSet<Source> {
    let backends = spec_of::<RouteSpec>(route).rules.into_iter().flat_map(|rule| rule.backend_refs);
    backends.map(|backend| Source::of_reference(&backend.reference, "Service", &route.meta().namespace)).collect()
}
