//! Finds the volumes that a project left in another namespace. A project is named after its folder, and its namespace
//! after the project, so renaming the folder would otherwise start it on empty volumes.
//!
//! A namespace that the user chose, as for an environment or a preview, is meant to have volumes of its own. Nothing
//! moves into or out of it.

use super::layout::{Storage, WORKLOAD_KINDS, Workload};
use super::record::LastMounted;
use super::{Command, Guard, is_bound};
use crate::api::{ApiClient, ApiRequest, MERGE_PATCH, path_of};
use crate::errors::{Explanation, Result, WithContext as _};
use crate::project::list;
use crate::project::services::{Service, Workloads};
use crate::sources::Compose;
use crate::typed;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use steersman_compose::{EDITION, Object, PROJECT_LABEL, VOLUME_NAME, namespace_of};
use steersman_domain::compose::FILES;
use steersman_domain::{Kind, ObjectMeta, PersistentVolumeClaim, Pod};

/// A volume that moves from another project's namespace.
pub(crate) struct Handover {
    old: PersistentVolumeClaim,
    /// The manifest of its new claim.
    new: Value,
}

/// Returns the volumes that the project takes over, or fails if it would start without data that it had. `own` are the
/// claims in its namespace.
pub(crate) async fn check(guard: Guard<'_>, compose: &Compose, own: &[PersistentVolumeClaim]) -> Result<Vec<Handover>> {
    let wanted = compose.translation.objects.iter().filter(|object| object.kind() == "PersistentVolumeClaim");
    let existing = |object: &Object| own.iter().find(|claim| claim.metadata.name == object.name());
    let is_in_use = |claim: &PersistentVolumeClaim| claim.status.phase == "Bound";
    let missing: Vec<&Object> = wanted.filter(|object| !existing(object).is_some_and(is_in_use)).collect();
    if missing.is_empty() || compose.options.namespace.is_some() {
        return Ok(Vec::new());
    }
    let mut others: Vec<PersistentVolumeClaim> = match list(guard.api, None, PROJECT_LABEL).await {
        Err(error) if error.has_status(403) => return Ok(Vec::new()),
        listed => listed?,
    };
    others.retain(|claim| {
        let namespace = &claim.metadata.namespace;
        is_bound(claim) && namespace != guard.namespace && *namespace == namespace_of(project_of(claim))
    });
    let mut handovers = Vec::new();
    let mut risks = Vec::new();
    for object in missing {
        if !compose.translation.named_volumes.iter().any(|volume| volume.claim == object.name()) {
            continue;
        }
        let mut matching: Vec<_> = others.iter().filter(|claim| may_be_volume(claim, object, compose)).collect();
        // A claim that is already there is separate, unless it is left from an interrupted handover.
        if let Some(claim) = existing(object) {
            matching.retain(|other| other.spec.volume_name == claim.spec.volume_name);
        }
        let Some(old) = matching.first() else { continue };
        match obstacle(guard.api, object, &matching).await? {
            Some(risk) => risks.push(risk),
            None => handovers.push(Handover { old: (*old).clone(), new: object.manifest.clone() }),
        }
    }
    if own.is_empty() {
        others.retain(|claim| handovers.iter().all(|handover| handover.old.metadata.uid != claim.metadata.uid));
        match earlier_project(guard, compose, &others).await? {
            // Docker starts a renamed folder on new volumes too, and pipelines rely on that to get a clean project.
            Some(risk) if guard.command == Command::ComposeUp => {
                guard.api.host.note(format!("Warning: {}. {}", risk.problem, risk.remedy));
            }
            risk => risks.extend(risk),
        }
    }
    guard.refuse(risks)?;
    Ok(handovers)
}

fn project_of(claim: &PersistentVolumeClaim) -> &str {
    claim.metadata.labels.get(PROJECT_LABEL).map_or("", |name| name.as_str())
}

