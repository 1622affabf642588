//! Runtimes and health monitors that the host program gives to the nodes in its process.

use std::sync::Arc;
use steersman_domain::ports::{HealthMonitor, Runtime};

type Runtimes = Vec<Arc<dyn Runtime>>;
/// Changes the runtimes of the node with a name.
type RuntimeStep = Arc<dyn Fn(&str, Runtimes) -> Runtimes + Send + Sync>;
type MonitorStep = Arc<dyn Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor> + Send + Sync>;

/// The steps from the built-in adapters to those of a node, in the order of the builder's calls.
#[derive(Clone, Default)]
pub(crate) struct NodeAdapters {
    pub(crate) runtimes: Vec<RuntimeStep>,
    pub(crate) monitors: Vec<MonitorStep>,
}

impl std::fmt::Debug for NodeAdapters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeAdapters").finish_non_exhaustive()
    }
}

impl NodeAdapters {
    pub(crate) fn runtimes_of(&self, node: &str, built_in: Runtimes) -> Runtimes {
        self.runtimes.iter().fold(built_in, |runtimes, step| step(node, runtimes))
    }

    pub(crate) fn monitor(&self, built_in: Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor> {
        self.monitors.iter().fold(built_in, |monitor, step| step(monitor))
    }
}
