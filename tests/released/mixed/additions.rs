//! Kinds and fields of Kubernetes that the releases before 0.1.3 lack.

use crate::cluster::{Cluster, Release, TIMEOUT};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

const CREATE: [&str; 3] = ["create", "--filename", "-"];

/// The objects of `new_objects`, and the trust bundle that a new leader publishes.
const OBJECTS: [&str; 4] = [
    "devicetaintrule/new",
    "storageversionmigration/new",
    "mutatingadmissionpolicy/new",
    "clustertrustbundle/steersman.io:pod:cluster",
];

/// Checks that the objects stay the same while the old server leads, and after it has restarted on their data.
pub(crate) fn new_kinds_outlive_an_old_leader() {
    let mut cluster = Cluster::start([Release::New, Release::New, Release::Old]);
    let new = cluster.server(0).kubectl();
    for object in new_objects() {
        new.ok_with(&CREATE, &object.to_string());
    }
    let before = uids(&new);

    cluster.replace_server(2, Release::Old);
    cluster.transfer_leadership(2);
    // The controllers of a leader start with a pass over all objects. The deletion of a namespace needs several.
    new.ok(&["create", "namespace", "passing"]);
    new.ok(&["create", "configmap", "content", "--namespace", "passing"]);
    new.ok(&["delete", "namespace", "passing"]);
    assert_eq!(uids(&new), before);

    cluster.transfer_leadership(0);
    assert_eq!(uids(&new), before);
}

/// Checks that a field is refused until the last server knows it, and kept when that server goes back.
pub(crate) fn a_new_field_waits_for_the_update_and_outlives_a_rollback() {
    let mut cluster = Cluster::start([Release::New, Release::New, Release::Old]);
    let new = cluster.server(0).kubectl();
    let deployment = deployment_with_new_field().to_string();
    if Release::Old.is_before([0, 1, 3]) {
        // A server notices the release of another after some seconds.
        eventually(TIMEOUT, "the field is refused", || {
            let seen = new.run_with(&["create", "--dry-run=server", "--filename", "-"], &deployment, &[]);
            if seen.stderr.contains("runs an earlier release") { Ok(()) } else { Err(seen.to_string()) }
        });
        cluster.replace_server(2, Release::New);
    }
    eventually(TIMEOUT, "the field is accepted", || {
        let seen = new.run_with(&CREATE, &deployment, &[]);
        if seen.status == Some(0) { Ok(()) } else { Err(seen.to_string()) }
    });

    cluster.replace_server(2, Release::Old);
    cluster.transfer_leadership(2);
    cluster.server(2).kubectl().ok(&["scale", "deployment", "new", "--replicas", "2"]);
    let modes = "jsonpath=[{.items[*].spec.volumes[0].emptyDir.mode}]";
    new.wait_for_output(TIMEOUT, &["get", "pods", "--output", modes], &["[448 448]"]);
    new.wait_for(TIMEOUT, "deployment/new", "{.spec.template.spec.volumes[0].emptyDir.mode}", "448");
}

fn uids(kubectl: &Kubectl) -> [String; 4] {
    OBJECTS.map(|object| {
        eventually(TIMEOUT, &format!("{object} exists"), || {
            let seen = kubectl.run(&["get", object, "--output", "jsonpath={.metadata.uid}"]);
            if seen.status == Some(0) { Ok(seen.stdout) } else { Err(seen.to_string()) }
        })
    })
}

fn new_objects() -> [Value; 3] {
    let taint = json!({"taint": {"key": "example.com/broken", "effect": "NoSchedule"}});
    let migration = json!({"resource": {"group": "", "resource": "configmaps"}});
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]});
    let mutation = json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}});
    let policy =
        json!({"reinvocationPolicy": "Never", "matchConstraints": {"resourceRules": [rule]}, "mutations": [mutation]});
    [
        object("resource.k8s.io/v1", "DeviceTaintRule", &taint),
        object("storagemigration.k8s.io/v1", "StorageVersionMigration", &migration),
        object("admissionregistration.k8s.io/v1", "MutatingAdmissionPolicy", &policy),
    ]
}

/// Returns a Deployment without pods whose volume has a `mode`, which Kubernetes 1.37 has added.
fn deployment_with_new_field() -> Value {
    let labels = json!({"app": "new"});
    let pod = json!({"containers": [{"name": "main", "command": ["true"]}],
        "volumes": [{"name": "scratch", "emptyDir": {"mode": 448}}]});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template});
    object("apps/v1", "Deployment", &spec)
}

fn object(api_version: &str, kind: &str, spec: &Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "new"}, "spec": spec})
}
