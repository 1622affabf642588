//! The usage and the health of simulated containers.

use super::{Container, SimulatedRuntime};
use std::time::Duration;
use steersman_domain::ports::{ContainerReading, HealthCheck, HealthMonitor, MetricsSource, PodReading, Unhealthy};

/// Running containers use the resources that their behavior defines.
#[async_trait::async_trait]
impl MetricsSource for SimulatedRuntime {
    async fn usage(&self) -> Vec<PodReading> {
        let now = self.0.clock.now();
        let reading = |c: &Container| ContainerReading {
            name: c.record.name.clone(),
            attempt: c.record.attempt,
            cpu_nanos: c.behavior.cpu_milli.saturating_mul(micros(now.since(c.record.started_at))),
            memory_bytes: Some(c.behavior.memory_bytes),
        };
        let state = self.lock();
        let pods = state.sandboxes.iter().map(|(uid, sandbox)| {
            let running = sandbox.containers.iter().filter(|c| c.record.exit.is_none());
            PodReading { pod: uid.clone(), containers: running.map(reading).collect() }
        });
        pods.filter(|pod| !pod.containers.is_empty()).collect()
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Running containers are healthy from the time their ports are open until their behavior says
/// otherwise, for every kind of probe.
#[async_trait::async_trait]
impl HealthMonitor for SimulatedRuntime {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        let mut state = self.lock();
        let container = state.sandboxes.get_mut(&check.pod).and_then(|s| s.find(&check.container));
        let Some(container) = container.filter(|c| c.record.exit.is_none()) else {
            return Err(Unhealthy("not running".to_owned()));
        };
        let age = self.0.clock.now().since(container.record.started_at);
        let behavior = &container.behavior;
        if age < behavior.ports_open_after {
            return Err(Unhealthy("ports are not open yet".to_owned()));
        }
        match behavior.unwell_after.filter(|after| age >= *after) {
            Some(after) => Err(Unhealthy(format!("unhealthy since {} s after its start", after.as_secs()))),
            None => Ok(()),
        }
    }
}
