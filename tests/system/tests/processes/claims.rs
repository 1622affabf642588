//! The use and the clones of claims on an agent, which has only the rights of a node.

use super::{Options, SteerUp, TIMEOUT};
use serde_json::{Value, json};
use std::path::Path;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::until;

/// Creates a claim of 1Mi, and a pod of the same name that runs a script in it.
fn run_with_claim(k: &Kubectl, name: &str, source: Value, script: &str, mounts: &Path) {
    let path = mounts.join(name).display().to_string();
    let mut claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}});
    if !source.is_null() {
        claim["spec"]["dataSource"] = source;
    }
    let container = json!({"name": "main", "image": "none", "workingDir": mounts,
        "command": ["sh", "-c", format!("cd {path} && {script}; exec sleep 1000")],
        "volumeMounts": [{"name": "data", "mountPath": path}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"runtimeClassName": "process", "terminationGracePeriodSeconds": 0, "containers": [container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}});
    k.ok_with(&["apply", "-f", "-"], &json!({"apiVersion": "v1", "kind": "List", "items": [claim, pod]}).to_string());
}

fn wait_for(k: &Kubectl, args: &[&str], expected: &str) {
    // A claim may be measured only once a minute.
    until(TIMEOUT * 4, expected, || k.run(args).stdout.contains(expected), || k.run(args).to_string());
}

#[test]
fn a_claim_reports_its_use_and_is_cloned_under_its_running_pod() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let _agent = Agent::join(&up, "worker");
    let k = up.kubectl();
    let mounts = tempfile::tempdir().expect("a folder");
    let write = "head -c 3000000 /dev/urandom >data && cksum data >sum && echo written";
    run_with_claim(&k, "db", Value::Null, write, mounts.path());
    wait_for(&k, &["logs", "db"], "written");

    let source = json!({"kind": "PersistentVolumeClaim", "name": "db"});
    run_with_claim(&k, "copy", source, "cksum data | cmp - sum && echo equal", mounts.path());
    wait_for(&k, &["logs", "copy"], "equal");

    let series = "kubelet_volume_stats_inodes_used{namespace=\"default\",persistentvolumeclaim=\"copy\"} 2";
    wait_for(&k, &["get", "--raw", "/api/v1/nodes/worker/proxy/metrics"], series);
    let events = ["get", "events", "--field-selector", "reason=VolumeOverRequest,involvedObject.name=db"];
    wait_for(&k, &events, "more than the 1Mi that it has requested");
}
