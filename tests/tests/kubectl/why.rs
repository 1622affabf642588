//! Explanations of scheduling decisions with `steer why` and the API.

use crate::{TIMEOUT, apply, has};
use serde_json::Value;
use std::process::Command;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};

const PODS: &str = "
apiVersion: v1
kind: Pod
metadata: {name: here}
spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 100m}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: nowhere}
spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 1000}}}]}
";

fn steer_why(up: &SteerUp, pod: &str) -> String {
    let mut command = Command::new(binary());
    let output = command.args(["why", pod]).env("KUBECONFIG", up.kubeconfig()).output().expect("steer starts");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn why_explains_the_result_for_each_node() {
    let options = || Options::with(&["--nodes", "0", "--simulated-nodes", "3", "--default-runtime", "simulated"]);
    let mut up = SteerUp::start_with(options());
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "nodes", "{.items[*].status.conditions[?(@.type=='Ready')].status}", "True True True");
    apply(&k, PODS);
    k.wait_for(TIMEOUT, "pod/here", "{.status.phase}", "Running");
    k.wait_for(TIMEOUT, "pod/nowhere", "{.status.conditions[?(@.type=='PodScheduled')].reason}", "Unschedulable");

    let node = k.ok(&["get", "pod", "here", "-o", "jsonpath={.spec.nodeName}"]);
    let output = steer_why(&up, "pod/here");
    has(&output, "pod/here: Bound");
    has(&output, &format!("placed on {node}: the best of 3 feasible among 3 nodes"));
    has(&output, "LEASTALLOCATED");
    let explained = k.ok(&["get", "--raw", "/api/v1/namespaces/default/pods/here/explain"]);
    let explained: Value = serde_json::from_str(&explained).expect("JSON");
    let nodes = explained["nodes"].as_array().expect("a list");
    assert!(nodes.len() == 3 && nodes.iter().all(|node| node["scores"]["LeastAllocated"].is_i64()), "{explained}");

    let output = steer_why(&up, "pod/nowhere");
    has(&output, "pod/nowhere: Unschedulable");
    has(&output, "0/3 nodes are available: 3 Insufficient cpu");
    has(&output, "simulated-0002");

    // The chosen node stays known; the results of other nodes are lost with the server's memory.
    let data = up.data();
    up.stop(Signal::TERM);
    let up = SteerUp::start_with(Options { data: Some(data), ..options() });
    has(&steer_why(&up, "pod/here"), &format!("placed on {node}"));
}
