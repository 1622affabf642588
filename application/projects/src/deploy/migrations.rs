//! Makes a completed migration run again when the data that it migrated has been replaced by another volume.
//!
//! The release controller reruns a Job whose spec has changed, so the decision is stored in the Job's pod template.
//! Later releases copy it from the live Job, or removing it would cause yet another run.

use crate::api::{ApiRequest, path_of};
use crate::errors::Result;
use crate::files::Document;
use crate::manifest::{TEMPLATE, claims, reference, template};
use crate::releases::history::History;
use crate::typed;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::REPLACES_JOB;
use steersman_domain::compose::{DEPENDS_ON, Dependency, items};
use steersman_domain::object::from_value;
use steersman_domain::{Kind, PersistentVolumeClaim, Str};

/// Marks the Jobs that have to run again, and keeps the marks of the others.
pub(super) async fn mark_reruns(history: History<'_>, documents: &mut [Document]) -> Result<()> {
    let workloads = documents.iter().map(|it| &it.object).filter(|manifest| manifest.pointer(TEMPLATE).is_some());
    let workloads: BTreeMap<Str, Value> = workloads.map(|it| (typed::metadata(it).name, it.clone())).collect();
    for job in documents.iter_mut().map(|it| &mut it.object).filter(|manifest| reference(manifest).kind == "Job") {
        let name = typed::metadata(job).name;
        let path = format!("{}/{name}", path_of(Kind::Job, Some(history.namespace)));
        let Some(live) = history.api.find(ApiRequest::get(path)).await? else { continue };
        let mark = match new_volume(history, &name, &workloads).await? {
            Some(claim) => {
                history.api.host.note(format!(
                    "note: job/{name} runs again, because volume {claim} is new to the Job or its dependencies"
                ));
                Some(Str::from(typed::metadata(&live).uid.as_str()))
            }
            None => template(&live).metadata.annotations.get(REPLACES_JOB).cloned(),
        };
        if let Some(mark) = mark
            && let Some(template @ Value::Object(_)) = job.pointer_mut(TEMPLATE)
            && template.get("metadata").is_none_or(|it| from_value::<steersman_domain::ObjectMeta>(it).is_ok())
        {
            template["metadata"]["annotations"][REPLACES_JOB] = mark.as_str().into();
        }
    }
    Ok(())
}

/// Returns a claim of the Job or of its dependencies that the Job has not seen: one that the workload does not mount
/// yet, or one that has no volume yet.
async fn new_volume(history: History<'_>, job: &Str, workloads: &BTreeMap<Str, Value>) -> Result<Option<Str>> {
    let mut seen = BTreeSet::from([job.clone()]);
    let mut open = vec![job.clone()];
    while let Some(name) = open.pop() {
        let Some(manifest) = workloads.get(&name) else { continue };
        let metadata = template(manifest).metadata;
        let dependencies = items(&metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
        open.extend(dependencies.map(|it| Str::from(it.name)).filter(|name| seen.insert(name.clone())));

        let wanted = claims(manifest);
        let live = if wanted.is_empty() { None } else { history.live(&reference(manifest)).await? };
        let mounted = live.as_ref().map(claims);
        for claim in wanted {
            if mounted.as_ref().is_some_and(|mounted| !mounted.contains(&claim)) || is_unused(history, &claim).await? {
                return Ok(Some(claim));
            }
        }
    }
    Ok(None)
}

async fn is_unused(history: History<'_>, claim: &str) -> Result<bool> {
    let path = format!("{}/{claim}", path_of(Kind::PersistentVolumeClaim, Some(history.namespace)));
    let live = history.api.find(ApiRequest::get(path)).await?;
    Ok(live.is_none_or(|live| typed::resource::<PersistentVolumeClaim>(&live).spec.volume_name.is_empty()))
}
