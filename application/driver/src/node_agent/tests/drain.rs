//! The wait for connections before containers are stopped.

use super::fixture::{AgentFixture, pod};
use crate::node_agent::SimulatedLife;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Object;

const LONG_GRACE: &str = r#"{"terminationGracePeriodSeconds":1800,"containers":[{"name":"a"}]}"#;

fn event_messages(fixture: &AgentFixture, reason: &str) -> Vec<String> {
    fixture.api.events().iter().filter(|event| event.reason == reason).map(|event| event.message.to_string()).collect()
}

#[tokio::test]
async fn an_endless_request_is_reported_and_does_not_use_up_the_grace_period() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod("busy", LONG_GRACE);
    fixture.until("busy", |pod| pod.is_ready()).await;
    fixture.delete_pod("busy", None);
    fixture.until_line("drain requests uid-busy 15s").await;
    fixture.advance(Duration::from_secs(1)).await;
    fixture.advance(Duration::from_secs(15)).await;
    fixture.until_line("stop a 1784s").await;
    let messages = event_messages(&fixture, "Draining");
    assert!(matches!(&messages[..], [only] if only.contains("15s for requests in flight")), "{messages:?}");
}

#[tokio::test]
async fn a_pod_sets_its_wait_by_an_annotation() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let cases =
        [("a", "60", "drain uid-a 60s"), ("b", "5000", "drain uid-b 900s"), ("c", "1m", "drain requests uid-c 15s")];
    for (name, seconds, line) in cases {
        let mut pod = pod(name, LONG_GRACE);
        pod.metadata.annotations.insert("steersman.io/drain-seconds", seconds.into());
        fixture.create(Object::Pod(Arc::new(pod)));
        fixture.until(name, |pod| pod.is_ready()).await;
        fixture.delete_pod(name, None);
        fixture.until_line(line).await;
    }
    fixture.advance(Duration::from_secs(2)).await;
    assert_eq!(event_messages(&fixture, "InvalidDrainSeconds").len(), 1);
    assert!(event_messages(&fixture, "Draining").is_empty(), "no wait took a second");
}
