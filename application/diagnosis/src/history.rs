//! The edits of an object.
//!
//! The best source is the history of an object, which has each changed field and its author. Kubernetes keeps no
//! history. There, the earlier revisions of a workload show what has changed, and the managed fields show who did it.

use crate::edit::{CHANGE_CAUSE, Edit, Field, setting_of};
use crate::reader::Collection;
use crate::scene::Want;
use crate::view::View;
use serde_json::{Value, json};
use steersman_application::rollout::REVISION;
use steersman_domain::views::{ManagedFieldsEntry, VerbatimTemplate};
use steersman_domain::{ControllerRevision, Key, Object, ObjectMeta, ReplicaSet, Str, Time};
use steersman_kubernetes::differences;

/// One version of the pod template of a workload.
struct Revision {
    number: i64,
    created: Time,
    template: Value,
    cause: Option<Str>,
}

impl Revision {
    fn of_replica_set(set: &ReplicaSet) -> Option<Self> {
        let number = set.metadata.annotations.get(REVISION)?.parse().ok()?;
        // The controller adds this label, which differs in every revision.
        let mut template = (*set.spec.template).clone();
        template.metadata.labels.remove("pod-template-hash");
        Revision::new(number, &set.metadata, json!(template))
    }

    fn of_controller_revision(revision: &ControllerRevision) -> Option<Self> {
        let template = VerbatimTemplate::of_revision(revision).spec.template?;
        Revision::new(revision.revision, &revision.metadata, template)
    }

    fn new(number: i64, meta: &ObjectMeta, template: Value) -> Option<Self> {
        let cause = meta.annotations.get(CHANGE_CAUSE).cloned();
        Some(Revision { number, created: meta.creation_timestamp?, template, cause })
    }
}

/// A write that the managed fields of an object record. Later writes are greater.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Write {
    pub(crate) time: Time,
    pub(crate) manager: String,
}

/// Returns the last write by a manager that owns a field with this name, or by any manager if there is no name. Writes
/// of the status do not count.
pub(crate) fn last_write(meta: &ObjectMeta, field: Option<&str>) -> Option<Write> {
    let mut writes = Vec::new();
    for entry in ManagedFieldsEntry::all(meta) {
        if entry.subresource != "status"
            && field.is_none_or(|name| entry.owns(name))
            && let Some(time) = entry.time
            && let Some(manager) = entry.manager
        {
            writes.push(Write { time, manager });
        }
    }
    writes.into_iter().max()
}

/// Returns the name of the field at the end of a path: `args` for `spec.containers[web].args[0]`.
fn field_name(path: &str) -> &str {
    let last = path.rsplit_once('.').map_or(path, |(_, last)| last);
    last.split_once('[').map_or(last, |(name, _)| name)
}

/// Returns when one key of a ConfigMap or a Secret has last changed, or any key if none is given.
pub(crate) fn last_change_of_data(view: &View<'_>, object: &Key, key: Option<&Str>) -> Option<Time> {
    let meta = view.object(object)?.meta();
    let history = edits(view, object);
    if history.is_empty() && key.is_none() {
        // Managed fields have one time for all fields of a manager, which says nothing about a single key.
        return last_write(meta, Some("data")).map(|write| write.time);
    }
    let edit = history.iter().rfind(|edit| edit.differences.iter().any(|field| is_data(field, key)))?;
    Some(edit.time.truncated())
}

/// Returns whether a field is one key of a ConfigMap or a Secret, or any key if none is given.
fn is_data(field: &Field, key: Option<&Str>) -> bool {
    setting_of(&field.path).is_some_and(|name| key.is_none_or(|key| key == name))
}

/// Returns the edits of an object, oldest first.
pub(crate) fn edits<'a>(view: &View<'a>, key: &Key) -> &'a [Edit] {
    let Some(edits) = view.answer(&view.scene.edits, key.clone(), Want::History) else { return &[] };
    // The edits before the last creation belong to an earlier object with the same name.
    let creation = edits.iter().rposition(Edit::is_creation).unwrap_or(0);
    &edits[creation..]
}

/// Returns the objects of a key's kind and namespace that have changed or were deleted since a time, oldest first.
pub(crate) fn changed<'a>(view: &View<'a>, like: &Key, since: Time) -> &'a [Key] {
    let keys =
        view.answer(&view.scene.changed, (Collection::of(like), since), |(kind, since)| Want::Changed(kind, since));
    keys.map_or(&[], Vec::as_slice)
}

/// Reconstructs the last edit of a workload from the difference between its last two templates up to a time.
pub(crate) fn last_rollout(view: &View<'_>, workload: &Key, before: Option<Time>) -> Option<Edit> {
    let workload = view.scene.snapshot.object(workload)?;
    let mut revisions = revisions(view, workload);
    revisions.retain(|revision| before.is_none_or(|before| revision.created <= before));
    revisions.sort_by_key(|revision| revision.number);
    let [.., old, new] = &revisions[..] else { return None };

    let mut fields = Vec::new();
    for difference in differences(&old.template, &new.template) {
        let path = format!("spec.template.{}", difference.path);
        fields.push(Field { path, from: difference.from, to: difference.to });
    }
    let first = fields.first()?;
    let write = last_write(workload.meta(), Some(first.annotation().unwrap_or_else(|| field_name(&first.path))));
    if old.cause != new.cause {
        let path = format!("metadata.annotations[{CHANGE_CAUSE}]");
        fields.push(Field { path, from: json!(old.cause), to: json!(new.cause) });
    }
    let by = write.map(|write| write.manager).unwrap_or_default();
    Some(Edit { r#type: "MODIFIED".into(), time: new.created, by, differences: fields })
}

fn revisions(view: &View<'_>, workload: &Object) -> Vec<Revision> {
    match workload {
        Object::Deployment(_) => {
            view.controlled(workload.meta()).into_iter().filter_map(Revision::of_replica_set).collect()
        }
        Object::StatefulSet(_) | Object::DaemonSet(_) => {
            view.controlled(workload.meta()).into_iter().filter_map(Revision::of_controller_revision).collect()
        }
        _ => Vec::new(),
    }
}
