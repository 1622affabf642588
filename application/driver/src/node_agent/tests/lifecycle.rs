//! Complete pod lifecycles: init containers, hooks, termination order, shorter grace periods,
//! deleted objects, and the node itself.

use super::fixture::AgentFixture;
use crate::api::logs::LogSource;
use crate::node_agent::{LEASE_NAMESPACE, SimulatedLife, Stop};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Part, Write};
use steersman_domain::ports::LogQuery;
use steersman_domain::{Condition, Key, Kind, Lease, Node, Object, PodPhase};

fn quick_fixture() -> AgentFixture {
    AgentFixture::new(|spec| SimulatedLife {
        exit: spec.name.starts_with("init").then_some((Duration::from_secs(1), 0)),
        term_code: 143,
        ..SimulatedLife::default()
    })
}

#[tokio::test]
async fn init_containers_come_first() {
    let fixture = quick_fixture();
    fixture.create_pod("p", r#"{"initContainers":[{"name":"init1"},{"name":"init2"}],"containers":[{"name":"a"}]}"#);
    fixture.until_line("start init1 0").await;
    fixture.advance(Duration::from_secs(1)).await;
    fixture.until_line("start init2 0").await;
    fixture.advance(Duration::from_secs(1)).await;
    let pod = fixture.until("p", |p| p.is_ready()).await;
    assert!(fixture.journal.position("start init2 0") < fixture.journal.position("start a 0"));
    let done = |n: usize| pod.status.init_container_statuses[n].state.terminated.as_ref().map(|t| t.reason.to_string());
    assert_eq!((done(0), done(1)), (Some("Completed".into()), Some("Completed".into())));
    assert_eq!(pod.status.pod_ip, "10.0.0.1");
    assert_eq!((pod.status.host_ip.as_str(), pod.status.qos_class.as_str()), ("127.0.0.1", "BestEffort"));
}

#[tokio::test]
async fn termination_is_ordered_and_deletes_the_object_last() {
    let fixture = quick_fixture();
    fixture.create_pod(
        "p",
        r#"{"terminationGracePeriodSeconds":20,"containers":[
            {"name":"a","lifecycle":{"preStop":{"exec":{"command":["bye"]}}}},{"name":"b"}]}"#,
    );
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    let at = |line: &str| fixture.journal.position(line);
    assert!(at("drain requests uid-p 10s") < at("exec a bye"));
    assert!(at("exec a bye") < at("stop a 20s"));
    assert!(at("stop b 20s") < at("remove uid-p"));
    let last = fixture.api.history("p").pop().expect("a last status");
    assert_eq!(last.status.phase, PodPhase::Failed);
    let end = last.status.container_statuses[0].state.terminated.as_ref().expect("ended");
    assert_eq!(end.exit_code.0, 143);
}

