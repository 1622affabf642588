//! Adapters of a host program in a live cluster, and the repositories of that cluster.

use crate::{TIMEOUT, WEB};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use steersman::domain::ports::*;
use steersman::domain::testing::{node, pod, repository};
use steersman::domain::{Deployment, Pod};
use steersman::services::PodScheduler;
use steersman::simulation::SimulatedServers;
use steersman::{Cluster, Query, Scheduling, SystemClock, TokioSpawner};
use steersman_driver::node_agent::{SimulatedConfig, SimulatedRuntime};

async fn web_is_ready(cluster: &Cluster) {
    let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
    cluster.wait_for(("default", "web"), TIMEOUT, ready).await.expect("ready");
}

#[tokio::test]
async fn the_repositories_of_a_cluster_conform_and_reject_invalid_objects() {
    // No controller writes the objects meanwhile.
    let cluster = Cluster::builder().nodes(0).consensus(follower()).start().await.expect("starts");
    let pods = cluster.pod_repository();
    repository::pods(&*pods).await;
    repository::nodes(&*cluster.node_repository()).await;
    let error = pods.save(pod("Not A Name", 1)).await.expect_err("invalid");
    assert!(error.is_rejection());
    for text in [error.to_string(), format!("{error:?}")] {
        assert!(text.starts_with("rejected") && text.contains("metadata.name"), "{text}");
    }
    cluster.stop().await;
}

/// Returns a consensus in which this server never leads.
fn follower() -> Arc<dyn Consensus> {
    struct Follower;
    #[async_trait::async_trait]
    impl Consensus for Follower {
        async fn state(&self) -> ConsensusState {
            steersman_store::SingleMemberGroup::new("a", Arc::new(SystemClock::new())).state().await
        }
        fn leadership(&self) -> Leadership {
            Leadership::default()
        }
        async fn changed(&self, _: &Leadership) -> Leadership {
            std::future::pending().await
        }
        async fn members(&self) -> Vec<Member> {
            Vec::new()
        }
        async fn append(&self, _: serde_json::Value) -> Result<u64, ConsensusError> {
            Err(ConsensusError::NotLeader { leader: None })
        }
        async fn entries(&self, _: u64, _: usize) -> Result<Vec<LogEntry>, ConsensusError> {
            Ok(Vec::new())
        }
    }
    Arc::new(Follower)
}

#[tokio::test]
async fn a_service_binds_and_moves_pods_through_the_ledgers_of_a_cluster() {
    let cluster = Cluster::builder().nodes(0).consensus(follower()).start().await.expect("starts");
    let pods = cluster.pod_repository();
    let nodes = cluster.node_repository();
    nodes.save(node("a", 1)).await.expect("saved");
    let pending = pods.save(pod("p", 1)).await.expect("saved");
    let bound = PodScheduler::new(pods.clone(), nodes.clone()).schedule_pod(Pod::clone(&pending)).await.expect("fits");
    assert_eq!((bound.spec.node_name.as_str(), &bound.metadata.uid), ("a", &pending.metadata.uid));
    let mut second = Pod::clone(&pods.save(pod("q", 1)).await.expect("saved"));
    second.spec.node_name = "a".into();
    second.metadata.labels.insert("tier", steersman::domain::Str::from("web"));
    let error = pods.save(second.clone()).await.expect_err("the ledger of the node is full").to_string();
    assert!(error.contains("rejected") && error.contains("cpu"), "{error}");
    let unbound = pods.find(&second.metadata.namespace, "q").await.expect("read").expect("there");
    assert_eq!(unbound.metadata.resource_version, second.metadata.resource_version, "nor is the label saved");

    nodes.save(node("b", 1)).await.expect("saved");
    let mut moved = Pod::clone(&bound);
    moved.spec.node_name = "b".into();
    assert_ne!(pods.save(moved).await.expect("replaced").metadata.uid, bound.metadata.uid);
    pods.save(second).await.expect("there is room again");
    cluster.stop().await;
}

#[test]
fn a_move_conflicts_with_a_write_that_comes_after_its_read() {
    let mut simulation = Cluster::builder().nodes(0).servers(3).simulated_time(1).expect("starts");
    let scenario = async |servers: &SimulatedServers| {
        let server = servers.server(servers.wait_for_leader().await);
        let pods = server.pod_repository();
        for name in ["a", "b"] {
            server.node_repository().save(node(name, 1)).await.expect("saved");
        }
        let mut bound = pod("p", 1);
        bound.spec.node_name = "a".into();
        let mut labelled = Pod::clone(&pods.save(bound).await.expect("saved"));
        let mut moved = labelled.clone();
        labelled.metadata.labels.insert("tier", steersman::domain::Str::from("web"));
        moved.spec.node_name = "b".into();
        // Both read the pod while the first write waits for the disks.
        (0..3).for_each(|number| servers.slow_disk(number, Duration::from_millis(200)));
        let (first, second) = futures_util::future::join(pods.save(labelled), pods.save(moved)).await;
        assert!(matches!(second, Err(RepositoryError::Conflict { .. })), "{second:?}");
        assert_eq!(first.expect("saved").spec.node_name, "a");
    };
    simulation.run(scenario).expect("ends");
}

