//! What `steer` of that commit left on disks: `data/README.md` says how it was made.

use crate::subset::{missing, missing_shape};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::unpacked::program;
use steersman_tests::wait::eventually;
use tempfile::TempDir;

/// Far above what a start takes.
const TIMEOUT: Duration = Duration::from_secs(60);

fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/460ebdc3/data").join(file)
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

const BACKUP: &str = "backups/on-demand-20261230T100220.629Z.state.gz";
const VOLUME: &str = "nodes/node-1/volumes/pvc-0d8d7344-bc43-4a03-84b3-1cf91a60a541";

/// The metrics of the gateway, which appear with the first request.
const GATEWAY_METRICS: [&str; 3] = [
    "# TYPE steersman_gateway_request_duration_seconds histogram",
    "# TYPE steersman_gateway_requests_in_flight gauge",
    r#"steersman_gateway_requests_total{code="2xx",kind="Ingress",name="keeper",namespace="depot",node="node-1"}"#,
];

/// Checks that the volume has its file of 2 MB, although its claim is for 1 MiB.
fn assert_volume_is_whole(data: &Path) {
    let released = unpacked("raft-store");
    let read = |data: &Path| std::fs::read(data.join(VOLUME).join("larger-than-the-claim")).expect("it is there");
    let content = read(data);
    assert!(content.len() > 1 << 20 && content == read(released.path()), "{} bytes", content.len());
}

#[test]
fn the_default_store_opens() {
    let up = opened(unpacked("raft-store"), &[]);
    assert_whole(&up.kubectl(), "raft-store");
    assert_volume_is_whole(up.data().path());
}

#[test]
fn a_grant_works_and_a_revoked_one_does_not() {
    let up = opened(unpacked("raft-store"), &[]);
    // Without the administrator's kubeconfig, whose certificate would take precedence.
    let user = Kubectl::new(steersman_tests::kubectl::binaries().last().expect("a kubectl"), Path::new("/dev/null"));
    let authority = up.data().path().join("ca.crt").display().to_string();
    let token = |name: &str| std::fs::read_to_string(up.data().path().join(name)).expect("it is there");
    let list =
        ["--server", up.url(), "--certificate-authority", &authority, "get", "--raw=/api/v1/namespaces/depot/pods"];
    assert!(user.ok(&[&list[..], &["--token", token("reader.token").trim()]].concat()).contains("keeper-0"));
    user.fails(&[&list[..], &["--token", token("revoked.token").trim()]].concat(), &["Unauthorized"]);
}

#[test]
fn the_stored_policy_and_pod_security_apply() {
    let up = opened(unpacked("raft-store"), &[]);
    let kubectl = up.kubectl();
    eventually(TIMEOUT, "a new ConfigMap gets the label", || {
        let created = kubectl.json(&["create", "configmap", "note", "--namespace=depot", "--dry-run=server"]);
        if created["metadata"]["labels"]["stamp"] == "yes" { Ok(()) } else { Err(created.to_string()) }
    });
    let run = ["run", "intruder", "--image=localhost/keeper:1", "--privileged", "--namespace=depot"];
    kubectl.fails(&run, &["violates PodSecurity", "baseline"]);
}

#[test]
fn a_backup_is_restored_into_an_empty_directory() {
    let old = unpacked("raft-store");
    let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
    std::fs::copy(old.path().join("encryption.keys"), data.path().join("encryption.keys")).expect("copied");
    let mut restore = Command::new(binary());
    restore.env_clear().env("HOME", data.path()).args(["backup", "restore", "--data-dir"]).arg(data.path());
    output(restore.arg(old.path().join(BACKUP)));
    let up = opened(data, &[]);
    assert_whole(&up.kubectl(), "raft-store");
    eventually(TIMEOUT, "the files of the claim are restored", || {
        let page = std::fs::read_to_string(up.data().path().join(VOLUME).join("index.html"));
        if page.as_ref().is_ok_and(|page| page.contains("kept-by-the-claim")) {
            Ok(())
        } else {
            Err(format!("{page:?}"))
        }
    });
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_ingress_serves_the_volume_with_the_stored_authority() {
    Hosts::new("released").on(0, || {
        let up = opened(unpacked("raft-store"), &[]);
        eventually(TIMEOUT, "https://keeper.localhost answers", || {
            let mut curl = program("STEERSMAN_CURL", "curl");
            curl.args(["-qsS", "--noproxy", "*", "-m", "20", "--cacert"]).arg(up.data().path().join("ca.crt"));
            let seen = curl.arg("https://keeper.localhost").output().expect("curl starts");
            if seen.stdout.starts_with(b"kept-by-the-claim") { Ok(()) } else { Err(format!("{seen:?}")) }
        });
        assert_volume_is_whole(up.data().path());

        // These need a running pod, which the tests in `answers.rs` do not have without root.
        up.kubectl().wait_for_output(TIMEOUT, &["get", "--raw", "/metrics"], &GATEWAY_METRICS);
        let mut why = Command::new(binary());
        why.env_clear().env("KUBECONFIG", up.kubeconfig());
        why.args(["why", "pod/keeper-0", "-n", "depot", "--to", "service/keeper", "--port", "80", "-o", "json"]);
        let finding = json!({"message": "", "policies": ["depot/no-egress"], "reason": "Allowed", "works": true});
        let released = json!({"findings": [finding], "works": true});
        // The stored endpoint serves before the node has reported the new container as ready.
        eventually(TIMEOUT, "the explanation has its fields", || {
            let now: Value = serde_json::from_slice(&why.output().expect("steer starts").stdout).expect("it is JSON");
            missing_shape(&released, &now).map_or(Ok(()), |path| Err(format!("{path} is missing in {now}")))
        });
    });
}
