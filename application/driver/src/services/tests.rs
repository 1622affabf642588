//! The services with mocks of their ports.

use super::*;
use super::{AutoScaler, HealthMonitor, SelfHealer};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::autoscaling::HorizontalAutoScaler;
use steersman_application::healing::DefaultHealer;
use steersman_application::scheduling::DefaultScheduler;
use steersman_domain::healing::HealingKind;
use steersman_domain::ports::*;
use steersman_domain::testing::{ManualClock, decisions, node, pod};
use steersman_domain::{HorizontalPodAutoscaler, Pod, PodPhase, Resource as _};

fn nodes(all: Vec<Node>) -> Arc<MockNodeRepository> {
    let mut nodes = MockNodeRepository::new();
    nodes.expect_list().returning(move |_| Ok(all.iter().cloned().map(Arc::new).collect()));
    Arc::new(nodes)
}

/// Returns a repository with these pods that expects no write.
fn pods(all: Vec<Pod>) -> MockPodRepository {
    let all: Vec<Arc<Pod>> = all.into_iter().map(Arc::new).collect();
    let listed = all.clone();
    let mut pods = MockPodRepository::new();
    pods.expect_list().returning(move |_| Ok(listed.clone()));
    pods.expect_find().returning(move |_, name| Ok(all.iter().find(|pod| pod.metadata.name == name).cloned()));
    pods
}

fn expect_saves(pods: &mut MockPodRepository, times: usize, is_right: fn(&Pod) -> bool) {
    pods.expect_save().withf(is_right).times(times).returning(|pod| Ok(Arc::new(pod)));
}

fn lost(name: &str) -> Node {
    let mut node = node(name, 4);
    node.status.conditions[0].status = "Unknown".into();
    node
}

/// Returns a pod of the deployment `web` on the node `a`.
fn web(name: &str, status: Value) -> Pod {
    let mut pod = pod(name, 1);
    pod.metadata.uid = name.into();
    pod.metadata.labels.insert(DEPLOYMENT, "web".into());
    pod.spec.node_name = "a".into();
    pod.status = serde_json::from_value(status).expect("a status");
    pod
}

fn crashed(restarts: i32) -> Pod {
    let container = json!({"name": "main", "restartCount": restarts, "state": {"terminated": {"exitCode": 3}}});
    web("p", json!({"phase": "Running", "containerStatuses": [container]}))
}

fn running(name: &str) -> Pod {
    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"});
    web(
        name,
        json!({"phase": "Running", "podIP": "10.0.0.1", "startTime": "1970-01-01T00:00:00Z", "conditions": [ready]}),
    )
}

fn limits(min: i32, max: i32) -> HorizontalPodAutoscaler {
    let cpu = json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}});
    let spec = json!({"scaleTargetRef": {"name": "web"}, "minReplicas": min, "maxReplicas": max, "metrics": [cpu]});
    serde_json::from_value(json!({"metadata": {"namespace": "default"}, "spec": spec})).expect("an autoscaler")
}

#[test]
fn the_built_in_decisions_conform() {
    decisions::scheduler(&DefaultScheduler);
    decisions::autoscaler(&HorizontalAutoScaler);
    decisions::healer(&DefaultHealer);
}

#[tokio::test]
async fn a_pod_gets_a_ready_node_with_room() {
    let mut pods = pods(vec![running("old")]);
    expect_saves(&mut pods, 1, |pod| pod.spec.node_name == "c");
    let service = PodScheduler::new(Arc::new(pods), nodes(vec![node("a", 1), lost("b"), node("c", 1)]));
    service.schedule_pod(pod("new", 1)).await.expect("fits");
    let error = service.schedule_pod(pod("large", 2)).await.expect_err("too large");
    assert!(error.to_string().contains("Insufficient cpu"), "{error}");
}

#[tokio::test]
async fn a_node_that_a_scheduler_invents_is_refused() {
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().once().returning(|_, _| Placement::Node("nowhere".into()));
    let service =
        PodScheduler::new(Arc::new(pods(vec![])), nodes(vec![node("a", 1)])).with_scheduler(Arc::new(scheduler));
    assert!(matches!(service.schedule_pod(pod("p", 1)).await, Err(ScheduleError::Unschedulable(_))));
}

