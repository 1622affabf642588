//! The diagnosis with real pods: logs, history, ports, permissions, dumps, and the commands that wait.

use crate::{TIMEOUT, apply, cluster, has};
use serde_json::{Value, json};
use std::process::Command;
use steersman_tests::kubectl::{Kubectl, Running};
use steersman_tests::steer::binary;
use steersman_tests::wait::eventually;

/// A Deployment whose program fails unless its mode is `safe`.
fn web(mode: &str) -> String {
    let script = r#"[ $MODE = safe ] && exec sleep 1000; printf 'FATAL: unknown mode \033[2J%s\n' $MODE; exit 3"#;
    // Without a probe, a failing pod can be ready for a moment, which completes the rollout.
    let probe =
        json!({"exec": {"command": ["sh", "-c", "[ $MODE = safe ]"]}, "periodSeconds": 1, "timeoutSeconds": 30});
    let container = json!({"name": "main", "command": ["sh", "-c", script], "env": [{"name": "MODE", "value": mode}],
        "readinessProbe": probe});
    let pod = json!({"containers": [container], "terminationGracePeriodSeconds": 0});
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}})
    .to_string()
}

/// Returns kubectl and `steer` in a namespace in which `web` runs.
fn running(purpose: &str) -> (Kubectl, Kubectl) {
    let k = cluster().kubectl().in_new_namespace(purpose);
    apply(&k, &web("safe"));
    k.wait_for(TIMEOUT, "deployment/web", "{.status.availableReplicas}", "1");
    let steer = k.with_program(binary());
    (k, steer)
}

#[test]
fn why_begins_with_the_cause_the_change_and_a_remedy() {
    let (k, steer) = running("why-crash");
    // A log that cannot be read yet would add a note.
    eventually(TIMEOUT, "the diagnosis has neither a finding nor a note", || {
        let output = steer.run(&["why"]);
        let is_clean = output.status == Some(0) && output.stdout == "No problems found.\n";
        if is_clean { Ok(()) } else { Err(output.to_string()) }
    });
    let creation = steer.ok(&["diff", "--at", "1", "deployments"]);
    assert!(creation.contains("kubectl") && !creation.contains("controllers"), "{creation}");
    apply(&k, &web("fast"));
    let output = steer.wait_for_output(TIMEOUT, &["why", "deploy/web"], &["Log:     FATAL"]);
    let lines: Vec<&str> = output.lines().collect();
    has(lines[0], "container main exits with code 3");
    has(lines[1], "FATAL: unknown mode");
    has(lines[2], r#"env[MODE].value of deployment/web was changed from "safe" to "fast" by "#);
    has(lines[2], "kubectl");
    has(lines[3], "kubectl rollout undo deployment/web");
    assert!(!output.contains(['\x1b']) && !output.contains("TOTAL"), "{output}");

    let steer_in = |args: &[&str]| {
        let mut command = Command::new(binary());
        command.args(args).args(["--namespace", k.namespace()]).env("KUBECONFIG", cluster().kubeconfig());
        Running::start(command)
    };
    let rollout = steer_in(&["rollout", "status", "deployment/web"]);
    k.ok(&["patch", "deployment", "web", "--patch", r#"{"spec": {"progressDeadlineSeconds": 1}}"#]);
    has(&steer.run_with(&["apply", "--wait", "--filename", "-"], &web("fast"), &[]).stderr, "exits with code 3");
    has(&rollout.finish(TIMEOUT).stderr, "exits with code 3");

    // A dump has no history, but the ReplicaSets tell the change.
    let dump = tempfile::NamedTempFile::new().expect("a file");
    eventually(TIMEOUT, "the dump shows the change", || {
        std::fs::write(&dump, k.ok(&["get", "all", "--output", "yaml"])).expect("written");
        let output = Command::new(binary()).args(["why", "deploy/web", "--filename"]).arg(dump.path()).output();
        let text = String::from_utf8_lossy(&output.expect("steer starts").stdout).into_owned();
        if text.contains(r#"from "safe" to "fast""#) && text.contains("Not checked: ") { Ok(()) } else { Err(text) }
    });
    k.ok(&["delete", "namespace", k.namespace(), "--wait=false"]);
}

#[test]
fn why_finds_a_closed_port_and_shows_users_only_their_objects() {
    let (k, steer) = running("why-port");
    k.ok(&["expose", "deployment", "web", "--port", "8080", "--target-port", "8081"]);
    // In the first half minute of a program that listens on no port, the same cause is only a note.
    let finding = ["Error service/web", "port 8081, on which its pods do not listen"];
    steer.wait_for_output(TIMEOUT * 3, &["why", "service/web"], &finding);

    k.ok(&["patch", "service", "web", "--patch", r#"{"spec": {"selector": {"app": "wbe"}}}"#]);
    assert_eq!(steer.run(&["why", "service/web", "--exit-code"]).status, Some(1));
    let all = steer.run(&["why", "--output", "json"]);
    let findings = serde_json::from_str::<Value>(&all.stdout).expect("JSON")["findings"].take();
    assert_eq!((all.status, &findings[0]["reason"]), (Some(1), &json!("SelectorMismatch")), "{all}");

    k.ok(&["create", "role", "pods", "--verb", "list", "--resource", "pods"]);
    k.ok(&["create", "rolebinding", "pods", "--role", "pods", "--user", "guest"]);
    let path = format!("/apis/steersman.io/v1/diagnosis?namespace={}", k.namespace());
    has(&k.ok(&["get", "--raw", &path]), "deployment/web has app=web instead of app=wbe");
    let limited = k.ok(&["get", "--raw", &path, "--as", "guest"]);
    assert!(limited.contains("services") && limited.contains("may not list") && !limited.contains("wbe"), "{limited}");
    k.ok(&["delete", "namespace", k.namespace(), "--wait=false"]);
}

#[test]
fn why_follows_the_log_of_a_ready_pod_until_the_finding_is_accepted() {
    let k = cluster().kubectl().in_new_namespace("why-ready");
    let steer = k.with_program(binary());
    k.ok(&["create", "service", "externalname", "orders-db", "--external-name", "db.example"]);
    let quiet = json!({"name": "main", "command": ["sleep", "1000"]});
    let failing = json!({"name": "sync", "command": ["sh", "-c", "echo \"bad address 'ordersdb'\"; exec sleep 1000"]});
    let spec = json!({"containers": [quiet, failing], "terminationGracePeriodSeconds": 0});
    apply(&k, &json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}).to_string());
    let output = steer.wait_for_output(TIMEOUT, &["why", "pod/web"], &["Did you mean orders-db?"]);
    has(&output, "log of container sync: bad address");

    k.ok(&["annotate", "pod", "web", "steersman.io/accepted-findings=NotFound until 2999-01-01: known"]);
    steer.wait_for_output(TIMEOUT, &["why", "pod/web", "--exit-code"], &["Accepted: NotFound of service/ordersdb"]);
    k.ok(&["delete", "namespace", k.namespace(), "--wait=false"]);
}
