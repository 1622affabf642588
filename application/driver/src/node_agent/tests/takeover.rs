//! Successive agents: adoption after a crash, graceful shutdown, reboot, orphaned sandboxes.

use super::fixture::AgentFixture;
use crate::node_agent::core::{DEPENDENCY_RETRY_INTERVAL, RETRY_INTERVAL};
use crate::node_agent::{SimulatedConfig, SimulatedLife, Stop};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_application::client::{DeleteOptions, Write};
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::FALLBACK_POLICY;
use steersman_domain::{Pod, PodPhase};

const ONE: &str = r#"{"containers":[{"name":"a"}]}"#;

fn new_fixture() -> AgentFixture {
    AgentFixture::new(|_| SimulatedLife { term_code: 143, ..SimulatedLife::default() })
}

fn restarts(pod: &Pod) -> i32 {
    pod.status.container_statuses[0].restart_count.0
}

#[tokio::test]
async fn running_containers_are_adopted_and_missed_exits_are_reported() {
    let fixture = new_fixture();
    fixture.create_pod("stays", r#"{"containers":[{"name":"a","ports":[{"containerPort":80}]}]}"#);
    fixture.create_pod("ends", r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
    fixture.create_pod("deleted", ONE);
    for name in ["stays", "ends", "deleted"] {
        fixture.until(name, |p| p.is_ready()).await;
    }
    let runtime = std::sync::Arc::clone(&fixture.runtime);
    let ends = fixture.uid("ends");
    fixture.stop.send_replace(Stop::LeavePods);
    fixture.until_stopped().await;
    assert!(runtime.inner.exit(&ends, "a", 7));
    fixture.delete_pod("deleted", Some(0));
    let starts = fixture.journal.lines().iter().filter(|l| l.starts_with("start")).count();
    let fixture = fixture.restarted(false).await;
    let ended = fixture.until("ends", |p| p.status.phase == PodPhase::Failed).await;
    assert_eq!(ended.status.container_statuses[0].state.terminated.as_ref().map(|t| t.exit_code.0), Some(7));
    fixture.until_line("remove uid-deleted").await;
    let stays = fixture.until("stays", |p| p.is_ready()).await;
    assert_eq!(restarts(&stays), 0);
    let first_ready = fixture.api.history("stays").iter().position(|p| p.is_ready()).expect("was ready");
    assert!(fixture.api.history("stays")[first_ready..].iter().all(|p| p.is_ready()), "never out of service");
    assert_eq!(
        fixture.journal.lines().iter().filter(|l| l.starts_with("start")).count(),
        starts,
        "nothing was started"
    );
    fixture.delete_pod("stays", None);
    fixture.until_gone("stays").await;
}

#[tokio::test]
async fn graceful_stop_keeps_objects_and_the_next_agent_starts_them() {
    let fixture = new_fixture();
    fixture.create_pod("p", ONE);
    fixture.create_pod("job", r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.until("job", |p| p.is_ready()).await;
    fixture.stop.send_replace(Stop::StopPods);
    fixture.until_stopped().await;
    fixture.until_line("remove uid-p").await;
    for (name, phase) in [("p", PodPhase::Running), ("job", PodPhase::Failed)] {
        let pod = fixture.api.pod(name).expect("the object stays");
        let end = pod.status.container_statuses[0].state.terminated.clone().expect("ended");
        assert_eq!((end.reason.as_str(), end.exit_code.0), ("AgentStopped", 143));
        assert_eq!(pod.status.phase, phase);
    }
    let fixture = fixture.restarted(true).await;
    let pod = fixture.until("p", |p| p.is_ready()).await;
    assert_eq!((restarts(&pod), pod.status.phase), (1, PodPhase::Running));
    assert!(pod.status.container_statuses[0].last_state.terminated.is_some());
    assert_eq!(restarts(&fixture.api.pod("job").expect("the object stays")), 0);
}

#[tokio::test]
async fn graceful_stop_does_not_count_as_a_crash() {
    let mut fixture = new_fixture();
    fixture.create_pod("p", ONE);
    for stops in 0..3 {
        fixture.until("p", |p| p.is_ready() && restarts(p) == stops).await;
        fixture.stop.send_replace(Stop::StopPods);
        fixture.until_stopped().await;
        fixture = fixture.restarted(true).await;
    }
    fixture.until("p", |p| p.is_ready() && restarts(p) == 3).await;
    assert!(fixture.runtime.inner.exit(&fixture.uid("p"), "a", 137), "it ran");
    // The clock does not advance: the container restarts at once.
    fixture.until("p", |p| p.is_ready() && restarts(p) == 4).await;
}

#[tokio::test]
async fn forced_stop_kills_slow_containers() {
    let fixture =
        AgentFixture::new(|_| SimulatedLife { ends_in: Duration::from_secs(1000), ..SimulatedLife::default() });
    fixture.create_pod("p", ONE);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.stop.send_replace(Stop::StopPods);
    fixture.until_line("stop a 30s").await;
    fixture.stop.send_replace(Stop::KillPods);
    fixture.until_line("stop a 0s").await;
    fixture.until_stopped().await;
    let pod = fixture.api.pod("p").expect("the object stays");
    let end = pod.status.container_statuses[0].state.terminated.clone().expect("ended");
    assert_eq!((end.reason.as_str(), end.exit_code.0), ("AgentStopped", 137));
}

#[tokio::test]
async fn after_a_reboot_containers_run_again_counted_as_restarts() {
    let fixture = new_fixture();
    fixture.create_pod("p", ONE);
    fixture.until("p", |p| p.is_ready()).await;
    let fixture = fixture.restarted(true).await;
    let pod = fixture.until("p", |p| p.is_ready() && restarts(p) == 1).await;
    let last = pod.status.container_statuses[0].last_state.terminated.clone().expect("an end");
    assert_eq!((last.reason.as_str(), last.exit_code.0), ("ContainerStatusUnknown", 137));
    assert_eq!(pod.status.pod_ip, "10.0.0.2");
}

#[tokio::test]
async fn termination_continues_under_the_next_agent() {
    let fixture =
        AgentFixture::new(|_| SimulatedLife { ends_in: Duration::from_secs(1000), ..SimulatedLife::default() });
    fixture.create_pod("p", ONE);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", Some(50));
    fixture.until_line("stop a 50s").await;
    let fixture = fixture.restarted(false).await;
    fixture.advance(Duration::from_secs(50)).await;
    fixture.until_gone("p").await;
}

#[tokio::test]
async fn a_lost_sandbox_is_replaced() {
    let fixture = new_fixture();
    fixture.create_pod("p", ONE);
    fixture.until("p", |p| p.is_ready()).await;
    assert!(fixture.runtime.inner.lose(&fixture.uid("p"), "its shim was killed"));
    let pod = fixture.until("p", |p| p.is_ready() && restarts(p) == 1).await;
    assert_eq!(pod.status.pod_ip, "10.0.0.2");
    assert!(fixture.journal.position("down uid-p") < fixture.journal.position("remove uid-p"));
}

#[tokio::test]
async fn probes_begin_after_their_delay_and_spread_when_an_agent_comes_back() {
    // Maximum number of pods on the node of these tests.
    const PODS: usize = 5;
    let fixture = new_fixture();
    for at in 0..PODS {
        let probe = format!(r#"{{"httpGet":{{"port":{}}},"initialDelaySeconds":3,"periodSeconds":10}}"#, 8000 + at);
        fixture.create_pod(&format!("p{at}"), &format!(r#"{{"containers":[{{"name":"a","livenessProbe":{probe}}}]}}"#));
    }
    let probe_count =
        |fixture: &AgentFixture| fixture.journal.lines().iter().filter(|line| line.starts_with("get 80")).count();
    for at in 0..PODS {
        fixture.until(&format!("p{at}"), |p| p.is_ready()).await;
    }
    fixture.advance(Duration::from_secs(2)).await;
    assert_eq!(probe_count(&fixture), 0, "not before their delay");
    fixture.advance(Duration::from_secs(1)).await;
    assert_eq!(probe_count(&fixture), PODS, "and then at once");

    let fixture = fixture.restarted(false).await;
    let mut each = Vec::new();
    for _ in 0..10 {
        let before = probe_count(&fixture);
        fixture.advance(Duration::from_secs(1)).await;
        each.push(probe_count(&fixture) - before);
    }
    assert_eq!(each.iter().sum::<usize>(), PODS, "each has had its turn: {each:?}");
    assert!(each.iter().all(|count| *count < PODS - 1), "not together: {each:?}");
}

#[tokio::test]
async fn no_container_starts_before_its_sandbox_is_connected_to_the_router() {
    for is_adopted in [true, false] {
        let first_address = Ipv4Addr::new(10, 216, 0, 1);
        let config = SimulatedConfig { handler: "process", first_address, ..SimulatedConfig::default() };
        let mut fixture = AgentFixture::with(config);
        fixture.create_pod("p", ONE);
        fixture.until_line("not attached").await;
        fixture.advance(Duration::ZERO).await;
        if is_adopted {
            fixture = fixture.restarted(false).await;
        }
        fixture.journal.record("router works");
        fixture.advance(RETRY_INTERVAL).await;
        fixture.until("p", Pod::is_ready).await;
        let is_step = |line: &String| ["sandbox", "attached", "start"].iter().any(|step| line.starts_with(step));
        let steps: Vec<String> = fixture.journal.lines().into_iter().filter(is_step).collect();
        let sandboxes = vec!["sandbox p"; if is_adopted { 1 } else { 2 }];
        assert_eq!(steps, [&sandboxes[..], &["attached", "start a 0"]].concat());
    }
}

#[tokio::test]
async fn a_pod_that_a_policy_selects_waits_for_a_router_unless_none_is_wanted() {
    let is_held_back = |pod: &Pod| {
        let waiting = pod.status.container_statuses.first().and_then(|status| status.state.waiting.as_ref());
        waiting.is_some_and(|waiting| waiting.reason == "NetworkPolicyNotEnforced")
    };
    for (reason, is_fallback, waits) in [
        ("RouterUnavailable", "false", true),
        ("RouterUnavailable", "true", false),
        ("UnroutedContainers", "false", true),
        ("NotRouted", "false", false),
        // The pod is not a container.
        ("RouterNotEnabled", "false", false),
    ] {
        let fixture = new_fixture();
        fixture.journal.record(format!("no router: {reason}"));
        let metadata = serde_json::json!({"namespace": "default", "name": "closed", "annotations": {FALLBACK_POLICY: is_fallback}});
        let policy =
            serde_json::json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata});
        let policy = NETWORK_POLICY.object(policy).unwrap();
        fixture.create(policy.clone());
        fixture.create_pod("p", ONE);
        if waits {
            fixture.until("p", is_held_back).await;
            assert!(!fixture.journal.lines().contains(&"sandbox p".to_owned()), "{reason}");
            fixture.api.apply(Write::Delete(policy.key(), DeleteOptions::default()));
            fixture.advance(DEPENDENCY_RETRY_INTERVAL).await;
        }
        fixture.until("p", Pod::is_ready).await;
    }
}
