//! The record on each claim of where a project last mounted it. `steer compose down` removes the workloads and keeps the
//! claims, so this is all that the next apply can compare its files with.

use super::is_bound;
use super::layout::{Location, Mount, Storage, Workload};
use crate::api::{ApiRequest, MERGE_PATCH, path_of};
use crate::errors::Result;
use crate::project::Project;
use crate::sources::Compose;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use steersman_compose::object_name;
use steersman_domain::{Kind, PersistentVolumeClaim};

/// On a claim: the Compose project that last mounted it, with the services and paths, as JSON.
const LAST_MOUNTED: &str = "steersman.io/last-mounted";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LastMounted {
    pub(super) project: String,
    /// The project's first Compose file.
    pub(super) file: PathBuf,
    /// The workload names of all its services.
    pub(super) services: BTreeSet<String>,
    mounts: Vec<RecordedMount>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RecordedMount {
    service: String,
    images: BTreeSet<String>,
    path: PathBuf,
    sub_path: PathBuf,
}

impl LastMounted {
    pub(super) fn of(claim: &PersistentVolumeClaim) -> Option<Self> {
        serde_json::from_str(claim.metadata.annotations.get(LAST_MOUNTED)?).ok()
    }

    /// Returns a project's record, without any mounts.
    pub(super) fn of_project(compose: &Compose) -> Self {
        let project = &compose.project;
        LastMounted {
            project: project.name.clone(),
            file: project.compose_files.first().cloned().unwrap_or_default(),
            services: project.services.keys().chain(&project.inactive_services).map(|key| object_name(key)).collect(),
            mounts: Vec::new(),
        }
    }
}

/// Returns the workloads that last mounted a project's claims.
pub(crate) fn workloads(project: &str, claims: &[PersistentVolumeClaim]) -> Vec<Workload> {
    let mut by_name: BTreeMap<String, Workload> = BTreeMap::new();
    for claim in claims.iter().filter(|claim| is_bound(claim)) {
        let Some(record) = LastMounted::of(claim).filter(|record| record.project == project) else { continue };
        for RecordedMount { service, images, path, sub_path } in record.mounts {
            let name = object_name(&service);
            let containers = vec![name.clone()];
            let new = Workload { name: name.clone(), title: service, containers, images, ..Workload::default() };
            let location = Location { storage: Storage::Claim(claim.metadata.name.to_string()), sub_path };
            let mount = Mount { container: name.clone(), path, location, is_secondary: false };
            by_name.entry(name).or_insert(new).mounts.push(mount);
        }
    }
    by_name.into_values().collect()
}

/// The records that an apply has to write once its claims exist. `None` removes a claim's record.
#[derive(Default)]
pub(crate) struct Records(BTreeMap<String, Option<LastMounted>>);

impl Records {
    /// Returns the records for the workloads `after` an apply, where they differ from those on the `claims`.
    pub(crate) fn new(
        compose: &Compose,
        after: &[Workload],
        detached: BTreeSet<String>,
        claims: &[PersistentVolumeClaim],
    ) -> Self {
        let mut records: BTreeMap<_, _> = detached.into_iter().map(|claim| (claim, None)).collect();
        for workload in after {
            for mount in workload.mounts.iter().filter(|mount| !mount.is_secondary) {
                let Some(claim) = mount.location.storage.claim() else { continue };
                let record = records.entry(claim.to_owned()).or_default();
                record.get_or_insert_with(|| LastMounted::of_project(compose)).mounts.push(RecordedMount {
                    service: workload.title.clone(),
                    images: workload.images.clone(),
                    path: mount.path.clone(),
                    sub_path: mount.location.sub_path.clone(),
                });
            }
        }
        let stored = |name: &str| claims.iter().find(|claim| claim.metadata.name == name).and_then(LastMounted::of);
        records.retain(|name, record| stored(name) != *record);
        Records(records)
    }

    /// Patches the claims. The records stay out of the manifests, so that other ways to apply them keep the records.
    pub(crate) async fn write(&self, project: &Project) -> Result<()> {
        let claims = path_of(Kind::PersistentVolumeClaim, Some(&project.namespace));
        for (name, record) in &self.0 {
            let text = record.as_ref().map(serde_json::to_string).transpose()?;
            let patch = json!({"metadata": {"annotations": {LAST_MOUNTED: text}}});
            project.api.find(ApiRequest::patch(format!("{claims}/{name}"), MERGE_PATCH, &patch)).await?;
        }
        Ok(())
    }
}
