//! `cargo xtask suite compare`: sends the same requests to `steer` and to a real kube-apiserver, and
//! lists the fields in which the responses differ. Exits with 1 if a difference is not in
//! `exceptions.txt`. Entries there that are no longer needed are listed.
//!
//! The requests come from `docs/examples` and from `tests/compare/manifests`. Each object is
//! created and deleted again. A document with a `patch` patches the object before it:
//!
//! ```yaml
//! patch: strategic        # or merge, json
//! body: {metadata: {labels: {tier: web}}}
//! ```
//!
//! The argument `openapi` stands for the [`openapi`] documents.
//!
//! For the oldest version of Kubernetes that is served, it also records the responses to the scripts of
//! [`steersman_tests::exchanges`], and to the [`steersman_tests::variations`].

// The report is the output of this program.
#![allow(clippy::print_stdout)]

mod difference;
mod exceptions;
mod openapi;
mod report;
mod test_cluster;

use report::Report;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use steersman_tests::control_plane::ControlPlane;
use steersman_tests::kubectl::{Kubectl, Output};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::tree;
use test_cluster::TestCluster;

fn main() -> ExitCode {
    let programs = std::env::var_os("STEERSMAN_KUBERNETES").map(PathBuf::from);
    let programs =
        programs.expect("STEERSMAN_KUBERNETES names the folder of kube-apiserver: run `cargo xtask suite compare`");
    let older_version = std::env::var("STEERSMAN_OLDER_KUBERNETES").ok();
    let records = std::env::var_os("STEERSMAN_RECORD").is_some();
    let mut given: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    if given.is_empty() {
        given = default_files();
        given.retain(|file| records || !is_recorded(file));
        given.push(OPENAPI.into());
    }
    let (recorded, parts): (Vec<_>, Vec<_>) = given.into_iter().partition(|file| is_recorded(file));
    for file in &recorded {
        assert!(
            records,
            "{} is recorded from the oldest version only: name it with --kubernetes-version",
            file.display()
        );
        if has_extension(file, "txt") {
            ControlPlane::start(&programs).record(file);
        } else {
            ControlPlane::start(&programs).record_variations(file);
        }
    }
    if parts.is_empty() {
        return ExitCode::SUCCESS;
    }
    let report = if let Some(version) = &older_version {
        let steer = TestCluster::start(version);
        compare_parts(&parts, &programs, steer.kubeconfig())
    } else {
        // No pod needs to run, since only the responses matter.
        let steer = SteerUp::start_with(Options::with(&["--default-runtime", "simulated", "--simulated-nodes", "1"]));
        compare_parts(&parts, &programs, steer.kubeconfig())
    };
    report.print();
    if report.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Starts Kubernetes, and compares it with the cluster of a kubeconfig.
fn compare_parts(parts: &[PathBuf], programs: &Path, steer: &Path) -> Report {
    let kubernetes = ControlPlane::start(programs);
    let servers =
        [kubernetes.kubeconfig.as_path(), steer].map(|config| Kubectl::new(&programs.join("kubectl"), config));
    // The examples need a runtime class that only `steer up` has built in.
    for server in &servers {
        if server.ok(&["get", "runtimeclass", "process", "--ignore-not-found"]).is_empty() {
            server.ok_with(&["create", "-f", "-"], PROCESS_CLASS);
        }
    }
    let mut report = Report::new(exceptions::read(include_str!("exceptions.txt")));
    let (documents, files): (Vec<&PathBuf>, Vec<&PathBuf>) = parts.iter().partition(|part| part.as_os_str() == OPENAPI);
    // The documents come first, since the manifests define custom resources.
    if !documents.is_empty() {
        openapi::compare(&servers, &mut report);
    }
    for file in files {
        compare(file, &servers, &mut report);
    }
    report
}

/// Returns whether the responses to a file are recorded for the tests: it is a script, or has objects to vary.
fn is_recorded(file: &Path) -> bool {
    let file = std::path::absolute(file).expect("the current directory exists");
    has_extension(&file, "txt") || file.parent().is_some_and(|dir| dir.ends_with("fields"))
}

const OPENAPI: &str = "openapi";
const PROCESS_CLASS: &str =
    "{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: process}, handler: process}";

fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|found| found == extension)
}

/// Returns the default manifests and scripts.
fn default_files() -> Vec<PathBuf> {
    let root = tree::root();
    let scripts = root.join("tests/compare/exchanges");
    let folders = ["docs/examples", "tests/compare/manifests", "tests/compare/fields"].map(|dir| root.join(dir));
    let entries =
        folders.iter().chain([&scripts]).flat_map(|dir| std::fs::read_dir(dir).expect("a folder of manifests"));
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.retain(|file| has_extension(file, if file.starts_with(&scripts) { "txt" } else { "yaml" }));
    files.sort();
    files
}

