//! Sends the workloads of a [`Shape`] to a server, and waits for their pods.

use crate::client::{Connection, Target};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_tests::shape::{Shape, Workload};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The clients that send the manifests.
const WRITERS: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Sends an object by server-side apply.
pub(crate) async fn apply(connection: &mut Connection, path: &str, object: &Value) {
    let status = connection.request("PATCH", &format!("{path}?fieldManager=benchmark"), &object.to_string()).await;
    assert!(matches!(status, 200 | 201), "{path}: {status}");
}

pub(crate) async fn create_namespaces(target: &Target, shape: &Shape) {
    let mut connection = target.connect().await;
    for name in &shape.namespaces {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        apply(&mut connection, &format!("/api/v1/namespaces/{name}"), &namespace).await;
    }
}

/// Deletes the namespaces, and waits until they are gone.
pub(crate) async fn delete_namespaces(target: &Target, shape: &Shape) {
    let mut connection = target.connect().await;
    let paths: Vec<String> = shape.namespaces.iter().map(|name| format!("/api/v1/namespaces/{name}")).collect();
    for path in &paths {
        assert_eq!(connection.request("DELETE", path, "").await, 200, "{path}");
    }
    for path in &paths {
        while connection.request("GET", path, "").await != 404 {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Applies a version of the Deployments. The Services come with version 1.
pub(crate) async fn send(target: &Target, workloads: &[Workload], version: u64) {
    let mut writers = JoinSet::new();
    for share in workloads.chunks(workloads.len().div_ceil(WRITERS)) {
        writers.spawn(send_share(target.connect().await, share.to_vec(), version));
    }
    writers.join_all().await;
}

async fn send_share(mut connection: Connection, workloads: Vec<Workload>, version: u64) {
    for workload in workloads {
        if version == 1
            && let Some(service) = workload.service()
        {
            let path = format!("/api/v1/namespaces/{}/services/{}", workload.namespace, workload.name);
            apply(&mut connection, &path, &service).await;
        }
        apply(&mut connection, &path_of(&workload), &workload.deployment(version)).await;
    }
}

/// Applies a version of the Deployments, and waits until only ready pods of that version remain.
pub(crate) async fn roll_out(target: &Target, workloads: &[Workload], version: u64) {
    send(target, workloads, version).await;
    let mut connection = target.connect().await;
    for workload in workloads {
        while !is_rolled_out(&connection.json(&path_of(workload)).await) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn path_of(workload: &Workload) -> String {
    format!("/apis/apps/v1/namespaces/{}/deployments/{}", workload.namespace, workload.name)
}

fn is_rolled_out(deployment: &Value) -> bool {
    let status = &deployment["status"];
    let counts = ["replicas", "updatedReplicas", "readyReplicas"];
    status["observedGeneration"].as_u64().is_some_and(|seen| deployment["metadata"]["generation"] == seen)
        && counts.iter().all(|count| status[count] == deployment["spec"]["replicas"])
}
