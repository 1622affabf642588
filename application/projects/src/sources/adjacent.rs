//! The manifests in a directory that has a Compose file.
//!
//! Such a directory belongs to a whole application, and also has the files of other tools. Many of those have an
//! `apiVersion` and a `kind`, and are left out with a warning. A file that is meant for the cluster and cannot be used
//! fails the command, because the application would otherwise run without it.

use crate::api::Discovery;
use crate::errors::{Error, Result, format_causes};
use crate::files::{self, Document};
use crate::host::Host;
use crate::manifest::reference;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use steersman_compose::PROJECT_LABEL;
use steersman_compose::Purpose;

/// The API groups of tools whose files look exactly like Kubernetes objects, including the metadata.
const GROUPS_OF_TOOLS: [&str; 7] =
    ["backstage.io", "devfile.io", "eksctl.io", "k3d.io", "kind.x-k8s.io", "score.dev", "skaffold"];
const REMEDY: &str = "If the file is not meant for the cluster, move it, or name the other files with -f";

/// The files beside Compose files that look like manifests.
#[derive(Debug, Default)]
pub struct AdjacentManifests {
    files: Vec<AdjacentFile>,
    pub(super) purpose: Purpose,
    /// The directories of kustomizations and charts, each with the message that names its tool.
    of_other_tools: Vec<(PathBuf, String)>,
    /// The files and directories that could not be read, each with the reason.
    unreadable: Vec<(PathBuf, String)>,
    /// The files that are left out, in whole or in part, although they might have been manifests once.
    skipped: BTreeSet<PathBuf>,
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
            self.unreadable.push((directory.to_owned(), format_causes(&error)));
            Vec::new()
        });
        let named = named_apart_from(host, directory, named);
        for path in paths {
            // A link without a target is reported as unreadable.
            if let Ok(real_path) = host.workspace.canonicalize(&path)
                && (!host.is_file(&real_path) || named.iter().any(|source| real_path.starts_with(source)))
            {
                continue;
            }
            match files::read_file(host, &path) {
                Ok(text) => self.add_file(path, text),
                Err(error) => self.unreadable.push((path, format_causes(&error))),
            }
        }
    }

    fn add_file(&mut self, path: PathBuf, text: String) {
        if let Err(refusal) = files::refuse_project_file(&path, &text) {
            self.of_other_tools.push((path.parent().map(Path::to_owned).unwrap_or_default(), refusal.to_string()));
        } else if looks_like_manifest(&text) {
            self.files.push(AdjacentFile { path, text });
        } else if text.trim().is_empty() || !is_json(&path) && steersman_kubernetes::yaml_documents(&text).is_err() {
            self.skipped.insert(path);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.of_other_tools.is_empty() && self.unreadable.is_empty()
    }

    /// Returns the paths of the files.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|file| file.path.as_path())
    }

    /// Returns the files that [`Self::take_served`] left out, although they might have been manifests once.
    pub(crate) fn skipped(&self) -> &BTreeSet<PathBuf> {
        &self.skipped
    }

    /// Removes and returns the objects of the kinds that the cluster serves, or that a definition among them or the
    /// `others` adds. Prints the reason for all that is left out.
    ///
    /// # Errors
    /// When a manifest cannot be read, is malformed, has an unknown kind, or belongs to a kustomization or a chart.
    pub fn take_served(&mut self, host: &Host, discovery: &Discovery, others: &[Document]) -> Result<Vec<Document>> {
        let mut problems = Vec::new();
        let documents = self.take_documents(host, &mut problems);
        let mut served = documents.clone();
        for (document, error) in unknown_kinds(discovery, &documents, others) {
            if is_object(&document.object) {
                problems.push(format_causes(&error));
            } else {
                host.note(format!("Warning: skipping {}", format_causes(&error)));
                self.skipped.insert(document.file().to_owned());
                served.retain(|other| other != document);
            }
        }
        host.combine_errors(problems.iter().map(|problem| Error::Invalid(format!("{problem}. {REMEDY}"))).collect())?;
        Ok(served)
    }

    fn take_documents(&mut self, host: &Host, problems: &mut Vec<String>) -> Vec<Document> {
        for (path, reason) in std::mem::take(&mut self.unreadable) {
            // Programs keep private state in JSON files, such as Traefik's acme.json.
            let content = host.workspace.read(&path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            if content.map_or(!is_json(&path), |text| looks_like_manifest(&text)) {
                problems.push(reason);
            } else {
                host.note(format!("Warning: skipping a file: {reason}"));
                self.skipped.insert(path);
            }
        }
        let mut files = std::mem::take(&mut self.files);
        for (directory, refusal) in std::mem::take(&mut self.of_other_tools) {
            if files.extract_if(.., |file| file.path.starts_with(&directory)).count() > 0 {
                problems.push(refusal);
            } else {
                host.note(format!("Warning: skipping the manifests in {}: {refusal}", directory.display()));
                self.skipped.insert(directory);
            }
        }
        let mut documents = Vec::new();
        for AdjacentFile { path, text } in files {
            let origin = path.display().to_string();
            match files::parse(host, &origin, &text, self.purpose) {
                Ok(parsed) => documents.extend(without_converted(host, parsed, &origin)),
                Err(error)
                    if steersman_kubernetes::yaml_documents(&text).is_ok_and(|all| !all.iter().any(is_object)) =>
                {
                    host.note(format!("Warning: skipping {origin}: {}", format_causes(&error)));
                    self.skipped.insert(path);
                }
                Err(error) => problems.push(format_causes(&error)),
            }
        }
        documents
    }
}

