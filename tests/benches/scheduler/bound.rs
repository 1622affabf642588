//! Time from creation to binding through a whole cluster in one process: API, store, watches,
//! queue, scheduler and bindings, with all controllers. The nodes are objects without agents, so
//! that nothing else is measured.

use super::fixture;
use crate::bare::{self, BATCH_SIZE};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use steersman::domain::{Kind, Pod};
use steersman::{Cluster, ClusterBuilder, Handle, Query, Storage, WatchEvent};
use steersman_application::client::Selection;
use steersman_domain::ports::Scope;

/// Sends the heartbeats of all nodes, which would otherwise count as lost.
async fn keep_alive(cluster: Handle, nodes: usize) {
    loop {
        for first in (0..nodes).step_by(BATCH_SIZE) {
            bare::renew(&cluster, first..nodes.min(first + BATCH_SIZE)).await;
        }
        cluster.clock().sleep(Duration::from_secs(10)).await;
    }
}

/// Resident memory of the process in kilobytes.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse().ok()).unwrap_or(0)
}

/// Ten thousand pods on 5,000 nodes with durable writes, for a Raft log with a single server and
/// for SQLite.
pub(crate) fn durable() {
    for round in 0..8 {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let (name, storage) = match round % 2 {
            0 => ("a log", Storage::Raft),
            _ => ("SQLite", Storage::Sqlite(directory.path().join("objects.db"))),
        };
        print!("{name}: ");
        // The last two rounds measure lists.
        let pods = if round < 6 { 10_000 } else { 50_000 };
        measure_in(Cluster::builder().data_dir(directory.path()).storage(storage), 5000, pods);
    }
}

/// Creates pods and waits until all are bound. Prints pods per second and bytes per pod.
pub(crate) fn measure(nodes: usize, pods: usize) {
    measure_in(Cluster::builder(), nodes, pods);
}

fn measure_in(cluster: ClusterBuilder, nodes: usize, pods: usize) {
    let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    executor.expect("an executor").block_on(async {
        let pods_per_node = 2 * pods / nodes;
        let cluster = cluster.nodes(0).default_runtime("simulated").start().await.expect("starts");
        bare::register_nodes(&cluster, nodes, pods_per_node).await;
        let alive = tokio::spawn(keep_alive(Handle::clone(&cluster), nodes));
        let mut watch = cluster.watch::<Pod>(&Query::all()).expect("watched");
        let before = resident();
        let shapes: Vec<Value> = (0..64).map(|n| fixture::shape(n, "default-scheduler")).collect();
        let named: Vec<_> = (0..pods).map(|n| {
            let mut pod = shapes[n % shapes.len()].clone();
            pod["metadata"]["name"] = json!(format!("pod-{n:07}"));
            pod["metadata"]["namespace"] = json!("default");
            bare::object(Kind::Pod, pod)
        }).collect();
        let begin = Instant::now();
        let bound = tokio::spawn(async move {
            let mut bound = std::collections::BTreeSet::new();
            let mut last = Duration::ZERO;
            while bound.len() < pods {
                let event = tokio::time::timeout(Duration::from_secs(60), watch.next()).await;
                match event.unwrap_or_else(|_| panic!("{} of {pods} are bound, and nothing happens", bound.len())) {
                    Ok(WatchEvent::Applied(pod)) if !pod.spec.node_name.is_empty() => {
                        bound.insert(pod.metadata.name.clone());
                        last = begin.elapsed();
                    }
                    Ok(_) => {}
                    Err(error) => panic!("the watch failed: {error}"),
                }
            }
            last
        });
        bare::create(&cluster, named.into_iter()).await;
        let created = begin.elapsed();
        let took = bound.await.expect("all are bound").as_secs_f64();
        alive.abort();
        let each = (resident().saturating_sub(before)) * 1024 / pods as u64;
        let mut lists = Vec::new();
        for _ in 0..15 {
            let begin = Instant::now();
            let page = cluster.client().list(&Selection { scope: Scope::kind(Kind::Pod), ..Selection::default() }).await;
            assert_eq!(page.expect("listed").items.len(), pods);
            lists.push(begin.elapsed());
        }
        lists.sort_unstable();
        println!(
            "{pods} pods on {nodes} nodes, created to bound: {:.1} s, {:.0} pods/s (created after {:.1} s); {each} bytes each, listed in {:.1?}",
            took,
            pods as f64 / took,
            created.as_secs_f64(),
            lists[lists.len() / 2]
        );
    });
}
