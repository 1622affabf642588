//! Healing of failing pods, and of pods on failing nodes, with the compatibility interface. Virtual
//! time is used because of the growing back-off; one test detects the failure of a real node.

use super::{pod, simulated};
use crate::TIMEOUT;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman::compat::{
    AsyncOrchestrator, AutoScalingConfig, NodeState, Pod, PodPhase, Program, SelfHealingEvent, default_nodes,
};
use steersman::domain::PodPhase::Running;
use steersman::domain::{Node, Pod as Object};
use steersman::functions::Context;
use steersman::simulation::{SimulatedNode, Simulation, SimulationBuilder, size};
use steersman::{Cluster, Healing, JoinedNode, Metrics, NodeOptions, Snapshot};
use steersman_http::{Joins, create_join_token};

fn kinds(events: &[SelfHealingEvent]) -> BTreeMap<&str, usize> {
    let mut kinds = BTreeMap::new();
    events.iter().for_each(|event| *kinds.entry(event.event_type.as_str()).or_insert(0) += 1);
    kinds
}

#[test]
fn a_failing_function_is_restarted_five_times_then_moved_then_abandoned() {
    let k8s = simulated();
    k8s.functions().register("broken", async |_: Context, (): ()| Err::<(), &str>("no luck")).expect("free");
    assert!(k8s.schedule_pod(pod("Pod 1", "broken", "broken")));
    let first = k8s.get_pod_status("Pod 1").expect("there").node_id;
    k8s.sleep(Duration::from_secs(120));
    let restarted = k8s.get_pod_status("Pod 1").expect("there");
    assert_eq!((restarted.node_id.as_str(), restarted.phase), (first.as_str(), PodPhase::Running));
    assert!(restarted.restart_count >= 3 && restarted.last_restart > Some(restarted.created_at), "{restarted:?}");
    k8s.sleep(Duration::from_secs(120));
    let moved = k8s.get_pod_status("Pod 1").expect("it keeps its id");
    assert_ne!(moved.node_id, first);
    k8s.sleep(Duration::from_secs(1800));
    assert_eq!(k8s.get_pod_status("Pod 1").expect("there").phase, PodPhase::Failed);
    assert_eq!(k8s.get_cluster_stats().failed_pods, 1);

    let events = k8s.get_healing_events(100);
    let expected = BTreeMap::from([("pod_restart", 15), ("pod_move", 2), ("pod_failure", 1)]);
    assert_eq!(kinds(&events), expected, "five restarts on each of three nodes");
    assert_eq!(k8s.get_cluster_stats().healing_events, events.len());
    assert_eq!(k8s.get_healing_events(2), events[events.len() - 2..], "the last ones");
    let nodes: BTreeSet<&str> = events.iter().map(|event| event.node_id.as_str()).collect();
    assert_eq!(nodes, BTreeSet::from(["node-1", "node-2", "node-3"]));
    for event in &events {
        assert_eq!((event.pod_id.as_str(), event.success), ("Pod 1", true), "{event:?}");
        assert!(!event.event_id.is_empty() && !event.description.is_empty() && !event.action_taken.is_empty());
    }
    let restart = events.iter().find(|event| event.event_type == "pod_restart").expect("counted");
    assert_eq!(restart.metadata.get("exit_code").map(String::as_str), Some("1"));
    // Scheduling the pod again restarts it.
    assert!(k8s.schedule_pod(pod("Pod 1", "broken", "broken")));
    assert_eq!(k8s.get_pod_status("Pod 1").expect("there").phase, PodPhase::Running);
}

#[test]
fn a_function_that_returns_ok_has_succeeded() {
    let k8s = simulated();
    k8s.functions().register("once", async |_: Context, (): ()| {}).expect("free");
    assert!(k8s.schedule_pod(pod("a", "once", "once")));
    k8s.sleep(Duration::from_secs(60));
    assert_eq!(k8s.get_pod_status("a").expect("there").phase, PodPhase::Succeeded);
    assert!(k8s.get_healing_events(100).is_empty());
}