/// Returns the documents whose kinds the cluster does not serve, and no definition among them or the `others` adds.
pub(super) fn unknown_kinds<'a>(
    discovery: &'a Discovery,
    documents: &'a [Document],
    others: &'a [Document],
) -> impl Iterator<Item = (&'a Document, Error)> {
    let definitions: Vec<&Document> = documents.iter().chain(others).filter(|it| files::is_definition(it)).collect();
    documents.iter().filter_map(move |document| {
        let (api_version, kind) = files::object_kind(&document.object);
        let error = discovery.of_kind(api_version, kind).err()?;
        let is_defined = definitions.iter().any(|definition| defines(definition, api_version, kind));
        (!is_defined).then(|| (document, error.context(document.origin.clone())))
    })
}

/// Returns whether a document is meant for a cluster. The files of most other tools have no metadata.
fn is_object(document: &Value) -> bool {
    let group = files::object_kind(document).0.split('/').next().unwrap_or_default();
    (document["metadata"].is_object() || document["items"].is_array()) && !GROUPS_OF_TOOLS.contains(&group)
}

fn is_json(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "json")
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
        let has_key = |key: &str| text.lines().any(|line| line.trim_start().starts_with(key));
        return text.contains("\"apiVersion\":") || has_key("apiVersion:") || has_key("kind:") && has_key("metadata:");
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

