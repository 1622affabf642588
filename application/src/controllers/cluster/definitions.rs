//! The controller of CustomResourceDefinitions. It deletes the objects of a deleted definition, and
//! gives names that become free to a definition that waits for them. The API itself establishes a
//! definition without conflicts, in the write that creates it.

use super::cleanup::{MAX_DELETES_PER_PASS, delete, purge};
use crate::client::{Part, Write};
use crate::controllers::outcome::Outcome;
use crate::controllers::reconciler::{Moment, Reconciler};
use crate::snapshot::Snapshot;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::dynamic::definition::{self, CLEANUP_FINALIZER, group_of};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::jobs::JOB_RECORD;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Object};

/// The controller of CustomResourceDefinitions. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefinitionReconciler;

impl Reconciler for DefinitionReconciler {
    fn name(&self) -> &'static str {
        "crd-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if !CUSTOM_RESOURCE_DEFINITION.contains(key) {
            let is_deleted = |key: &Key| snapshot.object(key).is_some_and(|found| found.meta().is_deleting());
            return definition::key_for(key).filter(is_deleted).into_iter().collect();
        }
        let all = snapshot.dynamic(&CUSTOM_RESOURCE_DEFINITION);
        let group = all.filter(|other| group_of(&other.meta().name) == group_of(&key.name));
        group.filter(|other| has_name_conflict(other)).map(Object::key).chain([key.clone()]).collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys: Vec<Key> = snapshot.dynamic_kinds().iter().filter_map(definition_of).collect();
        keys.retain(|key| snapshot.object(key).is_none());
        keys.extend(snapshot.dynamic(&CUSTOM_RESOURCE_DEFINITION).map(Object::key));
        keys
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        // A client has removed the finalizer. No request can reach the remaining objects.
        let Some(object) = snapshot.object(key) else { return purge(instances(snapshot, key)) };
        let mut outcome = Outcome::default();
        if object.meta().is_deleting() && object.meta().has_finalizer(CLEANUP_FINALIZER) {
            let instances = instances(snapshot, key);
            if instances.is_empty() {
                let mut released = object.clone();
                released.meta_mut().finalizers.retain(|finalizer| finalizer != CLEANUP_FINALIZER);
                outcome.writes.push(Write::Update(released, Part::Main));
                return outcome;
            }
            outcome.why.push(format!("{key} is waiting for the deletion of {} objects", instances.len()));
            let live = instances.into_iter().filter(|instance| !instance.meta().is_deleting());
            outcome.writes.extend(live.take(MAX_DELETES_PER_PASS).map(delete));
        }
        let status = definition::status(object, &mut snapshot.dynamic(&CUSTOM_RESOURCE_DEFINITION), now.time);
        if let Some(outdated) = Dynamic::of(object).filter(|current| current.status_value() != status) {
            outcome.writes.push(Write::Update(outdated.with_status(&status), Part::Status));
        }
        outcome
    }
}

fn has_name_conflict(definition: &Object) -> bool {
    let status = Dynamic::of(definition).map(Dynamic::status_value).unwrap_or_default();
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "NamesAccepted" && condition["status"] != "True")
}

/// Returns the definition whose absence deletes the objects of a kind. Job records go with their JobQueue instead.
fn definition_of(kind: &DynamicKind) -> Option<Key> {
    if *kind == JOB_RECORD { None } else { definition::key_for(&kind.key("", "")) }
}

/// Returns the objects of the definition with a key.
fn instances<'a>(snapshot: &'a Snapshot, key: &Key) -> Vec<&'a Object> {
    let kinds = snapshot.dynamic_kinds();
    kinds
        .iter()
        .filter(|kind| definition_of(kind).as_ref() == Some(key))
        .flat_map(|kind| snapshot.dynamic(kind))
        .collect()
}
