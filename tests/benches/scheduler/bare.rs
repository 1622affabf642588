//! Nodes without agents for benchmarks: ready node objects with heartbeats, so that only the server
//! is measured.

use serde_json::{Value, json};
use steersman::{Cluster, Handle};
use steersman_application::client::{Part, Write, WriteOptions};
use steersman_domain::{Kind, MicroTime, Object, Time};

/// Writes per batch.
pub(crate) const BATCH_SIZE: usize = 500;

/// Converts JSON to an object.
pub(crate) fn object(kind: Kind, value: Value) -> Object {
    Object::from_value(kind, value).expect("an object")
}

/// The name of a node.
pub(crate) fn name(n: usize) -> String {
    format!("node-{n:05}")
}

/// A node with capacity for `pods` pods of up to 4 cores and 4 GiB.
fn node(n: usize, pods: usize) -> Object {
    let capacity =
        json!({"cpu": (4 * pods).to_string(), "memory": format!("{}Gi", 4 * pods), "pods": pods.to_string()});
    let value = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {
            "name": name(n), "labels": {"topology.kubernetes.io/zone": format!("zone-{}", n % 10)}},
        "status": {"capacity": capacity, "allocatable": capacity, "runtimeHandlers": [{"name": "simulated"}], "conditions": [
            {"type": "Ready", "status": "True", "reason": "Bench", "message": ""}]},
    });
    object(Kind::Node, value)
}

/// The lease of a node.
pub(crate) fn lease(n: usize, now: Time) -> Object {
    let value = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name(n), "namespace": "kube-node-lease"},
        "spec": {"holderIdentity": name(n), "renewTime": MicroTime(now).to_string()},
    });
    object(Kind::Lease, value)
}

/// Renews the leases of some nodes in one batch.
pub(crate) async fn renew(cluster: &Handle, nodes: impl Iterator<Item = usize>) {
    let now = cluster.clock().now();
    let renewals = nodes.map(|n| Write::Update(lease(n, now), Part::Main)).collect();
    write(cluster, renewals).await;
}

/// Performs writes that must all succeed.
pub(crate) async fn write(cluster: &Handle, writes: Vec<Write>) {
    for response in cluster.client().write(writes, &WriteOptions::default()).await {
        response.expect("written");
    }
}

/// Creates objects in large batches.
pub(crate) async fn create(cluster: &Handle, objects: impl Iterator<Item = Object>) {
    let mut objects = objects.peekable();
    while objects.peek().is_some() {
        write(cluster, objects.by_ref().take(BATCH_SIZE).map(Write::Create).collect()).await;
    }
}

/// Creates ready nodes with capacity for `pods` pods each, and their first heartbeats.
pub(crate) async fn register_nodes(cluster: &Cluster, nodes: usize, pods: usize) {
    create(cluster, (0..nodes).map(|n| node(n, pods))).await;
    write(cluster, (0..nodes).map(|n| Write::Update(node(n, pods), Part::Status)).collect()).await;
    let now = cluster.clock().now();
    create(cluster, (0..nodes).map(|n| lease(n, now))).await;
}
