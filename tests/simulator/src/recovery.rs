//! Waits for a cluster without failures. A wait that takes too long is a violation.

use crate::sim::Sim;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::ports::Clock as _;
use steersman_domain::volume_copies::COPIES;
use steersman_domain::{Node, PersistentVolume, Pod, ReplicaSet};

/// Time limit for a healthy cluster to reach its desired state, above the longest back-off.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

/// Retries an operation until it succeeds, for at most a minute, since there are no failures
/// now.
pub(crate) async fn retry(sim: &Sim, mut work: impl AsyncFnMut() -> Result<(), ApiError>) {
    let deadline = sim.clock.monotonic() + Duration::from_secs(60);
    while let Err(error) = work().await {
        if sim.clock.monotonic() > deadline {
            return sim.violation(format!("after recovery, the API still fails: {error}"));
        }
        sim.clock.sleep(Duration::from_millis(500)).await;
    }
}

/// Waits for a state of the cluster, unless there is a violation.
pub(crate) async fn wait_until(sim: &Sim, label: &str, condition: impl Fn(&Cluster) -> bool) {
    let deadline = sim.clock.monotonic() + RECOVERY_TIMEOUT;
    loop {
        let cluster = sim.oracle().cluster();
        if condition(&cluster) {
            return sim.trace.record(format_args!("{label}"));
        }
        if !sim.oracle().violations.is_empty() {
            return;
        }
        if sim.clock.monotonic() > deadline {
            return sim.violation(format!("after recovery, timed out waiting until {label}: {}", describe(&cluster)));
        }
        sim.clock.sleep(Duration::from_secs(1)).await;
    }
}

/// Formats the cluster for messages.
fn describe(cluster: &Cluster) -> String {
    let nodes = cluster.all::<Node>().map(|node| format!("{} ready={}", node.metadata.name, node.is_ready()));
    let pods = cluster.all::<Pod>().map(|pod| {
        let meta = &pod.metadata;
        let image = pod.spec.containers.first().map_or("", |container| container.image.as_str());
        let node = &pod.spec.node_name;
        let phase = pod.status.phase;
        let ready = pod.is_ready();
        let ending = meta.is_deleting();
        format!("{} {image} on {node:?} {phase:?} ready={ready} ending={ending}", meta.name)
    });
    let sets = cluster.all::<ReplicaSet>().map(|set| format!("{} wants {}", set.metadata.name, set.replicas()));
    let volumes = cluster.all::<PersistentVolume>().filter_map(|volume| volume.metadata.annotations.get(COPIES));
    let all: Vec<_> = nodes.chain(sets).chain(pods).chain(volumes.map(ToString::to_string)).collect();
    all.join("; ")
}
