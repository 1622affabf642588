//! Observed state of pods and containers, and the pod phases.

use crate::entity::{Omit, entity};
use crate::{AlwaysI32, Condition, Map, Quantity, ResourceRequirements, Str, Time};
use serde::{Deserialize, Serialize};

entity! {
    /// The observed state of a pod.
    pub struct PodStatus {
        observed_generation: i64 = "observedGeneration",
        phase: PodPhase = "phase",
        conditions: Vec<Condition> = "conditions",
        message: Str = "message",
        reason: Str = "reason",
        host_ip: Str = "hostIP",
        host_ips: Vec<PodIp> = "hostIPs",
        pod_ip: Str = "podIP",
        pod_ips: Vec<PodIp> = "podIPs",
        start_time: Option<Time> = "startTime",
        init_container_statuses: Vec<ContainerStatus> = "initContainerStatuses",
        container_statuses: Vec<ContainerStatus> = "containerStatuses",
        qos_class: Str = "qosClass",
        nominated_node_name: Str = "nominatedNodeName",
    } preserved {
        ephemeral_container_statuses: Vec<ContainerStatus> = "ephemeralContainerStatuses",
    }

    /// An address of a pod.
    pub struct PodIp {
        ip: Str = "ip",
    }

    /// The observed state of a container.
    pub struct ContainerStatus {
        name: Str = "name",
        state: ContainerState = "state",
        last_state: ContainerState = "lastState",
        ready: AlwaysBool = "ready",
        restart_count: AlwaysI32 = "restartCount",
        image: AlwaysStr = "image",
        image_id: AlwaysStr = "imageID",
        container_id: Str = "containerID",
        started: Option<bool> = "started",
    } preserved {
        /// The requests that the node has allocated to the container.
        allocated_resources: Map<Quantity> = "allocatedResources",
        /// The resources that the container is running with.
        resources: ResourceRequirements = "resources",
    }

    /// State of a container: waiting, running or terminated.
    pub struct ContainerState {
        waiting: Option<ContainerStateWaiting> = "waiting",
        running: Option<ContainerStateRunning> = "running",
        terminated: Option<ContainerStateTerminated> = "terminated",
    }

    /// Why a container is not running yet.
    pub struct ContainerStateWaiting {
        reason: Str = "reason",
        message: Str = "message",
    }

    /// Start time of a running container.
    pub struct ContainerStateRunning {
        started_at: Option<Time> = "startedAt",
    }

    /// Exit state of a container.
    pub struct ContainerStateTerminated {
        exit_code: AlwaysI32 = "exitCode",
        signal: i32 = "signal",
        reason: Str = "reason",
        message: Str = "message",
        started_at: Option<Time> = "startedAt",
        finished_at: Option<Time> = "finishedAt",
        container_id: Str = "containerID",
    }
}

/// A boolean that is serialized even if it is false.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AlwaysBool(pub bool);

impl Omit for AlwaysBool {
    fn omit(&self) -> bool {
        false
    }
}

/// A string that is serialized even if it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AlwaysStr(pub Str);

impl Omit for AlwaysStr {
    fn omit(&self) -> bool {
        false
    }
}

/// Phase in the lifecycle of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PodPhase {
    /// Some containers have not started yet.
    #[default]
    Pending,
    /// The pod is bound, and its containers have started.
    Running,
    /// All containers exited successfully and will not be restarted.
    Succeeded,
    /// All containers exited, at least one with an error.
    Failed,
    /// The node is unreachable.
    Unknown,
}

impl Omit for PodPhase {
    fn omit(&self) -> bool {
        false
    }
}

impl PodPhase {
    /// Returns whether the phase is final.
    pub fn is_terminal(self) -> bool {
        match self {
            PodPhase::Succeeded | PodPhase::Failed => true,
            PodPhase::Pending | PodPhase::Running | PodPhase::Unknown => false,
        }
    }

    /// Changes to `next` if the transition is legal: final phases never change, and a running pod
    /// does not become pending.
    pub fn on(self, next: PodPhase) -> Result<PodPhase, IllegalPhase> {
        let legal = match self {
            PodPhase::Succeeded | PodPhase::Failed => self == next,
            PodPhase::Running => next != PodPhase::Pending,
            PodPhase::Pending | PodPhase::Unknown => true,
        };
        if legal { Ok(next) } else { Err(IllegalPhase { from: self, to: next }) }
    }
}

/// An illegal transition between pod phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal pod phase transition from {from:?} to {to:?}")]
pub struct IllegalPhase {
    /// Old phase.
    pub from: PodPhase,
    /// Requested phase.
    pub to: PodPhase,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_move_forward() {
        assert_eq!(PodPhase::Pending.on(PodPhase::Running), Ok(PodPhase::Running));
        assert!(PodPhase::Running.on(PodPhase::Pending).is_err());
        assert!(PodPhase::Failed.on(PodPhase::Running).is_err());
        assert_eq!(PodPhase::Unknown.on(PodPhase::Running), Ok(PodPhase::Running));
    }
}
