//! Port for the resource usage of containers, measured by their runtime.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use super::Statistics;
use crate::{Str, Uid};

/// Resource usage of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerReading {
    /// Name of the container.
    pub name: Str,
    /// Start number of the container; readings of different starts are not comparable.
    pub attempt: u32,
    /// CPU time since its start in nanoseconds. For functions, this is the time for which they
    /// occupied a thread.
    pub cpu_nanos: u64,
    /// Memory that is not immediately reclaimable, in bytes; `None` if it cannot be separated from
    /// that of the host.
    pub memory_bytes: Option<u64>,
}

/// Resource usage of a pod's containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodReading {
    /// UID of the pod.
    pub pod: Uid,
    /// Running containers of the pod.
    pub containers: Vec<ContainerReading>,
}

/// Total resource usage of a machine since its start, including everything besides pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MachineReading {
    /// CPU time of all cores in nanoseconds.
    pub cpu_nanos: u64,
    /// Memory that is not immediately reclaimable, in bytes.
    pub memory_bytes: u64,
}

/// Measures the resource usage of pods.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait MetricsSource: Send + Sync + 'static {
    /// Returns the total usage of every running pod. Pods that cannot be measured are omitted.
    async fn usage(&self) -> Vec<PodReading>;

    /// Returns the usage of the machine; `None` if other nodes share it, or if it cannot be
    /// measured.
    async fn machine(&self) -> Option<MachineReading> {
        None
    }

    /// Returns further counters of a running container. The default implementation measures none.
    async fn statistics(&self, _pod: &Uid, _container: &str) -> Statistics {
        Statistics::new()
    }
}
