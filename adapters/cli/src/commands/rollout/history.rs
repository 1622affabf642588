//! `steer rollout history` and `undo`: as in kubectl, the revisions of a deployment are its
//! ReplicaSets. Those of the other workloads are ControllerRevisions.

use super::{Workload, WorkloadArgs, workloads};
use crate::client::{Api, ApiRequest, JSON_PATCH};
use crate::out;
use anyhow::{Context as _, bail};
use clap::Args;
use serde_json::{Value, json};
use steersman_application::rollout::REVISION;
use steersman_domain::views::{VerbatimTemplate, decode};
use steersman_domain::{Kind, Map, Object, ObjectMeta, PodTemplateSpec, Str};
use steersman_projects::follow::rollout::CHANGE_CAUSE;
use steersman_projects::releases::undo;
use steersman_projects::typed;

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

/// The arguments of `rollout history`.
#[derive(Debug, Args)]
pub struct History {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Show the pod template for this revision
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision: i64,
}

/// The arguments of `rollout undo`.
#[derive(Debug, Args)]
pub struct Undo {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Revision to roll back to; 0 means the previous revision
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    to_revision: i64,
    /// Give a Compose service's secret variables their old values too. By default they keep their current values
    #[arg(long)]
    restore_secrets: bool,
}

/// A ReplicaSet or a ControllerRevision.
struct Revision {
    number: i64,
    annotations: Map<Str>,
    /// The pod template as the server has sent it, without the template hash label.
    template: Value,
}

impl Revision {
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

/// Returns the revisions of a workload, oldest first.
async fn revisions(workload: &Workload, api: &Api) -> anyhow::Result<Vec<Revision>> {
    let kind = if workload.object.kind() == Kind::Deployment { Kind::ReplicaSet } else { Kind::ControllerRevision };
    let path = format!("/apis/apps/v1/namespaces/{}/{}", workload.namespace, kind.info().plural);
    Ok(owned_revisions(workload.object.meta(), kind, &api.list(&ApiRequest::get(path)).await?))
}

fn owned_revisions(workload: &ObjectMeta, kind: Kind, objects: &[Value]) -> Vec<Revision> {
    let mut revisions: Vec<_> = objects.iter().filter_map(|json| Revision::of(workload, kind, json)).collect();
    revisions.sort_by_key(|revision| revision.number);
    revisions
}

pub(super) async fn show(history: History) -> anyhow::Result<()> {
    let api = Api::new(&history.which.target.client)?;
    for workload in workloads(&history.which, &api).await? {
        let revisions = revisions(&workload, &api).await?;
        let named = workload.resource.object_ref(&workload.name);
        if history.revision == 0 {
            out::print_escaped(&format!("{named} \n{}\n", table(&revisions)))?;
            continue;
        }
        let text = crate::page::tree(&find(&revisions, history.revision)?.template, 2);
        out::print_escaped(&format!("{named} with revision #{}\nPod Template:\n{text}\n", history.revision))?;
    }
    Ok(())
}

fn table(revisions: &[Revision]) -> String {
    let mut text = "REVISION  CHANGE-CAUSE\n".to_owned();
    for Revision { number, annotations, .. } in revisions {
        let cause = annotations.get(CHANGE_CAUSE).map_or("<none>", Str::as_str);
        text.push_str(&format!("{number:<10}{cause}\n"));
    }
    text
}

fn find(revisions: &[Revision], wanted: i64) -> anyhow::Result<&Revision> {
    let found = revisions.iter().find(|revision| revision.number == wanted);
    found.with_context(|| format!("unable to find specified revision {wanted} in history"))
}

pub(super) async fn undo(undo: Undo) -> anyhow::Result<()> {
    let api = Api::new(&undo.which.target.client)?;
    for workload in workloads(&undo.which, &api).await? {
        if workload.paused() {
            bail!("you cannot rollback a paused deployment; resume it first with 'steer rollout resume' and try again");
        }
        let mut revisions = revisions(&workload, &api).await?;
        let wanted = choose(&revisions, undo.to_revision)?;
        if !undo.restore_secrets
            && let Some(target) = revisions.iter_mut().find(|revision| revision.number == wanted)
        {
            keep_secrets(&api, &workload, &mut target.template).await?;
        }
        let named = workload.resource.object_ref(&workload.name);
        match rollback(&workload.json, &revisions, wanted)? {
            None => {
                out::println(format!("{named} skipped rollback (current template already matches revision {wanted})"))?
            }
            Some(patch) => {
                api.json(ApiRequest::patch(workload.path.clone(), JSON_PATCH, &patch).idempotent()).await?;
                out::println(format!("{named} rolled back"))?;
            }
        }
    }
    Ok(())
}

async fn keep_secrets(api: &Api, workload: &Workload, earlier: &mut Value) -> anyhow::Result<()> {
    let kind = workload.object.kind().to_string();
    let undo = undo::Undo { api, namespace: &workload.namespace, kind: &kind, name: &workload.name };
    let note = undo.keep_secrets(&bare_template(decode(&workload.json)), earlier).await?;
    note.iter().for_each(out::eprintln);
    Ok(())
}

/// Returns the revision to return to: the requested one or the previous one.
fn choose(revisions: &[Revision], requested: i64) -> anyhow::Result<i64> {
    if requested > 0 {
        return Ok(requested);
    }
    match revisions {
        [.., before, _] => Ok(before.number),
        _ => bail!("no rollout history found: there is no earlier revision"),
    }
}

/// Returns the patch that restores the template and annotations of a revision, or `None` if the
/// template is the same.
fn rollback(workload: &Value, revisions: &[Revision], wanted: i64) -> anyhow::Result<Option<Value>> {
    let target = find(revisions, wanted)?;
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
        assert_eq!(table(&revisions), "REVISION  CHANGE-CAUSE\n2         to a\n9         to b\n10        to c\n");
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
