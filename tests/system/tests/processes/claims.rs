//! The use and the clones of claims on an agent, which has only the rights of a node.

use super::{Options, SteerUp, TIMEOUT};
use serde_json::{Value, json};
use std::path::Path;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::{Signal, signal};
use steersman_tests::wait::until;

const WRITE: &str = "head -c 3000000 /dev/urandom >data && cksum data >sum && echo written";
const COMPARE: &str = "cksum data | cmp - sum && echo equal";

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
    run_with_claim(&k, "db", Value::Null, WRITE, mounts.path());
    wait_for(&k, &["logs", "db"], "written");

    let source = json!({"kind": "PersistentVolumeClaim", "name": "db"});
    run_with_claim(&k, "copy", source, COMPARE, mounts.path());
    wait_for(&k, &["logs", "copy"], "equal");

    let series = "kubelet_volume_stats_inodes_used{namespace=\"default\",persistentvolumeclaim=\"copy\"} 2";
    wait_for(&k, &["get", "--raw", "/api/v1/nodes/worker/proxy/metrics"], series);
    let events = ["get", "events", "--field-selector", "reason=VolumeOverRequest,involvedObject.name=db"];
    wait_for(&k, &events, "more than the 1Mi requested");
}

/// Returns the names in a directory, which may be missing.
fn names_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Returns the process ID of the shim of a node's only pod.
fn only_shim(node: &Path) -> u32 {
    let pods = node.join("pods");
    let mut records = names_in(&pods).into_iter().map(|uid| pods.join(uid).join("shim.json"));
    let record = records.find_map(|path| std::fs::read(path).ok()).expect("a shim");
    let record: Value = serde_json::from_slice(&record).expect("JSON");
    serde_json::from_value(record["pid"].clone()).expect("a process ID")
}

#[test]
fn a_clone_whose_agent_is_killed_during_the_copy_is_completed_by_the_next_one() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let agent = Agent::join(&up, "worker");
    let k = up.kubectl();
    let mounts = tempfile::tempdir().expect("a folder");
    run_with_claim(&k, "db", Value::Null, WRITE, mounts.path());
    wait_for(&k, &["logs", "db"], "written");
    let node = agent.data().join("nodes/worker");
    let volumes = node.join("volumes");
    let standbys = volumes.join(".standbys");

    // The round sends the files, and then waits for a pause that the stopped shim does not begin.
    k.ok(&["annotate", "persistentvolumeclaim", "db", "steersman.io/max-pause=10m"]);
    let shim = only_shim(&node);
    assert!(signal(shim, Signal::STOP));
    let source = json!({"kind": "PersistentVolumeClaim", "name": "db"});
    run_with_claim(&k, "copy", source, COMPARE, mounts.path());
    let has_files = || {
        // Beside the files, a round has its journal.
        let is_copying = names_in(&standbys).iter().any(|name| names_in(&standbys.join(name).join("round")).len() > 1);
        // The agent continues a stopped shim after some seconds, so a very slow machine may miss the round.
        is_copying || names_in(&volumes).iter().filter(|name| name.starts_with("pvc-")).count() == 2
    };
    until(TIMEOUT, "the copy has files", has_files, || agent.log());
    let restart = agent.crash();
    assert!(signal(shim, Signal::CONT));
    let agent = restart(&up);

    wait_for(&k, &["logs", "copy"], "equal");
    until(TIMEOUT, "no standby is left", || names_in(&standbys).is_empty(), || agent.log());
    let restarts = k.ok(&["get", "pod", "db", "--output", "jsonpath={.status.containerStatuses[0].restartCount}"]);
    assert_eq!(restarts.trim(), "0", "the pod of the source was restarted");
}
