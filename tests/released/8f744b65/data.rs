//! What `steer` of that commit left on disks: `data/README.md` says how it was made.

use crate::subset::missing;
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

/// The named and the anonymous volume of the project, by their claims.
const VOLUMES: [(&str, &str); 2] = [
    ("page-data", "pvc-20631d60-54b6-4317-8462-56da8ebf33e3"),
    ("keeper-web-scratch", "pvc-030bbcc0-79a6-450b-9c95-98257c608e97"),
];

fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/8f744b65/data").join(file)
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn extract(name: &str, more: &[&str]) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--directory"]).arg(folder.path()).args(more);
    output(tar.arg("--file").arg(recorded(&format!("{name}.tar.gz"))));
    folder
}

/// Unpacks a data directory.
pub(crate) fn unpacked(name: &str) -> Arc<TempDir> {
    Arc::new(extract(name, &["--strip-components=1"]))
}

/// Opens a data directory with the node that it was left by.
pub(crate) fn opened(data: Arc<TempDir>, more: &[&str]) -> SteerUp {
    SteerUp::start_with(Options { data: Some(data), ..Options::with(&[&["--node-name", "node-1"], more].concat()) })
}

/// Checks that each recorded object has its UID, its field managers and its fields. A later release may add fields.
fn assert_whole(kubectl: &Kubectl) {
    for line in std::fs::read_to_string(recorded("raft-store.lines")).expect("it is there").lines() {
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

/// Waits for the page in the named volume, with a certificate of the authority in `trusted`.
fn wait_for_the_page(trusted: &Path) {
    eventually(TIMEOUT, "https://keeper.localhost answers", || {
        let mut curl = program("STEERSMAN_CURL", "curl");
        curl.args(["-qsS", "--noproxy", "*", "-m", "20", "--cacert"]).arg(trusted.join("ca.crt"));
        let seen = curl.arg("https://keeper.localhost").output().expect("curl starts");
        if seen.stdout.starts_with(b"kept-by-the-claim") { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

#[test]
fn the_default_store_opens() {
    let up = opened(unpacked("raft-store"), &[]);
    assert_whole(&up.kubectl());
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_project_runs_and_keeps_its_volumes_in_another_apply() {
    Hosts::new("project").on(0, || {
        let released = unpacked("raft-store");
        let up = opened(unpacked("raft-store"), &[]);
        let kubectl = up.kubectl();
        wait_for_the_page(released.path());
        // The stored status is ready as well, so wait for a pod that this release has started.
        kubectl.ok(&["rollout", "restart", "deployment/certified", "--namespace=depot"]);
        kubectl.ok(&["rollout", "status", "deployment/certified", "--namespace=depot", "--timeout=60s"]);
        let metrics = ["kubelet_volume_stats_used_bytes", r#"persistentvolumeclaim="page-data""#];
        kubectl.wait_for_output(TIMEOUT, &["get", "--raw", "/api/v1/nodes/node-1/proxy/metrics"], &metrics);

        let mut apply = Command::new(binary());
        apply.env_clear().env("KUBECONFIG", up.kubeconfig()).args(["apply", "--wait", "--timeout=60s", "-f"]);
        output(apply.arg(recorded("project")));
        wait_for_the_page(released.path());
        let pods = kubectl.ok(&["get", "pods", "--namespace=depot", "--output=jsonpath={..claimName}"]);
        for (claim, volume) in VOLUMES {
            assert!(pods.split(' ').any(|used| used == claim), "no pod uses {claim}: {pods}");
            assert_eq!(kubectl.json(&["get", "pvc", claim, "--namespace=depot"])["spec"]["volumeName"], volume);
        }
    });
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn a_new_machine_starts_from_the_repository() {
    Hosts::new("repository").on(0, || {
        let released = unpacked("raft-store");
        let backups = extract("repository", &[]);
        let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        // A backup has no loaded images.
        output(Command::new("cp").arg("--archive").arg(released.path().join("images")).arg(data.path()));

        let restic = std::env::var("STEERSMAN_RESTIC").expect("`cargo xtask test --suite released` sets it");
        let path = format!("{restic}:{}", std::env::var("PATH").expect("set"));
        let repository = format!("--backup-repository={}", backups.path().join("repository").display());
        let key = format!("--backup-key-file={}", backups.path().join("backup.key").display());
        let up = SteerUp::start_with(Options {
            data: Some(data),
            environment: vec![("PATH", path.into())],
            ..Options::with(&["--restore", "latest", &repository, &key])
        });
        wait_for_the_page(released.path());
        assert_whole(&up.kubectl());
    });
}
