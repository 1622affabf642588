//! What the provisioning steps read and change through the cluster's API.

use crate::machine::Machine;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::builders;
use steersman_application::network::services::FURTHER_ADDRESSES;
use steersman_domain::meta::condition;
use steersman_domain::{Node, Pod, Time, Uid};
use steersman_projects::api::{ApiRequest, MERGE_PATCH};
use steersman_projects::servers::{Group, Server};
use steersman_projects::{ApiClient, Error, Result, typed};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Long enough for a new server to copy a large store.
const NODE_TIMEOUT: Duration = Duration::from_secs(300);
/// Pods start only after their volumes have been downloaded.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub(crate) async fn nodes(api: &ApiClient) -> Result<Vec<Arc<Node>>> {
    Ok(api.list(&ApiRequest::get("/api/v1/nodes")).await?.iter().map(typed::resource).collect())
}

async fn pods(api: &ApiClient, path: &str) -> Result<Vec<Arc<Pod>>> {
    Ok(api.list(&ApiRequest::get(path)).await?.iter().map(typed::resource).collect())
}

/// Returns the servers. A cluster that stores its objects in a database has no such list.
pub(crate) async fn servers(api: &ApiClient) -> Result<Vec<Server>> {
    match Group::fetch(api).await {
        Err(error) if [400, 404, 405, 501].into_iter().any(|code| error.has_status(code)) => Ok(Vec::new()),
        group => Ok(group?.servers),
    }
}

/// Returns the name and the number of container restarts of each running pod.
pub(crate) async fn running_pods(api: &ApiClient) -> Result<BTreeMap<Uid, (String, i32)>> {
    let mut running = BTreeMap::new();
    for pod in pods(api, "/api/v1/pods").await?.iter().filter(|pod| pod.is_ready()) {
        let restarts = pod.status.container_statuses.iter().map(|container| container.restart_count.0).sum();
        running
            .insert(pod.metadata.uid.clone(), (format!("{}/{}", pod.metadata.namespace, pod.metadata.name), restarts));
    }
    Ok(running)
}

pub(crate) async fn announce(api: &ApiClient, node: &str, addresses: &[IpAddr]) -> Result<()> {
    let path = format!("/api/v1/nodes/{node}");
    let annotations = typed::metadata(&api.json(ApiRequest::get(&path)).await?).annotations;
    let listed = annotations.get(FURTHER_ADDRESSES).into_iter().flat_map(|list| list.split(','));
    let mut all: Vec<String> = listed.map(|address| address.trim().to_owned()).collect();
    crate::network::merge(&mut all, addresses.iter().map(ToString::to_string));
    let patch = json!({"metadata": {"annotations": {FURTHER_ADDRESSES: all.join(",")}}});
    api.json(ApiRequest::patch(path, MERGE_PATCH, &patch)).await.map(drop)
}

/// Deletes the built-in builders and their caches. After a restore, they would wait forever for their files.
pub(crate) async fn remove_builders(api: &ApiClient) -> Result<()> {
    for resource in ["pods", "persistentvolumeclaims"] {
        let path = format!("/api/v1/namespaces/{}/{resource}", builders::NAMESPACE);
        for object in api.list(&ApiRequest::get(&path)).await? {
            api.find(ApiRequest::delete(format!("{path}/{}", typed::metadata(&object).name), &json!({}))).await?;
        }
    }
    Ok(())
}

/// Polls until `problem` finds nothing. Errors count as problems, because a server may be restarting.
async fn wait(api: &ApiClient, limit: Duration, problem: impl AsyncFn() -> Result<Option<String>>) -> Result<()> {
    let clock = &api.host.clock;
    let deadline = clock.monotonic() + limit;
    loop {
        let Some(problem) = problem().await.unwrap_or_else(|error| Some(format!("{error:#}"))) else { return Ok(()) };
        if clock.monotonic() >= deadline {
            return Err(Error::NotReady(format!("{problem}: see `steer why`")));
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a machine's node is ready and, on a server, until it has caught up. Other servers may be down.
pub(crate) async fn wait_for_node(api: &ApiClient, name: &str, machine: &Machine) -> Result<()> {
    let problem = async || {
        if !nodes(api).await?.iter().any(|node| node.metadata.name == name && node.is_ready()) {
            return Ok(Some(format!("node {name} is not ready")));
        }
        let servers = servers(api).await?;
        Ok(servers.iter().filter(|server| server.name == name || machine.runs(server)).find_map(Server::problem))
    };
    wait(api, NODE_TIMEOUT, problem).await
}

/// Waits until a namespace's pods on a node have become ready after a time. A backup may say that they already are.
pub(crate) async fn wait_for_pods(api: &ApiClient, namespace: &str, node: &str, since: Time) -> Result<()> {
    let has_started = |pod: &Pod| {
        let ready = condition(&pod.status.conditions, "Ready");
        ready.is_some_and(|ready| ready.is_true() && ready.last_transition_time >= Some(since))
    };
    let problem = async || {
        let mut all = pods(api, &format!("/api/v1/namespaces/{namespace}/pods")).await?;
        all.retain(|pod| pod.spec.node_name == node && !pod.is_terminal() && !has_started(pod));
        Ok(all.first().map(|pod| format!("pod {} is not ready", pod.metadata.name)))
    };
    wait(api, RESTORE_TIMEOUT, problem).await
}
