//! Helm 4 with the charts in `charts`, one for each common style.

use crate::test_cluster::TestCluster;
use crate::{TIMEOUT, has, ok, run, tool};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::until;

const CHARTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/charts");

/// Returns a helm command in the namespace `shop` and the directory of the charts.
fn helm_with(kubeconfig: &Path, line: &str) -> Command {
    let mut helm = Command::new(tool("helm"));
    helm.env_clear().env("HOME", kubeconfig.parent().expect("a directory")).env("KUBECONFIG", kubeconfig);
    helm.current_dir(CHARTS).args(line.split(' ')).arg("--namespace=shop");
    helm
}

fn helm(cluster: &TestCluster, line: &str) -> Command {
    helm_with(&cluster.kubeconfig(), line)
}

/// Returns the status of each revision of the release.
fn history(cluster: &TestCluster) -> Vec<String> {
    let revisions: Vec<Value> = serde_json::from_str(&ok(helm(cluster, "history shop -o json"))).expect("JSON");
    revisions.iter().map(|revision| revision["status"].as_str().expect("a status").to_owned()).collect()
}

#[test]
fn a_chart_is_installed_upgraded_rolled_back_tested_and_uninstalled() {
    let cluster = TestCluster::start(&[]);
    let kubectl = cluster.kubectl();
    let get = |objects: &str, output: &str| kubectl.ok(&["get", objects, "-n", "shop", "-o", output]);
    let certificate = || get("secret/shop-tls", "jsonpath={.data}");
    has(&ok(helm(&cluster, "version --short")), "v4.");

    ok(helm(&cluster, "install shop ./shop --create-namespace --wait"));
    assert_eq!(get("deployment/shop", "jsonpath={.status.readyReplicas}"), "1");
    assert_eq!(get("cake/shop", "jsonpath={.spec.flavour} {.spec.layers}"), "plain 2");
    assert_eq!(get("job/shop-migrate-1", "jsonpath={.status.succeeded}"), "1");
    get("poddisruptionbudget/shop", "name");
    let may = |verb| {
        kubectl.run(&["auth", "can-i", verb, "cakes", "-n", "shop", "--as=system:serviceaccount:shop:shop"]).status
    };
    assert_eq!([may("list"), may("delete")], [Some(0), Some(1)]);
    let first_certificate = certificate();

    ok(helm(&cluster, "upgrade shop ./shop --wait --set replicas=2,flavour=lemon,ingress=false"));
    assert_eq!(get("deployment/shop", "jsonpath={.status.updatedReplicas}"), "2");
    assert_eq!(get("cakes,ingresses", "jsonpath={.items[*].kind} {.items[*].spec.flavour}"), "Cake lemon");
    assert_eq!(certificate(), first_certificate);

    ok(helm(&cluster, "rollback shop 1 --wait"));
    assert_eq!(get("cakes,ingresses", "jsonpath={.items[*].kind} {.items[*].spec.flavour}"), "Cake Ingress plain");
    assert_eq!(history(&cluster), ["superseded", "superseded", "deployed"]);
    has(&ok(helm(&cluster, "test shop --logs")), "Succeeded");

    ok(helm(&cluster, "uninstall shop --wait"));
    let kinds = "deployments,services,cakes,rolebindings,secrets,networkpolicies,validatingwebhookconfigurations";
    assert_eq!(get(kinds, "name"), "");
    get("customresourcedefinition/cakes.example.com", "name");
}

#[test]
fn hooks_give_an_operator_its_certificate_and_its_webhooks_are_called() {
    let steer = SteerUp::start();
    let kubectl = steer.kubectl();
    let helm = |line: &str| ok(helm_with(steer.kubeconfig(), line));
    let mut python = Command::new(tool("python3"));
    python.args(["-c", "import sys; print(sys.executable, end='')"]);
    let newest = steersman_tests::kubectl::binaries().last().expect("a kubectl").display();
    let programs = format!("kubectl={newest},openssl={},python={}", tool("openssl").display(), ok(python));

    helm(&format!("install pizza ./operator --create-namespace --wait --set {programs}"));
    has(&helm("test pizza --logs"), "size 3");
    let pizza = "apiVersion: example.com/v1\nkind: Pizza\nmetadata: {name: p}\nspec: {topping: pineapple}";
    kubectl.fails_with(&["create", "-f", "-"], pizza, &["denied the request: no pineapple"]);

    // The upgrade keeps the `caBundle`, which the hook owns.
    helm("upgrade pizza ./operator --wait --reuse-values --set defaultSize=5");
    let create = ["create", "-f", "-", "--dry-run=server", "-o", "jsonpath={.spec.size}"];
    let size = || kubectl.run_with(&create, &pizza.replace("pineapple", "basil"), &[]);
    until(TIMEOUT, "the new pod is called", || size().stdout == "5", || size().to_string());

    helm("uninstall pizza --wait");
    kubectl.ok_with(&["create", "-f", "-"], &pizza.replace("topping", "size: 1, topping"));
}

#[test]
fn subcharts_keep_their_passwords_and_claims() {
    let cluster = TestCluster::start(&[]);
    let kubectl = cluster.kubectl();
    let get = |objects: &str, output: &str| kubectl.ok(&["get", objects, "-n", "shop", "-o", output]);
    let password = || get("secret/blog-database", "jsonpath={.data.PASSWORD}");
    let sets = || get("statefulsets", "jsonpath={.items[*].metadata.name} {.items[*].status.readyReplicas}");

    ok(helm(&cluster, "install blog ./umbrella --create-namespace --wait"));
    assert_eq!(sets(), "blog-cache blog-database 1 1");
    let first = password();
    ok(helm(&cluster, "upgrade blog ./umbrella --wait --set cache.enabled=false,database.replicas=2"));
    assert_eq!((sets().as_str(), password()), ("blog-database 2", first));
    ok(helm(&cluster, "uninstall blog --wait"));
    assert_eq!(get("persistentvolumeclaims", "jsonpath={.items[*].status.phase}"), "Bound Bound Bound");
}

#[test]
fn an_agent_runs_on_every_node_and_sees_new_capabilities() {
    let cluster = TestCluster::start(&["--nodes", "3"]);
    let kubectl = cluster.kubectl();
    let get = |objects: &str, output: &str| kubectl.ok(&["get", objects, "-n", "shop", "-o", output]);
    let state = || get("daemonset/agent", "jsonpath={.status.observedGeneration} {.status.numberReady}");

    ok(helm(&cluster, "install agent ./agent --create-namespace --wait"));
    assert_eq!(state(), "1 3");
    kubectl.ok(&["create", "-f", &format!("{CHARTS}/shop/crds")]);
    ok(helm(&cluster, "upgrade agent ./agent --wait --set level=debug"));
    assert_eq!((state().as_str(), get("cakes", "name").trim()), ("2 3", "cake.example.com/agent"));
    ok(helm(&cluster, "uninstall agent --wait"));
}

#[test]
fn failed_hooks_and_rejected_objects_fail_the_release() {
    let cluster = TestCluster::start(&[]);
    let fails = |line: &str, message: &str| {
        let output = run(helm(&cluster, line));
        assert!(output.status == Some(1) && output.stderr.contains(message), "{output}");
    };
    ok(helm(&cluster, "install shop ./shop --create-namespace"));
    fails("upgrade shop ./shop --set migrationExitCode=3", "pre-upgrade hooks failed");
    fails("upgrade shop ./shop --set flavour=salt", "Unsupported value: \"salt\"");
    assert_eq!(history(&cluster), ["deployed", "failed", "failed"]);
}
