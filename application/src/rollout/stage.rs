//! The state of a service's container in Docker's terms, from the status of its pod.

use super::Obstacle;
use steersman_domain::compose::{DEPENDENCY_FAILED, RestartLimit, RunRequest, STOPPED, is_stopped};
use steersman_domain::meta::condition;
use steersman_domain::{ContainerStateTerminated, ContainerStatus, Pod, PodPhase, RestartPolicy};

/// The reasons of an end after which the node starts the container again, whatever its restart policy.
const INTERRUPTIONS: [&str; 2] = ["AgentStopped", "ContainerStatusUnknown"];

/// The state of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It is about to start.
    Created,
    /// It has no node, for this reason. That may pass within moments.
    Unscheduled(String),
    /// It cannot start, for this reason.
    Blocked(String),
    /// It is running.
    Running {
        /// Whether it passes its health check.
        is_ready: bool,
    },
    /// It has ended with this code, and will start again.
    Restarting(i32),
    /// It has ended with this code, and stays so.
    Exited(i32),
    /// A user has stopped it. It has a code unless it has never run.
    Stopped(Option<i32>),
}

impl Stage {
    /// Returns the stage of a pod's first container.
    pub fn of(pod: &Pod) -> Self {
        let Some(status) = status_of(pod) else { return without_status(pod) };
        let last_code = status.last_state.terminated.as_ref().map(|end| end.exit_code.0);
        let restarts = u32::try_from(status.restart_count.0).unwrap_or(0);
        let requested = match RunRequest::of(pod) {
            Some(RunRequest::Start { attempt }) => attempt,
            Some(RunRequest::Stop { .. }) | None => 0,
        };
        if status.state.running.is_some() && !pod.is_terminal() {
            return Stage::Running { is_ready: status.ready.0 };
        }
        if let Some(end) = &status.state.terminated {
            return if restarts < requested { Stage::Created } else { ended(pod, end, restarts - requested) };
        }
        match &status.state.waiting {
            _ if pod.is_terminal() => without_status(pod),
            Some(waiting) if waiting.reason == STOPPED && is_stopped(pod) => Stage::Stopped(last_code),
            Some(waiting) if waiting.reason == "CrashLoopBackOff" && restarts >= requested => {
                Stage::Restarting(last_code.unwrap_or(0))
            }
            Some(waiting) if waiting.reason == DEPENDENCY_FAILED || Obstacle::of(waiting).is_some() => {
                Stage::Blocked(waiting.message.to_string())
            }
            Some(_) | None => Stage::Created,
        }
    }

    /// Returns the code with which the container last exited, unless it is running or about to start.
    pub fn exit_code(&self) -> Option<i32> {
        match self {
            Stage::Restarting(code) | Stage::Exited(code) | Stage::Stopped(Some(code)) => Some(*code),
            _ => None,
        }
    }

    /// Returns whether only a user starts the container again.
    pub fn is_at_rest(&self) -> bool {
        matches!(self, Stage::Exited(_) | Stage::Stopped(_))
    }
}

/// Returns the status of the container of a service's pod, once its node has written one.
pub fn status_of(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.container_statuses.first()
}

fn without_status(pod: &Pod) -> Stage {
    if pod.status.phase == PodPhase::Failed {
        return Stage::Blocked(pod.status.message.to_string());
    }
    match condition(&pod.status.conditions, "PodScheduled") {
        _ if is_stopped(pod) && pod.spec.node_name.is_empty() => Stage::Stopped(None),
        Some(scheduled) if !scheduled.is_true() => Stage::Unscheduled(scheduled.message.to_string()),
        Some(_) | None => Stage::Created,
    }
}

/// `restarts` counts from the last start by hand.
fn ended(pod: &Pod, end: &ContainerStateTerminated, restarts: u32) -> Stage {
    let code = end.exit_code.0;
    if is_stopped(pod) {
        return Stage::Stopped(Some(code));
    }
    if INTERRUPTIONS.contains(&end.reason.as_str()) && !pod.is_terminal() {
        return Stage::Created;
    }
    let starts_again = match RestartLimit::of(pod) {
        _ if pod.is_terminal() || pod.spec.restart_policy == RestartPolicy::Never => false,
        Some(limit) => limit.allows(code, restarts),
        None => pod.spec.restart_policy.restarts(code),
    };
    if starts_again { Stage::Restarting(code) } else { Stage::Exited(code) }
}

/// Returns the reason why the program of a container has not even started, as when it is missing.
pub fn start_error(pod: &Pod) -> Option<&str> {
    let status = status_of(pod).filter(|status| status.state.running.is_none())?;
    let end = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref())?;
    let has_never_run = end.container_id.is_empty() && !INTERRUPTIONS.contains(&end.reason.as_str());
    (has_never_run && !end.message.is_empty()).then_some(&end.message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn stage(annotations: &Value, state: &Value, restarts: u32) -> Stage {
        let status = json!({"phase": "Running", "containerStatuses": [{"state": state, "restartCount": restarts}]});
        let pod = json!({"metadata": {"annotations": annotations}, "status": status});
        Stage::of(&serde_json::from_value(pod).unwrap())
    }

    #[test]
    fn an_end_is_final_only_if_nothing_starts_the_container_again() {
        let failed = json!({"terminated": {"exitCode": 1, "reason": "Error"}});
        let interrupted = json!({"terminated": {"exitCode": 143, "reason": "AgentStopped"}});
        let never = json!({"steersman.io/restart": "no"});
        let started = json!({"steersman.io/restart": "no", "steersman.io/run": "start:1"});
        for (annotations, state, restarts, expected) in [
            (&json!({}), &failed, 0, Stage::Restarting(1)),
            (&never, &failed, 0, Stage::Exited(1)),
            (&never, &interrupted, 0, Stage::Created),
            (&started, &failed, 0, Stage::Created),
            (&started, &failed, 1, Stage::Exited(1)),
            (&json!({"steersman.io/run": "stop"}), &failed, 0, Stage::Stopped(Some(1))),
        ] {
            assert_eq!(stage(annotations, state, restarts), expected, "{annotations} {state} {restarts}");
        }
    }
}
