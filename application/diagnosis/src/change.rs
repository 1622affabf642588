//! Finds the change that has brought a failure.
//!
//! The best source is the history of an object, which has each changed field and its author. Kubernetes keeps no
//! history. There, the earlier revisions of a workload show what has changed, and the managed fields show who did it.

use crate::edit::{CHANGE_CAUSE, Edit, Field};
use crate::finding::{Suspect, named};
use crate::scene::Want;
use crate::view::View;
use serde_json::{Value, json};
use steersman_domain::views::{ManagedFieldsEntry, VerbatimTemplate};
use steersman_domain::{ControllerRevision, Key, Object, ObjectMeta, ReplicaSet, Str, Time};
use steersman_kubernetes::differences;

/// A change that may have brought a failure.
struct Change {
    /// What has happened, such as `secret/tls was deleted`.
    what: String,
    time: Time,
    /// The author, or empty if it is unknown.
    by: String,
}

impl Change {
    /// Returns the change that an edit has made, if the edit concerns the suspected fields.
    fn of(edit: &Edit, suspect: &Suspect) -> Option<Self> {
        Some(Change { what: edit.describe(suspect)?, time: edit.time, by: edit.by.clone() })
    }
}

/// One version of the pod template of a workload.
struct Revision {
    number: i64,
    created: Time,
    template: Value,
    cause: Option<Str>,
}

impl Revision {
    fn of_replica_set(set: &ReplicaSet) -> Option<Self> {
        let number = set.metadata.annotations.get("deployment.kubernetes.io/revision")?.parse().ok()?;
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
struct Write {
    time: Time,
    manager: String,
}

/// Returns the last write by a manager that owns a field with this name, or by any manager if there is no name. Writes
/// of the status do not count.
fn last_write(meta: &ObjectMeta, field: Option<&str>) -> Option<Write> {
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

/// Returns whether a path is that of one key of a ConfigMap or a Secret, or of any key if none is given.
fn is_data(path: &str, key: Option<&Str>) -> bool {
    let Some(rest) = path.strip_prefix("data") else { return false };
    key.is_none_or(|key| rest.trim_matches(['.', '[', ']', '"']) == key)
}

/// Describes the latest change of a suspected field. If none is known, it describes where a suspect came from.
pub(crate) fn describe_change(view: &View<'_>, suspects: &[Suspect]) -> Option<String> {
    let latest = suspects.iter().filter_map(|suspect| last_change(view, suspect)).max_by_key(|change| change.time);
    let change = match latest {
        Some(change) => change,
        None => suspects.iter().find_map(|suspect| origin(view, suspect))?,
    };
    let age = view.age(Some(change.time));
    if change.by.is_empty() {
        Some(format!("{}, {age} ago", change.what))
    } else {
        Some(format!("{} by {}, {age} ago", change.what, change.by))
    }
}

/// Returns when one key of a ConfigMap or a Secret has last changed, or any key if none is given.
pub(crate) fn last_change_of_data(view: &View<'_>, object: &Key, key: Option<&Str>) -> Option<Time> {
    let meta = view.object(object)?.meta();
    let history = history(view, object);
    if history.is_empty() && key.is_none() {
        // Managed fields have one time for all fields of a manager, which says nothing about a single key.
        return last_write(meta, Some("data")).map(|write| write.time);
    }
    let edit = history.iter().rfind(|edit| edit.differences.iter().any(|field| is_data(&field.path, key)))?;
    Some(edit.time.truncated())
}

/// Returns the edits of an object, oldest first.
fn history<'a>(view: &View<'a>, key: &Key) -> &'a [Edit] {
    let Some(edits) = view.scene.edits.get(key) else {
        view.want(Want::History(key.clone()));
        return &[];
    };
    // The edits before the last creation belong to an earlier object with the same name.
    let creation = edits.iter().rposition(Edit::is_creation).unwrap_or(0);
    &edits[creation..]
}

fn last_change(view: &View<'_>, suspect: &Suspect) -> Option<Change> {
    for edit in history(view, &suspect.key).iter().rev() {
        if suspect.is_in_time(edit.time)
            && let Some(change) = Change::of(edit, suspect)
        {
            return Some(change);
        }
    }
    Change::of(&last_rollout(view, suspect)?, suspect)
}

/// Reconstructs the last edit of a workload from the difference between its last two templates.
fn last_rollout(view: &View<'_>, suspect: &Suspect) -> Option<Edit> {
    let workload = view.scene.snapshot.object(&suspect.key)?;
    let mut revisions = revisions(view, workload);
    revisions.retain(|revision| suspect.is_in_time(revision.created));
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

/// Returns the creation of an object, or its last write if that is all that is known.
fn origin(view: &View<'_>, suspect: &Suspect) -> Option<Change> {
    let meta = view.scene.snapshot.object(&suspect.key)?.meta();
    let object = named(&suspect.key);
    if let Some(first) = history(view, &suspect.key).first()
        && first.is_creation()
    {
        return Some(Change { what: format!("{object} was created"), time: first.time, by: first.by.clone() });
    }
    let write = last_write(meta, None)?;
    let verb = if meta.creation_timestamp == Some(write.time) { "created" } else { "last written" };
    Some(Change { what: format!("{object} was {verb}"), time: write.time, by: write.manager })
}