#[tokio::test]
async fn a_scheduler_of_the_port_sees_the_pods_that_it_has_placed() {
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().returning(|_, nodes| match nodes.nodes().find(|(_, requested)| requested.pods == 0) {
        Some((node, _)) => Placement::Node(node.metadata.name.clone()),
        None => Placement::Unschedulable("no node is empty".into()),
    });
    let scheduling = Scheduling::default().placed_by(Arc::new(scheduler));
    let cluster = Cluster::builder().nodes(0).simulated_nodes(3).scheduling(scheduling).start().await.expect("starts");
    cluster.apply(WEB).await.expect("applied");
    web_is_ready(&cluster).await;
    let pods = cluster.list::<Pod>(&Query::all()).await.expect("listed");
    assert_eq!(pods.iter().map(|pod| &pod.spec.node_name).collect::<std::collections::BTreeSet<_>>().len(), 3);
    cluster.stop().await;
}

#[tokio::test]
async fn the_runtime_and_the_monitor_of_a_host_run_and_probe_pods() {
    let probed = Arc::new(AtomicUsize::new(0));
    let count = probed.clone();
    let mut monitor = MockHealthMonitor::new();
    monitor.expect_check().returning(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        Ok(())
    });
    let wrapped = Arc::new(AtomicUsize::new(0));
    let count = wrapped.clone();
    let builder = Cluster::builder().runtimes(&[]).default_runtime("own").health_monitor(Arc::new(monitor));
    let builder = builder.runtime(|_| {
        let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
        Arc::new(
            SimulatedRuntime::new(SimulatedConfig::default(), Arc::new(SystemClock::new()), spawner)
                .with_handler("own"),
        )
    });
    let builder = builder.wrap_runtimes(move |_, runtime| {
        count.fetch_add(usize::from(runtime.handler() == "own"), Ordering::Relaxed);
        runtime
    });
    let cluster = builder.start().await.expect("starts");
    let web = WEB.replace("image: web", "image: web, readinessProbe: {exec: {command: [ready]}}");
    cluster.apply(&web).await.expect("applied");
    web_is_ready(&cluster).await;
    cluster.stop().await;
    assert!(probed.load(Ordering::Relaxed) >= 3);
    assert_eq!(wrapped.load(Ordering::Relaxed), 1);
}

/// Returns a cluster whose probes all fail, and a Deployment with a probe.
fn with_failing_probes() -> (steersman::ClusterBuilder, String) {
    let mut monitor = MockHealthMonitor::new();
    monitor.expect_check().return_const(Err(Unhealthy("says the mock".into())));
    let builder = Cluster::builder().simulated_nodes(1).health_monitor(Arc::new(monitor));
    (builder, WEB.replace("image: web", "image: web, readinessProbe: {exec: {command: [ready]}}"))
}

fn mock_has_probed(snapshot: &steersman::Snapshot) -> bool {
    snapshot.all::<steersman::domain::Event>().any(|event| event.message.contains("says the mock"))
}

#[test]
fn mocks_of_monitor_and_consensus_work_in_virtual_time() {
    let leads = Arc::new(AtomicBool::new(false));
    let switch = leads.clone();
    let leadership = move || Leadership { term: 7, leader: None, is_self: switch.load(Ordering::Relaxed) };
    let mut consensus = MockConsensus::new();
    consensus.expect_leadership().returning(leadership.clone());
    consensus.expect_changed().returning(move |_| leadership());
    let (builder, web) = with_failing_probes();
    let mut simulation = builder.consensus(Arc::new(consensus)).simulated_time(1).start().expect("starts");
    simulation.run(async |cluster| cluster.apply(&web).await).expect("ends").expect("applied");
    simulation.run_for(TIMEOUT).expect("ends");
    assert_eq!(simulation.cluster().snapshot().all::<Pod>().count(), 0, "a follower runs no controllers");
    leads.store(true, Ordering::Relaxed);
    simulation.run_until("a probe fails", TIMEOUT, mock_has_probed).expect("the leader runs pods");
}

#[test]
fn the_monitor_of_a_host_probes_the_pods_of_several_simulated_servers() {
    let (builder, web) = with_failing_probes();
    let scenario = async |servers: &SimulatedServers| {
        servers.server(0).apply(&web).await.expect("applied");
        servers.server(0).until("a probe fails", TIMEOUT, mock_has_probed).await.expect("in time");
    };
    builder.servers(3).simulated_time(1).expect("starts").run(scenario).expect("ends");
}

#[tokio::test]
async fn a_consensus_whose_writes_the_store_would_reject_is_refused() {
    let store = Arc::new(steersman_store::MemoryStore::new());
    store.set_term(5).await.expect("set");
    let mut consensus = MockConsensus::new();
    consensus.expect_leadership().return_const(Leadership { term: 1, leader: None, is_self: true });
    let error = Cluster::builder().store(store).consensus(Arc::new(consensus)).start().await.expect_err("refused");
    assert!(error.to_string().contains("the store is already at term 5"), "{error}");
    let error = Cluster::builder().redis("redis://127.0.0.1:1").start().await.expect_err("refused");
    assert!(error.to_string().contains("`redis` requires a PostgreSQL `store`"), "{error}");
}
