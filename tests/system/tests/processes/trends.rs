//! The past of a workload in `steer top`: across a rollout and a restart of the server, and only for its namespace.

use super::TIMEOUT;
use serde_json::json;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};

const NODE: [&str; 2] = ["--default-runtime", "process"];

fn apply(k: &Kubectl, script: &str) {
    let labels = json!({"app": "web"});
    let container = json!({"name": "app", "image": "none", "command": ["sh", "-c", script]});
    let pod = json!({"terminationGracePeriodSeconds": 0, "containers": [container]});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    let object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec});
    k.ok_with(&["apply", "-f", "-"], &object.to_string());
}

#[test]
fn the_past_of_a_workload_outlasts_its_pods_and_the_server_but_not_its_namespace() {
    let mut up = SteerUp::start_with(Options::with(&NODE));
    let k = up.kubectl().in_namespace("shop");
    let steer = k.with_program(binary());
    k.ok(&["create", "namespace", "shop"]);
    apply(&k, "exec sleep 600");
    steer.wait_for_output(TIMEOUT, &["top", "workloads"], &["deployment/web", "REQUESTS"]);
    apply(&k, "exec sleep 601");
    steer.wait_for_output(TIMEOUT, &["top", "workloads", "deploy/web", "--since=1h"], &["revision 2"]);
    k.ok(&["delete", "deployment", "web"]);
    steer.fails(&["top", "workloads", "--since=8d"], &["at most 7d"]);
    k.fails(&["get", "--raw", "/apis/steersman.io/v1/trends?namespace=shop", "--as=guest"], &["Forbidden"]);

    let data = Some(up.data());
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    let up = SteerUp::start_with(Options { data, ..Options::with(&NODE) });
    let k = up.kubectl().in_namespace("shop");
    let steer = k.with_program(binary());
    steer.wait_for_output(TIMEOUT, &["top", "workloads", "web", "--since=7d", "-o", "json"], &[r#""revision": "2""#]);

    k.ok(&["delete", "namespace", "shop"]);
    k.ok(&["create", "namespace", "shop"]);
    steer.fails(&["top", "workloads", "web"], &["no workload web"]);
}
