//! A workload's revisions, and the return to an earlier one. As in kubectl, a Deployment's revisions are its ReplicaSets.
//! The other workloads use ControllerRevisions.

use super::Workload;
use crate::api::{ApiRequest, JSON_PATCH, path_of};
use crate::errors::{Error, Result};
use crate::follow::rollout::CHANGE_CAUSE;
use crate::releases::undo::Undo;
use crate::typed;
use serde_json::{Value, json};
use steersman_application::rollout::REVISION;
use steersman_domain::views::{VerbatimTemplate, decode};
use steersman_domain::{Kind, Map, Object, ObjectMeta, PodTemplateSpec, Str};

const TEMPLATE_HASH: &str = "pod-template-hash";
/// Annotations that belong to the deployment itself, not to a revision.
const DEPLOYMENT_ANNOTATIONS: [&str; 7] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    "deployment.kubernetes.io/revision-history",
    "deployment.kubernetes.io/desired-replicas",
    "deployment.kubernetes.io/max-replicas",
    "deprecated.deployment.rollback.to",
    "steersman.io/completed-jobs",
];

/// Options for undoing a rollout.
#[derive(Clone, Copy, Debug, Default)]
pub struct UndoOptions {
    /// The revision, or 0 for the previous one.
    pub revision: i64,
    /// True to give a Compose service's secret variables their old values too.
    pub restores_secrets: bool,
    /// True to print the changes without making them.
    pub dry_run: bool,
}

/// A ReplicaSet or a ControllerRevision.
pub struct Revision {
    pub number: i64,
    annotations: Map<Str>,
    /// The pod template as the server has sent it, without the template hash label.
    pub template: Value,
}

impl Revision {
    /// Returns the reason for the change, if its author recorded one.
    pub fn cause(&self) -> Option<&str> {
        self.annotations.get(CHANGE_CAUSE).map(Str::as_str)
    }

    /// Decodes an object, if it is a numbered revision of a workload.
    fn of(workload: &ObjectMeta, kind: Kind, json: &Value) -> Option<Self> {
        let object = typed::object(kind, json);
        let metadata = object.meta();
        if metadata.controller()?.uid != workload.uid {
            return None;
        }
        let (number, holder) = match &object {
            Object::ControllerRevision(revision) => (revision.revision, VerbatimTemplate::of_revision(revision)),
            _ => (metadata.annotations.get(REVISION)?.parse().ok()?, decode(json)),
        };
        Some(Revision { number, annotations: metadata.annotations.clone(), template: bare_template(holder) })
    }
}

/// Returns a pod template without what a controller has added to it.
fn bare_template(holder: VerbatimTemplate) -> Value {
    let mut template = holder.spec.template.unwrap_or_default();
    // A ControllerRevision has its template as a patch that replaces the present one.
    if let Some(fields) = template.as_object_mut() {
        fields.remove("$patch");
    }
    if let Some(labels) = template.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.remove(TEMPLATE_HASH);
    }
    template
}

impl Workload<'_> {
    /// Returns the revisions, oldest first.
    ///
    /// # Errors
    /// When they cannot be listed.
    pub async fn revisions(&self) -> Result<Vec<Revision>> {
        let kind = if self.object.kind() == Kind::Deployment { Kind::ReplicaSet } else { Kind::ControllerRevision };
        let objects = self.api.list(&ApiRequest::get(path_of(kind, Some(&self.namespace)))).await?;
        Ok(owned_revisions(self.object.meta(), kind, &objects))
    }

    /// Restores the pod template of an earlier revision, and returns that revision's number.
    ///
    /// # Errors
    /// When the workload is paused, the revision does not exist, or it differs only in secrets that are kept.
    pub async fn undo(&self, options: UndoOptions) -> Result<i64> {
        if self.is_paused() {
            return Err(Error::Invalid(
                "you cannot rollback a paused deployment; resume it first with 'steer rollout resume' and try again"
                    .to_owned(),
            ));
        }
        let mut revisions = self.revisions().await?;
        let wanted = choose(&revisions, options.revision)?;
        let kind = self.object.kind().to_string();
        let undo = Undo { api: self.api, namespace: &self.namespace, kind: &kind, name: &self.name };
        let current = bare_template(decode(&self.json));
        if !options.restores_secrets
            && let Some(target) = revisions.iter_mut().find(|revision| revision.number == wanted)
            && let Some(note) = undo.keep_secrets(&current, &mut target.template).await?
        {
            self.api.host.note(note);
        }
        let Some(patch) = rollback(&self.json, &revisions, wanted)? else {
            self.print(&format!("skipped rollback (current template already matches revision {wanted})"))?;
            return Ok(wanted);
        };
        self.patch(JSON_PATCH, &patch, options.dry_run).await?;
        if options.dry_run {
            self.api.host.show(&format!("a rollback to revision {wanted} would make these changes:"));
            let changes = undo.changes(&current, &find_revision(&revisions, wanted)?.template);
            changes.iter().for_each(|line| self.api.host.show(&format!("  {line}")));
        } else {
            self.print("rolled back")?;
        }
        Ok(wanted)
    }
}

