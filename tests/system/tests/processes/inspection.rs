//! Checks that `steer why` can see which ports a process pod listens on.

use super::TIMEOUT;
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

/// Starts a pod, and a Service with the same name that targets port 8080.
fn start(kubectl: &Kubectl, name: &str, command: &[&str]) {
    let container = json!({"name": "main", "image": "none", "command": command});
    let metadata = json!({"name": name, "labels": {"app": name}});
    let spec = json!({"runtimeClassName": "process", "containers": [container]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    let spec = json!({"selector": {"app": name}, "ports": [{"port": 8080}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    kubectl.ok_with(&["apply", "-f", "-"], &format!("{pod}\n{service}"));
    kubectl.wait_for(TIMEOUT, &format!("pod/{name}"), "{.status.containerStatuses[0].ready}", "true");
}

#[test]
fn a_process_that_listens_on_another_port_is_a_finding() {
    let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
    start(&up.kubectl(), "web", &["steer", "example", "http", "--port", "3000"]);
    let steer = up.kubectl().with_program(binary());
    let why = || steer.run(&["why", "service/web"]).stdout;
    until(TIMEOUT, "the remedy has the real port", || why().contains("Set targetPort to 3000"), why);
}

#[test]
fn a_process_without_listeners_is_not_known_to_have_closed_ports() {
    let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
    start(&up.kubectl(), "wrapper", &["sleep", "600"]);
    let response = up.kubectl().ok(&["get", "--raw", "/apis/steersman.io/v1/namespaces/default/inspections/wrapper"]);
    let inspection: Value = serde_json::from_str(&response).unwrap();
    assert_eq!(inspection.get("sockets"), Some(&Value::Null));
}
