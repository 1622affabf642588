//! The dashboard that `steer dashboard` serves through the kubeconfig of a grant, with applications and releases.

use super::browser::{Browser, Page};
use super::interaction::check_appearance;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_tests::kubectl::{Kubectl, Running, binaries};
use steersman_tests::steer::{Options, binary};

const TIMEOUT: Duration = Duration::from_secs(60);
const ROWS: &str = "[...document.querySelectorAll('tbody tr')]";

/// Defines the kind Release, which the server lacks until then, and lets the grant use it.
async fn define_releases(page: &mut Page, k: &Kubectl) {
    page.navigate("#/releases").await;
    page.wait_text("This server keeps no releases.").await;
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "releases.steersman.io"},
        "spec": {"group": "steersman.io", "scope": "Namespaced", "names": {"kind": "Release", "plural": "releases"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]}});
    k.ok_with(&["create", "-f", "-"], &definition.to_string());
    k.ok(&["wait", "--for=condition=Established", "crd/releases.steersman.io"]);
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "releases"},
        "rules": [{"apiGroups": ["steersman.io"], "resources": ["releases"], "verbs": ["*"]}]});
    k.ok_with(&["create", "-f", "-"], &role.to_string());
    k.ok(&["create", "rolebinding", "releases", "--role=releases", "--serviceaccount=steersman-access:ann"]);
}

fn release(number: u32, phase: &str) -> Value {
    json!({"apiVersion": "steersman.io/v1", "kind": "Release", "metadata": {"name": format!("shop-{number}")},
        "spec": {"project": "shop", "number": number, "author": "ci", "commit": "0123456789abcdef0123",
            "images": [{"name": "shop-web", "id": format!("sha256:{number:a<64}")}]},
        "status": {"phase": phase, "message": if phase == "Undone" { "<b>migrate</b> has failed" } else { "" }}})
}

/// Starts `steer dashboard`, and signs in by its link.
async fn open(steer: &Kubectl, words: &[&str], page: &mut Page) -> Running {
    let dashboard = steer.start(words);
    dashboard.wait_for_output(TIMEOUT, "\n");
    page.open(dashboard.stdout().trim()).await;
    dashboard
}

async fn status(page: &mut Page, method: &str, path: &str) -> Value {
    page.eval(&format!("fetch('{path}', {{method: '{method}'}}).then(response => response.status)")).await
}

#[tokio::test]
async fn a_grant_opens_the_dashboard_of_its_namespace_and_rolls_back() {
    let up = super::start(Options::with(&["--default-runtime", "process"]));
    let admin = up.kubectl().with_program(binary());
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, admin.ok(&["access", "grant", "ann", "--role=edit", "--namespace=shop"])).expect("written");
    let steer = Kubectl::new(&binaries()[0], file.path()).with_program(binary());
    let k = up.kubectl().in_namespace("shop");
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "ours"}, "spec": {
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "main", "command": ["sh", "-c", "echo open for business; exec sleep 600"]}]}});
    k.ok_with(&["create", "-f", "-"], &pod.to_string());
    k.ok(&["create", "service", "clusterip", "web", "--tcp=80"]);
    k.ok(&["create", "ingress", "web", "--rule=shop.example.com/cart*=web:80"]);
    up.kubectl().ok(&["create", "deployment", "theirs", "--image=a", "--replicas=0"]);

    let browser = Browser::start();
    let mut page = browser.page(1280, 800).await;
    let _dashboard = open(&steer, &["dashboard"], &mut page).await;
    page.wait_text("1 of 1 pod are ready in shop.").await;
    page.until(r"/^http:\/\/shop.example.com(:\d+)?\/cart$/.test(document.querySelector('a.outward').href)").await;
    page.until("/problems? (found|need)/.test(document.querySelector('h1').textContent)").await;
    assert!(!page.contains("theirs").await);
    page.screenshot("laptop").await;
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/default/pods").await, 403);
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/shop/services/web:80/proxy/").await, 403);
    page.navigate("#/pod/shop/ours").await;
    page.wait_text("open for business").await;
    page.click("Shell").await;
    page.until("document.activeElement.matches('.terminal textarea')").await;
    page.type_text("echo sum $((2 + 3))\n").await;
    page.wait_text("sum 5").await;

    define_releases(&mut page, &k).await;
    check_releases(&mut page, &k).await;
    assert_eq!(page.errors, Vec::<String>::new());

    let mut viewer = browser.page(1280, 800).await;
    let _read_only = open(&steer, &["dashboard", "--view"], &mut viewer).await;
    viewer.wait_text("ours").await;
    assert_eq!(status(&mut viewer, "GET", "/api/v1/namespaces/shop/secrets").await, 403);
    assert_eq!(status(&mut viewer, "DELETE", "/api/v1/namespaces/shop/pods/ours").await, 403);
    viewer.navigate("#/releases").await;
    viewer.wait_text("Succeeded, current").await;
    assert!(!viewer.contains("Roll back").await);

    admin.ok(&["access", "revoke", "ann"]);
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/shop/pods").await, 401);
}

async fn check_releases(page: &mut Page, k: &Kubectl) {
    let create = |number, phase| k.ok_with(&["create", "-f", "-"], &release(number, phase).to_string());
    for (number, phase) in [(8, "Succeeded"), (9, "Succeeded"), (10, "Undone")] {
        create(number, phase);
    }
    page.navigate("#/releases").await;
    page.wait_text("3 releases of 1 project.").await;
    page.wait_text("<b>migrate</b> has failed").await;
    let rows = format!("{ROWS}.map(row => [row.cells[0].textContent, !!row.querySelector('button')])");
    assert_eq!(page.eval(&rows).await, json!([["10", false], ["9", false], ["8", true]]));
    check_appearance(page, "releases").await;
    page.resize(1280, 800).await;

    // Another release takes the number while the question is open.
    page.click("Roll back").await;
    page.wait_text("Data is not rolled back").await;
    page.wait_text("The dry run succeeded.").await;
    create(11, "Failed");
    page.click("Roll back").await;
    page.wait_text("Another release of shop has begun.").await;
    page.click("Close").await;

    page.click("Roll back").await;
    page.wait_text("as release 12").await;
    page.click("Roll back").await;
    page.wait_text("back to 8").await;
    let spec = &k.json(&["get", "releases.steersman.io", "shop-12"])["spec"];
    assert_eq!([&spec["project"], &spec["number"], &spec["rollbackTo"]], [&json!("shop"), &json!(12), &json!(8)]);
    page.until("document.querySelector('tbody button').disabled").await;
}