/// Returns whether Docker would give a claim and a wanted volume the same name. A claim without [`EDITION`] does
/// not record its Docker name.
fn may_be_volume(claim: &PersistentVolumeClaim, wanted: &Object, compose: &Compose) -> bool {
    let docker_name = |project: &str, metadata: &ObjectMeta| {
        metadata
            .annotations
            .get(VOLUME_NAME)
            .map_or_else(|| format!("{project}_{}", metadata.name), ToString::to_string)
    };
    let name = docker_name(&compose.project.name, &typed::metadata(&wanted.manifest));
    docker_name(project_of(claim), &claim.metadata) == name
        || !has_docker_name(claim) && claim.metadata.name == wanted.name()
}

fn has_docker_name(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.contains_key(EDITION)
}

/// Returns why a project cannot take over the volume that it names. `matching` must not be empty.
async fn obstacle(
    api: &ApiClient,
    wanted: &Object,
    matching: &[&PersistentVolumeClaim],
) -> Result<Option<Explanation>> {
    let old = matching[0];
    let project = project_of(old);
    let problem =
        |reason: &str| format!("{}: the volume {} would start empty, because {reason}", wanted.place, wanted.name());
    let same_project = format!("add `name: {project}` at the top of the Compose file");
    if matching.len() > 1 || !has_docker_name(old) {
        let projects = Vec::from_iter(matching.iter().map(|claim| project_of(claim))).join(", ");
        let problem = problem(&format!("it is unclear which volume is meant: one with this name exists in {projects}"));
        return Ok(Some(Explanation { problem, remedy: format!("To continue the project {project}, {same_project}") }));
    }
    let users = users_of(api, old).await?;
    if users.is_empty() {
        return Ok(None);
    }
    let problem = problem(&format!("its data is in use by {} in the project {project}", users.join(", ")));
    let remedy = format!(
        "To take it over, run `steer compose -p {project} down` first, or {same_project}. To share it, apply both \
         projects with `--namespace {}`",
        old.metadata.namespace
    );
    Ok(Some(Explanation { problem, remedy }))
}

/// Returns the names of the workloads and pods that mount a claim, whether or not they are running.
async fn users_of(api: &ApiClient, claim: &PersistentVolumeClaim) -> Result<Vec<String>> {
    let namespace = Some(claim.metadata.namespace.as_str());
    let storage = Storage::Claim(claim.metadata.name.to_string());
    let mut users = Vec::new();
    for kind in WORKLOAD_KINDS {
        for object in api.list(&ApiRequest::get(path_of(kind, namespace))).await? {
            let workload = Workload::live(kind.info().kind, &object, &[]);
            users.extend(workload.filter(|workload| workload.uses(&storage)).map(|workload| workload.title));
        }
    }
    if users.is_empty() {
        let pods: Vec<Pod> = list(api, namespace, "").await?;
        let mounting = pods.iter().filter(|pod| pod.claims().any(|(_, name)| name == claim.metadata.name));
        users.extend(mounting.map(|pod| pod.metadata.name.to_string()));
    }
    Ok(users)
}

/// Finds the project that these files were under another name, among the owners of the `others` claims.
async fn earlier_project(
    guard: Guard<'_>,
    compose: &Compose,
    others: &[PersistentVolumeClaim],
) -> Result<Option<Explanation>> {
    let mut by_project: BTreeMap<&str, Vec<&PersistentVolumeClaim>> = BTreeMap::new();
    others.iter().for_each(|claim| by_project.entry(project_of(claim)).or_default().push(claim));
    let new = LastMounted::of_project(compose);
    let has_claim =
        |claim: &&PersistentVolumeClaim| compose.translation.objects.iter().any(|it| it.name() == claim.metadata.name);
    for (project, claims) in by_project {
        let old = match claims.iter().find_map(|claim| LastMounted::of(claim)) {
            Some(record) => record,
            None if claims.iter().any(has_claim) => of_services(guard.api, project).await?,
            None => continue,
        };
        if !is_renamed(guard, compose, &old, &new) {
            continue;
        }
        let names = Vec::from_iter(claims.iter().map(|claim| claim.metadata.name.as_str())).join(", ");
        let problem = format!(
            "the project {} would start with empty volumes, but it looks like the project {project} from {}, which has \
             data in {names}",
            new.project,
            old.file.display()
        );
        let remedy = format!("To keep the data, write `name: {project}` at the top of the Compose file");
        return Ok(Some(Explanation { problem, remedy }));
    }
    Ok(None)
}

