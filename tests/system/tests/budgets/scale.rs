//! The cost of a pod in the shape of Kubernetes' load test, at two sizes. Work that is repeated over the whole cluster
//! makes a pod of the larger one dearer.

use crate::ALLOCATOR;
use serde_json::json;
use stats_alloc::Region;
use std::time::Duration;
use steersman::simulation::{SimulatedCluster, Simulation, size};
use steersman_application::client::{Client as _, DeleteOptions};
use steersman_domain::{Key, Kind, Namespace, Pod};
use steersman_tests::shape::Shape;

/// The sizes in nodes. Both have one namespace, with Deployments of 5 and of 30 pods.
const SIZES: [usize; 2] = [4, 32];
const COUNTED: [&str; 4] = ["reconciliations", "writes", "allocations", "allocated bytes"];
/// For each pod of the larger cluster. Each is about a tenth above the count.
const BUDGETS: [(&str, Counts); 3] = [
    ("create", [5.8, 14.5, 1_360.0, 317_000.0]),
    ("roll", [18.7, 29.0, 2_970.0, 678_000.0]),
    ("delete", [6.2, 19.0, 850.0, 237_000.0]),
];
/// The tolerated ratio between the sizes. Trees get deeper.
const MAX_GROWTH: f64 = 1.2;

type Counts = [f64; COUNTED.len()];

pub(crate) fn a_pod_costs_the_same_in_a_larger_cluster() {
    let [small, large] = SIZES.map(|nodes| {
        let builder = Simulation::builder().nodes(nodes, size(64, 256)).heartbeat(Duration::from_secs(300));
        let mut simulation = builder.untraced().start().expect("it starts");
        simulation.run(async |cluster| play(cluster, &Shape::for_nodes(nodes, "load")).await).expect("it ends")
    });
    eprintln!("{small:.1?}\n{large:.1?}");
    for (row, (step, budgets)) in BUDGETS.into_iter().enumerate() {
        for (column, counted) in COUNTED.into_iter().enumerate() {
            let [before, after, budget] = [small[row][column], large[row][column], budgets[column]];
            assert!(after > 0.0 && after <= budget, "{step}: {after:.1} {counted} per pod, and the budget is {budget}");
            assert!(after <= before * MAX_GROWTH, "{step}: the {counted} per pod grow from {before:.1} to {after:.1}");
        }
    }
}

async fn play(cluster: &SimulatedCluster, shape: &Shape) -> [Counts; BUDGETS.len()] {
    let name = &shape.namespaces[0];
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
    cluster.apply(&namespace.to_string()).await.expect("it is valid");
    settle(cluster).await;

    let create = count(cluster, shape, apply(cluster, shape, 1)).await;
    assert_eq!(ready_images(cluster), vec!["web:1"; shape.pods()]);
    let roll = count(cluster, shape, apply(cluster, shape, 2)).await;
    assert_eq!(ready_images(cluster), vec!["web:2"; shape.pods()]);
    let deletion = async {
        let key = Key::cluster(Kind::Namespace, name);
        cluster.api().delete(&key, &DeleteOptions::default()).await.expect("it exists");
    };
    let delete = count(cluster, shape, deletion).await;
    assert!(cluster.snapshot().get::<Namespace>("", name).is_none());
    [create, roll, delete]
}

async fn apply(cluster: &SimulatedCluster, shape: &Shape, version: u64) {
    for workload in &shape.workloads {
        for manifest in workload.service().into_iter().chain([workload.deployment(version)]) {
            cluster.apply(&manifest.to_string()).await.expect("it is valid");
        }
        // As between the requests of a client. Controllers would otherwise see all objects at once.
        cluster.sleep(Duration::from_millis(10)).await;
    }
}

fn ready_images(cluster: &SimulatedCluster) -> Vec<String> {
    let snapshot = cluster.snapshot();
    snapshot.all::<Pod>().filter(|pod| pod.is_ready()).map(|pod| pod.spec.containers[0].image.to_string()).collect()
}

async fn settle(cluster: &SimulatedCluster) {
    cluster.wait_until_idle(Duration::from_secs(5), Duration::from_secs(120)).await.expect("it settles");
}

/// Returns the counts per pod for some work, with all that it causes.
async fn count(cluster: &SimulatedCluster, shape: &Shape, work: impl Future<Output = ()>) -> Counts {
    let reconciliations = cluster.reconciliations();
    let revision = cluster.snapshot().revision().0;
    let region = Region::new(ALLOCATOR);
    work.await;
    settle(cluster).await;
    let used = region.change();
    let totals = [
        cluster.reconciliations() - reconciliations,
        cluster.snapshot().revision().0 - revision,
        (used.allocations + used.reallocations) as u64,
        used.bytes_allocated as u64,
    ];
    totals.map(|total| total as f64 / shape.pods() as f64)
}
