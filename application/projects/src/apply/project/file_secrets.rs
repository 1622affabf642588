//! The Secrets that carry the files of bind mounts or the values of variables. Each stays for as long as a pod or a
//! revision of a workload uses it.

use super::ReconcileOptions;
use super::actions::PlannedAction;
use super::existing::LiveObject;
use crate::errors::Result;
use crate::project::Project;
use crate::project::services::Service;
use crate::sources::Compose;
use crate::variables::secrets_of_pod;
use std::collections::BTreeSet;
use std::path::PathBuf;
use steersman_compose::{CARRIED_FROM, Carry, Object, Options};
use steersman_domain::compose::variables::is_secret_name;
use steersman_domain::views::VerbatimTemplate;
use steersman_domain::{ControllerRevision, Pod, PodSpec, PodTemplateSpec, ReplicaSet};

/// Sets the options by which the translation decides on each bind mount.
pub(super) fn choose(options: &mut Options, services: &[Service], intent: &ReconcileOptions) {
    options.carry = if intent.always_carries_files { Carry::Always } else { Carry::WithoutNode };
    let volumes = services.iter().flat_map(|service| &service.template.spec.volumes);
    options.host_paths = volumes.filter_map(|volume| Some(volume.host_path.as_ref()?.path.to_string())).collect();
}

/// Returns the paths whose files the project carries.
pub(super) fn sources(compose: &Compose) -> BTreeSet<PathBuf> {
    let manifests = compose.translation.objects.iter().map(|object| &object.manifest);
    let origins = manifests.filter_map(|manifest| manifest["metadata"]["annotations"][CARRIED_FROM].as_str());
    origins.map(|origin| compose.project.directory.join(origin)).collect()
}

/// Keeps the earlier files and variables of the project's services. The pods that serve until the end of a rollout need them for a
/// restart, and so does `rollout undo`.
pub(super) async fn keep_for_revisions(
    project: &Project,
    compose: &Compose,
    existing: &[LiveObject],
    actions: &mut [PlannedAction],
) -> Result<()> {
    let services: BTreeSet<&str> = compose.translation.objects.iter().filter_map(Object::service).collect();
    let mut outdated = Vec::new();
    for (object, action) in existing.iter().zip(actions) {
        let has_service = object.service().is_some_and(|name| services.contains(name));
        let is_of_revision = object.metadata.annotations.contains_key(CARRIED_FROM) || is_secret_name(object.name());
        if *action == PlannedAction::DeleteLast && has_service && is_of_revision {
            outdated.push((object, action));
        }
    }
    if outdated.is_empty() {
        return Ok(());
    }
    let used = used_secrets(project).await?;
    for (object, action) in outdated {
        if used.contains(object.name()) {
            *action = PlannedAction::Keep;
        }
    }
    Ok(())
}

/// Returns the Secrets that revisions use, and those of unfinished pods such as a schedule's or a one-off command's.
async fn used_secrets(project: &Project) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for pod in project.list::<Pod>().await?.iter().filter(|pod| !pod.is_terminal()) {
        names.extend(secret_names(&pod.spec));
    }
    for set in project.list::<ReplicaSet>().await? {
        names.extend(secret_names(&set.spec.template.spec));
    }
    for revision in project.list::<ControllerRevision>().await? {
        let template = VerbatimTemplate::of_revision(&revision).spec.template.unwrap_or_default();
        // The domain's types keep unknown fields as text, which they can take only from text.
        let template: PodTemplateSpec = serde_json::from_str(&template.to_string())?;
        names.extend(secret_names(&template.spec));
    }
    Ok(names)
}

/// Returns the names of the Secrets that a pod mounts as volumes or reads variables from.
fn secret_names(spec: &PodSpec) -> impl Iterator<Item = String> {
    let secrets = spec.volumes.iter().filter_map(|volume| volume.secret.as_ref());
    secrets.map(|secret| secret.secret_name.clone()).chain(secrets_of_pod(spec)).map(String::from)
}