/// Returns the seconds between the last heartbeat of a node and the start of replacement pods, for
/// a pod of its own and for one of a replicated set.
fn failover_seconds(healing: Healing) -> u64 {
    let builder = Simulation::builder().healing(healing);
    let mut simulation = default_nodes().into_iter().fold(builder, SimulationBuilder::machine).start().expect("starts");
    let silence = simulation.run(async |cluster| {
        let k8s = AsyncOrchestrator::from(cluster);
        let deployment_name = "counted".into();
        let min_replicas = 3;
        let config = AutoScalingConfig { deployment_name, min_replicas, ..AutoScalingConfig::default() };
        k8s.configure_autoscaling(config).await.expect("taken");
        assert!(k8s.schedule_pod(Pod { replicas: 3, ..pod("counted", "counted", "nginx") }).await);
        assert!(k8s.schedule_pod(pod("alone", "alone", "nginx")).await);
        // Between two heartbeats.
        cluster.sleep(Duration::from_millis(7300)).await;
        let lost = k8s.get_pod_status("alone").await.expect("there").node_id;
        cluster.lose_node(&lost).expect("it is there");
        let last_heartbeat = k8s.get_node_status(&lost).await.expect("there").last_heartbeat;
        let moved = |snapshot: &Snapshot| {
            let runs = |pod: &&Arc<Object>| pod.status.phase == Running && pod.spec.node_name != lost.as_str();
            let of = |name| {
                let pods = snapshot.all::<Object>().filter(runs);
                pods.filter(|pod| pod.metadata.labels.get("steersman.io/deployment").is_some_and(|of| of == name))
                    .count()
            };
            (of("alone"), of("counted")) == (1, 3)
        };
        cluster.until("all run elsewhere", Duration::from_secs(600), moved).await.expect("they move");
        assert_eq!(k8s.get_node_status(&lost).await.map(|node| node.state), Some(NodeState::Unknown));
        assert!(k8s.get_pod_status("alone").await.is_some_and(|pod| pod.node_id != lost));
        cluster.handle().clock().now().since(last_heartbeat.0).as_secs()
    });
    silence.expect("it goes on")
}

#[test]
fn pods_leave_a_silent_node_after_a_minute_or_the_configured_timeout() {
    let secs = Duration::from_secs;
    for (healing, min) in [
        (Healing::default(), 60),
        (Healing::default().node_grace(secs(1)).evacuate_compat_after(secs(1)), 1),
        (Healing::default().evacuate_compat_after(secs(200)), 200),
    ] {
        let silence = failover_seconds(healing);
        // The replacement starts within a second.
        assert!((min..=min + 2).contains(&silence), "after {silence} s instead of {min}");
    }
}

/// A real agent in a real process, which is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_process_of_a_node_that_dies_runs_on_another_within_seconds() {
    let server_dir = tempfile::tempdir().expect("a directory");
    let agent_dir = tempfile::tempdir().expect("a directory");
    let silence = Duration::from_secs(3);
    let cluster = Cluster::builder()
        .data_dir(server_dir.path())
        .shim(crate::shim())
        .listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
        .healing(Healing::default().node_grace(silence).evacuate_compat_after(silence))
        .declared_node(SimulatedNode::new("home", size(8, 8)));
    let cluster = cluster.start().await.expect("starts");
    let k8s = AsyncOrchestrator::from(&cluster);
    k8s.provide("sleeper", Program::command(["sleep", "100"]));
    let authority = cluster.authority().expect("it listens");
    let options = NodeOptions {
        server: cluster.url().expect("it listens"),
        token: Some(create_join_token(cluster.api(), authority, (Joins::Node, TIMEOUT)).await.expect("made")),
        machine_parts: 1,
        address: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        tunnel_port: 0,
        name: Some("away".into()),
        data_dir: agent_dir.path().to_owned(),
        shim: crate::shim(),
        usage_window: Duration::from_secs(10),
        metrics: Metrics::default(),
    };
    let node = JoinedNode::join(options.clone()).await.expect("joins");
    let ready = |node: Option<&Node>| node.is_some_and(Node::is_ready);
    for name in ["home", "away"] {
        cluster.wait_for(("", name), TIMEOUT, ready).await.expect("ready");
    }
    let cordon = async |on: bool| {
        let change = |node: &mut Node| node.spec.unschedulable = on;
        cluster.edit::<Node>("", "home", change).await.expect("changed");
    };
    cordon(true).await;
    assert!(k8s.schedule_pod(Pod { cpu_request: 0.1, memory_request: 10.0, ..pod("s", "s", "sleeper") }).await);
    assert_eq!(k8s.get_pod_status("s").await.expect("there").node_id, "away");
    cordon(false).await;
    drop(node);
    let died = Instant::now();
    loop {
        let pod = k8s.get_pod_status("s").await;
        if pod.as_ref().is_some_and(|pod| pod.node_id == "home" && pod.phase == PodPhase::Running) {
            break;
        }
        assert!(died.elapsed() < TIMEOUT, "{pod:?}, {:?}", k8s.get_node_status("away").await);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // The last heartbeat may be up to a quarter of the grace period old.
    assert!(died.elapsed() >= silence / 2, "after {:?}", died.elapsed());
    // Events follow shortly after the decisions.
    let mut events = k8s.get_healing_events(100).await;
    while !["pod_evacuation", "pod_move"].iter().all(|kind| kinds(&events).contains_key(kind)) {
        assert!(died.elapsed() < TIMEOUT, "{events:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
        events = k8s.get_healing_events(100).await;
    }
    let kinds = kinds(&events);
    assert_eq!((kinds.get("pod_evacuation"), kinds.get("pod_move")), (Some(&1), Some(&1)), "{events:?}");
    // The node returns and ends the pods that have moved.
    let back = JoinedNode::join(options).await.expect("comes back");
    cluster.wait_for(("", "away"), TIMEOUT, ready).await.expect("ready");
    back.stop().await;
    cluster.stop().await;
}