#[tokio::test]
async fn replicas_are_removed_again_if_one_cannot_be_saved() {
    let mut pods = pods(vec![]);
    expect_saves(&mut pods, 1, |pod| pod.metadata.name == "p" && pod.metadata.annotations.is_empty());
    let taken = RepositoryError::AlreadyExists("pod default/p-2".into());
    pods.expect_save().withf(|pod| pod.metadata.name == "p-2").once().return_const(Err(taken.clone()));
    pods.expect_remove().withf(|_, name| name == "p").once().return_const(Ok(()));
    let mut three = pod("p", 1);
    three.metadata.annotations.insert(REPLICAS, "3".into());
    let service = PodScheduler::new(Arc::new(pods), nodes(vec![node("a", 4)]));
    assert_eq!(service.schedule_pod(three).await, Err(taken.into()));
}

#[tokio::test]
async fn the_failure_of_a_repository_is_returned() {
    let down = RepositoryError::Unavailable("no route".into());
    let mut nodes = MockNodeRepository::new();
    nodes.expect_list().return_const(Err(down.clone()));
    let service = PodScheduler::new(Arc::new(pods(vec![])), Arc::new(nodes));
    assert_eq!(service.schedule_pod(pod("p", 1)).await, Err(down.into()));
}

#[tokio::test]
async fn usage_between_two_checks_adds_pods() {
    let mut pods = pods(vec![running("p")]);
    expect_saves(&mut pods, 1, |pod| pod.metadata.name.starts_with("web-") && pod.status.phase == PodPhase::Pending);
    let clock = Arc::new(ManualClock::default());
    let busy = clock.clone();
    let mut metrics = MockMetricsSource::new();
    metrics.expect_usage().returning(move || {
        let cpu_nanos = busy.monotonic().as_secs() * 1_000_000_000;
        let main = ContainerReading { name: "main".into(), attempt: 0, cpu_nanos, memory_bytes: None };
        vec![PodReading { pod: "p".into(), containers: vec![main] }]
    });
    let service = AutoScaler::<ManualClock>::new(Arc::new(pods), nodes(vec![node("a", 4)]));
    let service = service.with_metrics(Arc::new(metrics)).with_clock(clock.clone());
    service.configure_autoscaling(limits(1, 5));
    assert_eq!(service.check_autoscaling().await.expect("checked")[0].to, 1, "one reading has no rate");
    clock.advance(Duration::from_secs(600));
    let scaling = service.check_autoscaling().await.expect("checked").remove(0);
    assert_eq!((scaling.from, scaling.to), (1, 2), "{scaling:?}");
}

#[tokio::test]
async fn pods_that_are_not_ready_are_removed_first() {
    let mut pods = pods(vec![web("a", json!({})), running("b")]);
    pods.expect_remove().withf(|_, name| name == "a").once().returning(|_, _| Ok(()));
    let mut scaler = MockAutoScaler::new();
    scaler.expect_decide().returning(|input| ScaleDecision {
        replicas: Some(1),
        ..steersman_domain::ports::AutoScaler::decide(&HorizontalAutoScaler, input)
    });
    let service = AutoScaler::<ManualClock>::new(Arc::new(pods), nodes(vec![])).with_scaler(Arc::new(scaler));
    service.configure_autoscaling(limits(1, 5));
    assert_eq!(service.check_autoscaling().await.expect("checked")[0].to, 1);
}

#[tokio::test]
async fn a_probe_counts_at_its_threshold() {
    let mut probed = running("probed");
    let container = json!({"name": "main", "livenessProbe": {"tcpSocket": {"port": 80}, "failureThreshold": 2}});
    probed.spec.containers = vec![serde_json::from_value(container).expect("a container")];
    let mut probes = MockHealthMonitor::new();
    probes.expect_check().times(2).return_const(Err(Unhealthy("refused".into())));
    let service = HealthMonitor::new(Arc::new(pods(vec![probed.clone()])), nodes(vec![])).with_probes(Arc::new(probes));
    assert_eq!(service.check_health().await, Ok(vec![]));
    let reason = "liveness probe failed: refused".into();
    assert_eq!(
        service.check_health().await,
        Ok(vec![Finding::Pod {
            pod: probed.key(),
            uid: probed.metadata.uid.clone(),
            restarts: 0,
            container: "main".into(),
            reason
        }])
    );
}

