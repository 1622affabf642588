//! Protects a node from shortages and from failed disks. Both hold back new pods, and become conditions of the node.

mod disks;
mod evictions;

use super::core::Core;
use super::pod_logs::PodLogs;
use crate::spawner::SpawnHandle;
use disks::DiskMonitor;
use std::sync::Arc;
use steersman_application::eviction::{EvictionSettings, Pressure};
use steersman_domain::{Pod, PodPhase};
use tokio::sync::watch;

pub(crate) struct NodePressure {
    core: Arc<Core>,
    pub(crate) disks: Arc<DiskMonitor>,
    /// The shortages of the last measurement.
    pub(crate) shortages: watch::Sender<Pressure>,
}

impl NodePressure {
    pub(crate) fn new(core: &Arc<Core>) -> Self {
        let disks = Arc::new(DiskMonitor::new(Arc::clone(core)));
        NodePressure { core: Arc::clone(core), disks, shortages: watch::Sender::default() }
    }

    pub(crate) fn start_evictions(&self, settings: EvictionSettings, logs: Arc<PodLogs>) -> SpawnHandle {
        let task = evictions::run(Arc::clone(&self.core), self.shortages.clone(), settings, logs);
        self.core.spawner.spawn("agent-evictions", Box::pin(task))
    }

    /// Returns why a pod cannot get a sandbox now.
    pub(crate) fn obstacle(&self, pod: &Pod) -> Option<String> {
        let node = &self.core.config.node_name;
        if let Some(failure) = self.disks.failure() {
            return Some(format!("node {node} is not ready, because {failure}"));
        }
        if pod.status.phase != PodPhase::Pending {
            return None;
        }
        // A kubelet fails such a pod. Its controller would then replace it at once, again and again.
        let condition = self.shortages.borrow().obstacle(pod)?;
        Some(format!("node {node} has {condition}: the pod will start once that condition clears"))
    }
}
