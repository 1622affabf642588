//! Workloads whose pods must keep running while the cluster is upgraded or rolled back.

use crate::cluster::{Cluster, TIMEOUT};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

/// A plain pod, a Deployment and a StatefulSet with one replica each, and a DaemonSet on two nodes.
const POD_COUNT: usize = 5;

/// One run of a pod's container.
#[derive(Debug, PartialEq)]
struct Run {
    pod: String,
    uid: Value,
    restart_count: Value,
    /// Contains the start time, so it reveals even a restart that the node does not count.
    log: String,
}

/// A workload of each kind that replaces its pods when it sees a different template, and a plain pod.
pub(crate) struct Workloads {
    group: String,
    first_runs: Vec<Run>,
}

impl Workloads {
    /// Starts the workloads in a cluster with two nodes, and waits until they run. Their names start with `group`.
    pub(crate) fn start(cluster: &Cluster, group: &str) -> Self {
        let kubectl = cluster.server(0).kubectl();
        for kind in ["Pod", "Deployment", "StatefulSet", "DaemonSet"] {
            kubectl.ok_with(&["apply", "--filename", "-"], &manifest(kind, group).to_string());
        }
        let first_runs = eventually(TIMEOUT, "all pods run", || {
            let runs = current_runs(&kubectl, group)?;
            if runs.len() == POD_COUNT { Ok(runs) } else { Err(format!("{runs:?}")) }
        });
        Self { group: group.to_owned(), first_runs }
    }

    /// Checks that no pod was added, replaced or restarted.
    pub(crate) fn assert_never_restarted(&self, cluster: &Cluster) {
        let kubectl = cluster.server(0).kubectl();
        let runs = eventually(TIMEOUT, "all pods run", || current_runs(&kubectl, &self.group));
        assert_eq!(runs, self.first_runs);
    }
}

fn manifest(kind: &str, group: &str) -> Value {
    let name = format!("{group}-{}", kind.to_lowercase());
    let labels = json!({"group": group, "app": name});
    let container = json!({"name": "main", "command": ["sh", "-c", "date +%s.%N; exec sleep 3600"]});
    let pod = json!({"terminationGracePeriodSeconds": 1, "enableServiceLinks": false, "containers": [container]});
    if kind == "Pod" {
        return json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}, "spec": pod});
    }
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Returns the current run of each pod in a group, in name order. Fails if a pod is not running or has no log yet.
fn current_runs(kubectl: &Kubectl, group: &str) -> Result<Vec<Run>, String> {
    let pods = kubectl.json(&["get", "pods", "--selector", &format!("group={group}")]);
    let mut runs = Vec::new();
    for pod in pods["items"].as_array().expect("a list has items") {
        let name = pod["metadata"]["name"].as_str().expect("a pod has a name");
        let container = &pod["status"]["containerStatuses"][0];
        if !container["state"]["running"].is_object() {
            return Err(format!("{name} is not running: {}", pod["status"]));
        }
        let logs = kubectl.run(&["logs", name]);
        if logs.status != Some(0) || logs.stdout.is_empty() {
            return Err(logs.to_string());
        }
        runs.push(Run {
            pod: name.to_owned(),
            uid: pod["metadata"]["uid"].clone(),
            restart_count: container["restartCount"].clone(),
            log: logs.stdout,
        });
    }
    Ok(runs)
}
