//! Crashes: back-off, removal from the proxies first, event counts, and failed starts.

use super::fixture::{AgentFixture, waiting_reason};
use crate::node_agent::SimulatedLife;
use std::time::Duration;
use steersman_domain::PodPhase;
use steersman_domain::ports::RuntimeError;

const SERVER: &str = r#"{"containers":[{"name":"web","ports":[{"containerPort":8080}]}]}"#;

#[tokio::test]
async fn a_crash_restarts_at_once_then_backs_off() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod("p", SERVER);
    fixture.until("p", |p| p.is_ready()).await;
    let uid = fixture.uid("p");
    assert!(fixture.runtime.inner.exit(&uid, "web", 137));
    let pod = fixture.until("p", |p| p.is_ready() && p.status.container_statuses[0].restart_count.0 == 1).await;
    let last = pod.status.container_statuses[0].last_state.terminated.clone().expect("an end");
    assert_eq!((last.exit_code.0, last.reason.as_str()), (137, "Error"));
    assert!(fixture.journal.position("down uid-p") < fixture.journal.position("start web 1"));
    fixture.until_line("up uid-p").await;
    for (attempt, seconds) in [(2, 10), (3, 20), (4, 40)] {
        assert!(fixture.runtime.inner.exit(&uid, "web", 1));
        fixture.until("p", |p| waiting_reason(p, "web") == "CrashLoopBackOff").await;
        fixture.advance(Duration::from_secs(seconds - 1)).await;
        assert!(!fixture.journal.lines().contains(&format!("start web {attempt}")), "too early");
        fixture.advance(Duration::from_secs(1)).await;
        fixture.until("p", |p| p.status.container_statuses[0].restart_count.0 == attempt && p.is_ready()).await;
    }
    fixture.advance(Duration::from_secs(600)).await;
    assert!(fixture.runtime.inner.exit(&uid, "web", 1));
    fixture.until("p", |p| p.status.container_statuses[0].restart_count.0 == 5 && p.is_ready()).await;
    let events = fixture.api.events();
    let started = events.iter().find(|e| e.reason == "Started").expect("a Started event");
    assert_eq!((started.message.as_str(), started.count), ("Started container web", 6));
    assert!(events.iter().any(|e| e.reason == "BackOff" && e.kind == "Warning"));
}

#[tokio::test]
async fn start_failure_is_reported_and_backs_off() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let cannot = || RuntimeError::CannotRun {
        reason: "StartError",
        message: "exec: \"/no\": no such file or directory".into(),
        exit_code: 127,
    };
    *fixture.runtime.refusals.lock() = vec![cannot(), cannot()];
    fixture.create_pod("p", SERVER);
    let pod = fixture.until("p", |p| waiting_reason(p, "web") == "CrashLoopBackOff").await;
    let last = pod.status.container_statuses[0].last_state.terminated.clone().expect("an end");
    assert_eq!((last.exit_code.0, last.reason.as_str()), (127, "StartError"));
    assert!(last.message.contains("no such file"));
    fixture.advance(Duration::from_secs(10)).await;
    fixture.until("p", |p| p.is_ready()).await;
}

#[tokio::test]
async fn a_refused_setting_waits_with_its_message() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    *fixture.runtime.refusals.lock() = vec![RuntimeError::Refused("runAsUser 5: not root".into())];
    fixture.create_pod("p", SERVER);
    let pod = fixture.until("p", |p| waiting_reason(p, "web") == "CreateContainerConfigError").await;
    let waiting = pod.status.container_statuses[0].state.waiting.clone().expect("waiting");
    assert_eq!((waiting.message.as_str(), pod.status.phase), ("runAsUser 5: not root", PodPhase::Pending));
}

#[tokio::test]
async fn final_phase_follows_the_restart_policy_and_survives_an_outage() {
    let fixture = AgentFixture::new(|spec| SimulatedLife {
        exit: Some((Duration::from_secs(1), i32::from(spec.name == "bad"))),
        ..SimulatedLife::default()
    });
    fixture.create_pod("good", r#"{"restartPolicy":"Never","containers":[{"name":"c"}]}"#);
    fixture.create_pod("bad", r#"{"restartPolicy":"Never","containers":[{"name":"bad"}]}"#);
    fixture.until("good", |p| p.status.phase == PodPhase::Running).await;
    fixture.until("bad", |p| p.status.phase == PodPhase::Running).await;
    fixture.api.outages.store(3, std::sync::atomic::Ordering::Relaxed);
    fixture.advance(Duration::from_secs(1)).await;
    for _ in 0..4 {
        fixture.advance(Duration::from_secs(5)).await;
    }
    let good = fixture.until("good", |p| p.status.phase == PodPhase::Succeeded).await;
    assert_eq!(
        good.status.container_statuses[0].state.terminated.as_ref().map(|t| t.reason.as_str()),
        Some("Completed")
    );
    let bad = fixture.until("bad", |p| p.status.phase == PodPhase::Failed).await;
    assert!(bad.status.conditions.iter().any(|c| c.kind == "Ready" && c.reason == "PodFailed"));
}
