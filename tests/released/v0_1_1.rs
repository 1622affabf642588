//! The data of 0.1.1: custom resources, roles, policies, a backup file and a loaded image.

use crate::sample::{PAGE, Sample, TIMEOUT, open, output, restore_file};
use crate::subset::missing;
use serde_json::json;
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{SteerUp, binary};
use steersman_tests::wait::eventually;

static SAMPLE: Sample = Sample::of("accfa4c6");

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
    let up = open(SAMPLE.unpack("raft-store"), &[]);
    SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    assert_works(&up);
}

#[test]
fn a_store_of_sqlite_opens() {
    let data = SAMPLE.unpack("sqlite-store");
    let store = format!("sqlite:{}", data.path().join("objects.sqlite").display());
    let up = open(data, &["--store", &store]);
    SAMPLE.assert_whole(&up.kubectl(), "sqlite-store");
    assert_works(&up);
}

#[test]
fn a_backup_is_restored_into_an_empty_directory() {
    let old = SAMPLE.unpack("raft-store");
    let data = restore_file(old.path(), "backups/on-demand-20261226T182246.510Z.state.gz");
    SAMPLE.assert_whole(&open(data, &[]).kubectl(), "raft-store");
}

#[test]
fn a_loaded_image_is_listed() {
    let data = SAMPLE.unpack("raft-store");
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
    let up = open(SAMPLE.unpack("raft-store"), &[]);
    up.kubectl().wait_for_output(TIMEOUT, &["logs", "keeper-0", "--namespace=depot"], &[PAGE]);
}
