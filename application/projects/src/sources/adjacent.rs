//! The manifests in a directory that has a Compose file.
//!
//! Such a directory belongs to a whole application, and also has the files of other tools. Many of those have an
//! `apiVersion` and a `kind`. So a file that is no object of the cluster is left out with a warning, and fails no command.

use crate::api::Discovery;
use crate::errors::format_causes;
use crate::files::{self, Document};
use crate::host::Host;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use steersman_compose::PROJECT_LABEL;

/// The files beside Compose files that look like manifests.
#[derive(Debug, Default)]
pub struct AdjacentManifests {
    files: Vec<AdjacentFile>,
    /// The directories of kustomizations and charts, each with the message that names its tool.
    of_other_tools: Vec<(PathBuf, String)>,
}

#[derive(Debug)]
struct AdjacentFile {
    path: PathBuf,
    text: String,
}

impl AdjacentManifests {
    /// Adds the manifests of a directory, except for those that another source of the command line names.
    pub(super) fn add(&mut self, host: &Host, directory: &Path, recursive: bool, named: &[PathBuf]) {
        let paths = files::expand(host, directory, recursive, files::ENDINGS).unwrap_or_else(|error| {
            host.note(format!("Warning: skipping the manifests next to the Compose file: {error:#}"));
            Vec::new()
        });
        let named = named_apart_from(host, directory, named);
        for path in paths {
            // A link without a target goes on, and gets the warning.
            if let Ok(real_path) = host.workspace.canonicalize(&path)
                && (!host.is_file(&real_path) || named.iter().any(|source| real_path.starts_with(source)))
            {
                continue;
            }
            match files::read_file(host, &path) {
                Ok(text) => self.add_file(path, text),
                Err(error) => host.note(format!("Warning: skipping a file: {}", format_causes(&error))),
            }
        }
    }

    fn add_file(&mut self, path: PathBuf, text: String) {
        if let Err(refusal) = files::refuse_project_file(&path, &text) {
            self.of_other_tools.push((path.parent().map(Path::to_owned).unwrap_or_default(), refusal.to_string()));
        } else if looks_like_manifest(&text) {
            self.files.push(AdjacentFile { path, text });
        }
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.of_other_tools.is_empty()
    }

    /// Returns the paths of the files.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|file| file.path.as_path())
    }

    /// Returns the objects of the kinds that the cluster serves, or that a definition among them or the `others` adds.
    /// Prints the reason for all that is left out. `namespace` is that of the objects that name none.
    pub fn into_served(
        self,
        host: &Host,
        discovery: &Discovery,
        others: &[Document],
        namespace: &str,
    ) -> Vec<Document> {
        let documents = without_clashes(host, self.documents(host), others, namespace);
        let definitions: Vec<&Document> =
            documents.iter().chain(others).filter(|it| files::is_definition(it)).collect();
        let mut served = Vec::new();
        for document in &documents {
            let (api_version, kind) = files::object_kind(&document.object);
            match discovery.of_kind(api_version, kind) {
                Err(error) if !definitions.iter().any(|definition| defines(definition, api_version, kind)) => {
                    host.note(format!("Warning: skipping {}: {error}", document.origin));
                }
                _ => served.push(document.clone()),
            }
        }
        served
    }

    fn documents(&self, host: &Host) -> Vec<Document> {
        for (directory, refusal) in &self.of_other_tools {
            host.note(format!("Warning: skipping the manifests in {}: {refusal}", directory.display()));
        }
        let mut documents = Vec::new();
        for AdjacentFile { path, text } in &self.files {
            if self.of_other_tools.iter().any(|(directory, _)| path.starts_with(directory)) {
                continue;
            }
            let origin = path.display().to_string();
            match files::parse(host, &origin, text) {
                Ok(parsed) => documents.extend(without_converted(host, parsed, &origin)),
                Err(error) => host.note(format!("Warning: skipping {origin}: {}", format_causes(&error))),
            }
        }
        documents
    }
}

/// Returns the real paths of the named files and directories, without the directory of the project and those above it.
fn named_apart_from(host: &Host, project: &Path, named: &[PathBuf]) -> Vec<PathBuf> {
    let project = host.workspace.canonicalize(project).unwrap_or_default();
    named
        .iter()
        .filter_map(|path| host.workspace.canonicalize(path).ok())
        .filter(|path| !project.starts_with(path))
        .collect()
}

/// Returns whether a text has Kubernetes objects, or would have them without a mistake.
fn looks_like_manifest(text: &str) -> bool {
    let Ok(values) = steersman_kubernetes::yaml_documents(text) else {
        return text.contains("\"apiVersion\":") || text.lines().any(|line| line.starts_with("apiVersion:"));
    };
    values.iter().any(|value| {
        let (api_version, kind) = files::object_kind(value);
        !api_version.is_empty() || (!kind.is_empty() && value["metadata"].is_object())
    })
}

/// Drops the objects of Compose projects, which would undo later changes of the Compose file.
fn without_converted(host: &Host, documents: Vec<Document>, file: &str) -> Vec<Document> {
    let (converted, others): (Vec<_>, Vec<_>) = documents.into_iter().partition(is_converted);
    if !converted.is_empty() {
        host.note(format!(
            "note: skipping the objects in {file} with the label {PROJECT_LABEL}, because they come from a Compose file"
        ));
    }
    others
}

