//! The KubernetesOrchestrator compatibility interface: its original examples, its statistics, and
//! the contexts from which it can be called.

mod healing;
mod scaling;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;
use steersman::Cluster;
use steersman::compat::{
    AutoScalingConfig, KubernetesOrchestrator, NodeState, NotScheduled, Pod, PodPhase, Program, RUNTIME,
    get_kubernetes_orchestrator,
};
use steersman::functions::Context;
use steersman_tests::wait::until;

fn simulated() -> KubernetesOrchestrator {
    KubernetesOrchestrator::simulated("node-1", Cluster::builder(), 3).expect("starts")
}

fn pod(pod_id: &str, name: &str, image: &str) -> Pod {
    Pod { pod_id: pod_id.into(), name: name.into(), container_image: image.into(), ..Pod::default() }
}

/// The original example, line by line.
#[test]
fn the_original_example() {
    // Get singleton instance
    let k8s = get_kubernetes_orchestrator();

    // Schedule a pod
    let pod = Pod {
        pod_id: "pod-123".into(),
        name: "my-app".into(),
        namespace: "default".into(),
        node_id: "".into(),
        phase: PodPhase::Pending,
        container_image: "nginx:latest".into(),
        ..Pod::default()
    };
    assert!(k8s.schedule_pod(pod));

    // Configure auto-scaling
    let config = AutoScalingConfig {
        config_id: "config-1".into(),
        deployment_name: "my-app".into(),
        namespace: "default".into(),
        min_replicas: 2,
        max_replicas: 10,
        ..AutoScalingConfig::default()
    };
    k8s.configure_autoscaling(config).expect("taken");

    // Get cluster stats
    let stats = serde_json::to_value(k8s.get_cluster_stats()).expect("JSON");
    assert_eq!(stats["total_nodes"], 3);
    assert!(stats["running_pods"].as_u64() >= Some(1), "{stats}");
    assert!(std::ptr::eq(k8s, get_kubernetes_orchestrator()));
}

#[test]
fn three_nodes_are_there_from_the_start() {
    let k8s = KubernetesOrchestrator::new("node-2");
    for (number, zone) in [(1, "zone-2"), (2, "zone-3"), (3, "zone-1")] {
        let node = k8s.get_node_status(&format!("node-{number}")).expect("there");
        assert_eq!((node.name, node.state), (format!("k8s-node-{number}"), NodeState::Ready));
        let sizes = [node.cpu_capacity, node.memory_capacity, node.cpu_allocatable, node.memory_allocatable];
        assert_eq!(sizes, [16.0, 64_000.0, 15.0, 60_000.0]);
        assert_eq!((node.cpu_used, node.memory_used, node.pods.len(), node.taints.len()), (0.0, 0.0, 0, 0));
        assert_eq!((node.labels["zone"].as_str(), node.labels["node-type"].as_str()), (zone, "worker"));
    }
    assert_eq!(k8s.get_node_status("node-4"), None);
    assert!(k8s.schedule_pod(Pod { cpu_request: 4.8, memory_request: 1920.0, ..pod("a", "a", "nginx") }));
    let stats = k8s.get_cluster_stats();
    assert_eq!((stats.total_pods, stats.running_pods, stats.failed_pods, stats.ready_nodes), (1, 1, 0, 3));
    assert_eq!((stats.cpu_utilization, stats.memory_utilization, stats.healing_events), (10.0, 1.0, 0));
    let there = k8s.get_pod_status("a").expect("there");
    let node = k8s.get_node_status(&there.node_id).expect("there");
    assert_eq!((node.cpu_used, node.memory_used, node.pods), (4.8, 1920.0, vec!["a".to_owned()]));
}

