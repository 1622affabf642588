//! Empties a node, as `kubectl drain --ignore-daemonsets --force --delete-emptydir-data` does.

use crate::api::{ApiClient, ApiRequest, MERGE_PATCH, encode, path_of};
use crate::errors::{Error, Result};
use crate::typed;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Kind, Node, Pod};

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
/// When someone uncordons the node, pods keep arriving, or some are still there after five minutes.
pub async fn drain(api: &ApiClient, node: &str) -> Result<()> {
    let host = &api.host;
    api.json(cordon(node)).await?;
    host.show(&format!("node/{node} cordoned"));
    let started = host.monotonic();
    let mut printed = BTreeSet::new();
    let mut to_evict = BTreeSet::new();
    for round in 0.. {
        let pods = evictable_pods(api, node).await?;
        if pods.is_empty() {
            break;
        }
        if !typed::resource::<Node>(&api.json(ApiRequest::get(node_path(node))).await?).spec.unschedulable {
            return Err(Error::Interrupted(format!("the drain has stopped, because node {node} was uncordoned")));
        }
        // The second round finds pods that were bound just before the cordon. Any later ones would keep coming back.
        if round < 2 {
            to_evict.extend(pods.iter().map(|pod| pod.metadata.uid.clone()));
        }
        if !pods.iter().any(|pod| to_evict.contains(&pod.metadata.uid)) {
            return Err(Error::NotReady(format!(
                "node {node} is cordoned, but these pods have arrived since, because they tolerate that or name the \
                 node: {}",
                names(&pods)
            )));
        }
        if host.elapsed(started) > TIMEOUT {
            return Err(Error::NotReady(format!(
                "node {node} is cordoned, but these pods are still on it after five minutes: {}",
                names(&pods)
            )));
        }
        for pod in pods.iter().filter(|pod| to_evict.contains(&pod.metadata.uid) && !pod.metadata.is_deleting()) {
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
    host.show(&format!("node/{node} drained"));
    Ok(())
}

fn node_path(node: &str) -> String {
    let mut path = format!("{}/", path_of(Kind::Node, None));
    encode(node, &mut path);
    path
}

fn cordon(node: &str) -> ApiRequest {
    ApiRequest::patch(node_path(node), MERGE_PATCH, &json!({"spec": {"unschedulable": true}})).idempotent()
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
