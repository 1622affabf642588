//! The limits on what a cluster keeps of its past: revisions, Events and explanations.

use serde_json::json;
use std::time::Duration;
use steersman::Cluster;
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman_domain::{Event, Key, Kind, Pod};

const SECOND: Duration = Duration::from_secs(1);
const KIB: u64 = 1 << 10;

async fn create_event(cluster: &SimulatedCluster, name: &str) {
    let about = json!({"kind": "ConfigMap", "namespace": "default", "name": "menu"});
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": name}, "involvedObject": about});
    cluster.apply(&event.to_string()).await.expect("it is valid");
}

fn has_event(cluster: &SimulatedCluster, name: &str) -> bool {
    cluster.snapshot().get::<Event>("default", name).is_some()
}

#[test]
fn the_history_stays_within_its_size() {
    let mut simulation = Cluster::builder().history_size(1024 * KIB).simulated_time(1).start().expect("it starts");
    let scenario = async |cluster: &SimulatedCluster| {
        for version in 0..40 {
            let data = json!({"text": format!("{version:02}").repeat(50 * 1024)});
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "menu"}, "data": data});
            cluster.apply(&map.to_string()).await.expect("it is valid");
            cluster.sleep(SECOND).await;
            let head = cluster.api().head().await.expect("it is in memory");
            let retained = head.revision.0 - head.oldest.0;
            assert!(version < 20 || (8..=10).contains(&retained), "{retained} versions of 100 KiB after {version}");
        }
    };
    simulation.run(scenario).expect("it ends");
}

#[test]
fn events_are_limited_by_the_size_of_the_history_and_by_their_ttl() {
    let builder = Cluster::builder().history_size(1024 * KIB).event_ttl(120 * SECOND);
    let mut simulation = builder.simulated_time(1).untraced().start().expect("it starts");
    let scenario = async |cluster: &SimulatedCluster| {
        for number in 0..1100 {
            create_event(cluster, &format!("event-{number}")).await;
        }
        cluster.sleep(100 * SECOND).await;
        let count = cluster.snapshot().all::<Event>().count();
        assert!((896..=1024).contains(&count), "{count}");
        assert!(!has_event(cluster, "event-75") && has_event(cluster, "event-204"));
        cluster.sleep(30 * SECOND).await;
        assert_eq!(cluster.snapshot().all::<Event>().count(), 0);
    };
    simulation.run(scenario).expect("it ends");
}

#[test]
fn the_decisions_about_a_pod_are_forgotten_once_the_history_has_lost_it() {
    let key = Key::new(Kind::Pod, "default", "web");
    // Each number of cores gives another decision.
    let decisions_after_creation = async |cluster: &SimulatedCluster, cores: &str| {
        let container = json!({"name": "main", "image": "web", "resources": {"requests": {"cpu": cores}}});
        let spec = json!({"containers": [container]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
        cluster.apply(&pod.to_string()).await.expect("it is valid");
        cluster.sleep(10 * SECOND).await;
        cluster.api().explain(&key).await.expect("it exists").expect("it was decided").history.len()
    };
    let scenario = async |cluster: &SimulatedCluster| {
        assert_eq!(decisions_after_creation(cluster, "1000").await, 1);
        cluster.delete::<Pod>("default", "web").await.expect("it exists");
        assert_eq!(decisions_after_creation(cluster, "1").await, 2);
        cluster.sleep(600 * SECOND).await;
        let explanation = cluster.api().explain(&key).await.expect("it exists");
        assert_eq!(explanation.map(|it| it.history.len()), Some(2), "a pod of the same name keeps them");

        cluster.delete::<Pod>("default", "web").await.expect("it exists");
        cluster.sleep(600 * SECOND).await;
        assert_eq!(decisions_after_creation(cluster, "1000").await, 1);
    };
    Simulation::builder().start().expect("it starts").run(scenario).expect("it ends");
}
