//! A volume that moves between two agents, with real files and the commands of a user.

use super::TIMEOUT;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

const CLAIM: &str = "data-db-0";

/// Runs `steer volume`, and returns all that it prints: as an error if it fails.
fn volume(up: &SteerUp, words: &[&str]) -> Result<String, String> {
    let home = up.data();
    let mut command = Command::new(binary());
    command.arg("volume").args(words).env_clear().env("HOME", home.path()).env("KUBECONFIG", up.kubeconfig());
    let output = command.output().expect("it starts");
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Starts a pod that adds a line to its volume at its start, and another while it terminates. Only a last round has that
/// line.
fn start_database(k: &Kubectl, working_directory: &Path) {
    let script = "trap 'echo stop >> data/log; exit' TERM; echo start >> data/log; while :; do sleep 0.1; done";
    let container = json!({"name": "main", "command": ["sh", "-c", script], "workingDir": working_directory,
        "volumeMounts": [{"name": "data", "mountPath": working_directory.join("data")}]});
    let claim = json!({"metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let template = json!({"metadata": {"labels": {"app": "db"}},
        "spec": {"runtimeClassName": "process", "containers": [container]}});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {"selector": {"matchLabels": {"app": "db"}}, "template": template, "volumeClaimTemplates": [claim]}});
    k.ok_with(&["apply", "-f", "-"], &set.to_string());
}

fn wait_for_log(k: &Kubectl, directory: &Path, expected: &str) {
    let log = || fs::read_to_string(directory.join("log")).unwrap_or_default().replace('\n', " ");
    let state = || format!("{:?}\n{}", log(), k.run(&["get", "pv,events", "--output", "yaml"]));
    until(TIMEOUT, expected, || log().trim_end() == expected, state);
}

#[test]
fn a_volume_moves_on_request_and_on_a_drain_and_its_standby_replaces_it() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let k = up.kubectl();
    let one = Agent::join(&up, "one");
    let working_directory = tempfile::tempdir().expect("a folder");
    start_database(&k, working_directory.path());
    k.wait_for(TIMEOUT, &format!("pvc/{CLAIM}"), "{.status.phase}", "Bound");
    let name = k.ok(&["get", "pvc", CLAIM, "--output", "jsonpath={.spec.volumeName}"]);
    let two = Agent::join(&up, "two");
    let directory =
        |agent: &Agent, node: &str| -> PathBuf { agent.data().join(format!("nodes/{node}/volumes/{name}")) };
    let on_one = directory(&one, "one");
    let on_two = directory(&two, "two");
    wait_for_log(&k, &on_one, "start");
    // More than the window of a stream.
    let large: Vec<u8> = (0..3_u32 << 20).map(|at| at.wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
    fs::write(on_one.join("large"), &large).expect("written");

    let refusal = volume(&up, &["move", CLAIM, "--to", "three"]).expect_err("no such node");
    assert!(refusal.contains("there is no node three"), "{refusal}");
    k.wait_for(TIMEOUT, "node/two", "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
    k.wait_for(TIMEOUT, "node/two", "{.spec.taints}", "");
    let moved = volume(&up, &["move", CLAIM, "--to", "two"]).expect("it moves");
    assert!(moved.contains("moved from node one to node two"), "{moved}");
    wait_for_log(&k, &on_two, "start stop start");
    assert!(fs::read(on_two.join("large")).expect("moved") == large);
    until(TIMEOUT, "the old directory is removed", || !on_one.exists(), || one.log());

    k.ok(&["annotate", "pvc", CLAIM, "steersman.io/standby=1s"]);
    let copied = "{.status.conditions[?(@.type==\"Standby\")].status}";
    k.wait_for(TIMEOUT, &format!("pvc/{CLAIM}"), copied, "True");
    let series =
        format!("steersman_volume_standby_age_seconds{{namespace=\"default\",persistentvolumeclaim=\"{CLAIM}\"}}");
    k.wait_for_output(TIMEOUT, &["get", "--raw", "/metrics"], &[&series]);
    k.ok(&["drain", "two"]);
    let drained = fs::read_to_string(on_one.join("log")).expect("the drain has waited for the move");
    assert!(drained.starts_with("start\nstop\nstart\nstop\n"), "{drained}");
    wait_for_log(&k, &on_one, "start stop start stop start");
    k.ok(&["uncordon", "two"]);

    // The status may lag by one round, and the next one may have begun before the last line was written.
    let moment = || k.ok(&["get", "pvc", CLAIM, "--output", "jsonpath={.status.conditions[0].lastProbeTime}"]);
    for _ in 0..3 {
        let before = moment();
        until(TIMEOUT, "another round", || moment() > before, || format!("{:?}", volume(&up, &["list"])));
    }
    fs::rename(&on_one, one.data().join("lost")).expect("renamed");
    eventually(TIMEOUT, "the loss is noticed", || {
        let list = volume(&up, &["list"])?;
        if list.contains("is missing") { Ok(()) } else { Err(list) }
    });
    let promoted = volume(&up, &["promote", CLAIM]).expect("it is promoted");
    assert!(promoted.contains("The standby on node two is now the volume"), "{promoted}");
    wait_for_log(&k, &on_two, "start stop start stop start start");
    assert!(fs::read(on_two.join("large")).expect("kept") == large);
}
