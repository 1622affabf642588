//! Empties a node, as `kubectl drain --ignore-daemonsets --force --delete-emptydir-data` does.

use crate::api::{ApiClient, ApiRequest, MERGE_PATCH, encode, path_of};
use crate::errors::{Error, Result};
use crate::typed;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Kind, Pod};

/// How long disruption budgets and slow shutdowns may hold up a drain.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of pods that a message lists by name.
const MAX_NAMED_PODS: usize = 10;

/// Prints what a drain would do, and checks that the user may cordon the node.
///
/// # Errors
/// When the node does not exist, or the user may not change it.
pub async fn plan(api: &ApiClient, node: &str) -> Result<()> {
    api.json(cordon(node).query("dryRun", "All")).await?;
    let pods = evictable_pods(api, node).await?;
    let print = |what: &str, is_selected: fn(&Pod) -> bool| {
        let selected = Vec::from_iter(pods.iter().filter(|pod| is_selected(pod)).cloned());
        if !selected.is_empty() {
            api.host.show(&format!("{what}: {}", names(&selected)));
        }
    };
    print("these pods would be evicted", |_| true);
    print("Warning: these pods have no controller, and would not be recreated", |pod| {
        pod.metadata.controller().is_none()
    });
    print("Warning: these pods would lose the data in their emptyDir volumes", |pod| {
        pod.spec.volumes.iter().any(|volume| volume.empty_dir.is_some())
    });
    Ok(())
}

/// Cordons a node, evicts its pods as their disruption budgets allow, and returns when they are gone. DaemonSet pods and
/// finished pods stay.
///
/// # Errors
/// When pods are still there after five minutes. The node stays cordoned.
pub async fn drain(api: &ApiClient, node: &str) -> Result<()> {
    let host = &api.host;
    api.json(cordon(node)).await?;
    host.show(&format!("node/{node} cordoned"));
    let started = host.monotonic();
    let mut printed = BTreeSet::new();
    loop {
        // Each round lists the pods again, because the scheduler may have bound one just before the cordon.
        let pods = evictable_pods(api, node).await?;
        if pods.is_empty() {
            host.show(&format!("node/{node} drained"));
            return Ok(());
        }
        if host.elapsed(started) > TIMEOUT {
            return Err(Error::NotReady(format!(
                "node {node} is cordoned, but these pods are still on it after five minutes: {}",
                names(&pods)
            )));
        }
        for pod in pods.iter().filter(|pod| !pod.metadata.is_deleting()) {
            let line = match api.find(eviction(pod)).await {
                Ok(_) => format!("evicting pod {}", name_of(pod)),
                Err(error) if error.has_status(429) => {
                    format!("waiting to evict pod {}: its disruption budget does not allow that yet", name_of(pod))
                }
                // A pod with the same name has replaced it, probably on another node.
                Err(error) if error.has_status(409) => continue,
                Err(error) => return Err(error.context(format!("node {node} is cordoned, but not drained"))),
            };
            if printed.insert(line.clone()) {
                host.show(&line);
            }
        }
        host.sleep(POLL_INTERVAL).await;
    }
}

fn cordon(node: &str) -> ApiRequest {
    let mut path = format!("{}/", path_of(Kind::Node, None));
    encode(node, &mut path);
    ApiRequest::patch(path, MERGE_PATCH, &json!({"spec": {"unschedulable": true}})).idempotent()
}

fn eviction(pod: &Pod) -> ApiRequest {
    let metadata = &pod.metadata;
    let body = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": metadata.name, "namespace": metadata.namespace},
        "deleteOptions": {"preconditions": {"uid": metadata.uid}},
    });
    ApiRequest::post(format!("{}/{}/eviction", path_of(Kind::Pod, Some(&metadata.namespace)), metadata.name), &body)
}

async fn evictable_pods(api: &ApiClient, node: &str) -> Result<Vec<Arc<Pod>>> {
    let request = ApiRequest::get(path_of(Kind::Pod, None)).query("fieldSelector", format!("spec.nodeName={node}"));
    let mut pods = Vec::from_iter(api.list(&request).await?.iter().map(typed::resource::<Pod>));
    pods.retain(|pod| !pod.is_terminal() && pod.metadata.controller().is_none_or(|owner| owner.kind != "DaemonSet"));
    Ok(pods)
}

fn name_of(pod: &Pod) -> String {
    format!("{}/{}", pod.metadata.namespace, pod.metadata.name)
}

fn names(pods: &[Arc<Pod>]) -> String {
    let mut names = Vec::from_iter(pods.iter().take(MAX_NAMED_PODS).map(|pod| name_of(pod)));
    if pods.len() > MAX_NAMED_PODS {
        names.push(format!("and {} more", pods.len() - MAX_NAMED_PODS));
    }
    names.join(", ")
}