#[test]
fn a_pod_of_an_unknown_image_says_that_it_is_simulated() {
    let k8s = simulated();
    let labels = [("app".to_owned(), "shop".to_owned()), ("owner".to_owned(), "Jane Doe".to_owned())];
    let requested = Pod { labels: labels.into(), namespace: "shop".into(), ..pod("Pod 1", "shop", "nginx:latest") };
    assert!(k8s.schedule_pod(requested.clone()));
    let there = k8s.get_pod_status("Pod 1").expect("there");
    assert_eq!((there.phase, there.node_id.is_empty(), there.restart_count), (PodPhase::Running, false, 0));
    let mut labels = requested.labels.clone();
    labels.insert(RUNTIME.into(), "simulated".into());
    let node_id = there.node_id.clone();
    let created_at = there.created_at;
    assert_eq!(there, Pod { node_id, created_at, labels, phase: PodPhase::Running, ..requested.clone() });
    // Scheduling the same pod again changes nothing; a changed one replaces it.
    assert!(k8s.schedule_pod(requested.clone()));
    assert_eq!(k8s.get_pod_status("Pod 1").expect("there"), there);
    k8s.sleep(Duration::from_secs(5));
    assert!(k8s.schedule_pod(Pod { cpu_request: 2.0, ..requested }));
    let changed = k8s.get_pod_status("Pod 1").expect("there");
    assert_eq!((changed.cpu_request, changed.cpu_limit), (2.0, 2.0));
    assert!(changed.created_at > there.created_at);
    assert_eq!(k8s.get_cluster_stats().total_pods, 1);
}

#[test]
fn an_unschedulable_pod_leaves_nothing_behind() {
    let k8s = simulated();
    let large = Pod { cpu_request: 15.5, ..pod("large", "app", "nginx") };
    assert!(!k8s.schedule_pod(large.clone()));
    let error = k8s.try_schedule_pod(large).expect_err("no node has 15.5 cores for pods").to_string();
    assert!(error.contains("0/3 nodes are available: 3 Insufficient cpu"), "{error}");
    assert_eq!((k8s.get_pod_status("large"), k8s.get_cluster_stats().total_pods), (None, 0));
    // Either all replicas are scheduled or none: each node fits three pods of five cores.
    let many = |replicas| Pod { cpu_request: 5.0, replicas, ..pod("many", "app", "nginx") };
    assert!(!k8s.schedule_pod(many(10)));
    assert_eq!(k8s.get_cluster_stats().total_pods, 0);
    assert!(k8s.schedule_pod(many(9)));
    assert_eq!((k8s.get_cluster_stats().running_pods, k8s.get_pod_status("many-9").is_some()), (9, true));
    assert_eq!(k8s.try_schedule_pod(many(0)), Err(NotScheduled::Replicas(0)));
    let refused = k8s.try_schedule_pod(Pod { memory_request: -1.0, ..pod("less", "app", "nginx") });
    assert!(matches!(refused, Err(NotScheduled::Api(_))), "{refused:?}");
}

#[test]
fn the_consensus_log_comes_from_the_leader_and_is_accurate() {
    let k8s = KubernetesOrchestrator::new("node-3");
    assert!(k8s.append_log_entry(BTreeMap::from([("action", "deploy")])));
    assert!(!k8s.append_log_entry("x".repeat(2 << 20)), "too long");
    let state = serde_json::to_value(k8s.get_raft_state()).expect("JSON");
    for (field, value) in [
        ("node_id", serde_json::json!("node-3")),
        ("role", "leader".into()),
        ("term", 1.into()),
        ("voted_for", "node-3".into()),
        ("commit_index", 1.into()),
        ("last_applied", 1.into()),
        ("log", serde_json::json!([{"term": 1, "index": 1, "data": {"action": "deploy"}}])),
        ("votes_received", serde_json::json!(["node-3"])),
        ("election_timeout", 5.0.into()),
    ] {
        assert_eq!(state[field], value, "{field}");
    }
}

