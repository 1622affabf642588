//! Decides what an apply does with each of the project's live objects.

use super::existing::{CLAIM, LiveObject, is_from_other_file};
use super::{Orphans, ReconcileOptions, Recreate};
use crate::manifest::last_applied;
use crate::project::services::Service;
use crate::sources::Compose;
use crate::typed;
use std::collections::{BTreeMap, BTreeSet};
use steersman_compose::{Object, object_name};
use steersman_domain::compose::{Awaited, DEPENDS_ON, Dependency, items};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlannedAction {
    /// It is patched, or the apply does not concern it.
    Keep,
    /// It is the workload of a service that the files do not have, and stays with a warning.
    Orphan,
    /// It is a claim that no service names any longer. Claims are never removed.
    Unused,
    /// Its pods end before anything is applied: a renamed service would otherwise run twice on its port or volume.
    DeleteFirst,
    /// It is removed first and created again. That is the only way to change a Job, or to run it again.
    Replace,
    DeleteLast,
}

/// Returns the action for each object. `with_new_files` are the workloads whose mounted files have changed.
pub(super) fn plan(
    existing: &[LiveObject],
    compose: &Compose,
    services: &[Service],
    with_new_files: &BTreeSet<String>,
    intent: &ReconcileOptions,
) -> Vec<PlannedAction> {
    let objects = &compose.translation.objects;
    let wanted: BTreeMap<(&str, &str), &Object> = objects.iter().map(|it| ((it.kind(), it.name()), it)).collect();
    let active: BTreeSet<&str> = objects.iter().filter_map(Object::service).collect();
    let inactive: BTreeSet<String> = compose.project.inactive_services.iter().map(|key| object_name(key)).collect();
    let services: BTreeMap<&str, &Service> = services.iter().map(|service| (service.name(), service)).collect();

    // The services that the files do not have, or not now, and that go on.
    let mut kept: BTreeMap<&str, PlannedAction> = BTreeMap::new();
    for (name, service) in services.iter().filter(|(name, _)| !active.contains(**name)) {
        let is_of_other_file = is_from_other_file(&service.metadata, compose);
        match intent.orphans {
            _ if inactive.contains(*name) => kept.insert(name, PlannedAction::Keep),
            Orphans::Remove if service.one_off_of().is_none() || service.outcome.is_some() => None,
            _ if service.one_off_of().is_some() => kept.insert(name, PlannedAction::Keep),
            Orphans::Keep => kept.insert(name, PlannedAction::Orphan),
            Orphans::RemoveOwn if is_of_other_file => kept.insert(name, PlannedAction::Orphan),
            Orphans::RemoveOwn | Orphans::Remove => None,
        };
    }
    // Such a service may use any shared object, and so may one that this apply leaves as it is.
    let keeps_shared = !kept.is_empty() || intent.only.is_some() || intent.recreate == Recreate::Missing;

    let mut actions = Vec::new();
    for object in existing {
        let service = object.service().and_then(|name| services.get(name));
        let workload = service.filter(|service| service.metadata.uid == object.metadata.uid);
        let is_active = object.service().is_some_and(|name| active.contains(name));
        let kept_as = object.service().and_then(|name| kept.get(name));
        actions.push(match (wanted.get(&(object.kind(), object.name())), workload) {
            _ if is_active && !intent.selects(object.service()) => PlannedAction::Keep,
            (Some(wanted), Some(workload)) if is_replaced(object, wanted, workload, with_new_files, intent) => {
                PlannedAction::Replace
            }
            (Some(wanted), Some(_)) if skips_job(object, wanted, &services, intent) => PlannedAction::Replace,
            (Some(_), _) => PlannedAction::Keep,
            (None, Some(_)) if kept_as == Some(&PlannedAction::Orphan) => PlannedAction::Orphan,
            (None, _) if kept_as.is_some() || object.service().is_some_and(|name| inactive.contains(name)) => {
                PlannedAction::Keep
            }
            (None, _) if is_active && intent.recreate == Recreate::Missing => PlannedAction::Keep,
            (None, _) if keeps_shared && object.service().is_none() => PlannedAction::Keep,
            (None, _) if object.kind() == CLAIM => PlannedAction::Unused,
            // The pods of a Deployment would otherwise outlast the services that they depend on, or run beside those of
            // a workload of another kind.
            (None, Some(_)) if is_active || object.kind() != "Deployment" || has_dependencies(workload) => {
                PlannedAction::DeleteFirst
            }
            (None, _) => PlannedAction::DeleteLast,
        });
    }
    actions
}

/// Returns the objects whose action is among `wanted`.
pub(super) fn select<'a>(
    existing: &'a [LiveObject],
    actions: &[PlannedAction],
    wanted: &[PlannedAction],
) -> Vec<&'a LiveObject> {
    existing.iter().zip(actions).filter(|(_, action)| wanted.contains(action)).map(|(object, _)| object).collect()
}

fn has_dependencies(workload: Option<&&Service>) -> bool {
    workload.is_some_and(|service| service.template.metadata.annotations.contains_key(DEPENDS_ON))
}

/// Returns whether `--no-deps` updates a service without the Job that it awaits. A workload that stops its pods first
/// would keep the earlier ones until that Job is complete.
fn skips_job(
    object: &LiveObject,
    wanted: &Object,
    services: &BTreeMap<&str, &Service>,
    intent: &ReconcileOptions,
) -> bool {
    if intent.only.is_none() || intent.recreate == Recreate::Missing {
        return false;
    }
    let spec = &wanted.manifest["spec"];
    let stops_first = wanted.kind() == "StatefulSet" || spec["strategy"]["type"] == "Recreate";
    let template = typed::metadata(&spec["template"]);
    let is_changed = last_applied(&object.object)["spec"]["template"] != spec["template"];
    let is_held = services.get(wanted.name()).is_some_and(|service| service.pods.len() < service.replicas);
    let mut dependencies = items(&template, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    stops_first && (is_changed || is_held) && dependencies.any(|dependency| is_skipped(dependency, services, intent))
}

/// Returns whether a dependency awaits a job that is not complete and that the apply does not select.
fn is_skipped(dependency: Dependency<'_>, services: &BTreeMap<&str, &Service>, intent: &ReconcileOptions) -> bool {
    let is_complete = services.get(dependency.name).is_some_and(|job| job.outcome == Some(Ok(())));
    dependency.awaited == Awaited::Completed && !intent.selects(Some(dependency.name)) && !is_complete
}

fn is_replaced(
    object: &LiveObject,
    wanted: &Object,
    workload: &Service,
    with_new_files: &BTreeSet<String>,
    intent: &ReconcileOptions,
) -> bool {
    if matches!(&intent.recreate, Recreate::Also(names) if names.contains(workload.name())) {
        return true;
    }
    if object.kind() != "Job" {
        return false;
    }
    let runs_again = match workload.outcome {
        Some(Ok(())) => intent.is_up || with_new_files.contains(workload.name()),
        Some(Err(_)) => true,
        None => false,
    };
    runs_again || last_applied(&object.object)["spec"] != wanted.manifest["spec"]
}
