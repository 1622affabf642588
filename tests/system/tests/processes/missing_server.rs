//! The pods of an agent whose only server does not respond.

use super::TIMEOUT;
use serde_json::{Value, json};
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::until;

/// Starts a StatefulSet with one pod on the agent, and returns the argument by which its process is found.
fn start(kubectl: &Kubectl, name: &str, tolerations: &Value) -> String {
    let mark = super::version(name);
    let container = json!({"name": "main", "command": ["sh", "-c", "while sleep 1; do :; done", mark]});
    let spec = json!({"runtimeClassName": "process", "nodeSelector": {"kubernetes.io/hostname": "far"},
        "terminationGracePeriodSeconds": 1, "tolerations": tolerations, "containers": [container]});
    let labels = json!({"app": name});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}});
    kubectl.ok_with(&["apply", "-f", "-"], &set.to_string());
    kubectl.wait_for(TIMEOUT, &format!("statefulset/{name}"), "{.status.readyReplicas}", "1");
    mark
}

fn runs(mark: &str) -> bool {
    !process::find_by_args(|words| words.last().is_some_and(|word| word == mark)).is_empty()
}

#[test]
fn a_new_cluster_keeps_its_pods_and_the_agent_logs_the_one_that_it_stops() {
    let timeouts = ["--node-monitor-grace-period", "8s", "--default-unreachable-toleration-seconds", "1s"];
    let up = SteerUp::start_with(Options::with(&timeouts));
    let kubectl = up.kubectl();
    let agent = Agent::join(&up, "far");
    let kept = start(&kubectl, "kept", &json!([]));
    kubectl.wait_for(TIMEOUT, "pod/kept-0", r"{.metadata.annotations.steersman\.io/fencing-suspended}", "1");
    // Once this pod runs, the agent has seen that annotation. Its deadline is later than the other's would be.
    let own = json!([{"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
        "tolerationSeconds": 4}]);
    let fenced = start(&kubectl, "fenced", &own);

    assert!(process::signal(up.pid(), Signal::STOP));
    let is_logged = |line: &str| line.contains("no server has responded") && line.contains("pod=fenced-0");
    until(TIMEOUT, "the stop is logged", || !runs(&fenced) && agent.log().lines().any(is_logged), || agent.log());
    assert!(runs(&kept), "{}", agent.log());

    assert!(process::signal(up.pid(), Signal::CONT));
    until(TIMEOUT, "the fenced pod runs again", || runs(&fenced), || agent.log());
}