/// Calls all blocking methods from one context.
fn call_blocking_methods(k8s: &KubernetesOrchestrator, pod_id: &str) {
    assert!(k8s.schedule_pod(pod(pod_id, "app", "nginx")));
    assert!(k8s.get_pod_status(pod_id).is_some());
    assert!(k8s.append_log_entry(1));
    assert!(k8s.get_raft_state().commit_index > 0);
    assert_eq!(k8s.get_cluster_stats().total_nodes, 3);
    k8s.check_autoscaling();
}

#[test]
fn it_may_be_called_from_anywhere() {
    let k8s = KubernetesOrchestrator::default();
    call_blocking_methods(&k8s, "outside");
    let single = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("starts");
    single.block_on(async {
        call_blocking_methods(&k8s, "single");
        call_blocking_methods(&KubernetesOrchestrator::default(), "made-and-dropped-inside");
        // Also in tokio's `LocalSet`, for tasks that are not `Send`.
        tokio::task::LocalSet::new().run_until(async { call_blocking_methods(&k8s, "local") }).await;
    });
    let many = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("starts");
    let k8s = Arc::new(k8s);
    let shared = k8s.clone();
    many.block_on(async move { tokio::spawn(async move { call_blocking_methods(&shared, "task") }).await })
        .expect("no panic");
    assert_eq!(single.block_on(k8s.as_async().get_cluster_stats()).running_pods, 4);
}

#[test]
fn functions_can_query_their_cluster() {
    let k8s = Arc::new(KubernetesOrchestrator::default());
    // More functions than threads, since each call blocks one until its response.
    let functions = std::thread::available_parallelism().map_or(4, usize::from) * 3;
    let (sender, receiver) = mpsc::channel();
    let inside = Arc::downgrade(&k8s);
    let ask = move |_: Context, (): ()| {
        let inside = inside.clone();
        let sender = sender.clone();
        async move {
            let k8s = inside.upgrade().ok_or("it is dropped")?;
            let _ = sender.send(k8s.get_cluster_stats().total_nodes);
            Ok::<(), &str>(())
        }
    };
    k8s.functions().register("ask", ask).expect("free");
    assert!(k8s.schedule_pod(Pod { replicas: functions as u32, ..pod("ask", "ask", "ask") }));
    for _ in 0..functions {
        assert_eq!(receiver.recv_timeout(crate::TIMEOUT).expect("answered"), 3);
    }
}

#[test]
fn the_host_maps_images_to_functions_or_commands() {
    let directory = tempfile::tempdir().expect("a directory");
    let (sender, receiver) = mpsc::channel();
    let cluster = Cluster::builder().data_dir(directory.path()).shim(crate::shim());
    let k8s = KubernetesOrchestrator::start("node-1", cluster).expect("starts");
    let greet = move |ctx: Context, name: String| {
        let sender = sender.clone();
        async move {
            let _ = sender.send((name, ctx.pod().name.to_string()));
            ctx.stopping().await;
        }
    };
    k8s.functions().register("greet", greet).expect("free");
    k8s.provide("greeter:2", Program::Function("greet".into(), Some("Ada".into())));
    assert!(k8s.schedule_pod(pod("hello", "hello", "greeter:2")));
    assert_eq!(receiver.recv_timeout(crate::TIMEOUT).expect("it runs"), ("Ada".to_owned(), "hello".to_owned()));
    let status = k8s.get_pod_status("hello").expect("there");
    assert_eq!((status.container_image.as_str(), status.labels.len()), ("greeter:2", 0), "as requested");

    k8s.provide("sleeper", Program::command(["sleep", "1000"]));
    assert!(k8s.schedule_pod(pod("asleep", "asleep", "sleeper")));
    let phase = || k8s.get_pod_status("asleep").expect("there").phase;
    until(crate::TIMEOUT, "the process runs", || phase() == PodPhase::Running, || format!("{:?}", phase()));
    drop(k8s);
    // The log and the pods are restored.
    let cluster = Cluster::builder().data_dir(directory.path()).shim(crate::shim());
    let k8s = KubernetesOrchestrator::start("node-1", cluster).expect("starts");
    assert!(k8s.get_pod_status("asleep").is_some());
    assert_eq!(k8s.get_raft_state().term, 2);
}

