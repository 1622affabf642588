//! `steer rollout history` and `undo`: as in kubectl, the revisions of a deployment are its
//! ReplicaSets. Those of the other workloads are ControllerRevisions.

use super::{Workload, WorkloadArgs, workloads};
use crate::client::{Api, ApiRequest, JSON_PATCH};
use crate::out;
use anyhow::{Context as _, bail};
use clap::Args;
use serde_json::{Map, Value, json};
use steersman_domain::{Kind, PodTemplateSpec};

const REVISION: &str = "deployment.kubernetes.io/revision";
const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";
const TEMPLATE_HASH: &str = "pod-template-hash";
/// Annotations that belong to the deployment itself, not to a revision.
const DEPLOYMENT_ANNOTATIONS: [&str; 6] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    "deployment.kubernetes.io/revision-history",
    "deployment.kubernetes.io/desired-replicas",
    "deployment.kubernetes.io/max-replicas",
    "deprecated.deployment.rollback.to",
];

/// The arguments of `rollout history`.
#[derive(Debug, Args)]
pub struct History {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Show the pod template of this revision
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision: i64,
}

/// The arguments of `rollout undo`.
#[derive(Debug, Args)]
pub struct Undo {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Revision to return to; 0 is the previous one
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    to_revision: i64,
}

/// A revision number and its ReplicaSet or ControllerRevision.
type Revision = (i64, Value);

/// Returns the revisions of a deployment, oldest first.
async fn revisions(workload: &Workload, api: &Api) -> anyhow::Result<Vec<Revision>> {
    let plural = if workload.kind == Kind::Deployment { "replicasets" } else { "controllerrevisions" };
    let path = format!("/apis/apps/v1/namespaces/{}/{plural}", workload.namespace);
    Ok(owned_revisions(&workload.object, api.list(&ApiRequest::get(path)).await?))
}

fn owned_revisions(workload: &Value, sets: Vec<Value>) -> Vec<Revision> {
    let uid = &workload["metadata"]["uid"];
    let owned = |set: &Value| {
        let owners = set["metadata"]["ownerReferences"].as_array().into_iter().flatten();
        owners.into_iter().any(|owner| owner["controller"] == true && owner["uid"] == *uid)
    };
    let numbered = |set: Value| {
        let of_replica_set = || set["metadata"]["annotations"][REVISION].as_str()?.parse().ok();
        Some((set["revision"].as_i64().or_else(of_replica_set)?, set))
    };
    let mut revisions: Vec<_> = sets.into_iter().filter(owned).filter_map(numbered).collect();
    revisions.sort_by_key(|(number, _)| *number);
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
        let template = template(&revisions, history.revision)?;
        let text = crate::commands::describe::tree(&template, 2);
        out::print_escaped(&format!("{named} with revision #{}\nPod Template:\n{text}\n", history.revision))?;
    }
    Ok(())
}

fn table(revisions: &[Revision]) -> String {
    let mut text = "REVISION  CHANGE-CAUSE\n".to_owned();
    for (number, set) in revisions {
        let cause = set["metadata"]["annotations"][CHANGE_CAUSE].as_str().unwrap_or("<none>");
        text.push_str(&format!("{number:<10}{cause}\n"));
    }
    text
}

/// Returns the pod template of a revision, without the template hash label.
fn template(revisions: &[Revision], wanted: i64) -> anyhow::Result<Value> {
    let found = revisions.iter().find(|(number, _)| *number == wanted);
    let (_, set) = found.with_context(|| format!("unable to find specified revision {wanted} in history"))?;
    // A ControllerRevision has its template as a patch that replaces the present one.
    let mut template = set.get("data").unwrap_or(set)["spec"]["template"].clone();
    if let Some(fields) = template.as_object_mut() {
        fields.remove("$patch");
    }
    if let Some(labels) = template.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.remove(TEMPLATE_HASH);
    }
    Ok(template)
}

pub(super) async fn undo(undo: Undo) -> anyhow::Result<()> {
    let api = Api::new(&undo.which.target.client)?;
    for workload in workloads(&undo.which, &api).await? {
        if workload.paused() {
            bail!("you cannot rollback a paused deployment; resume it first with 'steer rollout resume' and try again");
        }
        let revisions = revisions(&workload, &api).await?;
        let wanted = choose(&revisions, undo.to_revision)?;
        let named = workload.resource.object_ref(&workload.name);
        match rollback(&workload.object, &revisions, wanted)? {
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

/// Returns the revision to return to: the requested one or the previous one.
fn choose(revisions: &[Revision], requested: i64) -> anyhow::Result<i64> {
    if requested > 0 {
        return Ok(requested);
    }
    match revisions {
        [.., (before, _), _] => Ok(*before),
        _ => bail!("no rollout history found: there is no earlier revision"),
    }
}

/// Returns the patch that restores the template and annotations of a revision, or `None` if the
/// template is the same.
fn rollback(workload: &Value, revisions: &[Revision], wanted: i64) -> anyhow::Result<Option<Value>> {
    let target = template(revisions, wanted)?;
    let mut current = workload["spec"]["template"].clone();
    if let Some(labels) = current.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.remove(TEMPLATE_HASH);
    }
    if is_same_template(&current, &target) {
        return Ok(None);
    }
    let annotations = |object: &Value| object["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    let set = revisions.iter().find(|(number, _)| *number == wanted).map_or(Value::Null, |(_, set)| set.clone());
    let retained =
        annotations(workload).into_iter().filter(|(name, _)| DEPLOYMENT_ANNOTATIONS.contains(&name.as_str()));
    let restored = annotations(&set).into_iter().filter(|(name, _)| !DEPLOYMENT_ANNOTATIONS.contains(&name.as_str()));
    let merged: Map<String, Value> = retained.chain(restored).collect();
    Ok(Some(json!([
        {"op": "replace", "path": "/spec/template", "value": target},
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
        let sets =
            vec![set("10", "c", "u"), set("2", "a", "u"), set("9", "b", "u"), set("11", "z", "other"), json!({})];
        let revisions = owned_revisions(&workload, sets);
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
