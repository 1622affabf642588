//! The wall clock is set forward or back by an hour: no timer fires earlier or later.

use super::fixture::{AgentFixture, waiting_reason};
use crate::node_agent::SimulatedLife;
use std::time::Duration;

const HOUR: i64 = 3600;

#[tokio::test]
async fn restart_backoff_is_unaffected_by_clock_changes() {
    for set in [-HOUR, HOUR] {
        let fixture = AgentFixture::new(|_| SimulatedLife::default());
        fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
        fixture.until("p", |p| p.is_ready()).await;
        assert!(fixture.runtime.inner.exit(&fixture.uid("p"), "a", 1));
        fixture.until("p", |p| p.status.container_statuses[0].restart_count.0 == 1 && p.is_ready()).await;
        assert!(fixture.runtime.inner.exit(&fixture.uid("p"), "a", 1));
        fixture.until("p", |p| waiting_reason(p, "a") == "CrashLoopBackOff").await;
        fixture.clock.set(set);
        fixture.advance(Duration::from_secs(9)).await;
        assert!(!fixture.journal.lines().contains(&"start a 2".to_owned()), "{set}: too early");
        fixture.advance(Duration::from_secs(1)).await;
        fixture.until("p", |p| p.status.container_statuses[0].restart_count.0 == 2 && p.is_ready()).await;
    }
}

#[tokio::test]
async fn grace_period_is_unaffected_by_clock_changes() {
    for set in [-HOUR, HOUR] {
        let fixture =
            AgentFixture::new(|_| SimulatedLife { ends_in: Duration::from_secs(10_000), ..SimulatedLife::default() });
        fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
        fixture.until("p", |p| p.is_ready()).await;
        fixture.delete_pod("p", Some(30));
        fixture.until_line("stop a 30s").await;
        fixture.advance(Duration::from_secs(10)).await;
        fixture.clock.set(set);
        // An update of the pod makes its worker read the clock.
        fixture.delete_pod("p", Some(30));
        fixture.advance(Duration::from_secs(19)).await;
        assert!(fixture.api.pod("p").is_some(), "{set}: it has a second left");
        fixture.advance(Duration::from_secs(2)).await;
        fixture.until_gone("p").await;
    }
}

#[tokio::test]
async fn configuration_retry_is_unaffected_by_clock_changes() {
    for set in [-HOUR, HOUR] {
        let fixture = AgentFixture::new(|_| SimulatedLife::default());
        let refused = steersman_domain::ports::RuntimeError::Unavailable("the disk is full".into());
        *fixture.runtime.refusals.lock() = vec![refused];
        fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
        fixture
            .until("p", |p| !waiting_reason(p, "a").is_empty() && !waiting_reason(p, "a").ends_with("Creating"))
            .await;
        fixture.clock.set(set);
        for _ in 0..60 {
            fixture.advance(Duration::from_secs(1)).await;
        }
        fixture.until("p", |p| p.is_ready()).await;
    }
}
