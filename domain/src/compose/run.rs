//! The requests that `steer compose stop` and `start` send to a pod's node.

use super::{PAUSED, PORTS_RELEASED, RUN, STOPPED, STOPS_WITH_NODE};
use crate::{ContainerStatus, Pod};
use std::fmt;

/// The value of [`RUN`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunRequest {
    /// The containers stop, but stay in their pod with their files and logs.
    Stop {
        /// Overrides the pod's grace period.
        grace_seconds: Option<u32>,
    },
    /// The containers start immediately, unless their `restartCount` has already reached `attempt`. The request
    /// therefore only takes effect once.
    Start {
        /// The `restartCount` that the containers should reach.
        attempt: u32,
    },
}

impl RunRequest {
    /// Parses the value.
    pub fn parse(value: &str) -> Option<Self> {
        match value.split_once(':') {
            None if value == "stop" => Some(RunRequest::Stop { grace_seconds: None }),
            Some(("stop", seconds)) => Some(RunRequest::Stop { grace_seconds: Some(seconds.parse().ok()?) }),
            Some(("start", attempt)) => Some(RunRequest::Start { attempt: attempt.parse().ok()? }),
            None | Some(_) => None,
        }
    }

    /// Returns a pod's request, if it has one.
    pub fn of(pod: &Pod) -> Option<Self> {
        Self::parse(pod.metadata.annotations.get(RUN)?)
    }
}

impl fmt::Display for RunRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunRequest::Stop { grace_seconds: None } => f.write_str("stop"),
            RunRequest::Stop { grace_seconds: Some(seconds) } => write!(f, "stop:{seconds}"),
            RunRequest::Start { attempt } => write!(f, "start:{attempt}"),
        }
    }
}

/// Returns whether a pod's containers should stay stopped.
pub fn is_stopped(pod: &Pod) -> bool {
    let requested_attempt = match RunRequest::of(pod) {
        Some(RunRequest::Stop { .. }) => return true,
        Some(RunRequest::Start { attempt }) => attempt,
        None => 0,
    };
    let mut containers = pod.status.container_statuses.iter();
    stops_with_node(pod) && containers.any(|status| has_stopped_with_node(status, requested_attempt))
}

fn has_stopped_with_node(status: &ContainerStatus, requested_attempt: u32) -> bool {
    const REASONS: [&str; 3] = ["AgentStopped", "ContainerStatusUnknown", STOPPED];
    let is_start_pending = i64::from(status.restart_count.0) < i64::from(requested_attempt);
    !is_start_pending && status.state.terminated.as_ref().is_some_and(|end| REASONS.contains(&end.reason.as_str()))
}

/// Returns whether a pod asks for [`STOPS_WITH_NODE`].
pub fn stops_with_node(pod: &Pod) -> bool {
    pod.metadata.annotations.get(STOPS_WITH_NODE).is_some_and(|value| value == "true")
}

/// Returns whether a pod is marked with [`PORTS_RELEASED`].
pub fn has_released_ports(pod: &Pod) -> bool {
    pod.metadata.annotations.contains_key(PORTS_RELEASED)
}

/// Returns whether a pod's running container is [`PAUSED`].
pub fn is_paused(pod: &Pod) -> bool {
    let Some(id) = pod.metadata.annotations.get(PAUSED) else { return false };
    pod.status.container_statuses.iter().any(|status| status.state.running.is_some() && status.container_id == *id)
}
