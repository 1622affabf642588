//! The change that has brought a failure. The history has its author; without one, the earlier revisions of a workload
//! and the managed fields tell most of it.

use crate::edit::{Edit, Field};
use crate::finding::{Suspect, named};
use crate::scene::Want;
use crate::view::View;
use serde_json::{Value, json};
use steersman_domain::{ControllerRevision, Key, Object, ObjectMeta, ReplicaSet, Time};
use steersman_kubernetes::differences;

/// Returns the last time and the manager of the fields whose names contain a word.
fn manager(meta: &ObjectMeta, word: &str) -> Option<(Time, String)> {
    let entries: Vec<Value> = serde_json::from_str(meta.extra.get("managedFields")?).ok()?;
    let owns = |entry: &&Value| entry["subresource"] != "status" && entry["fieldsV1"].to_string().contains(word);
    let dated = |entry: &Value| Some((Time::parse(entry["time"].as_str()?).ok()?, entry["manager"].as_str()?.into()));
    entries.iter().filter(owns).filter_map(dated).max()
}

impl<'a> View<'a> {
    pub(crate) fn change(&self, suspects: &[Suspect]) -> Option<String> {
        let latest = suspects.iter().filter_map(|suspect| self.last_edit(suspect)).max_by_key(|(_, edit)| edit.time);
        let (what, Edit { time, by, .. }) = latest.or_else(|| suspects.iter().find_map(|it| self.origin(it)))?;
        let by = if by.is_empty() { by } else { format!(" by {by}") };
        Some(format!("{what}{by}, {} ago", self.age(Some(time))))
    }

    fn edits(&self, key: &Key) -> &'a [Edit] {
        let edits = self.scene.edits.get(key).map(Vec::as_slice).unwrap_or_else(|| {
            self.want(Want::History(key.clone()));
            &[]
        });
        // Earlier ones are of another object with that name.
        &edits[edits.iter().rposition(|edit| edit.r#type == "ADDED").unwrap_or(0)..]
    }

    fn last_edit(&self, suspect: &Suspect) -> Option<(String, Edit)> {
        let mut edits = self.edits(&suspect.key).iter().rev().filter(|edit| suspect.is_in_time(edit.time));
        let recorded = edits.find_map(|edit| Some((edit.describe(suspect)?, edit.clone())));
        recorded.or_else(|| self.last_rollout(suspect).and_then(|edit| Some((edit.describe(suspect)?, edit))))
    }

    /// Returns the difference between the last two templates of a workload.
    fn last_rollout(&self, suspect: &Suspect) -> Option<Edit> {
        let workload = self.scene.snapshot.object(&suspect.key)?;
        let of_set = |set: &'a ReplicaSet| {
            let mut template = (*set.spec.template).clone();
            template.metadata.labels.remove("pod-template-hash");
            let number = set.metadata.annotations.get("deployment.kubernetes.io/revision")?.parse().ok()?;
            Some((number, &set.metadata, json!(template)))
        };
        let of_revision = |revision: &'a ControllerRevision| {
            let mut data: Value = serde_json::from_str(revision.extra.get("data")?).ok()?;
            Some((revision.revision, &revision.metadata, data.pointer_mut("/spec/template")?.take()))
        };
        let mut revisions: Vec<(i64, &ObjectMeta, Value)> = match workload {
            Object::Deployment(it) => self.controlled(&it.metadata).into_iter().filter_map(of_set).collect(),
            Object::StatefulSet(_) | Object::DaemonSet(_) => {
                self.controlled(workload.meta()).into_iter().filter_map(of_revision).collect()
            }
            _ => return None,
        };
        revisions.retain(|(_, meta, _)| meta.creation_timestamp.is_some_and(|time| suspect.is_in_time(time)));
        revisions.sort_by_key(|(number, ..)| *number);
        let [.., (_, _, old), (_, meta, new)] = &revisions[..] else { return None };
        let field = |it: steersman_kubernetes::Difference| Field {
            path: format!("spec.template.{}", it.path),
            from: it.from,
            to: it.to,
        };
        let differences: Vec<Field> = differences(old, new).into_iter().map(field).collect();
        let name = differences.first()?.path.rsplit('.').next()?.split('[').next()?;
        let by = manager(workload.meta(), &format!("\"f:{name}\"")).map(|(_, by)| by).unwrap_or_default();
        Some(Edit { r#type: "MODIFIED".into(), time: meta.creation_timestamp?, by, differences })
    }

    /// Returns the creation of an object, or its last write if that is all that is known.
    fn origin(&self, suspect: &Suspect) -> Option<(String, Edit)> {
        let meta = self.scene.snapshot.object(&suspect.key)?.meta();
        let object = named(&suspect.key);
        if let Some(edit) = self.edits(&suspect.key).first().filter(|edit| edit.r#type == "ADDED") {
            return Some((format!("{object} was created"), edit.clone()));
        }
        let (time, by) = manager(meta, "")?;
        let verb = if meta.creation_timestamp == Some(time) { "created" } else { "last written" };
        Some((format!("{object} was {verb}"), Edit { time, by, ..Edit::default() }))
    }
}