/// Sends the requests of a file to both servers.
fn compare(file: &Path, servers: &[Kubectl; 2], report: &mut Report) {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()));
    let documents: Vec<Value> =
        serde_saphyr::from_multiple(&text).unwrap_or_else(|error| panic!("{} is not YAML: {error}", file.display()));
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut created: Vec<String> = Vec::new();
    for document in documents.iter().filter(|document| !document.is_null()) {
        let mut document = document.clone();
        default_images(&mut document);
        let text = document.to_string();
        let responses = match (document["patch"].as_str(), created.last()) {
            (Some(kind), Some(object)) => {
                let body = document["body"].to_string();
                let args = [
                    "patch",
                    object.as_str(),
                    "--type",
                    kind,
                    "--patch",
                    &body,
                    "--output=json",
                    "--show-managed-fields",
                ];
                servers.each_ref().map(|server| without_status(parse_response(&server.run(&args))))
            }
            (Some(_), None) => panic!("{name}: a patch has no object before it"),
            (None, _) => {
                created.push(object_ref(&document));
                let args = ["create", "--validate=false", "-f", "-", "--output=json", "--show-managed-fields"];
                servers.each_ref().map(|server| parse_response(&server.run_with(&args, &text, &[])))
            }
        };
        let request = document["patch"].as_str().map_or("create", |_| "patch");
        report.add(&format!("{name}: {request} {}", created.last().map_or("", String::as_str)), responses);
    }
    for object in created.iter().rev() {
        for server in servers {
            // Rejected objects do not exist.
            let _missing =
                server.run(&["delete", object, "--wait=false", "--ignore-not-found", "--grace-period=0", "--force"]);
        }
    }
}

/// Sets the image `none` for containers without one, since Kubernetes requires an image. `steer`
/// treats both the same.
fn default_images(value: &mut Value) {
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                let is_list = matches!(name.as_str(), "containers" | "initContainers");
                for container in value.as_array_mut().filter(|_| is_list).into_iter().flatten() {
                    if let Some(container) = container.as_object_mut() {
                        container.entry("image").or_insert_with(|| "none".into());
                    }
                }
                default_images(value);
            }
        }
        Value::Array(list) => list.iter_mut().for_each(default_images),
        _ => {}
    }
}

/// Removes the status from a response. The controllers of `steer` have written one before a patch,
/// while this Kubernetes has no controllers.
fn without_status(mut response: Value) -> Value {
    response.as_object_mut().map(|object| object.remove("status"));
    response
}

/// Replaces the managed fields by the field sets of kubectl's managers, by name. Times differ, and
/// controllers run on one side only.
fn with_client_managers(mut object: Value) -> Value {
    let entries = object["metadata"]["managedFields"].take();
    for entry in entries.as_array().into_iter().flatten() {
        if let Some(manager) = entry["manager"].as_str().filter(|manager| manager.starts_with("kubectl")) {
            object["metadata"]["managedFields"][manager] = entry["fieldsV1"].clone();
        }
    }
    object
}

/// Formats the name of an object for kubectl.
fn object_ref(object: &Value) -> String {
    let field = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let group =
        field("/apiVersion").split_once('/').map_or(String::new(), |(group, version)| format!(".{version}.{group}"));
    format!("{}{group}/{}", field("/kind"), field("/metadata/name"))
}

/// Returns the object or the error from a response.
fn parse_response(output: &Output) -> Value {
    match output.status {
        Some(0) => with_client_managers(
            serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("no JSON ({error}): {output}")),
        ),
        _ => Value::Array(field_errors(&output.stderr).into_iter().map(Value::String).collect()),
    }
}

/// Returns the rejected fields with their error types, in order, or the whole message if there are
/// none. Other words and the order may differ.
fn field_errors(message: &str) -> Vec<String> {
    let text = message.split_once("is invalid: ").map_or(message, |(_, errors)| errors);
    let mut lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("Warning: ")).peekable();
    // A single error follows the colon and may have many lines; several errors have one line each.
    let is_list = lines.peek().is_some_and(|line| line.starts_with("* "));
    let first_words = |line: &str| line.trim_start_matches("* ").split(": ").take(2).collect::<Vec<_>>().join(": ");
    let mut found: Vec<String> = lines.take(if is_list { usize::MAX } else { 1 }).map(first_words).collect();
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_compared_by_field_and_type() {
        let message =
            "Warning: w\nThe Pod \"a\" is invalid: \n* spec.b: Required value\n* spec.a: Invalid value: 1: why\n";
        assert_eq!(field_errors(message), ["spec.a: Invalid value", "spec.b: Required value"]);
        assert_eq!(field_errors("Error from server (NotFound): gone"), ["Error from server (NotFound): gone"]);
    }
}