/// Returns whether a manifest was generated from a Compose file.
fn is_converted(document: &Document) -> bool {
    document.object["metadata"]["labels"].get(PROJECT_LABEL).is_some()
}

/// Drops the objects that one of the `others` describes too, since the two would replace each other in every apply.
fn without_clashes(host: &Host, mut documents: Vec<Document>, others: &[Document], namespace: &str) -> Vec<Document> {
    // A manifest may add labels to the namespace of the project.
    let others = others.iter().filter(|other| other.object["kind"] != "Namespace");
    let origins: BTreeMap<_, _> = others.map(|other| (identity(other, namespace), &other.origin)).collect();
    documents.retain(|document| {
        let Some(other) = origins.get(&identity(document, namespace)) else { return true };
        host.note(format!("Warning: skipping {} because {other} describes the same object", document.origin));
        false
    });
    documents
}

/// Returns the API version, kind, namespace and name of an object.
fn identity(document: &Document, default_namespace: &str) -> [String; 4] {
    let (api_version, kind) = files::object_kind(&document.object);
    let metadata = &document.object["metadata"];
    let namespace = metadata["namespace"].as_str().unwrap_or(default_namespace);
    [api_version, kind, namespace, metadata["name"].as_str().unwrap_or_default()].map(str::to_owned)
}

fn defines(definition: &Document, api_version: &str, kind: &str) -> bool {
    let spec = &definition.object["spec"];
    spec["names"]["kind"] == kind && api_version.split_once('/').is_some_and(|(group, _)| spec["group"] == group)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{DIRECTORY, host, host_with};

    const MANIFEST: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: extra}\n";

    /// Returns the files of a directory whose objects count, when it is named beside some of its entries.
    fn taken(files: &[(&str, &str)], recursive: bool, named: &[&str]) -> Vec<String> {
        let host = host_with(files);
        let dir = Path::new(DIRECTORY);
        let named: Vec<PathBuf> = ["."].iter().chain(named).map(|name| dir.join(name)).collect();
        let mut neighbours = AdjacentManifests::default();
        neighbours.add(&host, dir, recursive, &named);
        let prefix = format!("{}/", dir.display());
        neighbours.documents(&host).iter().map(|document| document.origin.replace(&prefix, "")).collect()
    }

    #[test]
    fn other_files_and_the_output_of_convert_are_left_out() {
        let converted = "apiVersion: v1\nkind: Secret\nmetadata: {name: a, labels: {steersman.io/project: shop}}\n";
        let files = [
            ("app.yaml", MANIFEST),
            ("compose.yaml", "services: {}"),
            ("package.json", "{\"name\": \"shop\"}"),
            ("shop.yaml", converted),
            ("shop-and-more.yaml", &format!("{converted}---\n{MANIFEST}")),
            ("template.yaml", "apiVersion: v1\nkind: [\n"),
        ];
        assert_eq!(taken(&files, false, &[]), ["app.yaml", "shop-and-more.yaml, document 2"]);
    }

    #[test]
    fn a_manifest_with_a_mistake_is_told_from_other_malformed_files() {
        assert!(looks_like_manifest("apiVersion: v1\r\nkind: [\r\n"));
        assert!(looks_like_manifest("{\n  \"apiVersion\": \"v1\",\n"));
        assert!(looks_like_manifest("{\"apiVersion\":\"v1\",\"kind\":\"ConfigMap\"}}"));
        assert!(looks_like_manifest("apiVersion: v1\nmetadata: {name: a}\n"));
        assert!(looks_like_manifest("apiversion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"));
        assert!(!looks_like_manifest("{ // a comment\n  \"compilerOptions\": [\n"));
        assert!(!looks_like_manifest("apiVersion: 1\ndatasources: []\n"), "a file of Grafana");
        assert!(!looks_like_manifest("kind: pipeline\nsteps: []\n"), "a file of Drone");
    }

    #[test]
    fn an_object_that_the_project_has_too_is_left_out() {
        let project =
            files::parse(&host(), "compose.yaml", &MANIFEST.replace("extra", "extra, namespace: shop")).expect("valid");
        let count_kept = |text: &str, namespace: &str| {
            without_clashes(&host(), files::parse(&host(), "a.yaml", text).expect("valid"), &project, namespace).len()
        };
        assert_eq!(count_kept(MANIFEST, "shop"), 0);
        assert_eq!(count_kept(MANIFEST, "default"), 1);
        assert_eq!(count_kept(&MANIFEST.replace("ConfigMap", "Secret"), "shop"), 1);
    }

    #[test]
    fn what_is_named_by_itself_is_not_taken_twice() {
        let files = [("a.yaml", MANIFEST), ("b.yaml", MANIFEST), ("k8s/c.yaml", MANIFEST), ("more/d.yaml", MANIFEST)];
        assert_eq!(taken(&files, false, &["a.yaml"]), ["b.yaml"]);
        assert_eq!(taken(&files, true, &["k8s"]), ["a.yaml", "b.yaml", "more/d.yaml"]);
    }

    #[test]
    fn the_files_of_a_kustomization_are_left_out() {
        let files =
            [("app.yaml", MANIFEST), ("prod/a-patch.yaml", MANIFEST), ("prod/kustomization.yaml", "resources: [..]")];
        assert_eq!(taken(&files, true, &[]), ["app.yaml"]);
    }
}
