//! The order of a release. A stage begins when the Jobs of all earlier stages have completed.

use crate::apply::Effect;
use crate::files::{Document, object_kind};
use crate::typed;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::compose::{DEPENDS_ON, Dependency, PROJECT_LABEL, SERVICE_LABEL, items};
use steersman_domain::{Kind, ObjectMeta, Str};

const TEMPLATE: &str = "/spec/template";

/// The stage of each object.
pub(super) struct Stages {
    /// The stages of the services of a Compose file, by the names of their workloads.
    services: BTreeMap<Str, u32>,
    /// The stage after all Jobs.
    last: u32,
}

fn template_metadata(manifest: &Value) -> ObjectMeta {
    manifest.pointer(TEMPLATE).map(typed::metadata).unwrap_or_default()
}

impl Stages {
    /// The services among the documents have to be in the order of their dependencies, as their translation is.
    pub(super) fn of(documents: &[Document]) -> Self {
        let mut stages = Stages { services: BTreeMap::new(), last: 0 };
        for manifest in documents.iter().map(|document| &document.object) {
            let template = template_metadata(manifest);
            let dependencies = items(&template, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
            let stage = dependencies.filter_map(|dependency| stages.earliest_after(dependency)).max().unwrap_or(0);
            if object_kind(manifest).1 == "Job" {
                stages.last = stages.last.max(stage + 1);
            }
            if manifest.pointer(TEMPLATE).is_some() {
                stages.services.insert(typed::metadata(manifest).name, stage);
            }
        }
        stages
    }

    /// Returns the earliest stage for a workload with this dependency. A Job has to finish in an earlier stage.
    fn earliest_after(&self, dependency: Dependency<'_>) -> Option<u32> {
        Some(self.services.get(dependency.name)? + u32::from(dependency.kind == Kind::Job))
    }

    pub(super) fn of_object(&self, manifest: &Value, effect: Effect) -> u32 {
        let metadata = typed::metadata(manifest);
        // The Services, the Ingress and the files of a service change together with its pods.
        if metadata.labels.contains_key(PROJECT_LABEL) {
            let service = metadata.labels.get(SERVICE_LABEL).and_then(|name| self.services.get(name));
            return service.copied().unwrap_or(0);
        }
        let own = self.services.get(&metadata.name).copied().unwrap_or(0);
        match object_kind(manifest).1 {
            "Job" => own,
            "Secret" | "ConfigMap" | "ServiceAccount" | "NetworkPolicy" => 0,
            // Manifests do not say which workload is the database of a migration, so all new ones start at once.
            "Deployment" | "StatefulSet" | "DaemonSet" if effect == Effect::Created => own,
            "Service" if effect == Effect::Created => 0,
            _ => self.last,
        }
    }
}

/// Removes the Jobs from the dependencies of a workload. The stages take their place, so that a pod of this release
/// never waits for the migration of another one.
pub(super) fn take_job_dependencies(manifest: &mut Value) {
    if object_kind(manifest).1 == "Job" {
        return;
    }
    let template = template_metadata(manifest);
    let mut others = items(&template, DEPENDS_ON);
    others.retain(|item| Dependency::parse(item).is_none_or(|dependency| dependency.kind != Kind::Job));
    let Some(Value::Object(annotations)) = manifest.pointer_mut("/spec/template/metadata/annotations") else { return };
    if others.is_empty() {
        annotations.remove(DEPENDS_ON);
    } else {
        annotations.insert(DEPENDS_ON.to_owned(), others.join(",").into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn document(kind: &str, name: &str, labels: &Value, depends_on: &str) -> Document {
        let template = json!({"metadata": {"annotations": {DEPENDS_ON: depends_on}}});
        let spec = if kind == "Service" { json!({}) } else { json!({"template": template}) };
        let object = json!({"kind": kind, "metadata": {"name": name, "labels": labels}, "spec": spec});
        Document { origin: String::new(), object }
    }

    fn stages(documents: &[Document], effect: Effect) -> Vec<u32> {
        let stages = Stages::of(documents);
        documents.iter().map(|document| stages.of_object(&document.object, effect)).collect()
    }

    #[test]
    fn a_service_follows_the_jobs_that_it_or_its_dependencies_await() {
        let of = |service: &str| json!({PROJECT_LABEL: "app", SERVICE_LABEL: service});
        let mut documents = [
            document("StatefulSet", "db", &of("db"), ""),
            document("Job", "migrate", &of("migrate"), "statefulset/db=healthy"),
            document("Service", "api-http", &of("api"), ""),
            document("Deployment", "api", &of("api"), "statefulset/db=healthy,job/migrate=completed"),
            document("Job", "seed", &of("seed"), "deployment/api=started"),
            document("Deployment", "web", &of("web"), "job/seed=completed"),
        ];
        assert_eq!(stages(&documents, Effect::Configured), [0, 0, 1, 1, 1, 2]);

        documents.iter_mut().for_each(|document| take_job_dependencies(&mut document.object));
        let left = documents.map(|document| items(&template_metadata(&document.object), DEPENDS_ON).join(","));
        assert_eq!(left[3..], ["statefulset/db=healthy", "deployment/api=started", ""]);
    }

    #[test]
    fn manifests_change_their_workloads_after_all_jobs() {
        let documents = ["Deployment", "Service", "Job"].map(|kind| document(kind, kind, &json!({}), ""));
        assert_eq!(stages(&documents, Effect::Configured), [1, 1, 0]);
        assert_eq!(stages(&documents, Effect::Created), [0, 0, 0]);
    }
}
