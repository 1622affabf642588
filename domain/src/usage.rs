//! Pod resource usage, as measured by the agents. Each agent writes it to its node's lease in `kube-node-lease`, under
//! [`USAGE`].

use crate::{Lease, MicroTime, Str, Uid};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// On a node's lease: the measured usage of the node and its pods, as JSON.
///
/// See [`NodeUsage`].
pub const USAGE: &str = "steersman.io/usage";

/// Usage of a node's pods within a time window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    /// End of the window.
    pub at: MicroTime,
    /// Length of the window in milliseconds.
    pub window_ms: u64,
    /// Usage of the whole machine; absent if nodes share it, or if it is not measured.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub machine: Option<MachineUsage>,
    /// Pods that ran during the whole window.
    pub pods: Vec<PodUsage>,
}

/// A machine's usage, including everything that is not a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineUsage {
    /// Average CPU usage in billionths of a core.
    #[serde(rename = "cpu")]
    pub cpu_nano_cores: u64,
    /// CPU time since the machine started, in nanoseconds.
    #[serde(rename = "sum")]
    pub cpu_nanos: u64,
    /// Memory that is not immediately reclaimable at the end of the window, in bytes.
    #[serde(rename = "mem")]
    pub memory_bytes: u64,
}

/// Usage of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodUsage {
    /// Namespace of the pod.
    #[serde(rename = "ns")]
    pub namespace: Str,
    /// Name of the pod.
    pub name: Str,
    /// UID of the pod.
    pub uid: Uid,
    /// Containers that ran during the whole window.
    #[serde(rename = "c")]
    pub containers: Vec<ContainerUsage>,
}

/// Usage of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerUsage {
    /// Name of the container.
    pub name: Str,
    /// Average CPU usage in billionths of a core.
    #[serde(rename = "cpu")]
    pub cpu_nano_cores: u64,
    /// CPU time since its start, in nanoseconds.
    #[serde(rename = "sum", default)]
    pub cpu_nanos: u64,
    /// Memory in bytes at the end of the window; absent if unknown.
    #[serde(rename = "mem", skip_serializing_if = "Option::is_none", default)]
    pub memory_bytes: Option<u64>,
}

impl NodeUsage {
    /// Reads the usage from a node's lease.
    pub fn of(lease: &Lease) -> Option<Self> {
        serde_json::from_str(lease.metadata.annotations.get(USAGE)?).ok()
    }

    /// Returns the length of the window.
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.window_ms)
    }

    /// Returns CPU in billionths of a core and memory in bytes. Uses the machine's usage if known, and the sum over all
    /// pods otherwise.
    pub fn sum(&self) -> (u64, u64) {
        if let Some(machine) = &self.machine {
            return (machine.cpu_nano_cores, machine.memory_bytes);
        }
        self.pods.iter().fold((0, 0), |(cpu, memory), pod| {
            let (more_cpu, more_memory) = pod.sum();
            (cpu + more_cpu, memory + more_memory)
        })
    }
}

impl PodUsage {
    /// Returns the totals across all containers: CPU in billionths of a core, and memory in bytes.
    pub fn sum(&self) -> (u64, u64) {
        let cpu = self.containers.iter().map(|c| c.cpu_nano_cores).sum();
        (cpu, self.containers.iter().filter_map(|c| c.memory_bytes).sum())
    }
}
