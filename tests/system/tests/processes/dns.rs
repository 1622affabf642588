//! Pods that resolve each other by DNS name, on one host and across two.

use super::TIMEOUT;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::load::fetch;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;

const PODS: usize = 4;

/// A chain of pods: each responds with its name and the response of the next one, which it finds
/// through the headless service. The first one uses an alias.
fn chain() -> String {
    format!(
        "apiVersion: v1
kind: Service
metadata: {{name: chain}}
spec: {{clusterIP: None, selector: {{app: chain}}, ports: [{{name: http, port: 8080}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: door}}
spec: {{selector: {{statefulset.kubernetes.io/pod-name: chain-0}}, ports: [{{name: http, port: 8080}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: alias}}
spec: {{type: ExternalName, externalName: chain-1.chain.default.svc.cluster.local}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: chain}}
spec:
  replicas: {PODS}
  serviceName: chain
  podManagementPolicy: Parallel
  selector: {{matchLabels: {{app: chain}}}}
  template:
    metadata: {{labels: {{app: chain}}}}
    spec:
      runtimeClassName: process
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        command: [sh, -c]
        args:
        - |
          next=$(( ${{HOSTNAME##*-}} + 1 ))
          if [ $next = {PODS} ]; then exec steer example http; fi
          if [ $next = 1 ]; then exec steer example http --upstream alias:8080; fi
          exec steer example http --upstream chain-$next.chain:8080
        ports: [{{containerPort: 8080}}]
"
    )
}

/// Sends requests until the first pod responds with the whole chain.
fn wait_for_chain(address: SocketAddr) {
    let whole: String = (0..PODS).map(|n| format!("chain-{n} v1\n")).collect();
    eventually(TIMEOUT, "every pod reaches the next by its name", || {
        let response = fetch(address).map_err(|reason| format!("{reason:?}"))?;
        if response.trim() == whole.trim() { Ok(()) } else { Err(response) }
    });
}

fn apply(k: &Kubectl) -> SocketAddr {
    k.ok_with(&["apply", "-f", "-"], &chain());
    k.ok(&["rollout", "status", "statefulset/chain", "--timeout=60s"]);
    k.service_address("door", 8080)
}

#[test]
#[ignore = "needs root"]
fn pods_find_each_other_by_name_on_one_host() {
    let up = SteerUp::start();
    let k = up.kubectl();
    wait_for_chain(apply(&k));
    // A recreated pod has a new address but the same name.
    k.delete_returning_pod("chain-2");
    k.ok(&["rollout", "status", "statefulset/chain", "--timeout=60s"]);
    wait_for_chain(k.service_address("door", 8080));
}

#[test]
#[ignore = "needs root"]
fn pods_find_each_other_by_name_across_hosts() {
    let hosts = Hosts::new("names");
    hosts.on(0, || {
        let listen = SocketAddr::new(hosts.address(0), 0).to_string();
        let up = SteerUp::start_with(Options { listen: Some(listen), ..Options::default() });
        let k = up.kubectl();
        let _second = hosts.on(1, || Agent::join(&up, "second"));
        k.wait_for(TIMEOUT, "node/second", "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
        let address = apply(&k);
        let nodes = k.ok(&["get", "pods", "--output", "jsonpath={.items[*].spec.nodeName}"]);
        let nodes: BTreeSet<&str> = nodes.split_whitespace().collect();
        assert_eq!(nodes.len(), 2, "not spread: {nodes:?}");
        for side in [0, 1] {
            hosts.on(side, || wait_for_chain(address));
        }
    });
}
