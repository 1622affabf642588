//! The objects of earlier applies, which the label of their project finds.

use super::super::ApplyOptions;
use crate::api::{ApiClient, ApiRequest, Discovery, ObjectAddress};
use crate::errors::{Result, WithContext as _};
use crate::project::Project;
use crate::sources::Compose;
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::path::PathBuf;
use steersman_compose::{PROJECT_LABEL, SERVICE_LABEL, project_label};
pub use steersman_domain::compose::FILES;
use steersman_domain::compose::variables::IN_SECRETS;
use steersman_domain::{ObjectMeta, Str};

pub const CLAIM: &str = "PersistentVolumeClaim";
/// The kinds of a project's objects, those that use others first.
const KINDS: [(&str, &str); 10] = [
    ("networking.k8s.io/v1", "Ingress"),
    ("apps/v1", "Deployment"),
    ("apps/v1", "StatefulSet"),
    ("batch/v1", "CronJob"),
    ("batch/v1", "Job"),
    ("v1", "Service"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", CLAIM),
];

/// An object of an earlier apply.
pub struct LiveObject {
    pub address: ObjectAddress,
    pub metadata: ObjectMeta,
    pub(super) object: Value,
}

impl LiveObject {
    /// Returns the objects of a project, and then those that other projects have in its namespace.
    pub async fn list(project: &Project, discovery: &Discovery) -> Result<(Vec<Self>, Vec<Self>)> {
        let namespace = &project.namespace;
        let mut found = Vec::new();
        for (api_version, kind) in KINDS {
            let resource = discovery.of_kind(api_version, kind)?;
            let call = ApiRequest::get(resource.path(Some(namespace), None)).query("labelSelector", PROJECT_LABEL);
            let listed = project.api.list(&call).await;
            for object in listed.map_err(|error| project.failed_list(error))? {
                let metadata = ObjectMeta::deserialize(&object["metadata"])?;
                // Controllers copy labels to the objects that they own.
                if metadata.owner_references.is_empty() {
                    let name = metadata.name.to_string();
                    let address =
                        ObjectAddress { resource: resource.clone(), namespace: Some(namespace.clone()), name };
                    found.push(LiveObject { address, metadata, object });
                }
            }
        }
        let label = project_label(&project.name);
        Ok(found.into_iter().partition(|object| object.project() == label))
    }

    pub fn kind(&self) -> &str {
        &self.address.resource.kind
    }

    pub fn name(&self) -> &str {
        &self.address.name
    }

    pub(super) fn project(&self) -> &str {
        self.metadata.labels.get(PROJECT_LABEL).map_or("", Str::as_str)
    }

    pub(super) fn is(&self, manifest: &Value) -> bool {
        manifest["kind"] == self.kind() && manifest["metadata"]["name"] == self.name()
    }

    /// Returns the name of the objects of its service, unless several services may share it.
    pub fn service(&self) -> Option<&str> {
        self.metadata.labels.get(SERVICE_LABEL).map(Str::as_str)
    }

    pub async fn remove(&self, api: &ApiClient, propagation: &str, options: ApplyOptions) -> Result<()> {
        let mut body = json!({
            "kind": "DeleteOptions",
            "apiVersion": "v1",
            "propagationPolicy": propagation,
            "preconditions": {"uid": self.metadata.uid.as_str()},
        });
        if options.dry_run {
            body["dryRun"] = json!(["All"]);
        }
        let reference = self.address.resource.object_ref(self.name());
        let deleted = api.find(ApiRequest::delete(self.address.path(), &body).idempotent()).await;
        deleted.with_context(|| format!("deleting {reference}"))?;
        options.print(
            &api.host,
            &format!("{reference} deleted{}", if options.dry_run { " (server dry run)" } else { "" }),
        );
        Ok(())
    }
}

/// Writes the Compose files of a project on its workloads, along with each service's lines and where its variables are.
pub(super) fn record_files(compose: &mut Compose) {
    let paths: Vec<_> = compose.project.compose_files.iter().map(|path| path.to_string_lossy()).collect();
    let paths = json!(paths).to_string();
    for workload in compose.translation.objects.iter_mut().filter(|object| object.is_workload()) {
        workload.annotate(FILES, &paths);
        workload.annotate(IN_SECRETS, "true");
    }
    steersman_compose::record_lines(&compose.project, &mut compose.translation);
}

/// Returns whether a workload was applied from a file that a project does not have. Only names count, since each run of
/// a pipeline may have another directory.
pub(super) fn is_from_other_file(workload: &ObjectMeta, compose: &Compose) -> bool {
    let recorded = workload.annotations.get(FILES).and_then(|paths| serde_json::from_str::<Vec<PathBuf>>(paths).ok());
    !recorded.unwrap_or_default().iter().all(|path| is_read(path, compose))
}

/// Returns whether one of the project's Compose files has the same file name as `path`.
fn is_read(path: &std::path::Path, compose: &Compose) -> bool {
    compose.project.compose_files.iter().chain(&compose.dropped_files).any(|file| file.file_name() == path.file_name())
}
