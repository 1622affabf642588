//! Port for container resource usage, as measured by the runtime.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use super::Statistics;
use crate::{Str, Uid};

/// Resource usage of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerReading {
    /// Name of the container.
    pub name: Str,
    /// The container's attempt number. Readings from different attempts are not comparable.
    pub attempt: u32,
    /// CPU time since the container started, in nanoseconds. For a function, this is how long it occupied a thread.
    pub cpu_nanos: u64,
    /// Memory that is not immediately reclaimable, in bytes. `None` if it cannot be told apart from the host's memory.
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

/// A machine's total resource usage since it started, including everything that is not a pod.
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

    /// Returns additional counters for a running container. The default implementation does not measure any.
    async fn statistics(&self, _pod: &Uid, _container: &str) -> Statistics {
        Statistics::new()
    }
}
