//! The state that all runners on a host share.

use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::jobs::{JobFunctions, JobStore};
use tokio::sync::{Semaphore, watch};

/// The dependencies that a host needs to run jobs.
#[derive(Clone)]
pub struct HostPorts {
    /// The host's node. A host takes over the jobs of earlier hosts with the same node name right away.
    pub node: Str,
    /// The client's store. In a simulation, it is behind the node's network link.
    pub store: Arc<dyn JobStore>,
    /// The functions.
    pub functions: Arc<dyn JobFunctions>,
}

impl std::fmt::Debug for HostPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostPorts").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The stage of a host's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum HostPhase {
    Running,
    /// Running jobs continue, but the runners leave new jobs to other hosts.
    Draining,
    /// Running jobs get the stop signal, and are dropped after the grace period.
    Stopping {
        grace: Duration,
    },
}

#[derive(Debug)]
pub(in crate::jobs) struct HostState {
    pub(in crate::jobs) ports: HostPorts,
    pub(in crate::jobs) phase: watch::Sender<HostPhase>,
    /// The number of runs whose outcomes are not recorded yet.
    pub(in crate::jobs) held: watch::Sender<usize>,
    /// A single permit to run a job that is suspected of crashing its hosts.
    pub(super) suspects: Arc<Semaphore>,
}

impl HostState {
    pub(in crate::jobs) fn new(ports: HostPorts) -> Self {
        HostState {
            ports,
            phase: watch::Sender::new(HostPhase::Running),
            held: watch::Sender::new(0),
            suspects: Arc::new(Semaphore::new(1)),
        }
    }
}
