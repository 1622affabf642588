//! The certificate of a pod on a joined node, and its way through a replacement of the authority.

use super::TIMEOUT;
use super::servers::Backend;
use serde_json::json;
use std::path::Path;
use steersman_http::pki::{names_issuer, validity};
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::binary;
use steersman_tests::wait::{eventually, until};

/// Creates a pod on the node `far` that copies the files of its volume into a directory twice a second.
fn create_pod(k: &Kubectl, directory: &Path) {
    let signer = "steersman.io/pod";
    let sources = json!([
        {"podCertificate": {"signerName": signer, "keyType": "ED25519", "maxExpirationSeconds": 3600,
            "keyPath": "key", "certificateChainPath": "chain"}},
        {"clusterTrustBundle": {"signerName": signer, "labelSelector": {}, "path": "roots"}},
    ]);
    // With root, the directory around a new mount point is the pod's own, so the copies go to its parent.
    let inner = directory.join("inner");
    std::fs::create_dir(&inner).expect("a directory");
    let script = format!(
        "cd {}; while :; do for file in key chain roots; do cat inner/tls/$file >copy && mv copy $file; done; \
         sleep 0.5; done",
        directory.display()
    );
    let container = json!({"name": "main", "command": ["sh", "-c", script], "workingDir": inner,
        "volumeMounts": [{"name": "tls", "mountPath": inner.join("tls")}]});
    let spec = json!({"nodeSelector": {"kubernetes.io/hostname": "far"}, "runtimeClassName": "process",
        "terminationGracePeriodSeconds": 0, "containers": [container],
        "volumes": [{"name": "tls", "projected": {"sources": sources}}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
    k.ok_with(&["create", "-f", "-"], &pod.to_string());
}

#[test]
fn a_pod_gets_a_certificate_of_the_cluster_and_follows_its_authority() {
    let scratch = tempfile::tempdir().expect("a directory");
    let up = Backend::Raft.first(&[]);
    let k = up.kubectl();
    let _agent = Agent::join(&up, "far");
    create_pod(&k, scratch.path());
    let read = |file: &str| std::fs::read_to_string(scratch.path().join(file)).unwrap_or_default();
    let is_of_first_root = || names_issuer(&read("chain"), &read("roots"));
    let describe = || k.ok(&["describe", "pod", "web"]);
    until(TIMEOUT, "the pod has its files", is_of_first_root, describe);
    assert!(read("key").starts_with("-----BEGIN PRIVATE KEY-----"));
    assert_eq!(validity(&read("chain")).map(|(from, until)| until.since(from).as_secs()), Some(3600));
    let old = read("roots");

    let steer = up.kubectl().with_program(binary());
    steer.ok(&["authority", "add"]);
    until(TIMEOUT, "the pod trusts both roots", || read("roots").matches("BEGIN").count() == 2, describe);
    eventually(TIMEOUT, "the nodes have confirmed", || {
        let output = steer.run(&["authority", "switch", "--force"]);
        if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
    });
    let is_renewed = || !read("roots").starts_with(&old) && is_of_first_root() && !names_issuer(&read("chain"), &old);
    until(TIMEOUT * 2, "the new root has issued", is_renewed, describe);
}
