//! Conformance suite for health monitors.

use super::with_timeout;
use crate::ports::{Clock, HealthAction, HealthCheck, HealthMonitor};
use std::time::Duration;

/// Targets for health checks.
#[derive(Clone, Debug)]
pub struct ProbeTargets {
    /// Checks that must succeed.
    pub well: Vec<HealthCheck>,
    /// Checks that must fail: a closed port, status 500, a stopped container.
    pub unwell: Vec<HealthCheck>,
    /// Checks that never get a response. The suite waits for each one to time out.
    pub silent: Vec<HealthCheck>,
    /// True if checks use the network. The suite then tests forbidden hosts.
    pub by_network: bool,
}

/// Hosts that must never be contacted, whatever a probe contains. Anyone who can create a pod could
/// otherwise read the machine's secrets through them.
const FORBIDDEN: [&str; 4] = ["169.254.169.254", "100.100.100.200", "fe80::1", "fd00:ec2::254"];
/// How far a check may overrun its timeout.
const MARGIN: Duration = Duration::from_secs(2);

/// Runs all cases.
///
/// # Panics
/// Panics with an explanation if the monitor does not conform.
pub async fn conformance(monitor: &dyn HealthMonitor, clock: &dyn Clock, targets: &ProbeTargets) {
    assert!(!targets.well.is_empty() && !targets.unwell.is_empty(), "no targets to check");
    let probe = async |check: &HealthCheck| {
        let limit = check.timeout + MARGIN;
        let result = with_timeout(clock, limit, monitor.check(check)).await;
        result.unwrap_or_else(|| panic!("a check with timeout {:?} exceeded {limit:?}: {check:?}", check.timeout))
    };
    // Run the checks twice, to verify that they have no side effects.
    for _ in 0..2 {
        for check in &targets.well {
            assert_eq!(probe(check).await, Ok(()), "a healthy target failed its check: {check:?}");
        }
        for check in targets.unwell.iter().chain(&targets.silent) {
            let error = probe(check).await.expect_err(&format!("an unhealthy target passed its check: {check:?}"));
            assert!(!error.0.trim().is_empty(), "the error message is empty: {check:?}");
        }
    }
    let missing =
        HealthCheck { pod: "nobody".into(), action: HealthAction::Exec(vec!["true".into()]), ..healthy_check(targets) };
    assert!(probe(&missing).await.is_err(), "a missing pod passed its check");
    for host in FORBIDDEN.iter().filter(|_| targets.by_network) {
        let started = clock.monotonic();
        let check = HealthCheck {
            action: HealthAction::Tcp { host: (*host).into(), port: 80 },
            timeout: Duration::from_secs(10),
            ..healthy_check(targets)
        };
        assert!(probe(&check).await.is_err(), "{host} was contacted");
        let elapsed = clock.monotonic().saturating_sub(started);
        assert!(elapsed < check.timeout / 2, "{host} was contacted, and waited for: {elapsed:?}");
    }
}

fn healthy_check(targets: &ProbeTargets) -> HealthCheck {
    targets.well[0].clone()
}
