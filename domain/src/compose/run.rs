//! The requests that `steer compose stop` and `start` send to a pod's node.

use super::RUN;
use crate::Pod;
use std::fmt;

/// The value of [`RUN`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunRequest {
    /// The containers stop, but stay in their pod with their files and logs.
    Stop {
        /// Replaces the grace period of the pod.
        grace_seconds: Option<u32>,
    },
    /// The containers start immediately, unless they have already made this attempt. The request therefore only takes
    /// effect once.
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
    matches!(RunRequest::of(pod), Some(RunRequest::Stop { .. }))
}
