//! The manifests in a directory that has a Compose file.
//!
//! Such a directory belongs to a whole application, and also has the files of other tools. Many of those have an
//! `apiVersion` and a `kind`. So a file that is no object of the cluster is left out with a warning, and fails no command.

use crate::client::Discovery;
use crate::errors::format_causes;
use crate::files::{self, Document};
use crate::out;
use std::path::{Path, PathBuf};
use steersman_compose::PROJECT_LABEL;

/// The files beside Compose files that look like manifests.
#[derive(Debug, Default)]
pub struct Neighbours {
    files: Vec<Neighbour>,
    /// The directories of kustomizations and charts, each with the message that names its tool.
    of_other_tools: Vec<(PathBuf, String)>,
}

#[derive(Debug)]
struct Neighbour {
    path: PathBuf,
    text: String,
}

impl Neighbours {
    /// Adds the manifests of a directory, except for those that another source of the command line names.
    pub(super) fn add(&mut self, directory: &Path, recursive: bool, named: &[PathBuf]) {
        let paths = files::expand(directory, recursive, files::ENDINGS).unwrap_or_else(|error| {
            out::eprintln(format!("Warning: the manifests beside the Compose file are left out: {error:#}"));
            Vec::new()
        });
        let named = named_apart_from(directory, named);
        for path in paths {
            let Ok(real_path) = path.canonicalize() else { continue };
            if !real_path.is_file() || named.iter().any(|source| real_path.starts_with(source)) {
                continue;
            }
            match files::read_file(&path) {
                Ok(text) => self.add_file(path, text),
                Err(error) => out::eprintln(format!("Warning: a file is left out: {}", format_causes(&error))),
            }
        }
    }

    fn add_file(&mut self, path: PathBuf, text: String) {
        if let Err(refusal) = files::refuse_project_file(&path, &text) {
            self.of_other_tools.push((path.parent().map(Path::to_owned).unwrap_or_default(), refusal.to_string()));
        } else if looks_like_manifest(&text) {
            self.files.push(Neighbour { path, text });
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.of_other_tools.is_empty()
    }

    /// Returns the paths of the files.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|file| file.path.as_path())
    }

    /// Returns the objects of the kinds that the cluster serves, or that a definition among them or the `manifests` adds.
    /// Prints the reason for all that is left out.
    pub(crate) fn into_served(self, discovery: &Discovery, manifests: &[Document]) -> Vec<Document> {
        let documents = self.documents();
        let definitions: Vec<&Document> =
            documents.iter().chain(manifests).filter(|it| files::is_definition(it)).collect();
        let mut served = Vec::new();
        for document in &documents {
            let (api_version, kind) = files::object_kind(&document.object);
            match discovery.of_kind(api_version, kind) {
                Err(error) if !definitions.iter().any(|definition| defines(definition, api_version, kind)) => {
                    out::eprintln(format!("Warning: {} is left out: {error}", document.origin));
                }
                _ => served.push(document.clone()),
            }
        }
        served
    }

    fn documents(&self) -> Vec<Document> {
        for (directory, refusal) in &self.of_other_tools {
            out::eprintln(format!("Warning: the manifests in {} are left out: {refusal}", directory.display()));
        }
        let mut documents = Vec::new();
        for Neighbour { path, text } in &self.files {
            if self.of_other_tools.iter().any(|(directory, _)| path.starts_with(directory)) {
                continue;
            }
            let origin = path.display().to_string();
            match files::parse(&origin, text) {
                // They would replace the objects of the project with those of an earlier Compose file.
                Ok(parsed) if parsed.iter().any(is_converted) => {
                    out::eprintln(format!("note: {origin} is left out, since `steer convert` has written it"));
                }
                Ok(parsed) => documents.extend(parsed),
                Err(error) => out::eprintln(format!("Warning: {origin} is left out: {}", format_causes(&error))),
            }
        }
        documents
    }
}

/// Returns the real paths of the named files and directories, without the directory of the project and those above it.
fn named_apart_from(project: &Path, named: &[PathBuf]) -> Vec<PathBuf> {
    let project = project.canonicalize().unwrap_or_default();
    named.iter().filter_map(|path| path.canonicalize().ok()).filter(|path| !project.starts_with(path)).collect()
}

/// Returns whether a text has Kubernetes objects, or would have them without a mistake.
fn looks_like_manifest(text: &str) -> bool {
    let is_api_version =
        |line: &str| line.starts_with("apiVersion:") || line.trim_start().starts_with("\"apiVersion\":");
    files::is_manifest(text.as_bytes().to_vec())
        || (steersman_kubernetes::yaml_documents(text).is_err() && text.lines().any(is_api_version))
}

fn is_converted(document: &Document) -> bool {
    document.object["metadata"]["labels"].get(PROJECT_LABEL).is_some()
}

fn defines(definition: &Document, api_version: &str, kind: &str) -> bool {
    let spec = &definition.object["spec"];
    spec["names"]["kind"] == kind && api_version.split_once('/').is_some_and(|(group, _)| spec["group"] == group)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: extra}\n";

    /// Returns the files of a directory whose objects count, when it is named beside some of its entries.
    fn taken(files: &[(&str, &str)], recursive: bool, named: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            std::fs::write(path, text).expect("written");
        }
        let named: Vec<PathBuf> = ["."].iter().chain(named).map(|name| dir.path().join(name)).collect();
        let mut neighbours = Neighbours::default();
        neighbours.add(dir.path(), recursive, &named);
        let prefix = format!("{}/", dir.path().display());
        neighbours.documents().iter().map(|document| document.origin.replace(&prefix, "")).collect()
    }

    #[test]
    fn other_files_and_the_output_of_convert_are_left_out() {
        let converted = "apiVersion: v1\nkind: Secret\nmetadata: {name: a, labels: {steersman.io/project: shop}}\n";
        let files = [
            ("app.yaml", MANIFEST),
            ("compose.yaml", "services: {}"),
            ("package.json", "{\"name\": \"shop\"}"),
            ("shop.yaml", converted),
            ("template.yaml", "apiVersion: v1\nkind: [\n"),
        ];
        assert_eq!(taken(&files, false, &[]), ["app.yaml"]);
    }

    #[test]
    fn a_manifest_with_a_mistake_is_told_from_other_malformed_files() {
        assert!(looks_like_manifest("apiVersion: v1\r\nkind: [\r\n"));
        assert!(looks_like_manifest("{\n  \"apiVersion\": \"v1\",\n"));
        assert!(!looks_like_manifest("{ // a comment\n  \"compilerOptions\": [\n"));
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
