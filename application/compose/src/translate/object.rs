//! The objects of a project, as manifests with their places in the files.

use super::other_keys;
use super::report::Report;
use crate::model::Place;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_domain::compose::variables::SALT;
use steersman_domain::{ObjectMeta, PodTemplateSpec};

/// A manifest, and the key from which it comes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Object {
    pub place: Place,
    pub manifest: Value,
}

impl Object {
    /// Returns the manifest of one of the domain's objects.
    pub(super) fn new(place: &Place, object: &impl Serialize) -> Self {
        let mut manifest = json!(object);
        if let Some(fields) = manifest.as_object_mut() {
            fields.remove("status");
        }
        for pointer in ["/spec/template", "/spec/jobTemplate/spec/template"] {
            if let Some(template) = manifest.pointer_mut(pointer) {
                as_written(template);
            }
        }
        Self { place: place.clone(), manifest }
    }

    /// Returns an object of the group `networking.k8s.io`, for which the domain has no types.
    pub(super) fn of_networking(place: &Place, kind: &str, name: &str, spec: &Value) -> Self {
        let manifest =
            json!({"apiVersion": "networking.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        Self { place: place.clone(), manifest }
    }

    #[must_use]
    pub fn kind(&self) -> &str {
        self.manifest["kind"].as_str().unwrap_or_default()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        self.manifest["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// Returns the name of the workload of its service, unless several services may share it.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        self.manifest["metadata"]["labels"][super::SERVICE_LABEL].as_str()
    }

    #[must_use]
    pub fn is_workload(&self) -> bool {
        matches!(self.kind(), "Deployment" | "StatefulSet" | "Job")
    }

    pub fn annotate(&mut self, key: &str, value: &str) {
        self.manifest["metadata"]["annotations"][key] = json!(value);
    }

    /// Records the project's salt on a Secret, where the next apply finds it.
    pub(super) fn record_salt(&mut self, salt: &str) {
        if self.kind() == "Secret" && !salt.is_empty() {
            self.annotate(SALT, salt);
        }
    }

    pub(super) fn label(&mut self, key: &str, value: &str) {
        self.manifest["metadata"]["labels"][key] = json!(value);
    }

    pub(super) fn set_namespace(&mut self, namespace: &str) {
        self.manifest["metadata"]["namespace"] = json!(namespace);
    }

    /// Adds the labels of a Compose file. They become annotations, since the values of labels are restricted.
    pub(super) fn add_labels(&mut self, labels: &BTreeMap<String, String>, place: &Place, report: &mut Report) {
        for (key, value) in other_keys::annotations(labels, place, report) {
            self.annotate(&key, &value);
        }
    }
}

/// Returns the metadata of an object with a name.
pub(super) fn named(name: &str) -> ObjectMeta {
    ObjectMeta { name: name.into(), ..ObjectMeta::default() }
}

/// Returns a template as its manifest has it.
pub(super) fn template_text(template: &PodTemplateSpec) -> String {
    let mut template = json!(template);
    as_written(&mut template);
    template.to_string()
}

/// Gives a template the form in which people write it: without the defaults that the domain's types always have, and
/// with empty variables. Checksums and the comparison of Jobs depend on this form.
fn as_written(template: &mut Value) {
    remove_default(&mut template["spec"], "restartPolicy", "Always");
    for container in items(&mut template["spec"], "containers") {
        for port in items(container, "ports") {
            remove_default(port, "protocol", "TCP");
        }
        for variable in items(container, "env") {
            if variable["value"].is_null() && variable["valueFrom"].is_null() {
                variable["value"] = json!("");
            }
        }
    }
}

fn items<'a>(object: &'a mut Value, field: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten()
}

fn remove_default(object: &mut Value, field: &str, default: &str) {
    if object[field] == default
        && let Some(fields) = object.as_object_mut()
    {
        fields.remove(field);
    }
}
