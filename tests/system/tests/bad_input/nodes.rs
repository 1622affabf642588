//! Nodes that must not join, and nodes that are removed.

use crate::{TIMEOUT, steer, steer_fails};
use std::time::Duration;
use steersman_tests::agent::{self, Agent};
use steersman_tests::manifests::Web;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::until;

/// Time for the grace period of silent nodes, and the quarantine before their pods are removed.
const NODE_LOSS_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_node_whose_object_is_deleted_registers_again_and_keeps_its_pods() {
    let up = SteerUp::start();
    let k = up.kubectl();
    k.ok_with(&["apply", "-f", "-"], &Web::named("web").deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let pods = || {
        let path = "{range .items[*]}{.metadata.uid} {.status.containerStatuses[0].restartCount}{\"\\n\"}{end}";
        k.ok(&["get", "pods", "--output", &format!("jsonpath={path}")])
    };
    let before = pods();
    let node = k.ok(&["get", "nodes", "--output", "jsonpath={.items[0].metadata.name}"]);
    let uid = k.ok(&["get", "node", &node, "--output", "jsonpath={.metadata.uid}"]);
    k.ok(&["delete", "node", &node]);
    let ready = "{.status.conditions[?(@.type==\"Ready\")].status}";
    k.wait_for(TIMEOUT, &format!("node/{node}"), ready, "True");
    assert_ne!(k.ok(&["get", "node", &node, "--output", "jsonpath={.metadata.uid}"]), uid, "another object");
    k.ok(&["scale", "deployment/web", "--replicas=3"]);
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let after = pods();
    assert!(before.lines().all(|pod| after.contains(pod)), "before:\n{before}after:\n{after}");
}

/// Returns the three parts of a new join token.
fn token(up: &SteerUp) -> [String; 3] {
    let parts: Vec<String> = agent::token(up).split('.').map(str::to_owned).collect();
    parts.try_into().unwrap_or_else(|parts| panic!("no token: {parts:?}"))
}

/// Asserts that joining with a token fails with these words, and that the output does not contain
/// the secret.
#[track_caller]
fn cannot_join(up: &SteerUp, token: &str, words: &[&str]) {
    let data = tempfile::tempdir().expect("a temporary folder");
    let data_dir = data.path().to_str().expect("UTF-8");
    let args = ["agent", "--server", up.url(), "--token", token, "--data-dir", data_dir, "--node-name", "third"];
    let output = steer_fails(up.kubeconfig(), &args, words);
    let secret = token.rsplit('.').next().unwrap_or_default();
    assert!(!output.stderr.contains(secret), "the secret is leaked: {output}");
}

#[test]
fn a_wrong_token_is_refused_with_a_reason() {
    let up = SteerUp::start();
    let [fingerprint, id, secret] = token(&up);
    let other = |text: &str| text.chars().rev().collect::<String>();
    let make_a_new_one = ["join token", "invalid, expired or already used", "steer token create"];
    cannot_join(&up, &format!("{fingerprint}.{id}.{}", other(&secret)), &make_a_new_one);
    cannot_join(&up, &format!("{fingerprint}.{}.{secret}", other(&id)), &make_a_new_one);
    cannot_join(&up, &format!("{}.{id}.{secret}", other(&fingerprint)), &["the token is for a different cluster"]);
    let torn = ["agent", "--server", up.url(), "--token", "torn"];
    steer_fails(up.kubeconfig(), &torn, &["--token", "steer token create"]);
    let nodes = up.kubectl().ok(&["get", "nodes", "--output", "name"]);
    assert_eq!(nodes.lines().count(), 1, "{nodes}");
}

#[test]
fn a_token_is_made_by_the_cluster_of_the_kubeconfig() {
    let up = SteerUp::start();
    up.kubectl().wait_for(TIMEOUT, "endpoints/kubernetes", "{.subsets[0].addresses[0].ip}", "127.128.0.1");
    let binary = steersman_tests::steer::binary();
    let on_terminal =
        |flag| up.kubectl().in_terminal(&format!("'{}' token create {flag}", binary.display()), &[]).stdout;
    let shown = on_terminal("");
    let token = shown.lines().next().expect("a token").trim();
    let command = format!("steer agent --server {} --node-name NAME --token {token}", up.url());
    assert!(shown.contains("which other hosts cannot use") && shown.trim_end().ends_with(&command), "{shown}");
    assert_eq!(on_terminal("--token-only").lines().count(), 1);
    let made = steer(up.kubeconfig(), &["token", "create"]);
    assert_eq!(made.stderr, "", "the log of a script must not get the token");
    assert_eq!((made.status, made.stdout.trim().split('.').count()), (Some(0), 3), "{made}");
    let nowhere = std::path::Path::new("/nowhere/kubeconfig");
    steer_fails(nowhere, &["token", "create"], &["kubeconfig"]);
    let file = up.kubeconfig().to_str().expect("UTF-8");
    let made = steer(nowhere, &["token", "create", "--kubeconfig", file]);
    assert_eq!(made.status, Some(0), "the flag goes before the environment: {made}");
}

#[test]
fn a_token_is_good_for_one_node() {
    let up = SteerUp::start();
    let token = token(&up).join(".");
    let _second = Agent::start(&up, &token, "second");
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "node/second", "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
    cannot_join(&up, &token, &["join token", "invalid, expired or already used", "steer token create"]);
    k.fails(&["get", "node", "third"], &["NotFound"]);
}

#[test]
fn a_lost_node_is_reported_and_its_pods_are_replaced_once_it_is_deleted() {
    let up = SteerUp::start_with(Options::with(&["--node-monitor-grace-period", "12"]));
    let k = up.kubectl();
    let second = Agent::join(&up, "second");
    let ready = "{.status.conditions[?(@.type==\"Ready\")].status}";
    k.wait_for(TIMEOUT, "node/second", ready, "True");
    let web = Web { replicas: 4, grace_s: 1, ..Web::named("web") };
    k.ok_with(&["apply", "-f", "-"], &web.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let places = || k.ok(&["get", "pods", "--output", "jsonpath={.items[*].spec.nodeName}"]);
    assert!(places().contains("second"), "{}", places());

    drop(second);
    k.wait_for(NODE_LOSS_TIMEOUT, "node/second", ready, "Unknown");
    let parts = ["stopped posting node status", "node.kubernetes.io/unreachable"];
    k.wait_for_output(TIMEOUT, &["describe", "node", "second"], &parts);
    let reason = steer(up.kubeconfig(), &["why", "node/second"]);
    assert!(reason.stdout.contains("stopped posting node status"), "{reason}");
    k.ok(&["delete", "node", "second"]);
    until(NODE_LOSS_TIMEOUT, "all pods run elsewhere", || !places().contains("second"), places);
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
}
