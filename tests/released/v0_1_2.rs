//! The data of 0.1.2: grants, Pod Security, an Ingress, and a backup file with a volume.

use crate::sample::{PAGE, Sample, TIMEOUT, open, restore_file, wait_for_page};
use std::path::Path;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

static SAMPLE: Sample = Sample::of("460ebdc3");

const BACKUP: &str = "backups/on-demand-20261230T100220.629Z.state.gz";
const VOLUME: &str = "nodes/node-1/volumes/pvc-0d8d7344-bc43-4a03-84b3-1cf91a60a541";

/// Checks that the volume has its file of 2 MB, although its claim is for 1 MiB.
fn assert_volume_is_whole(data: &Path) {
    let released = SAMPLE.unpack("raft-store");
    let read = |data: &Path| std::fs::read(data.join(VOLUME).join("larger-than-the-claim")).expect("it is there");
    let content = read(data);
    assert!(content.len() > 1 << 20 && content == read(released.path()), "{} bytes", content.len());
}

#[test]
fn the_default_store_opens() {
    let up = open(SAMPLE.unpack("raft-store"), &[]);
    SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    assert_volume_is_whole(up.data().path());
}

#[test]
fn a_grant_works_and_a_revoked_one_does_not() {
    let up = open(SAMPLE.unpack("raft-store"), &[]);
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
    let up = open(SAMPLE.unpack("raft-store"), &[]);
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
    let old = SAMPLE.unpack("raft-store");
    let data = restore_file(old.path(), BACKUP);
    let up = open(data, &[]);
    SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    eventually(TIMEOUT, "the files of the claim are restored", || {
        let page = std::fs::read_to_string(up.data().path().join(VOLUME).join("index.html"));
        if page.as_ref().is_ok_and(|page| page.contains(PAGE)) { Ok(()) } else { Err(format!("{page:?}")) }
    });
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_ingress_serves_the_volume_with_the_stored_authority() {
    SAMPLE.alone(|| {
        let up = open(SAMPLE.unpack("raft-store"), &[]);
        wait_for_page(up.data().path(), "https://keeper.localhost", PAGE);
        assert_volume_is_whole(up.data().path());
    });
}
