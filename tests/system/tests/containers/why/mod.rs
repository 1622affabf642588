//! `steer why` for URLs and connections, against what really happens on two hosts.

mod generated;
mod inside;
mod redirects;

use crate::network::{server, service};
use crate::routed::load;
use crate::{TIMEOUT, apply, catalog, has, start};
use serde_json::{Value, json};
use std::net::SocketAddr;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Hosts, nft};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

const PORT: &str = "{.status.daemonEndpoints.kubeletEndpoint.Port}";
const LINK_DOWN: &str = r#"{.status.conditions[?(@.type=="LinkDown")].status}"#;

fn server_on(node: &str, name: &str) -> Value {
    let mut pod = server(name, 0);
    pod["spec"]["nodeName"] = node.into();
    pod
}

fn options(hosts: &Hosts, node: &str) -> Options {
    let listen = Some(SocketAddr::new(hosts.address(0), 0).to_string());
    Options { listen, ..Options::with(&["--dashboard=off", "--node-monitor-grace-period=20", "--node-name", node]) }
}

/// Repeats a command of `steer` until it has an exit code and prints a text. Returns its output.
#[track_caller]
fn prints(steer: &Kubectl, command: &str, code: i32, text: &str) -> String {
    eventually(TIMEOUT, text, || {
        let output = steer.run(&Vec::from_iter(command.split(' ')));
        if output.status == Some(code) && output.stdout.contains(text) {
            Ok(output.stdout)
        } else {
            Err(output.to_string())
        }
    })
}

/// Checks that only a user who may run commands in the pod `near` gets trials, and only from its own network.
fn check_limits_of_trials(k: &Kubectl, hosts: &Hosts) {
    let request = ["create", "--raw", "/apis/steersman.io/v1/trials?namespace=default&pod=near", "-f", "-"];
    let to = SocketAddr::new(hosts.address(0), 6450);
    k.ok(&["create", "rolebinding", "ann", "--clusterrole=view", "--user=ann"]);
    k.fails_with(&[&request[..], &["--as=ann"]].concat(), "[]", &["pods/exec"]);
    for trial in [json!({"FromHost": to}), json!({"ToListener": [to]})] {
        has(&k.ok_with(&request, &json!([trial]).to_string()), "only from the pod's own network");
    }
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CONNECT"], "resources": ["pods/exec"]});
    let validation = json!({"expression": "request.name != 'near'", "message": "no commands in this pod"});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    let binding = json!({"policyName": "closed", "validationActions": ["Deny"]});
    for (kind, spec) in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)] {
        let version = "admissionregistration.k8s.io/v1";
        apply(k, &[json!({"apiVersion": version, "kind": kind, "metadata": {"name": "closed"}, "spec": spec})]);
    }
    let untried =
        prints(&k.with_program(binary()), "why pod/near --to pod/near --port 80", 0, "no commands in this pod");
    has(&untried, "no obstacle found, but not every path was tested");
    k.ok(&["delete", "validatingadmissionpolicybinding", "closed"]);
}

#[test]
#[ignore = "needs root"]
fn a_firewall_between_the_hosts_is_found_with_the_port_to_open() {
    let hosts = Hosts::new("why-link");
    let image = catalog::busybox().docker_archive(&["busybox:1"]);
    let wall =
        "table ip wall { chain input { type filter hook input priority 0; iifname cable tcp dport 6450 drop; }; }";
    for side in [0, 1] {
        hosts.on(side, || nft(&[wall]));
    }
    hosts.on(0, || {
        let up = SteerUp::start_with(options(&hosts, "a"));
        let agent = hosts.on(1, || Agent::join(&up, "b"));
        for data in [up.data().path(), agent.data()] {
            load(binary(), &image, data);
        }
        let k = up.kubectl();
        let steer = k.with_program(binary());
        start(&k, &[server_on("a", "near"), server_on("b", "far"), service("far", json!([{"port": 80}]))]);
        let connection = "why pod/near --to service/far --port 80";
        let refused = prints(&steer, connection, 1, "node b at 10.214.7.2:6450");
        has(&refused, "does not work");
        check_limits_of_trials(&k, &hosts);
        assert_eq!(k.ok(&["get", "node/a", "-o", &format!("jsonpath={PORT}")]), "6450");
        let mut rival = service("rival", json!([{"port": 6450}]));
        rival["spec"]["type"] = "LoadBalancer".into();
        apply(&k, &[rival]);
        prints(&steer, "why service/rival", 0, "the port is reserved");
        k.ok(&["delete", "service", "rival"]);

        let other = SteerUp::start_with(options(&hosts, "c"));
        let port = other.kubectl().wait_for_output(TIMEOUT, &["get", "node/c", "-o", &format!("jsonpath={PORT}")], &[]);
        assert!(!["", "0", "6450"].contains(&port.as_str()), "{port}");
        let warning = format!("port 6450 is in use, so other nodes connect to this node at 10.214.7.1:{port}");
        eventually(TIMEOUT, &warning, || if other.output().contains(&warning) { Ok(()) } else { Err(other.output()) });
        drop(other);

        let finding = "node/a: the node reports LinkDown: its pods cannot reach the pods on node b at 10.214.7.2:6450";
        prints(&steer, "why", 1, finding);

        // The new agent takes the port over from the network process of its predecessor.
        nft(&["delete table ip wall"]);
        let restart = agent.crash();
        let _agent = hosts.on(1, || restart(&up));
        k.wait_for(TIMEOUT, "node/a", LINK_DOWN, "False");
        has(&prints(&steer, connection, 0, "80/TCP: works"), "pod default/near connects to service default/far");
        prints(&steer, "why pod/far --to pod/near --port 81", 1, "Connection refused");
        assert_eq!(k.ok(&["get", "node/b", "-o", &format!("jsonpath={PORT}")]), "6450");
    });
}
