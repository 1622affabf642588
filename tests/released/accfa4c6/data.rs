//! What `steer` of that commit left on disks: `data/README.md` says how it was made.

use crate::subset::missing;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;
use tempfile::TempDir;

/// Far above what a start takes.
const TIMEOUT: Duration = Duration::from_secs(60);

fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/accfa4c6/data").join(file)
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Unpacks a data directory.
pub(crate) fn unpacked(name: &str) -> Arc<TempDir> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--strip-components=1", "--directory"]).arg(folder.path());
    output(tar.arg("--file").arg(recorded(&format!("{name}.tar.gz"))));
    Arc::new(folder)
}

/// Opens a data directory with the node that it was left by.
pub(crate) fn opened(data: Arc<TempDir>, more: &[&str]) -> SteerUp {
    SteerUp::start_with(Options { data: Some(data), ..Options::with(&[&["--node-name", "node-1"], more].concat()) })
}

/// Checks that each recorded object has its UID, its field managers and its fields. A later release may add fields.
fn assert_whole(kubectl: &Kubectl, name: &str) {
    for line in std::fs::read_to_string(recorded(&format!("{name}.lines"))).expect("it is there").lines() {
        let released: Value = serde_json::from_str(line).expect("a line is a list");
        let kind = released[0].as_str().expect("a resource");
        let name = released[1].as_str().expect("a name");
        let mut get = vec!["get", kind, name, "--namespace=depot"];
        // kubectl 1.20 always shows them.
        get.extend((kubectl.minor() > 20).then_some("--show-managed-fields"));
        let object = kubectl.json(&get);
        let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
        let managers: Vec<_> = entries.filter(|entry| entry["operation"] == "Apply").map(|e| &e["manager"]).collect();
        let now = json!([kind, name, object["metadata"]["uid"], managers, object]);
        assert_eq!(missing(&released, &now), None, "{line}\nnow: {now}");
    }
}

/// Checks that the stored token, role, validation rule and policy still have their effects.
fn assert_works(up: &SteerUp) {
    let kubectl = up.kubectl();
    let token = std::fs::read_to_string(up.data().path().join("clerk.token")).expect("it is there");
    // Without the administrator's kubeconfig, whose certificate would take precedence.
    let clerk = Kubectl::new(steersman_tests::kubectl::binaries().last().expect("a kubectl"), Path::new("/dev/null"));
    let authority = up.data().path().join("ca.crt").display().to_string();
    let get = ["--server", up.url(), "--certificate-authority", &authority, "--token", token.trim(), "get", "--raw"];
    assert!(clerk.ok(&[&get[..], &["/apis/example.com/v1/namespaces/depot/crates"]].concat()).contains("apples"));
    clerk.fails(&[&get[..], &["/api/v1/namespaces/depot/secrets"]].concat(), &["Forbidden"]);
    for (weight, reason) in [(0, "self.weight > 0"), (100, "ValidatingAdmissionPolicy 'light'")] {
        let metadata = json!({"name": "pears", "namespace": "depot"});
        let manifest =
            json!({"apiVersion": "example.com/v1", "kind": "Crate", "metadata": metadata, "spec": {"weight": weight}});
        eventually(TIMEOUT, &format!("a weight of {weight} is refused"), || {
            let seen = kubectl.run_with(&["create", "--dry-run=server", "--filename=-"], &manifest.to_string(), &[]);
            if seen.stderr.contains(reason) { Ok(()) } else { Err(seen.to_string()) }
        });
    }
}

#[test]
fn the_default_store_opens() {
    let up = opened(unpacked("raft-store"), &[]);
    assert_whole(&up.kubectl(), "raft-store");
    assert_works(&up);
}

#[test]
fn a_store_of_sqlite_opens() {
    let data = unpacked("sqlite-store");
    let store = format!("sqlite:{}", data.path().join("objects.sqlite").display());
    let up = opened(data, &["--store", &store]);
    assert_whole(&up.kubectl(), "sqlite-store");
    assert_works(&up);
}

#[test]
fn a_backup_is_restored_into_an_empty_directory() {
    let old = unpacked("raft-store");
    let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
    std::fs::copy(old.path().join("encryption.keys"), data.path().join("encryption.keys")).expect("copied");
    let mut restore = Command::new(binary());
    restore.env_clear().env("HOME", data.path()).args(["backup", "restore", "--data-dir"]).arg(data.path());
    output(restore.arg(old.path().join("backups/on-demand-20261226T182246.510Z.state.gz")));
    assert_whole(&opened(data, &[]).kubectl(), "raft-store");
}

#[test]
fn a_loaded_image_is_listed() {
    let data = unpacked("raft-store");
    let listed = output(Command::new(binary()).args(["image", "list", "--output=json", "--data-dir"]).arg(data.path()));
    let id = "sha256:1b79ab6c361a2fc4f41404c01f6e106b4a0761df6ce34dd5cf40c56fac64946f";
    let released =
        json!([{"name": "localhost/keeper:1", "id": id, "digest": id, "size_bytes": 11776, "is_loaded": true}]);
    assert_eq!(missing(&released, &serde_json::from_str(&listed).expect("it is JSON")), None, "{listed}");
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn a_pod_runs_from_the_loaded_image_with_its_volume() {
    let up = opened(unpacked("raft-store"), &[]);
    up.kubectl().wait_for_output(TIMEOUT, &["logs", "keeper-0", "--namespace=depot"], &["kept-by-the-claim"]);
}