/// Drops the documents that merely repeat one of the `others`. `namespace` is that of the objects that name none.
///
/// # Errors
/// When one of the `others` describes the same object differently. Only one version could apply, and the other may be
/// the one that restricts access.
pub(super) fn without_repeats(
    host: &Host,
    mut documents: Vec<Document>,
    others: &[Document],
    namespace: &str,
) -> Result<Vec<Document>> {
    // A manifest may add labels to the namespace of the project.
    let others = others.iter().filter(|other| other.object["kind"] != "Namespace");
    let others: BTreeMap<_, _> = others.map(|other| (identity(other, namespace), other)).collect();
    let mut clashes = Vec::new();
    documents.retain(|document| {
        let Some(other) = others.get(&identity(document, namespace)) else { return true };
        if other.object != document.object {
            clashes.push(Error::Invalid(format!(
                "{}: {} is also defined by {}, so the settings of one would be lost. Change its `metadata.name`, or \
                 remove one of the two definitions",
                document.origin,
                reference(&document.object),
                other.origin
            )));
        }
        false
    });
    host.combine_errors(clashes).map(|()| documents)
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
        try_taken(files, recursive, named).expect("usable")
    }

    fn try_taken(files: &[(&str, &str)], recursive: bool, named: &[&str]) -> Result<Vec<String>> {
        let host = host_with(files);
        let dir = Path::new(DIRECTORY);
        let named: Vec<PathBuf> = ["."].iter().chain(named).map(|name| dir.join(name)).collect();
        let mut neighbours = AdjacentManifests::default();
        neighbours.add(&host, dir, recursive, &named);
        let prefix = format!("{}/", dir.display());
        let mut discovery = Discovery::default();
        let resources = serde_json::json!([{"name": "configmaps", "kind": "ConfigMap", "verbs": ["get"]}]);
        discovery.add("", "v1", &serde_json::json!({"resources": resources}));
        let served = neighbours.take_served(&host, &discovery, &[])?;
        Ok(served.iter().map(|document| document.origin.replace(&prefix, "")).collect())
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
            ("kind.yaml", "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\n"),
            ("kubeconfig.yaml", "apiVersion: v1\nkind: Config\nclusters: []\n"),
            ("skaffold.yaml", "apiVersion: skaffold/v4beta6\nkind: Config\nmetadata: {name: shop}\n"),
            ("tsconfig.json", "{ // a comment\n"),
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
    fn a_second_definition_of_an_object_is_refused() {
        let named = MANIFEST.replace("extra", "extra, namespace: shop");
        let project = files::parse(&host(), "compose.yaml", &named, Purpose::Release).expect("valid");
        let count_kept = |text: &str, namespace: &str| {
            let documents = files::parse(&host(), "a.yaml", text, Purpose::Release).expect("valid");
            without_repeats(&host(), documents, &project, namespace).map(|kept| kept.len()).map_err(|it| it.to_string())
        };
        let error = count_kept(MANIFEST, "shop").expect_err("a clash");
        assert!(error.starts_with("a.yaml: configmap/extra is also defined by compose.yaml"), "{error}");
        assert_eq!(count_kept(&named, "shop"), Ok(0));
        assert_eq!(count_kept(MANIFEST, "default"), Ok(1));
        assert_eq!(count_kept(&MANIFEST.replace("ConfigMap", "Secret"), "shop"), Ok(1));
    }

    #[test]
    fn what_is_named_by_itself_is_not_taken_twice() {
        let files = [("a.yaml", MANIFEST), ("b.yaml", MANIFEST), ("k8s/c.yaml", MANIFEST), ("more/d.yaml", MANIFEST)];
        assert_eq!(taken(&files, false, &["a.yaml"]), ["b.yaml"]);
        assert_eq!(taken(&files, true, &["k8s"]), ["a.yaml", "b.yaml", "more/d.yaml"]);
    }

    #[test]
    fn a_manifest_that_cannot_be_used_is_an_error() {
        for (name, text, expected) in [
            ("b.yaml", "apiVersion: v1\nkind: [\n", "b.yaml is malformed"),
            ("b.yaml", " apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\n", "b.yaml"),
            ("b.yaml", &format!("<<<<<<< HEAD\n{MANIFEST}"), "b.yaml is malformed"),
            ("b.yaml", &MANIFEST.replace("ConfigMap", "ConfigMapp"), "b.yaml: no matches for kind"),
            ("b.yaml", &MANIFEST.replace("v1", "example.com/v1"), "b.yaml: no matches for kind"),
            ("b.yaml", &MANIFEST.replace("kind", "knid"), "b.yaml has no kind"),
            ("b.yaml", &MANIFEST.replace("apiVersion", "apiversion"), "has no apiVersion"),
            ("kustomization.yaml", "resources: [a.yaml]", "is a kustomization"),
            ("Chart.yaml", "apiVersion: v2\nname: shop", "belongs to a Helm chart"),
        ] {
            let error = try_taken(&[("a.yaml", MANIFEST), (name, text)], false, &[]).expect_err(text).to_string();
            assert!(error.contains(expected) && error.ends_with(REMEDY), "{error}");
        }
    }

    #[test]
    fn a_kustomization_without_manifests_beside_it_is_left_out() {
        let files = [("app.yaml", MANIFEST), ("prod/kustomization.yaml", "resources: [..]")];
        assert_eq!(taken(&files, true, &[]), ["app.yaml"]);
    }
}
