//! Applies manifests that a user has typed or pasted, and writes the manifest for a simple Deployment.

use super::{ApplyOptions, apply_documents};
use crate::api::{ApiClient, ApiRequest, Discovery};
use crate::errors::{Error, Result};
use crate::files::{self, Document};
use crate::typed::text;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use steersman_compose::{Purpose, split_command};

/// The command of a Deployment that has neither an image nor a command. It needs no registry.
const EXAMPLE_COMMAND: &str = "steer example http --port 8080";

/// An object that a text describes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PastedObject {
    api_version: String,
    kind: String,
    /// Empty if the kind has no namespaces.
    namespace: String,
    name: String,
    /// True if the cluster had the object before the apply.
    existed: bool,
}

/// Applies the manifests in a text as `steer apply` does, and returns their objects.
///
/// A server cannot check an object whose namespace or kind does not exist yet. If the text itself creates those, a dry
/// run says so instead of failing.
///
/// # Errors
/// When the text is malformed or empty, or the server rejects an object.
pub async fn apply_text(api: &ApiClient, manifests: &str, dry_run: bool) -> Result<Vec<PastedObject>> {
    let documents = files::parse(&api.host, "the YAML", manifests, Purpose::Development)?;
    if documents.is_empty() {
        return Err(Error::Invalid("the YAML has no objects".to_owned()));
    }
    let discovery = Discovery::load(api).await?;
    let defined_kinds = Vec::from_iter(
        documents.iter().filter(|it| files::is_definition(it)).map(|it| it.object["spec"]["names"]["kind"].clone()),
    );
    let mut objects: Vec<PastedObject> = Vec::new();
    let mut applied = Vec::new();
    for document in documents {
        let object = identify(api, &discovery, &document).await?;
        let is_its_namespace = |other: &PastedObject| other.kind == "Namespace" && other.name == object.namespace;
        let lacks_namespace = objects.iter().any(|other| is_its_namespace(other) && !other.existed);
        let lacks_kind = defined_kinds.contains(&document.object["kind"])
            && discovery.of_kind(&object.api_version, &object.kind).is_err();
        if dry_run && (lacks_namespace || lacks_kind) {
            let missing = if lacks_kind { "kind" } else { "namespace" };
            let PastedObject { kind, name, .. } = &object;
            api.host.note(format!("note: {kind} {name} cannot be checked until its {missing} exists"));
        } else {
            applied.push(document);
        }
        objects.push(object);
    }
    apply_documents(api, &applied, None, ApplyOptions { dry_run, ..ApplyOptions::PLAIN }).await?;
    Ok(objects)
}

async fn identify(api: &ApiClient, discovery: &Discovery, document: &Document) -> Result<PastedObject> {
    let manifest = &document.object;
    let mut object = PastedObject {
        api_version: text(&manifest["apiVersion"]).to_owned(),
        kind: text(&manifest["kind"]).to_owned(),
        namespace: manifest["metadata"]["namespace"].as_str().unwrap_or(&api.namespace).to_owned(),
        name: text(&manifest["metadata"]["name"]).to_owned(),
        existed: false,
    };
    // The apply reports unknown kinds and missing names.
    if let Ok(resource) = discovery.of_kind(&object.api_version, &object.kind)
        && !object.name.is_empty()
    {
        if !resource.namespaced {
            object.namespace.clear();
        }
        let path = resource.path(resource.namespaced.then_some(&object.namespace), Some(&object.name));
        object.existed = api.find(ApiRequest::get(path)).await?.is_some();
    }
    Ok(object)
}

/// The fields of a form for a Deployment with one container. An empty field keeps its default.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DeploymentForm {
    name: String,
    namespace: String,
    image: String,
    command: String,
    replicas: String,
    cpu: String,
    memory: String,
}

impl DeploymentForm {
    /// Returns the manifest. Without an image, the command runs as a process on the host.
    ///
    /// # Errors
    /// When the command has an unclosed quote or needs a shell, or the replicas are not a number.
    pub fn manifest(&self) -> Result<Value> {
        let image = self.image.trim();
        let line = if image.is_empty() && self.command.trim().is_empty() { EXAMPLE_COMMAND } else { &self.command };
        let command = split_command(line).map_err(|error| Error::Invalid(error.to_string()))?;
        let mut container = json!({"name": "main"});
        if !command.is_empty() {
            container["command"] = command.into();
        }
        for (resource, amount) in [("cpu", self.cpu.trim()), ("memory", self.memory.trim())] {
            if !amount.is_empty() {
                container["resources"]["requests"][resource] = amount.into();
            }
        }
        let mut pod = json!({"containers": [container]});
        if image.is_empty() {
            pod["runtimeClassName"] = "process".into();
        } else {
            pod["containers"][0]["image"] = image.into();
        }
        let labels = json!({"app": self.name.trim()});
        let mut manifest = json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": self.name.trim()},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
        });
        if !self.namespace.trim().is_empty() {
            manifest["metadata"]["namespace"] = self.namespace.trim().into();
        }
        if !self.replicas.trim().is_empty() {
            let invalid = |_| Error::Invalid("replicas must be a whole number, 0 or more".to_owned());
            manifest["spec"]["replicas"] = self.replicas.trim().parse::<u32>().map_err(invalid)?.into();
        }
        Ok(manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod_of(image: &str, command: &str) -> Result<Value> {
        let form = DeploymentForm { image: image.into(), command: command.into(), ..DeploymentForm::default() };
        Ok(form.manifest()?["spec"]["template"]["spec"].take())
    }

    #[test]
    fn the_command_follows_shell_quoting_and_defaults_to_the_image() {
        let quoted = pod_of("", r#"sh -c "echo hello, world; sleep 999""#).expect("valid");
        assert_eq!(quoted["containers"][0]["command"], json!(["sh", "-c", "echo hello, world; sleep 999"]));
        assert_eq!(quoted["runtimeClassName"], "process");
        assert_eq!(pod_of("nginx", " ").expect("valid"), json!({"containers": [{"name": "main", "image": "nginx"}]}));
        for command in ["echo 'open", "make && make install"] {
            assert!(pod_of("gcc", command).is_err(), "{command}");
        }
    }
}
