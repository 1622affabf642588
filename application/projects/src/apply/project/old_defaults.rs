//! Switches a project that was applied by 0.1.3 or earlier to Docker's defaults.
//!
//! The switch is an ordinary apply, so the project keeps its claims, and the `data` module refuses the apply if a path
//! would lose its files. This module only tells the user, and keeps a 0.1.5 client from switching the project back.

use super::actions::{self, PlannedAction};
use super::existing::LiveObject;
use super::{ReconcileOptions, is_applied};
use crate::api::{ApiRequest, MERGE_PATCH};
use crate::project::Project;
use crate::project::services::Service;
use crate::sources::Compose;
use crate::typed;
use serde_json::json;
use std::collections::BTreeSet;
use steersman_compose::{CURRENT_EDITION, EDITION, ONE_OFF, Object};
use steersman_domain::Kind;
use steersman_domain::compose::KEEP_CONTAINERS;

/// Tells the user which services get new containers because their defaults change.
pub(super) fn announce(compose: &Compose, before: &[Service], intent: &ReconcileOptions) {
    let applied = applied_services(compose, before, intent);
    let switched = before.iter().filter(|service| applied.contains(service.name()) && has_old_defaults(service));
    let names: Vec<&str> = switched.map(|service| service.key.as_str()).collect();
    if !names.is_empty() {
        compose.host().note(format!(
            "note: the containers of {} will be replaced, because the project switches to Docker's defaults. Its volumes \
             are kept. From now on, a service restarts only if it sets `restart`",
            names.join(", ")
        ));
    }
}

/// Adds the [`EDITION`] annotation to the workloads that an apply leaves alone, which does not restart their pods.
///
/// If a 0.1.5 client finds even one workload without it, such as a service in an inactive profile, it applies the old
/// defaults to the whole project. That would detach the claims that hold the images' volumes.
pub(super) async fn mark_remaining(
    project: &Project,
    compose: &Compose,
    existing: &[LiveObject],
    actions: &[PlannedAction],
    before: &[Service],
    intent: &ReconcileOptions,
) {
    let unmarked = unmarked_services(compose, before, intent);
    for object in actions::select(existing, actions, &[PlannedAction::Keep, PlannedAction::Orphan]) {
        if !unmarked.iter().any(|service| service.metadata.uid == object.metadata.uid) {
            continue;
        }
        let patch = json!({"metadata": {"annotations": {EDITION: CURRENT_EDITION}}});
        if let Err(error) = project.api.find(ApiRequest::patch(object.address.path(), MERGE_PATCH, &patch)).await {
            let name = object.name();
            compose.host().note(format!(
                "Warning: cannot annotate {name}, so do not apply this project with steer 0.1.5: {error:#}"
            ));
        }
    }
}

/// Returns the services that would still lack the annotation after an apply that gives it to others.
fn unmarked_services<'a>(compose: &Compose, before: &'a [Service], intent: &ReconcileOptions) -> Vec<&'a Service> {
    let applied = applied_services(compose, before, intent);
    if applied.is_empty() {
        return Vec::new();
    }
    before.iter().filter(|service| !applied.contains(service.name()) && service.annotation(EDITION).is_none()).collect()
}

/// Returns the names of the workloads that an apply writes, apart from one-off containers.
fn applied_services<'a>(compose: &'a Compose, before: &[Service], intent: &ReconcileOptions) -> BTreeSet<&'a str> {
    let is_service =
        |object: &Object| object.is_workload() && !typed::metadata(&object.manifest).annotations.contains_key(ONE_OFF);
    let applied = compose.translation.objects.iter().filter(|it| is_service(it) && is_applied(it, before, intent));
    applied.map(Object::name).collect()
}

/// Looks at the pod template where possible, because [`mark_remaining`] annotates workloads without switching them.
fn has_old_defaults(service: &Service) -> bool {
    if service.kind == Kind::Job {
        service.annotation(EDITION).is_none()
    } else {
        !service.template.metadata.annotations.contains_key(KEEP_CONTAINERS)
    }
}

#[cfg(test)]
mod tests;
