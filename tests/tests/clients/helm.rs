//! Helm 4 with the chart in `chart`: a definition, RBAC, a webhook configuration, hooks and a test.

use crate::test_cluster::TestCluster;
use crate::{has, ok, run, tool};
use serde_json::Value;
use std::process::Command;

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/chart");

/// Returns a helm command in the namespace `shop`. The word `CHART` stands for the chart.
fn helm(cluster: &TestCluster, line: &str) -> Command {
    let mut helm = Command::new(tool("helm"));
    helm.env_clear().env("HOME", cluster.dir.path()).env("KUBECONFIG", cluster.kubeconfig());
    helm.args(line.split(' ').map(|word| if word == "CHART" { CHART } else { word })).arg("--namespace=shop");
    helm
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

    ok(helm(&cluster, "install shop CHART --create-namespace --wait"));
    assert_eq!(get("deployment/shop", "jsonpath={.status.readyReplicas}"), "1");
    assert_eq!(get("cake/shop", "jsonpath={.spec.flavour} {.spec.layers}"), "plain 2");
    assert_eq!(get("job/shop-migrate-1", "jsonpath={.status.succeeded}"), "1");
    get("poddisruptionbudget/shop", "name");
    let may = |verb| {
        kubectl.run(&["auth", "can-i", verb, "cakes", "-n", "shop", "--as=system:serviceaccount:shop:shop"]).status
    };
    assert_eq!([may("list"), may("delete")], [Some(0), Some(1)]);
    let first_certificate = certificate();

    ok(helm(&cluster, "upgrade shop CHART --wait --set replicas=2,flavour=lemon,ingress=false"));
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
fn failed_hooks_and_rejected_objects_fail_the_release() {
    let cluster = TestCluster::start(&[]);
    let fails = |line: &str, message: &str| {
        let output = run(helm(&cluster, line));
        assert!(output.status == Some(1) && output.stderr.contains(message), "{output}");
    };
    ok(helm(&cluster, "install shop CHART --create-namespace"));
    fails("upgrade shop CHART --set migrationExitCode=3", "pre-upgrade hooks failed");
    fails("upgrade shop CHART --set flavour=salt", "Unsupported value: \"salt\"");
    assert_eq!(history(&cluster), ["deployed", "failed", "failed"]);
}
