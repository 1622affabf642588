//! Deployments, from their creation until a client that polls sees all pods bound, beside Kubernetes.

use crate::client::{Connection, Target};
use crate::peer::{Servers, Side, Speed, publish};
use crate::workloads::{create_namespaces, send};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use steersman_tests::shape::Shape;

const NODES: usize = 100;
const PODS: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// For a comparison of CPU time, to which polls would add more on the slower side.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for the writes that follow, such as events and statuses, so that they do not slow the other side.
const PAUSE: Duration = Duration::from_secs(2);

/// Publishes the pods per second of both sides.
pub(crate) fn beside_kubernetes() {
    let rows = ["pods of a Deployment of 1,000, until all are bound"];
    Servers::start(true).compare("deployment", rows, async |side, round| [bind(side, round).await]);
}

/// Publishes the time and the CPU time of both sides for the workloads of Kubernetes' load test.
pub(crate) fn many_beside_kubernetes() {
    let servers = Servers::start(true);
    let [ours, theirs] = servers.sides.each_ref().map(|side| {
        servers.wait_until_idle();
        servers.runtime.block_on(bind_many(side))
    });
    let mut table =
        "| 3,000 pods until all are bound | Steersman | Kubernetes | Ratio |\n|---|---|---|---|\n".to_owned();
    for (row, unit) in ["seconds", "CPU seconds"].into_iter().enumerate() {
        table += &format!("| {unit} | {:.2} | {:.1} | {:.0} |\n", ours[row], theirs[row], theirs[row] / ours[row]);
    }
    publish("workloads", &table);
}

/// Returns the seconds and the CPU seconds.
async fn bind_many(side: &Side) -> [f64; 2] {
    let shape = Shape::for_nodes(NODES, "load");
    add_nodes(&mut side.target.connect().await, 0).await;
    create_namespaces(&side.target, &shape).await;
    tokio::time::sleep(PAUSE).await;
    let start = Instant::now();
    let ticks = side.ticks();
    send(&side.target, &shape.workloads, 1).await;
    wait_until_bound(&side.target, &shape.namespaces[0], shape.pods(), SLOW_POLL_INTERVAL).await;
    [start.elapsed().as_secs_f64(), (side.ticks() - ticks) as f64 / 100.0]
}

/// Adds nodes without agents. Each round has its own, since the earlier ones have been silent for long.
async fn add_nodes(connection: &mut Connection, round: usize) {
    for number in 0..NODES {
        let room = json!({"cpu": "64", "memory": "256Gi", "pods": "110"});
        let ready = json!({"type": "Ready", "status": "True"});
        let status = json!({"capacity": room, "allocatable": room, "conditions": [ready],
            "runtimeHandlers": [{"name": "simulated"}, {"name": "container"}]});
        let name = format!("n{round}-{number}");
        let metadata = json!({"name": name, "labels": {"round": round.to_string()}});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status});
        assert_eq!(connection.request("POST", "/api/v1/nodes", &node.to_string()).await, 201);
        // Admission taints a new node as not ready.
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"taints": []}});
        let path = format!("/api/v1/nodes/{name}?fieldManager=benchmark&force=true");
        assert_eq!(connection.request("PATCH", &path, &node.to_string()).await, 200);
    }
}

async fn bind(side: &Side, round: usize) -> Speed {
    let mut connection = side.target.connect().await;
    add_nodes(&mut connection, round).await;
    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "simulated"},
        "handler": "simulated"});
    let created = connection.request("POST", "/apis/node.k8s.io/v1/runtimeclasses", &class.to_string()).await;
    assert!(matches!(created, 201 | 409), "{created}");
    let namespace = format!("round{round}");
    let body = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
    assert_eq!(connection.request("POST", "/api/v1/namespaces", &body.to_string()).await, 201);
    tokio::time::sleep(PAUSE).await;

    let labels = json!({"app": "many"});
    let container = json!({"name": "c", "image": "none", "resources": {"requests": {"cpu": "10m", "memory": "1Mi"}}});
    let spec = json!({"runtimeClassName": "simulated", "nodeSelector": {"round": round.to_string()}, "containers": [container]});
    let spec = json!({"replicas": PODS, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": spec}});
    let body = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "many"}, "spec": spec});
    let work = async {
        let start = Instant::now();
        let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
        assert_eq!(connection.request("POST", &path, &body.to_string()).await, 201);
        wait_until_bound(&side.target, &namespace, PODS, POLL_INTERVAL).await;
        PODS as f64 / start.elapsed().as_secs_f64()
    };
    let speed = side.speed(PODS, work).await;
    tokio::time::sleep(PAUSE).await;
    speed
}

async fn wait_until_bound(target: &Target, namespace: &str, count: usize, interval: Duration) {
    let pods = format!("/api/v1/namespaces/{namespace}/pods?limit=1");
    poll(target, &pods, interval, |list| list["metadata"]["remainingItemCount"] == count - 1).await;
    poll(target, &format!("{pods}&fieldSelector=spec.nodeName%3D"), interval, |list| list["items"] == json!([])).await;
}

async fn poll(target: &Target, path: &str, interval: Duration, is_done: impl Fn(&Value) -> bool) {
    let mut connection = target.connect().await;
    let start = Instant::now();
    while !is_done(&connection.json(path).await) {
        assert!(start.elapsed() < Duration::from_secs(300), "{path}: {}", connection.json(path).await);
        tokio::time::sleep(interval).await;
    }
}