fn owned_revisions(workload: &ObjectMeta, kind: Kind, objects: &[Value]) -> Vec<Revision> {
    let mut revisions: Vec<_> = objects.iter().filter_map(|json| Revision::of(workload, kind, json)).collect();
    revisions.sort_by_key(|revision| revision.number);
    revisions
}

/// Returns the revision with this number.
///
/// # Errors
/// When there is none.
pub fn find_revision(revisions: &[Revision], wanted: i64) -> Result<&Revision> {
    let found = revisions.iter().find(|revision| revision.number == wanted);
    found.ok_or_else(|| Error::NotFound(format!("unable to find specified revision {wanted} in history")))
}

/// Returns the revision to return to: the requested one or the previous one.
fn choose(revisions: &[Revision], requested: i64) -> Result<i64> {
    if requested > 0 {
        return Ok(requested);
    }
    match revisions {
        [.., before, _] => Ok(before.number),
        _ => Err(Error::NotFound("no rollout history found: there is no earlier revision".to_owned())),
    }
}

/// Returns the patch that restores the template and annotations of a revision, or `None` if the
/// template is the same.
fn rollback(workload: &Value, revisions: &[Revision], wanted: i64) -> Result<Option<Value>> {
    let target = find_revision(revisions, wanted)?;
    if is_same_template(&bare_template(decode(workload)), &target.template) {
        return Ok(None);
    }
    let current = typed::metadata(workload).annotations;
    let retained = current.iter().filter(|(name, _)| DEPLOYMENT_ANNOTATIONS.contains(&name.as_str()));
    let restored = target.annotations.iter().filter(|(name, _)| !DEPLOYMENT_ANNOTATIONS.contains(&name.as_str()));
    let merged: Map<&Str> = retained.chain(restored).map(|(name, value)| (name.clone(), value)).collect();
    Ok(Some(json!([
        {"op": "replace", "path": "/spec/template", "value": target.template},
        // `add` also replaces an existing value.
        {"op": "add", "path": "/metadata/annotations", "value": merged},
    ])))
}

/// Compares templates without their empty fields, which a revision has and a workload may lack.
fn is_same_template(one: &Value, other: &Value) -> bool {
    let decode = |template: &Value| serde_json::from_str::<PodTemplateSpec>(&template.to_string()).ok();
    one == other || decode(one).is_some_and(|one| Some(one) == decode(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(number: &str, image: &str, owner: &str) -> Value {
        json!({
            "metadata": {
                "annotations": {REVISION: number, CHANGE_CAUSE: format!("to {image}"), "x": number},
                "ownerReferences": [{"controller": true, "uid": owner}]
            },
            "spec": {"template": {"metadata": {"labels": {"app": "web", TEMPLATE_HASH: image}}, "spec": {"image": image}}}
        })
    }

    fn web() -> (Value, Vec<Revision>) {
        let workload = json!({
            "metadata": {"uid": "u", "annotations": {REVISION: "10", "y": "mine"}},
            "spec": {"template": {"metadata": {"labels": {"app": "web"}}, "spec": {"image": "c"}}}
        });
        let sets = [set("10", "c", "u"), set("2", "a", "u"), set("9", "b", "u"), set("11", "z", "other"), json!({})];
        let revisions = owned_revisions(&typed::metadata(&workload), Kind::ReplicaSet, &sets);
        (workload, revisions)
    }

    #[test]
    fn revisions_are_numbers_in_order() {
        let (_, revisions) = web();
        let causes = Vec::from_iter(revisions.iter().map(|revision| (revision.number, revision.cause())));
        assert_eq!(causes, [(2, Some("to a")), (9, Some("to b")), (10, Some("to c"))]);
        assert_eq!(choose(&revisions, 0).expect("one before"), 9);
        assert_eq!(choose(&revisions, 2).expect("requested"), 2);
        assert!(choose(&revisions[..1], 0).is_err());
    }

    #[test]
    fn a_controller_revision_has_its_template_in_a_patch() {
        let metadata = json!({"ownerReferences": [{"controller": true, "uid": "u"}]});
        let data = json!({"spec": {"template": {"$patch": "replace", "spec": {"image": "a"}}}});
        let json = json!({"metadata": metadata, "revision": 3, "data": data});
        let revision = Revision::of(&typed::metadata(&web().0), Kind::ControllerRevision, &json).expect("owned");
        assert_eq!((revision.number, revision.template), (3, json!({"spec": {"image": "a"}})));
    }

    #[test]
    fn rollback_restores_template_and_annotations() {
        let (workload, revisions) = web();
        let patch = rollback(&workload, &revisions, 2).expect("known").expect("another template");
        assert_eq!(patch[0]["value"], json!({"metadata": {"labels": {"app": "web"}}, "spec": {"image": "a"}}));
        assert_eq!(patch[1]["value"], json!({REVISION: "10", CHANGE_CAUSE: "to a", "x": "2"}));
        assert!(rollback(&workload, &revisions, 10).expect("known").is_none());
        let error = rollback(&workload, &revisions, 5).expect_err("unknown").to_string();
        assert_eq!(error, "unable to find specified revision 5 in history");
    }
}