/// Returns what a project's workloads record, for claims that have no record of their own.
async fn of_services(api: &ApiClient, project: &str) -> Result<LastMounted> {
    let selector = format!("{PROJECT_LABEL}={project}");
    let services = Workloads::list(api, Some(&namespace_of(project)), &selector).await?.into_services(Vec::new());
    let files =
        services.iter().find_map(|service| serde_json::from_str::<Vec<PathBuf>>(service.annotation(FILES)?).ok());
    let mut record = LastMounted::default();
    project.clone_into(&mut record.project);
    record.file = files.and_then(|files| files.into_iter().next()).unwrap_or_default();
    record.services = services.iter().map(Service::name).map(str::to_owned).collect();
    Ok(record)
}

/// Returns whether the files of the project `old` have become those of `new`. A name from a flag or a variable asks for a
/// second copy instead.
fn is_renamed(guard: Guard<'_>, compose: &Compose, old: &LastMounted, new: &LastMounted) -> bool {
    let host = &guard.api.host;
    let is_named_by_user = host.workspace.variables().iter().any(|(name, _)| name == "COMPOSE_PROJECT_NAME");
    if is_named_by_user || old.file.as_os_str().is_empty() {
        return false;
    }
    let shared = old.services.intersection(&new.services).count();
    let total = old.services.len().max(new.services.len());
    if old.file == new.file {
        return shared > 0 && guard.command != Command::ComposeUp;
    }
    // Other people's projects are not on this machine either, so a folder elsewhere has to match exactly.
    let is_sibling = old.file.parent().and_then(Path::parent) == compose.project.directory.parent();
    !host.is_file(&old.file) && if is_sibling { shared * 2 >= total } else { shared == total }
}

impl Handover {
    /// Binds the volume to a claim in the project's namespace. The volume belongs to an existing claim after each step,
    /// so an interruption never releases it.
    pub(crate) async fn run(&self, api: &ApiClient) -> Result<()> {
        let old = &self.old.metadata;
        let moved = self.rebind(api).await;
        moved.with_context(|| {
            format!("cannot take over the volume {} from the namespace {}", old.name, old.namespace)
        })?;
        api.host.note(format!("note: the volume {} moved here from the project {}", old.name, project_of(&self.old)));
        Ok(())
    }

    async fn rebind(&self, api: &ApiClient) -> Result<()> {
        let new = typed::metadata(&self.new);
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": new.namespace}});
        create(api, path_of(Kind::Namespace, None), &namespace).await?;
        let volume = &self.old.spec.volume_name;
        let mut moved = PersistentVolumeClaim::clone(&typed::resource::<PersistentVolumeClaim>(&self.new));
        moved.spec.volume_name.clone_from(volume);
        moved.spec.storage_class_name.clone_from(&self.old.spec.storage_class_name);
        // Settings such as a standby belong to the claim.
        for (key, value) in self.old.metadata.annotations.iter() {
            if key.starts_with("steersman.io/") && !new.annotations.contains_key(key) {
                moved.metadata.annotations.insert(key.clone(), value.clone());
            }
        }
        let claims = path_of(Kind::PersistentVolumeClaim, Some(&new.namespace));
        create(api, claims.clone(), &json!(moved)).await?;
        let uid = typed::metadata(&api.json(ApiRequest::get(format!("{claims}/{}", new.name))).await?).uid;

        let claim = json!({"namespace": new.namespace, "name": new.name, "uid": uid, "resourceVersion": null});
        let path = format!("{}/{volume}", path_of(Kind::PersistentVolume, None));
        api.json(ApiRequest::patch(path, MERGE_PATCH, &json!({"spec": {"claimRef": claim}}))).await?;

        let old = &self.old.metadata;
        let path = format!("{}/{}", path_of(Kind::PersistentVolumeClaim, Some(&old.namespace)), old.name);
        api.find(ApiRequest::delete(path, &json!({"preconditions": {"uid": old.uid}}))).await.map(drop)
    }
}

/// Creates an object unless it exists.
async fn create(api: &ApiClient, collection: String, manifest: &Value) -> Result<()> {
    match api.json(ApiRequest::post(collection, manifest).idempotent()).await {
        Err(error) if !error.has_status(409) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
