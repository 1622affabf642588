//! Volumes that an agent of the current release has provisioned.

use crate::cluster::{Cluster, Release, TIMEOUT, steer};
use serde_json::json;
use std::path::Path;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

/// Checks that the two claims of a pod are saved from the old agent, and move away after its update.
pub(crate) fn volumes_of_an_old_agent_are_saved_and_move() {
    let mut cluster = Cluster::start([Release::New; 3]);
    cluster.add_node("node-1", Release::Old);
    let kubectl = cluster.server(0).kubectl();
    let scratch = tempfile::tempdir().expect("a directory");
    start_database(&kubectl, scratch.path());
    kubectl.wait_for_output(TIMEOUT, &["logs", "db-0"], &["starts: 1 1"]);

    let backups = scratch.path().join("backups");
    let save = ["backup", "save", "--backup-dir", backups.to_str().expect("UTF-8")];
    steer(Release::New, cluster.server(0), &save).expect("the old agent sends its volumes");

    cluster.replace_agent("node-1", Release::New);
    cluster.add_node("node-2", Release::New);
    eventually(TIMEOUT, "the updated agent sends the volumes", || steer(Release::New, cluster.server(0), &save));
    eventually(TIMEOUT, "the volumes move", || {
        steer(Release::New, cluster.server(0), &["volume", "move", "data-db-0", "--to", "node-2"])
    });
    kubectl.wait_for(TIMEOUT, "pod/db-0", "{.spec.nodeName}", "node-2");
    kubectl.wait_for_output(TIMEOUT, &["logs", "db-0"], &["starts: 2 2"]);
}

/// Starts a pod that counts its starts in each of its two claims.
fn start_database(kubectl: &Kubectl, directory: &Path) {
    let script = "echo >> data/n; echo >> log/n; echo starts: $(wc -l < data/n) $(wc -l < log/n); exec sleep 1000";
    let names = ["data", "log"];
    let mounts = names.map(|name| json!({"name": name, "mountPath": directory.join(name)}));
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claims = names.map(|name| json!({"metadata": {"name": name}, "spec": spec}));
    let container =
        json!({"name": "main", "command": ["sh", "-c", script], "workingDir": directory, "volumeMounts": mounts});
    let labels = json!({"app": "db"});
    let template = json!({"metadata": {"labels": labels},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {"selector": {"matchLabels": labels}, "template": template, "volumeClaimTemplates": claims}});
    kubectl.ok_with(&["apply", "--filename", "-"], &set.to_string());
}
