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
    let output =
        command.arg("why").args(pod.split(' ')).env("KUBECONFIG", up.kubeconfig()).output().expect("steer starts");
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
    has(&output, &format!("placed on {node}: the best of 3 feasible nodes out of 3"));
    assert!(output.starts_with("No problems found") && !output.contains("LEASTALLOCATED"), "{output}");
    has(&steer_why(&up, "pod/here --scores"), "LEASTALLOCATED");
    let explained = k.ok(&["get", "--raw", "/api/v1/namespaces/default/pods/here/explain"]);
    let explained: Value = serde_json::from_str(&explained).expect("JSON");
    let nodes = explained["nodes"].as_array().expect("a list");
    assert!(nodes.len() == 3 && nodes.iter().all(|node| node["scores"]["LeastAllocated"].is_i64()), "{explained}");

    let output = steer_why(&up, "pod/nowhere");
    assert!(output.starts_with("Error pod/nowhere: a pod fits on no node: it requests"), "{output}");
    has(&output, "pod/nowhere: Unschedulable");
    has(&output, "0/3 nodes are available: 3 Insufficient cpu");
    has(&output, "simulated-0002");

    // The chosen node stays known; the results of other nodes are lost with the server's memory.
    let data = up.data();
    up.stop(Signal::TERM);
    let up = SteerUp::start_with(Options { data: Some(data), ..options() });
    has(&steer_why(&up, "pod/here"), &format!("placed on {node}"));
}

const CONNECTED: &str = "
apiVersion: v1
kind: Pod
metadata: {name: client}
spec: {containers: [{name: main, image: web}]}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: db}}
spec: {containers: [{name: main, image: db, ports: [{name: sql, containerPort: 5432}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 15432, targetPort: sql}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: sql}]}]
";

#[test]
fn a_selected_container_waits_for_a_node_that_enforces_its_policy() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let k = up.kubectl();
    apply(&k, "apiVersion: v1\nkind: Node\nmetadata: {name: old}");
    let report = |condition: &str| {
        let status = serde_json::json!({"status": {
            "allocatable": {"cpu": "1", "memory": "1Gi", "pods": "9"},
            "runtimeHandlers": [{"name": "container"}],
            "conditions": [{"type": "Ready", "status": "True"}, {"type": "PodNetwork", "status": condition}],
        }});
        k.ok(&["patch", "node", "old", "--subresource=status", "--type=merge", "-p", &status.to_string()]);
    };
    report("False");
    // Policies restrict scheduling only in a cluster with a routed node. This one takes no pods.
    apply(&k, "apiVersion: v1\nkind: Node\nmetadata: {name: routed}");
    let routed = r#"{"status": {"conditions": [{"type": "PodNetwork", "status": "True"}]}}"#;
    k.ok(&["patch", "node", "routed", "--subresource=status", "--type=merge", "-p", routed]);
    apply(&k, "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: deny}\nspec: {podSelector: {}}");
    let spec = "{runtimeClassName: container, tolerations: [{operator: Exists}], containers: [{name: c, image: db}]}";
    apply(&k, &format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: db}}\nspec: {spec}"));
    k.wait_for_output(TIMEOUT, &["describe", "pod", "db"], &["didn't enforce the pod's NetworkPolicy"]);
    report("True");
    k.wait_for(TIMEOUT, "pod/db", "{.spec.nodeName}", "old");
    report("False");
    let reason = "{.status.conditions[?(@.type=='NetworkPolicyEnforced')].reason}";
    k.wait_for(TIMEOUT, "pod/db", reason, "NetworkPolicyNotEnforced");
    k.wait_for_output(TIMEOUT, &["get", "events"], &["NetworkPolicyNotEnforced"]);
}

#[test]
fn why_explains_a_connection() {
    let up = SteerUp::start_with(Options::with(&[
        "--nodes",
        "0",
        "--simulated-nodes",
        "2",
        "--default-runtime",
        "simulated",
    ]));
    let k = up.kubectl();
    apply(&k, CONNECTED);
    k.wait_for(TIMEOUT, "pod/client", "{.status.phase}", "Running");
    k.wait_for(
        TIMEOUT,
        "endpointslices",
        "{.items[?(@.metadata.generateName=='db-')].endpoints[*].conditions.ready}",
        "true",
    );
    let why = |flags: &str| {
        let mut command = Command::new(binary());
        command.args(["why", "pod/client"]).args(flags.split(' ')).env("KUBECONFIG", up.kubeconfig());
        let output = command.output().expect("steer starts");
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (code, output) = why("--to service/db --port 15432");
    has(
        &output,
        "no ingress rule of NetworkPolicy default/db allows pod default/client to reach pod default/db on port 5432",
    );
    assert_eq!(code, Some(1));
    has(&why("--to service/db --port 15432 --protocol UDP").1, "has no port 15432/UDP, only 15432/TCP");
    has(&why("--to pod/db --to-namespace kube-system --port 1").1, "pod kube-system/db does not exist");

    k.ok(&["label", "pod", "client", "app=web"]);
    let (code, output) = why("--to pod/db --port 5432 -o json");
    assert_eq!(code, Some(0), "{output}");
    let result: Value = serde_json::from_str(&output).expect("JSON");
    assert!(result["works"] == true && result["findings"][0]["policies"][0] == "default/db", "{result}");
}
