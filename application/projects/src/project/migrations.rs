//! The order of migrations and services when a cluster starts with a project.

use super::Project;
use super::services::{Service, is_running};
use crate::errors::Result;
use std::time::Duration;
use steersman_domain::Pod;
use steersman_domain::compose::{Awaited, DEPENDENCIES_MET, DEPENDS_ON, Dependency, items};
use steersman_domain::meta::condition;

/// The controller reacts within milliseconds. It never blocks a pod of an earlier revision, so the wait needs a limit.
const MAX_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Project {
    /// Waits until the cluster has blocked the pods whose migrations are about to run again.
    pub async fn wait_for_blocked_pods(&self) -> Result<()> {
        let host = &self.api.host;
        let start = host.monotonic();
        loop {
            let services = self.services().await?;
            let mut pods = services.iter().flat_map(|service| &service.pods);
            if !pods.any(|pod| could_start_early(pod, &services)) || host.elapsed(start) > MAX_WAIT {
                return Ok(());
            }
            host.sleep(POLL_INTERVAL).await;
        }
    }
}

fn could_start_early(pod: &Pod, services: &[Service]) -> bool {
    let mut dependencies = items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    let has_pending_job = dependencies.any(|dependency| {
        let mut jobs = services.iter().filter(|service| service.name() == dependency.name);
        dependency.awaited == Awaited::Completed && jobs.any(|job| job.outcome.is_none())
    });
    let is_allowed = condition(&pod.status.conditions, DEPENDENCIES_MET).is_some_and(|met| met.is_true());
    has_pending_job && is_allowed && !is_running(pod)
}
