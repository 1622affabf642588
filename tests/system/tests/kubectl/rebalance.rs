//! Load balancing of pods with the `--rebalance` flag.

use crate::{TIMEOUT, apply, has};
use std::collections::BTreeMap;
use std::process::Command;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

const WEB: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 7}}}]}
";

#[test]
fn pods_are_rebalanced_to_a_free_node_with_an_explanation() {
    let up = SteerUp::start_with(Options::with(&[
        "--nodes",
        "0",
        "--simulated-nodes",
        "2",
        "--default-runtime",
        "simulated",
        "--rebalance",
        "--rebalance-after",
        "1",
    ]));
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "node/simulated-0002", "{.status.conditions[?(@.type=='Ready')].status}", "True");
    k.ok(&["cordon", "simulated-0002"]);
    apply(&k, WEB);
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "4");
    k.ok(&["uncordon", "simulated-0002"]);
    eventually(TIMEOUT, "each node has its half", || {
        let nodes = k.ok(&["get", "pods", "-o", "jsonpath={.items[*].spec.nodeName}"]);
        let mut counts = BTreeMap::<&str, usize>::new();
        nodes.split_whitespace().for_each(|node| *counts.entry(node).or_default() += 1);
        if counts.into_values().eq([2, 2]) { Ok(()) } else { Err(nodes) }
    });
    let mut command = Command::new(binary());
    command.args(["why", "node/simulated-0001"]).env("KUBECONFIG", up.kubeconfig());
    let output = command.output().expect("steer starts");
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    has(&output, "Rebalanced");
    has(&output, "is evicted for rebalancing: simulated-0001 is");
    has(&k.ok(&["get", "events"]), "Evicted for rebalancing: simulated-0001 is");
}