#[test]
fn dropping_it_stops_everything() {
    static HELD: OnceLock<Arc<()>> = OnceLock::new();
    let held = HELD.get_or_init(Arc::default);
    let k8s = KubernetesOrchestrator::default();
    // It ignores the request to stop and keeps its thread.
    let stubborn = |_: Context, (): ()| {
        let held = HELD.get().cloned();
        async move {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            drop(held);
        }
    };
    k8s.functions().register("stubborn", stubborn).expect("free");
    assert!(k8s.schedule_pod(pod("a", "a", "stubborn")));
    // Its running time starts when it is passed to its thread.
    let since = std::time::Instant::now();
    while Arc::strong_count(held) < 2 {
        assert!(since.elapsed() < crate::TIMEOUT, "it runs");
        std::thread::sleep(Duration::from_millis(1));
    }
    let past = k8s.as_async().clone();
    drop(k8s);
    assert_eq!(Arc::strong_count(held), 1, "it is gone");
    let alone = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("starts");
    assert_eq!(alone.block_on(past.get_cluster_stats()).total_pods, 1, "the last state is still readable");
}

/// Runs a function that needs `time` after the request to stop. The receiver gets a message if it has had that time.
fn run_slow_function(k8s: &KubernetesOrchestrator, time: Duration) -> mpsc::Receiver<()> {
    let (sender, flushed) = mpsc::channel();
    let clock = k8s.handle().clock();
    let flush = move |ctx: Context, (): ()| {
        let sender = sender.clone();
        let clock = clock.clone();
        async move {
            ctx.stopping().await;
            clock.sleep(time).await;
            let _ = sender.send(());
        }
    };
    k8s.functions().register("flush", flush).expect("free");
    assert!(k8s.schedule_pod(pod("a", "a", "flush")));
    let phase = || k8s.get_pod_status("a").expect("there").phase;
    until(crate::TIMEOUT, "it runs", || phase() == PodPhase::Running, || format!("{:?}", phase()));
    flushed
}

/// Longer than a drop waits.
const FLUSH_TIME: Duration = Duration::from_millis(1500);

#[test]
fn stop_waits_for_pods() {
    for k8s in [KubernetesOrchestrator::default(), simulated()] {
        let flushed = run_slow_function(&k8s, FLUSH_TIME);
        k8s.stop();
        assert_eq!(flushed.try_recv(), Ok(()));
        assert!(!k8s.schedule_pod(pod("b", "b", "nginx")), "it has stopped");
        k8s.stop();
    }
}

#[test]
fn stop_kills_pods_after_their_grace_period() {
    let k8s = simulated();
    let flushed = run_slow_function(&k8s, Duration::from_secs(3600));
    let clock = k8s.handle().clock();
    let before = clock.monotonic();
    k8s.stop();
    assert!(flushed.try_recv().is_err());
    let waited = (clock.monotonic() - before).as_secs();
    assert!((30..35).contains(&waited), "{waited}");
}

#[tokio::test]
async fn stop_async_waits_for_pods() {
    let k8s = Arc::new(KubernetesOrchestrator::default());
    let flushed = run_slow_function(&k8s, FLUSH_TIME);
    let shared = k8s.clone();
    tokio::spawn(async move { shared.stop_async().await }).await.expect("no panic");
    assert_eq!(flushed.try_recv(), Ok(()));
}

#[test]
fn the_server_name_of_the_settings_wins() {
    let settings = serde_json::from_str(r#"{"server-name": "b"}"#).expect("valid");
    let k8s = KubernetesOrchestrator::start("node-1", Cluster::builder().settings(settings)).expect("starts");
    assert_eq!(k8s.get_raft_state().node_id, "b");
    assert!(k8s.get_node_status("node-1").is_some());
}
