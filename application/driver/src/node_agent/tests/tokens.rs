//! Tokens in the volumes of pods: their first issue and their renewal.

use super::fixture::AgentFixture;
use crate::node_agent::SimulatedLife;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::ports::CREDENTIALS_VOLUME;
use steersman_domain::testing::ManualClock;
use steersman_domain::{Kind, Object, PodPhase};

const PLAIN: &str = r#"{"containers":[{"name":"c"}]}"#;

fn agent(automounts: Option<bool>) -> AgentFixture {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.runtime.accepts_credentials.store(true, Ordering::Relaxed);
    let mut account = json!({"metadata": {"name": "default", "namespace": "default"}});
    automounts.into_iter().for_each(|automounts| account["automountServiceAccountToken"] = json!(automounts));
    fixture.create(Object::from_value(Kind::ServiceAccount, account).expect("an account"));
    fixture
}

fn writes(fixture: &AgentFixture, volume: &str) -> usize {
    fixture.journal.lines().iter().filter(|line| **line == format!("volume {volume}")).count()
}

/// Runs a pod, and returns whether it has the credentials mounted.
async fn run(fixture: &AgentFixture, spec: &str) -> bool {
    fixture.create_pod("p", spec);
    fixture.until("p", |pod| pod.status.phase == PodPhase::Running).await;
    fixture.runtime.starts.lock()[0].mounts.iter().any(|mount| mount.volume == CREDENTIALS_VOLUME)
}

#[tokio::test]
async fn the_pod_decides_about_credentials_before_its_account() {
    let with = |automounts| format!(r#"{{"automountServiceAccountToken":{automounts},"containers":[{{"name":"c"}}]}}"#);
    assert!(run(&agent(None), PLAIN).await);
    assert!(!run(&agent(Some(false)), PLAIN).await);
    assert!(run(&agent(Some(false)), &with(true)).await);
    assert!(!run(&agent(Some(true)), &with(false)).await);
}

#[tokio::test]
async fn tokens_are_renewed_after_four_fifths_of_their_lifetime() {
    let fixture = agent(None);
    let spec = r#"{"containers":[{"name":"c","volumeMounts":[{"name":"v","mountPath":"/v"}]}],
        "volumes":[{"name":"v","projected":{"sources":[
        {"serviceAccountToken":{"path":"t","expirationSeconds":3000}}]}}]}"#;
    run(&fixture, spec).await;
    for (seconds, expected) in [(2399, (1, 1)), (1, (2, 1)), (486, (2, 2))] {
        fixture.advance(Duration::from_secs(seconds)).await;
        assert_eq!((writes(&fixture, "v"), writes(&fixture, CREDENTIALS_VOLUME)), expected);
    }
}

#[tokio::test]
async fn a_pod_starts_without_a_refused_token_and_gets_it_later() {
    let fixture = agent(None);
    fixture.api.refuses_tokens.store(true, Ordering::Relaxed);
    assert!(run(&fixture, PLAIN).await);
    fixture.api.refuses_tokens.store(false, Ordering::Relaxed);
    fixture.advance(Duration::from_secs(20)).await;
    assert_eq!(writes(&fixture, CREDENTIALS_VOLUME), 2);
}

#[tokio::test]
async fn tokens_are_renewed_once_after_a_jump_of_the_clock() {
    let fixture = agent(None);
    let spec = r#"{"containers":[{"name":"c","volumeMounts":[{"name":"v","mountPath":"/v"}]}],
        "volumes":[{"name":"v","projected":{"sources":[
        {"serviceAccountToken":{"path":"t"}}]}}]}"#;
    run(&fixture, spec).await;
    for (jump, expected) in [(10, 1), (-10, 1), (3600, 2), (0, 2), (-300, 3), (0, 3), (-400 * 86_400, 4)] {
        fixture.clock.set(jump);
        fixture.advance(Duration::from_secs(20)).await;
        assert_eq!((writes(&fixture, "v"), writes(&fixture, CREDENTIALS_VOLUME)), (expected, expected), "{jump}");
    }
}

#[tokio::test]
async fn tokens_are_renewed_until_the_clock_of_the_server_has_jumped_too() {
    for jump in [-86_400, 86_400] {
        let fixture = agent(None);
        let of_server = Arc::new(ManualClock::default());
        *fixture.api.clock.lock() = of_server.clone();
        run(&fixture, PLAIN).await;
        fixture.clock.set(jump);
        for (jump_of_server, expected) in [(0, 2), (0, 3), (jump, 4), (0, 4)] {
            of_server.set(jump_of_server);
            of_server.advance(Duration::from_secs(20));
            fixture.advance(Duration::from_secs(20)).await;
            assert_eq!(writes(&fixture, CREDENTIALS_VOLUME), expected, "{jump}");
        }
    }
}
