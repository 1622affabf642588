//! Capacity, draining, long lists and history, compared with what the command line reports.

use super::browser::{Browser, Page};
use super::cluster;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, binary};

const TIMEOUT: Duration = Duration::from_secs(60);
const NODE: &str = "first-simulated-0001";

fn pod(name: &str, spec: Value) -> Value {
    let mut pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec});
    pod["spec"]["terminationGracePeriodSeconds"] = 0.into();
    pod
}

fn create(k: &Kubectl, objects: &[Value]) {
    k.ok_with(&["create", "-f", "-"], &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string());
}

fn simulated_pod(name: &str) -> Value {
    pod(
        name,
        json!({"nodeName": NODE, "runtimeClassName": "simulated", "containers": [{"name": "main", "image": "a"}]}),
    )
}

#[tokio::test]
async fn nodes_and_histories_agree_with_the_command_line() {
    let (up, link) = cluster(Options::with(&["--simulated-nodes", "1", "--node-name", "first"]));
    let k = up.kubectl();
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&link).await;
    page.wait_text("Live").await;
    check_capacity(&mut page, &k).await;
    check_drain(&mut page, &k).await;
    check_lists_and_history(&mut page, &k).await;
    assert_eq!(page.errors, Vec::<String>::new());
}

/// A failed pod reserves nothing, and an init container can reserve more than the others.
async fn check_capacity(page: &mut Page, k: &Kubectl) {
    let container = |name: &str, command: &[&str], cpu: &str| json!({"name": name, "command": command, "resources": {"requests": {"cpu": cpu}}});
    let failed = json!({"runtimeClassName": "process", "restartPolicy": "Never", "containers": [container("a", &["false"], "400m")]});
    let prepared = json!({"runtimeClassName": "process", "initContainers": [container("a", &["true"], "250m")],
        "containers": [container("b", &["sleep", "600"], "100m")]});
    create(k, &[pod("failed", failed), pod("prepared", prepared)]);
    k.wait_for(TIMEOUT, "pod/failed", "{.status.phase}", "Failed");
    k.wait_for(TIMEOUT, "pod/prepared", "{.spec.nodeName}", "first");
    let described = k.ok(&["describe", "node", "first"]);
    let (_, allocated) = described.split_once("Allocated resources").expect(&described);
    let percent = allocated.split_once("250m (").and_then(|(_, rest)| rest.split_once(')')).expect(allocated).0;
    page.navigate("#/node/first").await;
    page.until(&format!("/^CPU{percent}.*0.25 cores requested/.test(document.querySelector('.meter').textContent)"))
        .await;
}

async fn check_drain(page: &mut Page, k: &Kubectl) {
    let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "guard"},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "guarded"}}}});
    create(k, &[simulated_pod("guarded"), budget]);
    k.wait_for(TIMEOUT, "pdb/guard", "{.status.currentHealthy}", "1");
    page.navigate(&format!("#/node/{NODE}")).await;
    page.click("Drain").await;
    page.wait_text("would not be recreated: default/guarded").await;
    create(k, &[simulated_pod("late-1"), simulated_pod("late-2")]);
    page.click("Drain").await;
    page.wait_text("waiting to evict pod default/guarded").await;
    assert!(!page.contains("Drained").await);

    // Uncordoning the node stops the drain, which would otherwise evict each pod that lands there.
    k.ok(&["uncordon", NODE]);
    page.wait_text("was uncordoned").await;
    page.click("Close").await;
    k.ok(&["delete", "pdb/guard"]);
    page.click("Drain").await;
    page.click("Drain").await;
    page.wait_text(&format!("node/{NODE} drained")).await;
    assert_eq!(k.json(&["get", "pods", &format!("--field-selector=spec.nodeName={NODE}")])["items"], json!([]));
    page.screenshot("drain").await;
    page.click("Close").await;

    for (action, confirmation, is_cordoned, is_out_of_service) in [
        ("Uncordon", "Uncordon", false, false),
        ("Simulate a failure", "Mark as out of service", false, true),
        ("Cordon", "Cordon", true, true),
        ("Return to service", "Remove the taint", true, false),
    ] {
        page.perform(action, confirmation).await;
        let spec = k.json(&["get", "node", NODE])["spec"].take();
        let has_taint = spec["taints"].to_string().contains("out-of-service");
        assert_eq!((spec["unschedulable"] == true, has_taint), (is_cordoned, is_out_of_service), "{action}");
    }
}

async fn check_lists_and_history(page: &mut Page, k: &Kubectl) {
    let deployment = |number: u32| {
        let labels = json!({"app": format!("idle-{number}")});
        let template =
            json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "a"}]}});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": labels["app"]},
            "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}})
    };
    k.ok(&["create", "configmap", "settings", "--from-literal=mode=old", "--from-literal=password=hush-1"]);
    create(k, &Vec::from_iter((10..75).map(deployment)));
    page.navigate("#/workloads").await;
    page.wait_text("Showing 50 of 67.").await;
    page.click("Show more").await;
    page.wait_text("idle-74").await;

    // The filter survives a visit to another page.
    page.fill(".filter", "idle-10").await;
    page.navigate("#/workload/Deployment/default/idle-10").await;
    page.until("document.querySelector('.history').textContent.includes('created')").await;
    page.click("Scale").await;
    page.fill("dialog input", "-1").await;
    page.wait_text("Enter a whole number").await;
    page.click("Cancel").await;
    page.until("!document.querySelector('dialog[open]')").await;
    page.perform("Restart", "Restart").await;
    let restarted = k.json(&["get", "deployment/idle-10"]);
    assert!(restarted["spec"]["template"].to_string().contains("restartedAt"), "{restarted}");
    assert_eq!(restarted["status"]["observedGeneration"], restarted["metadata"]["generation"]);
    page.eval("history.back()").await;
    page.until("document.querySelector('.filter').value === 'idle-10' && document.querySelectorAll('.workloads li').length === 1").await;

    page.navigate("#/").await;
    k.ok(&["patch", "configmap/settings", "--patch", r#"{"data": {"mode": "new", "password": "hush-2"}}"#]);
    page.wait_text("settings data.mode: old -> new, data.password: changed").await;
    page.navigate("#/object/ConfigMap/default/settings").await;
    let history = k.with_program(binary()).json(&["history", "configmap/settings"]);
    let times = Vec::from_iter(history["items"].as_array().expect("changes").iter().rev().map(|item| &item["time"]));
    let shown = "[...document.querySelectorAll('.history time')].map(time => time.dateTime)";
    page.until(&format!("JSON.stringify({shown}) === '{}'", json!(times))).await;
    page.wait_text("mode: new").await;
    assert!(!page.contains("hush").await);
}