#[tokio::test]
async fn terminating_pod_is_still_probed_for_readiness() {
    let life = SimulatedLife {
        ends_in: Duration::from_secs(1000),
        unwell_after: Some(Duration::from_secs(30)),
        ..SimulatedLife::default()
    };
    let fixture = AgentFixture::new(move |_| life);
    let probe = r#"{"exec":{"command":["x"]},"periodSeconds":1}"#;
    fixture.create_pod(
        "p",
        &format!(r#"{{"containers":[{{"name":"a","readinessProbe":{probe},"livenessProbe":{probe}}}]}}"#),
    );
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", Some(500));
    fixture.until_line("stop a 500s").await;
    assert!(fixture.until("p", |p| p.metadata.is_deleting()).await.is_ready(), "it serves those that it has");
    for _ in 0..40 {
        fixture.advance(Duration::from_secs(1)).await;
    }
    let pod = fixture.until("p", |p| !p.is_ready()).await;
    assert!(pod.status.container_statuses[0].state.running.is_some());
    assert_eq!(pod.status.container_statuses[0].restart_count.0, 0, "nothing is started again");
}

#[tokio::test]
async fn each_container_is_stopped_with_its_own_grace() {
    let life = SimulatedLife {
        ends_in: Duration::from_secs(1000),
        unwell_after: Some(Duration::from_secs(1)),
        ..SimulatedLife::default()
    };
    let fixture = AgentFixture::new(move |_| life);
    let container = |name: &str, period: u32, grace: u32| {
        let probe = format!(r#""periodSeconds":{period},"failureThreshold":1,"terminationGracePeriodSeconds":{grace}"#);
        format!(r#"{{"name":"{name}","livenessProbe":{{"exec":{{"command":["x"]}},{probe}}}}}"#)
    };
    fixture.create_pod("p", &format!(r#"{{"containers":[{},{}]}}"#, container("a", 1, 100), container("b", 5, 50)));
    fixture.until("p", |p| p.is_ready()).await;
    for _ in 0..12 {
        fixture.advance(Duration::from_secs(1)).await;
    }
    let stops: Vec<_> = fixture.journal.lines().into_iter().filter(|line| line.starts_with("stop ")).collect();
    assert_eq!(stops, ["stop a 100s", "stop b 50s"]);
}

#[tokio::test]
async fn a_second_delete_shortens_the_grace() {
    let fixture =
        AgentFixture::new(|_| SimulatedLife { ends_in: Duration::from_secs(1000), ..SimulatedLife::default() });
    fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", Some(100));
    fixture.until_line("stop a 100s").await;
    fixture.delete_pod("p", Some(3));
    fixture.until_line("stop a 3s").await;
    fixture.advance(Duration::from_secs(3)).await;
    fixture.until_gone("p").await;
    let last = fixture.api.history("p").pop().expect("a last status");
    assert_eq!(last.status.container_statuses[0].state.terminated.as_ref().map(|t| t.exit_code.0), Some(137));
}

#[tokio::test]
async fn an_object_that_vanishes_is_cleaned_up() {
    let fixture = quick_fixture();
    fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", Some(0));
    fixture.until_line("remove uid-p").await;
    assert!(!fixture.runtime.inner.exit(&fixture.uid("p"), "a", 0), "nothing is left");
}

#[tokio::test]
async fn hooks_and_ports_hold_readiness_back() {
    let fixture =
        AgentFixture::new(|_| SimulatedLife { ports_open_after: Duration::from_secs(5), ..SimulatedLife::default() });
    fixture.create_pod(
        "p",
        r#"{"containers":[{"name":"a","ports":[{"containerPort":80,"name":"web"}],
            "lifecycle":{"postStart":{"exec":{"command":["/warm"]}}}}]}"#,
    );
    fixture.until_line("exec a /warm").await;
    let pod = fixture.until("p", |p| p.status.phase == PodPhase::Running).await;
    assert!(!pod.is_ready());
    fixture.advance(Duration::from_secs(5)).await;
    fixture.until("p", |p| p.is_ready()).await;
}

#[tokio::test]
async fn closed_port_is_reported_and_then_ignored() {
    let never = SimulatedLife { ports_open_after: Duration::from_secs(9999), ..SimulatedLife::default() };
    let fixture = AgentFixture::new(move |_| never);
    fixture.create_pod("p", r#"{"containers":[{"name":"a","ports":[{"containerPort":80}]}]}"#);
    fixture.until("p", |p| p.status.phase == PodPhase::Running).await;
    let says = |p: &steersman_domain::Pod| {
        steersman_domain::meta::condition(&p.status.conditions, "Ready").map_or("", |c| c.message.as_str()).to_owned()
    };
    fixture.advance(Duration::from_secs(5)).await;
    fixture.until("p", |p| says(p).contains("port 80 does not accept connections")).await;
    fixture.advance(Duration::from_secs(24)).await;
    assert!(!fixture.api.pod("p").expect("there").is_ready());
    fixture.advance(Duration::from_secs(1)).await;
    fixture.until("p", |p| p.is_ready()).await;
}

#[tokio::test]
async fn a_followed_log_ends_once_the_status_says_that_the_container_has_ended() {
    let ends = SimulatedLife { exit: Some((Duration::from_secs(10), 3)), ..SimulatedLife::default() };
    let fixture = AgentFixture::new(move |_| ends);
    fixture.create_pod("p", r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.status.phase == PodPhase::Running).await;
    let query = LogQuery { pod: fixture.uid("p"), container: "a".into(), follow: true, ..LogQuery::default() };
    let logs = fixture.agent.logs();
    let mut log = logs.logs("n1", &Key::new(Kind::Pod, "default", "p"), query).await.expect("a log");
    assert!(log.next().await.expect("readable").is_some());
    fixture.clock.advance(Duration::from_secs(10));
    assert_eq!(log.next().await, Ok(None));
    let pod = fixture.api.pod("p").expect("there");
    assert_eq!(pod.status.container_statuses[0].state.terminated.as_ref().map(|end| end.exit_code.0), Some(3));
}

#[tokio::test]
async fn the_node_is_registered_and_its_lease_renewed() {
    let fixture = quick_fixture();
    let node = Key::cluster(Kind::Node, "n1");
    let lease = Key::new(Kind::Lease, LEASE_NAMESPACE, "n1");
    let renewed = || fixture.api.with(&lease, |s| s.and_then(|s| s.typed::<Lease>()?.spec.renew_time));
    fixture.advance(Duration::ZERO).await;
    let first = renewed().expect("a lease");
    let ready = fixture.api.with(&node, |s| {
        s.and_then(|s| s.typed::<Node>()).is_some_and(|n| n.is_ready() && n.offers_runtime("process"))
    });
    assert!(ready);
    let revision = || fixture.api.with(&node, |s| s.map(|s| s.revision));
    let before = revision();
    fixture.advance(Duration::from_secs(10)).await;
    assert!(renewed().expect("a lease") > first);
    assert_eq!(revision(), before, "nothing changed, so nothing was written");
    fixture.advance(Duration::from_secs(300)).await;
    assert_ne!(revision(), before, "the status is refreshed every five minutes");
}

#[tokio::test]
async fn pods_beyond_node_capacity_fail() {
    let fixture = quick_fixture();
    for n in 0..6 {
        fixture.create_pod(&format!("p{n}"), r#"{"containers":[{"name":"a"}]}"#);
        fixture.until(&format!("p{n}"), |p| p.status.start_time.is_some()).await;
    }
    let pod = fixture.until("p5", |p| p.status.phase == PodPhase::Failed).await;
    assert_eq!(pod.status.reason, "OutOfpods");
    fixture.stop.send_replace(Stop::LeavePods);
    fixture.until_stopped().await;
    assert!(fixture.runtime.inner.exit(&fixture.uid("p0"), "a", 0), "left running");
}

#[tokio::test]
async fn status_fields_of_other_writers_are_preserved() {
    let fixture =
        AgentFixture::new(|_| SimulatedLife { ports_open_after: Duration::from_secs(5), ..SimulatedLife::default() });
    fixture.create_pod("p", r#"{"containers":[{"name":"a","ports":[{"containerPort":80}]}]}"#);
    fixture.until("p", |p| p.status.phase == PodPhase::Running).await;
    fixture.advance(Duration::ZERO).await;
    // The clock advances and another client writes before the agent has seen either, so its next
    // write conflicts.
    fixture.clock.advance(Duration::from_secs(5));
    let mut pod = steersman_domain::Pod::clone(&fixture.api.pod("p").expect("there"));
    let other = Condition::new("DisruptionTarget", true, "Test", "", steersman_domain::Time::from_secs(1));
    pod.status.conditions.push(other);
    fixture.api.apply(Write::Update(Object::Pod(Arc::new(pod)), Part::Status));
    fixture.until("p", |p| p.is_ready() && p.status.conditions.iter().any(|c| c.kind == "DisruptionTarget")).await;
}

#[tokio::test]
async fn conflicting_delete_is_retried() {
    let fixture = quick_fixture();
    fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", None);
    fixture.api.inject_conflicts(2);
    fixture.until_line("remove uid-p").await;
    for _ in 0..2 {
        fixture.advance(Duration::from_secs(5)).await;
    }
    fixture.until_gone("p").await;
}

#[tokio::test]
async fn ready_condition_cleared_by_another_writer_is_restored() {
    let fixture = quick_fixture();
    fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    let disown = || {
        let mut pod = steersman_domain::Pod::clone(&fixture.api.pod("p").expect("there"));
        let now = steersman_domain::ports::Clock::now(&*fixture.clock);
        let lost = Condition::new("Ready", false, "NodeNotReady", "the pod's node is unreachable", now);
        steersman_domain::meta::set_condition(&mut pod.status.conditions, lost);
        fixture.api.apply(Write::Update(Object::Pod(Arc::new(pod)), Part::Status));
    };
    let ready = |p: &steersman_domain::Pod| {
        steersman_domain::meta::condition(&p.status.conditions, "Ready").cloned().expect("a Ready condition")
    };
    fixture.advance(Duration::from_secs(60)).await;
    disown();
    let pod = fixture.until("p", |p| p.is_ready()).await;
    let now = steersman_domain::ports::Clock::now(&*fixture.clock);
    assert_eq!(ready(&pod).last_transition_time, Some(now), "it was not ready in between");
    // Repeated interference is corrected too, but with a delay.
    disown();
    fixture.advance(Duration::from_secs(4)).await;
    assert_eq!(ready(&fixture.api.pod("p").expect("there")).reason, "NodeNotReady");
    fixture.advance(Duration::from_secs(1)).await;
    fixture.until("p", |p| p.is_ready()).await;
}