/// Returns the actions on all findings.
async fn heal_all(
    pods: MockPodRepository,
    all: Vec<Node>,
    healer: Arc<dyn steersman_domain::ports::SelfHealer>,
) -> Vec<HealingKind> {
    let pods = Arc::new(pods);
    let service = SelfHealer::<ManualClock>::new(pods.clone(), nodes(all.clone())).with_healer(healer);
    for finding in HealthMonitor::new(pods, nodes(all)).check_health().await.expect("checked") {
        service.heal(&finding).await.expect("healed");
    }
    service.healing_events(10).await.iter().map(|event| event.event_type).collect()
}

#[tokio::test]
async fn a_crashed_container_is_restarted() {
    let mut pods = pods(vec![crashed(1)]);
    expect_saves(&mut pods, 1, |pod| {
        pod.status.phase == PodPhase::Pending && pod.status.container_statuses[0].restart_count.0 == 2
    });
    assert_eq!(heal_all(pods, vec![node("a", 4)], Arc::new(DefaultHealer)).await, [HealingKind::PodRestart]);
}

#[tokio::test]
async fn an_init_container_in_a_crash_loop_is_restarted() {
    let status = json!({
        "name": "init",
        "restartCount": 2,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 3}},
    });
    let mut looping = web("p", json!({"initContainerStatuses": [status]}));
    looping.spec.init_containers = vec![serde_json::from_value(json!({"name": "init"})).expect("a container")];
    let mut pods = pods(vec![looping]);
    expect_saves(&mut pods, 1, |pod| {
        pod.status.container_statuses.is_empty() && pod.status.init_container_statuses[0].restart_count.0 == 3
    });
    assert_eq!(heal_all(pods, vec![node("a", 4)], Arc::new(DefaultHealer)).await, [HealingKind::PodRestart]);
}

#[tokio::test]
async fn a_healer_cannot_move_a_pod_to_a_full_node() {
    let mut healer = MockSelfHealer::new();
    healer.expect_heal().return_const(HealDecision { remedy: Remedy::Move("b".into()), reason: "away".into() });
    let all = vec![node("a", 4), node("b", 0)];
    assert_eq!(heal_all(pods(vec![crashed(1)]), all, Arc::new(healer)).await, [HealingKind::PodMove], "and no write");
}

#[tokio::test]
async fn a_healer_gets_the_failures_and_another_node() {
    let mut pods = pods(vec![crashed(2)]);
    expect_saves(&mut pods, 1, |pod| pod.spec.node_name == "b" && pod.departures()[0].from == "a");
    let mut healer = MockSelfHealer::new();
    healer.expect_heal().withf(|input| input.failures.len() == 3 && input.failures[2].exit_code == 3).returning(
        |input| HealDecision {
            remedy: Remedy::Move((input.elsewhere)().expect("there is room")),
            reason: "enough".into(),
        },
    );
    assert_eq!(heal_all(pods, vec![node("a", 4), node("b", 1)], Arc::new(healer)).await, [HealingKind::PodMove]);
}

#[tokio::test]
async fn findings_that_are_out_of_date_change_nothing() {
    let pod = crashed(2);
    let healer: SelfHealer<ManualClock> =
        SelfHealer::new(Arc::new(pods(vec![pod.clone()])), nodes(vec![node("a", 4), node("b", 4)]));
    let uid = pod.metadata.uid.clone();
    let restarted = Finding::Pod { pod: pod.key(), uid, restarts: 1, container: "main".into(), reason: String::new() };
    for finding in [restarted, Finding::Node("a".into())] {
        assert!(healer.heal(&finding).await.expect("no write").is_empty());
    }
}

#[tokio::test]
async fn a_lost_node_is_evacuated_unless_all_are_lost() {
    let mut moving = pods(vec![running("p")]);
    expect_saves(&mut moving, 1, |pod| pod.spec.node_name == "b");
    assert_eq!(
        heal_all(moving, vec![lost("a"), node("b", 1)], Arc::new(DefaultHealer)).await,
        [HealingKind::PodEvacuation]
    );
    assert_eq!(heal_all(pods(vec![running("p")]), vec![lost("a"), lost("b")], Arc::new(DefaultHealer)).await, []);
}
