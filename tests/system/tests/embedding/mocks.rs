//! The mocks of a cluster fail the test that has made them.

use crate::WEB;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use steersman::application::healing::DefaultHealer;
use steersman::compat::KubernetesOrchestrator;
use steersman::domain::ports::*;
use steersman::domain::testing::pod;
use steersman::domain::{Event, Pod};
use steersman::repositories::InMemoryNodeRepository;
use steersman::{Autoscaling, Cluster, ClusterBuilder, Healing, Metrics, Query, Scheduling};

/// More calls than any test makes.
const MANY: usize = 1_000_000;

fn builder() -> ClusterBuilder {
    Cluster::builder().nodes(0).simulated_nodes(2)
}

fn with_scheduler(scheduler: MockScheduler) -> ClusterBuilder {
    builder().scheduling(Scheduling::default().placed_by(Arc::new(scheduler)))
}

fn first_node(nodes: &dyn NodeView) -> Placement {
    Placement::Node(nodes.nodes().next().expect("the nodes are registered").0.metadata.name.clone())
}

const PORTS: [&str; 8] = [
    "Scheduler",
    "AutoScaler",
    "SelfHealer",
    "HealthMonitor",
    "Consensus",
    "PodRepository",
    "MetricsSource",
    "Runtime",
];

/// Returns a cluster with a mock of a port, which has one expectation that is never met.
fn expecting_too_much(port: &str) -> ClusterBuilder {
    match port {
        "Scheduler" => {
            let mut mock = MockScheduler::new();
            mock.expect_place().times(MANY).returning(|_, nodes| first_node(nodes));
            with_scheduler(mock)
        }
        "AutoScaler" => {
            let mut mock = MockAutoScaler::new();
            mock.expect_decide().times(MANY);
            builder().autoscaling(Autoscaling::default().scaler(Arc::new(mock)))
        }
        "SelfHealer" => {
            let mut mock = MockSelfHealer::new();
            mock.expect_pace().returning(|zone| DefaultHealer.pace(zone));
            mock.expect_heal().times(MANY);
            builder().healing(Healing::default().healer(Arc::new(mock)))
        }
        "HealthMonitor" => {
            let mut mock = MockHealthMonitor::new();
            mock.expect_check().times(MANY).return_const(Ok(()));
            builder().health_monitor(Arc::new(mock))
        }
        "Consensus" => {
            let leads = Leadership { term: 1, leader: None, is_self: true };
            let mut mock = MockConsensus::new();
            mock.expect_leadership().return_const(leads.clone());
            mock.expect_changed().return_const(leads);
            mock.expect_members().return_const(Vec::new());
            mock.expect_append().times(MANY);
            builder().consensus(Arc::new(mock))
        }
        "PodRepository" => {
            let mut mock = MockPodRepository::new();
            mock.expect_list().return_const(Ok(Vec::new()));
            mock.expect_save().times(MANY).returning(|pod| Ok(Arc::new(pod)));
            builder().repositories(Arc::new(mock), Arc::new(InMemoryNodeRepository::new()))
        }
        "MetricsSource" => {
            let mut mock = MockMetricsSource::new();
            mock.expect_usage().times(MANY).return_const(Vec::new());
            mock.expect_machine().return_const(None);
            mock.expect_statistics().returning(|_, _| Statistics::new());
            builder().metrics(Metrics::Source(Arc::new(mock)))
        }
        _ => builder().runtime(|_| Arc::new(idle_runtime())),
    }
}

fn idle_runtime() -> MockRuntime {
    struct NoEvents;
    #[async_trait::async_trait]
    impl RuntimeEvents for NoEvents {
        async fn next(&mut self) -> Option<RuntimeEvent> {
            std::future::pending().await
        }
    }
    let mut mock = MockRuntime::new();
    mock.expect_handler().return_const("mocked");
    mock.expect_conditions().return_const(Vec::new());
    mock.expect_usage().return_const(Vec::new());
    mock.expect_sandboxes().return_const(Ok(Vec::new()));
    mock.expect_events().returning(|| Box::new(NoEvents));
    mock.expect_run_sandbox().times(MANY);
    mock
}

fn failure_of(test: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(test)).expect_err("the test fails");
    *panic.downcast::<String>().expect("a message")
}

fn live(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(test);
}

fn assert_unmet(port: &str, test: impl FnOnce(ClusterBuilder)) {
    let failure = failure_of(|| test(expecting_too_much(port)));
    assert!(failure.contains(&format!("Mock{port}::")) && failure.contains("fewer than expected"), "{failure}");
}

#[test]
fn an_unmet_expectation_fails_a_simulation() {
    for port in PORTS {
        assert_unmet(port, |builder| {
            let mut simulation = builder.simulated_time(1).start().expect("starts");
            simulation.run(async |cluster| cluster.apply(WEB).await.expect("applied")).expect("ends");
            simulation.run_for(Duration::from_secs(20)).expect("ends");
        });
    }
    assert_unmet("Scheduler", |builder| drop(builder.servers(3).simulated_time(1).expect("starts")));
}

#[test]
fn an_unmet_expectation_fails_a_live_cluster_however_it_ends() {
    for port in PORTS {
        assert_unmet(port, |builder| live(async { builder.start().await.expect("starts").stop().await }));
        assert_unmet(port, |builder| {
            live(async {
                let cluster = builder.start().await.expect("starts");
                let _outlives_the_cluster = cluster.handle().clone();
                drop(cluster);
            });
        });
        assert_unmet(port, |builder| drop(KubernetesOrchestrator::start("host", builder).expect("starts")));
    }
}

#[test]
fn an_unexpected_call_fails_a_live_cluster_at_its_end() {
    let failure = failure_of(|| {
        live(async {
            let cluster = with_scheduler(MockScheduler::new()).start().await.expect("starts");
            cluster.create(pod("p", 1)).await.expect("created");
            let was_tried = |pod: Option<&Pod>| pod.is_some_and(|pod| !pod.status.conditions.is_empty());
            cluster.wait_for(("default", "p"), crate::TIMEOUT, was_tried).await.expect("tried");
            cluster.stop().await;
        });
    });
    assert!(failure.contains("MockScheduler::place") && failure.contains("No matching expectation"), "{failure}");
}

#[tokio::test]
async fn a_scheduler_has_nodes_at_its_first_call_and_a_met_expectation_passes() {
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().once().returning(|_, nodes| first_node(nodes));
    let cluster = with_scheduler(scheduler).start().await.expect("starts");
    cluster.create(pod("p", 1)).await.expect("created");
    cluster.wait_for(("default", "p"), crate::TIMEOUT, |pod| pod.is_some_and(Pod::is_ready)).await.expect("ready");
    let events = cluster.list::<Event>(&Query::all()).await.expect("listed");
    assert!(events.iter().all(|event| event.reason != "FailedScheduling"), "{events:?}");
    cluster.stop().await;
}

/// Only the cluster itself holds a store's observer, whatever the features are.
#[test]
fn a_dropped_simulation_frees_its_parts() {
    let held = Arc::new(());
    let in_observer = held.clone();
    let builder = builder().simulated_time(1).observe(move |_, _| drop(in_observer.clone()));
    let mut simulation = builder.start().expect("starts");
    simulation.run(async |cluster| cluster.apply(WEB).await.expect("applied")).expect("ends");
    simulation.run_for(Duration::from_secs(20)).expect("ends");
    drop(simulation);
    assert_eq!(Arc::strong_count(&held), 1);
}
