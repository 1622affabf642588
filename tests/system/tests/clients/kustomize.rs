//! Kustomize with the base and the overlay in `kustomize`.

use crate::test_cluster::TestCluster;
use crate::{TIMEOUT, ok, tool};
use std::process::Command;

fn build(name: &str) -> String {
    let mut kustomize = Command::new(tool("kustomize"));
    kustomize.arg("build").arg(format!("{}/tests/clients/kustomize/{name}", env!("CARGO_MANIFEST_DIR")));
    ok(kustomize)
}

#[test]
fn an_overlay_rolls_out_and_the_former_settings_are_pruned() {
    let cluster = TestCluster::start(&[]);
    let kubectl = cluster.kubectl();
    let apply = ["apply", "--filename=-", "--prune", "--all"];
    kubectl.ok_with(&apply, &build("base"));
    kubectl.ok_with(&apply, &build("production"));
    let state = "{.status.updatedReplicas} {.status.readyReplicas} {.spec.template.spec.containers[0].image}";
    kubectl.wait_for(TIMEOUT, "deployment/web", state, "2 2 example.com/web:2");
    assert_eq!(kubectl.ok(&["get", "configmaps", "-o", "jsonpath={.items[*].data.level}"]), "warn");
}
