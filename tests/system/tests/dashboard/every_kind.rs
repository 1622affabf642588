//! The pages for every kind: search, lists, the graph and Helm releases. The editor and the shell
//! share their cluster.

use super::browser::{Browser, Page};
use super::interaction::check_appearance;
use super::{cluster, editor, shell};
use serde_json::json;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp, binary};

/// A number that JavaScript cannot represent.
pub(crate) const SERIAL: i64 = 9_007_199_254_740_993;

#[tokio::test]
async fn every_kind_is_found_read_and_edited() {
    let (up, link) = cluster(Options::with(&["--simulated-nodes", "1"]));
    let k = up.kubectl();
    create_objects(&k);
    install_release(&up);
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&link).await;
    page.wait_text("Live").await;

    check_search(&mut page).await;
    editor::check_edits(&mut page, &k).await;
    editor::check_secrets(&mut page, &k).await;
    editor::check_pasted_manifest(&mut page, &k).await;
    check_graph(&mut page).await;
    check_helm(&mut page).await;
    check_deletion(&mut page, &k).await;
    shell::check_screen(&mut page).await;
    shell::check_shell(&mut page, &k).await;

    // A read-only session reads YAML, and the page says why it gets no more.
    let mut viewer = browser.page(1280, 860).await;
    viewer.open(k.with_program(binary()).ok(&["dashboard", "--view"]).trim()).await;
    viewer.wait_text("Live").await;
    viewer.navigate("#/object/ConfigMap/default/settings").await;
    viewer.wait_text("resourceVersion").await;
    assert_eq!(viewer.eval("document.querySelectorAll('main button').length").await, 0);
    viewer.navigate("#/helm").await;
    viewer.wait_text("Helm keeps its releases in Secrets").await;
    viewer.navigate("#/shell/default/box").await;
    viewer.wait_text("To open a shell, you need permission").await;
}

fn create_objects(k: &Kubectl) {
    k.ok_with(&["apply", "-f", "-"], include_str!("every_kind.yaml"));
    k.ok(&["wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"]);
    let create = |path: &str, object: serde_json::Value| {
        let created = k.ok_with(&["create", "--raw", path, "-f", "-"], &object.to_string());
        serde_json::from_str::<serde_json::Value>(&created).expect("JSON")
    };
    let widget = create(
        "/apis/example.com/v1/namespaces/default/widgets",
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "gadget"},
            "spec": {"colour": "red", "size": 1, "serial": SERIAL}}),
    );
    create(
        "/apis/gateway.networking.k8s.io/v1/namespaces/default/httproutes",
        json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "front"},
            "spec": {"rules": [{"backendRefs": [{"name": "web", "port": 80}]}]}}),
    );
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "gadget",
        "uid": widget["metadata"]["uid"], "controller": true});
    let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
    k.ok(&["patch", "deployment/web", "--type=merge", "--patch", &patch]);
}

/// Installs and upgrades a chart with Helm itself.
fn install_release(up: &SteerUp) {
    let chart = tempfile::tempdir().expect("a folder");
    let lists = ["STEERSMAN_CLIENT_TOOLS", "PATH"].map(|variable| std::env::var_os(variable).unwrap_or_default());
    let helm = lists.iter().flat_map(std::env::split_paths).map(|dir| dir.join("helm")).find(|file| file.is_file());
    let helm = helm.expect("there is no helm: install it, or run `cargo xtask test --all`, which fetches it");
    for version in ["1.2.3", "1.3.0"] {
        let metadata = format!("{{apiVersion: v2, name: shop, version: {version}, appVersion: <b>7</b>}}");
        std::fs::write(chart.path().join("Chart.yaml"), metadata).expect("written");
        let mut command = Command::new(&helm);
        command.args(["upgrade", "--install", "--set=password=swordfish", "store"]).arg(chart.path());
        let output = command.env("KUBECONFIG", up.kubeconfig()).env("HOME", up.data().path()).output().expect("starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

async fn check_search(page: &mut Page) {
    for (words, result, hash) in [
        ("settings", "ConfigMap in default", "#/object/ConfigMap/default/settings"),
        ("database", "Secret in default", "#/object/Secret/default/database"),
        ("uploads", "PersistentVolumeClaim in default", "#/object/PersistentVolumeClaim/default/uploads"),
        ("front", "HTTPRoute in default", "#/object/HTTPRoute.gateway.networking.k8s.io/default/front"),
        ("widgets kind", "kind · widgets", "#/kind/Widget.example.com"),
    ] {
        page.press("/").await;
        page.type_text(words).await;
        let chosen = "document.querySelector('dialog[open] [aria-selected=true] small').textContent";
        page.until(&format!("{chosen} === {}", json!(result))).await;
        page.press("Enter").await;
        page.until(&format!("location.hash === {}", json!(hash))).await;
    }
    // The list has the columns of the definition.
    page.wait_text("Name\tNamespace\tColour\ngadget\tdefault\tred").await;
    check_appearance(page, "kind").await;
    page.click("All kinds").await;
    page.wait_text("ValidatingAdmissionPolicyBinding").await;
    check_appearance(page, "resources").await;
    page.click("ClusterRole").await;
    page.click("cluster-admin").await;
    page.wait_text("name: cluster-admin").await;
}

async fn check_graph(page: &mut Page) {
    page.navigate("#/graph/default").await;
    for (from, to) in [
        ("Ingress shop", "routes to Service web."),
        ("HTTPRoute front", "routes to Service web."),
        ("Service gone", "not found"),
        ("Service typo", "selects no pods"),
        ("Service web", "selects Deployment web."),
        ("Widget gadget", "owns Deployment web."),
        ("Deployment web", "owns ReplicaSet web-"),
        ("ReplicaSet web-", "owns Pod web-"),
        ("Pod web-", "uses PersistentVolumeClaim uploads."),
        ("Pod web-", "uses ConfigMap settings."),
        ("Secret absent", "not found"),
    ] {
        page.until(&format!(
            "document.querySelector('.graph li:has([title^=\"{from}\"])').textContent.includes('{to}')"
        ))
        .await;
    }
    check_appearance(page, "graph").await;
    page.navigate("#/object/ConfigMap/default/settings").await;
    page.click("Graph").await;
    page.until("location.hash.endsWith('/ConfigMap/settings') && document.querySelector('[title=\"Ingress shop\"]')")
        .await;
    assert!(!page.contains("Service typo").await, "it is not related");
}

async fn check_helm(page: &mut Page) {
    page.navigate("#/helm").await;
    page.wait_text("store\tdeployed\tshop\t1.3.0\t<b>7</b>").await;
    page.click("store").await;
    page.wait_text("2\tdeployed\tshop\t1.3.0").await;
    page.wait_text("1\tsuperseded\tshop\t1.2.3").await;
    assert!(!page.contains("swordfish").await);
    check_appearance(page, "release").await;
}

/// A finalizer keeps the object, and the page does not call it deleted.
async fn check_deletion(page: &mut Page, k: &Kubectl) {
    k.ok(&[
        "patch",
        "configmap/settings",
        "--type=merge",
        r#"--patch={"metadata":{"finalizers":["example.com/keep"]}}"#,
    ]);
    page.navigate("#/object/ConfigMap/default/settings").await;
    page.wait_text("example.com/keep").await;
    page.click("Delete").await;
    page.wait_text("The dry run succeeded.").await;
    page.click("Delete").await;
    page.until("location.hash === '#/kind/ConfigMap'").await;
    page.click("settings").await;
    page.wait_text("It is being deleted.").await;
}
