//! Steps: the actions that the state machine returns to the agent.

use std::time::Duration;
use steersman_domain::{ProbeKind, Str, Time};

/// Grace period of an evicted pod, as in Kubernetes.
pub(super) const EVICTION_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Reason why a pod terminates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminationCause {
    /// The object is marked for deletion.
    Deleted,
    /// The object no longer exists: only clean up.
    Gone,
    /// The agent shuts down gracefully; the object stays.
    AgentStop,
    /// The pod exceeded `activeDeadlineSeconds`, or another component set a terminal phase. The
    /// object and its logs stay.
    DeadlineExceeded,
}

/// Progress of a single operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Progress {
    /// Not started.
    #[default]
    NotStarted,
    /// Started; the result is not observed yet.
    Running,
    /// Completed.
    Done,
}

/// A step of a pod worker. Each starts at once and is observed later; none blocks the next
/// decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create the sandbox in the runtime of the pod's class, in place of a lost one.
    RunSandbox,
    /// Prepare or update all volumes.
    PrepareVolumes,
    /// Start a container.
    Start {
        /// Name of the container.
        container: Str,
        /// Number of its attempt, from 0.
        attempt: u32,
    },
    /// Wait until the declared ports accept connections.
    ProbePorts {
        /// Name of the container.
        container: Str,
        /// Number of its attempt, from 0.
        attempt: u32,
    },
    /// Run a probe periodically.
    Watch {
        /// Name of the container.
        container: Str,
        /// Number of its attempt, from 0.
        attempt: u32,
        /// The probe.
        probe: ProbeKind,
    },
    /// Start the termination of the pod.
    Begin {
        /// Reason why the pod terminates.
        cause: TerminationCause,
        /// Time at which the remaining processes are killed.
        deadline: Time,
    },
    /// Remove the pod from every proxy and wait for its connections to close, until the deadline at
    /// most.
    Drain {
        /// The latest time.
        until: Time,
    },
    /// Run preStop, send SIGTERM, and SIGKILL at the deadline.
    Stop {
        /// Name of the container.
        container: Str,
        /// Number of its attempt, from 0.
        attempt: u32,
        /// Time at which the remaining processes are killed.
        deadline: Time,
    },
    /// Remove the sandbox with all its containers.
    RemoveSandbox {
        /// The runtime.
        handler: &'static str,
    },
    /// Release the address and volumes of a terminated pod.
    Release {
        /// The runtime.
        handler: &'static str,
    },
    /// Write the final status reliably, then delete the object if requested.
    Report {
        /// True if the object is deleted.
        delete: bool,
    },
    /// Wait for an observation, or until this time.
    Wait {
        /// The latest time; `None`: only an observation ends the wait.
        until: Option<Time>,
    },
    /// The pod no longer belongs to this node.
    Done,
}

/// The earliest of several times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Earliest(Option<Time>);

impl Earliest {
    /// Adds a time.
    pub(super) fn add(&mut self, at: Time) {
        self.0 = Some(self.0.map_or(at, |old| old.min(at)));
    }

    /// Returns the step that waits for it.
    pub(super) fn wait(self) -> Step {
        Step::Wait { until: self.0 }
    }
}
