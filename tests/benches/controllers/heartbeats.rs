//! Heartbeats of many nodes: their cost, and how soon pods are evicted from a silent node.

use crate::bare;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use steersman::domain::{Kind, Pod};
use steersman::{Cluster, Handle, Healing, Query, WatchEvent};

/// Heartbeat interval of each node.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Interval between batches of heartbeats.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);

/// Sends heartbeats for the first `alive` nodes, each individually and at its own time, like real
/// agents.
async fn send_heartbeats(cluster: Handle, alive: Arc<AtomicUsize>) {
    let begin = Instant::now();
    let steps = HEARTBEAT_INTERVAL.as_millis() / BATCH_INTERVAL.as_millis();
    for step in 1_u32.. {
        tokio::time::sleep_until((begin + step * BATCH_INTERVAL).into()).await;
        let turn = (u128::from(step) % steps) as usize;
        for n in (turn..alive.load(Ordering::SeqCst)).step_by(steps as usize) {
            bare::renew(&cluster, std::iter::once(n)).await;
        }
    }
}

/// CPU time of this process so far, in seconds.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("a process");
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
    let ticks = |at: usize| fields[at].parse::<f64>().expect("ticks");
    (ticks(11) + ticks(12)) / 100.0
}

/// Prints the share of a core that heartbeats of 5,000 nodes use, including the senders.
pub(crate) async fn cost() {
    const NODES: usize = 5000;
    const DURATION: Duration = Duration::from_secs(30);
    let cluster = Cluster::builder().nodes(0).default_runtime("simulated").start().await.expect("starts");
    bare::register_nodes(&cluster, NODES, 10).await;
    let share = async || {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        let before = cpu_seconds();
        let begin = Instant::now();
        tokio::time::sleep(DURATION).await;
        (cpu_seconds() - before) / begin.elapsed().as_secs_f64() * 100.0
    };
    let alive = tokio::spawn(send_heartbeats(Handle::clone(&cluster), Arc::new(AtomicUsize::new(NODES))));
    let with = share().await;
    alive.abort();
    println!("signs of life of {NODES} nodes, one each {HEARTBEAT_INTERVAL:?}: {with:.1} % of a core");
    cluster.stop().await;
}

/// Prints the delay between the grace period of a silent node and the eviction of its pods, on
/// 1,000 nodes with 30,000 pods.
pub(crate) async fn silence() {
    const NODES: usize = 1000;
    const PODS: usize = 30_000;
    const ROUNDS: usize = 5;
    const GRACE: Duration = Duration::from_secs(15);
    let healing = Healing::default().node_grace(GRACE).evacuate_after(Duration::ZERO);
    let builder = Cluster::builder().nodes(0).default_runtime("simulated").healing(healing);
    let cluster = builder.start().await.expect("starts");
    bare::register_nodes(&cluster, NODES, 2 * PODS / NODES).await;
    let alive = Arc::new(AtomicUsize::new(NODES));
    let heartbeats = tokio::spawn(send_heartbeats(Handle::clone(&cluster), alive.clone()));
    let template =
        json!({"metadata": {"labels": {"app": "many"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"replicas": PODS, "selector": {"matchLabels": {"app": "many"}}, "template": template});
    let meta = json!({"name": "many", "namespace": "default"});
    let many = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": spec});
    bare::create(&cluster, std::iter::once(bare::object(Kind::Deployment, many))).await;
    let mut watch = cluster.watch::<Pod>(&Query::all()).expect("watched");
    let mut next = async || match watch.next().await.expect("the watch is open") {
        WatchEvent::Applied(pod) => Some(pod),
        _ => None,
    };
    let mut places = std::collections::BTreeMap::new();
    while places.len() < PODS {
        if let Some(pod) = next().await.filter(|pod| !pod.spec.node_name.is_empty()) {
            places.insert(pod.metadata.name.clone(), pod.spec.node_name.clone());
        }
    }
    let mut late = Vec::new();
    for round in 1..=ROUNDS {
        let silent = NODES - round;
        alive.store(silent, Ordering::SeqCst);
        bare::renew(&cluster, std::iter::once(silent)).await;
        let last = Instant::now();
        let mut there = places.values().filter(|node| **node == bare::name(silent)).count();
        assert!(there > 0, "pods are on every node");
        while there > 0 {
            let pod = next().await;
            there -=
                usize::from(pod.is_some_and(|p| p.spec.node_name == bare::name(silent) && p.metadata.is_deleting()));
        }
        late.push(last.elapsed().saturating_sub(GRACE).as_secs_f64() * 1e3);
    }
    heartbeats.abort();
    println!(
        "silence of one of {NODES} nodes with {PODS} pods: all of its pods are evicted {late:.0?} ms after its grace"
    );
    cluster.stop().await;
}
