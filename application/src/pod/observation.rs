//! Observations about a pod: results of steps, and external events.

use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::ports::ContainerRecord;
use steersman_domain::{ProbeKind, Str};

/// Reason why a step cannot proceed, as shown in the waiting state of containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// `ContainerCreating`, `CreateContainerConfigError`, `CreateContainerError`.
    pub reason: Str,
    /// Human-readable description of the problem.
    pub message: Str,
    /// Time until the step is tried again.
    pub wait: Duration,
}

impl Block {
    /// Creates a block that is retried after `wait`.
    pub fn new(reason: &str, message: impl Into<Str>, wait: Duration) -> Self {
        Block { reason: reason.into(), message: message.into(), wait }
    }

    /// Creates the block of a sandbox that this node can never create. The pod fails with the reason.
    pub fn rejection(reason: &str, message: impl Into<Str>) -> Self {
        Block::new(reason, message, Duration::MAX)
    }

    /// Returns whether the step is never tried again.
    pub fn is_rejection(&self) -> bool {
        self.wait == Duration::MAX
    }
}

/// Reason why a container did not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartFailure {
    /// Not counted as an attempt: retried with the same number.
    Blocked(Block),
    /// An attempt that failed at once.
    CannotRun {
        /// Reason of the termination, such as `StartError`.
        reason: &'static str,
        /// Message of the termination.
        message: String,
        /// Exit code of the termination.
        exit_code: i32,
    },
}

/// An observation about a pod.
#[derive(Clone, Debug, PartialEq)]
pub enum Observation {
    /// The sandbox was created, with its runtime and the pod IP, or could not be.
    Sandbox(Result<(&'static str, Ipv4Addr), Block>),
    /// The runtime lost the sandbox.
    SandboxLost {
        /// Message of the runtime.
        message: String,
    },
    /// All volumes were prepared, or one could not be.
    Volumes(Result<(), Block>),
    /// A ConfigMap, Secret or other object that the pod refers to was created or changed.
    SourcesChanged,
    /// The image of a starting container is being pulled.
    Pulling {
        /// Name of the container.
        container: Str,
        /// The progress.
        message: Str,
    },
    /// The image of a starting container is on the node.
    ImageReady {
        /// Name of the container.
        container: Str,
        /// Its `imageID`.
        id: Str,
    },
    /// A container was started.
    Started {
        /// The container as the runtime knows it.
        record: ContainerRecord,
        /// The image it was started with.
        image: Str,
        /// True if a postStart hook still runs.
        hook: bool,
    },
    /// A container was not started.
    StartFailed {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
        /// Cause of the failure.
        failure: StartFailure,
    },
    /// A postStart hook has succeeded.
    HookDone {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
    },
    /// The declared ports accept connections, or the wait for them is over.
    PortsOpen {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
    },
    /// A declared port does not accept connections.
    PortClosed {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
        /// The port.
        port: u16,
    },
    /// A probe result changed.
    Health {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
        /// The probe.
        probe: ProbeKind,
        /// True if it succeeds now.
        well: bool,
    },
    /// A container exited: reported as an event or as the result of a stop.
    Exited {
        /// The container as the runtime knows it.
        record: ContainerRecord,
    },
    /// The container to stop does not exist.
    Vanished {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
    },
    /// Stopping a container failed.
    StopFailed {
        /// Name of the container.
        container: Str,
        /// Number of its attempt.
        attempt: u32,
    },
    /// The proxies have removed the pod, and its connections are closed.
    Drained,
    /// The sandbox was removed, or could not be.
    Removed(Result<(), String>),
    /// Address and volumes were released, or could not be.
    Released(Result<(), String>),
    /// The final status is written, and the object is deleted if requested.
    Reported,
    /// The pod exceeds a limit, or its node is short of a resource.
    Evicted {
        /// Description of the cause.
        message: Str,
    },
    /// The object was deleted.
    Gone,
    /// The agent is shutting down gracefully.
    StopRequested {
        /// Grace period for all containers.
        grace: Duration,
    },
}

impl Observation {
    /// Returns the exit that is reported.
    pub(super) fn exit(&self) -> Option<&ContainerRecord> {
        match self {
            Observation::Exited { record } => Some(record),
            Observation::Sandbox(_)
            | Observation::SandboxLost { .. }
            | Observation::Volumes(_)
            | Observation::SourcesChanged
            | Observation::Pulling { .. }
            | Observation::ImageReady { .. }
            | Observation::Started { .. }
            | Observation::StartFailed { .. }
            | Observation::HookDone { .. }
            | Observation::PortsOpen { .. }
            | Observation::PortClosed { .. }
            | Observation::Health { .. }
            | Observation::Vanished { .. }
            | Observation::StopFailed { .. }
            | Observation::Drained
            | Observation::Removed(_)
            | Observation::Released(_)
            | Observation::Reported
            | Observation::Evicted { .. }
            | Observation::Gone
            | Observation::StopRequested { .. } => None,
        }
    }

    /// Returns the container whose attempt is over.
    pub fn ended_container(&self) -> Option<&Str> {
        match self {
            Observation::StartFailed { container, failure: StartFailure::CannotRun { .. }, .. } => Some(container),
            observation => observation.exit().map(|record| &record.name),
        }
    }
}
