//! The log of the containers that a node stops, with the reason. Events do not suffice: they expire, and they need a
//! server. An unrequested stop is a warning, which the log shows by default.

use super::Worker;
use steersman_application::pod::TerminationCause;
use steersman_domain::Str;
use steersman_domain::meta::condition;

/// The reason for which the agent stops a container.
enum Reason {
    /// The usual end of a pod.
    Routine(&'static str),
    /// A decision of the node or the cluster.
    Imposed(String),
}

impl Worker {
    /// Logs that the agent begins to stop a container.
    pub(super) fn log_stop(&self, container: &Str) {
        let namespace = &self.pod.metadata.namespace;
        let pod = &self.pod.metadata.name;
        match self.reason_to_stop(container) {
            Reason::Routine(reason) => tracing::info!(%namespace, %pod, %container, "stopping a container: {reason}"),
            Reason::Imposed(reason) => tracing::warn!(%namespace, %pod, %container, "stopping a container: {reason}"),
        }
    }

    fn reason_to_stop(&self, container: &str) -> Reason {
        let Some(termination) = &self.state.termination else {
            return match self.failed_probe(container) {
                Some(kind) => Reason::Imposed(format!("it failed its {} probe", kind.name().to_ascii_lowercase())),
                None => Reason::Routine("its pod has completed, or requires the container to restart"),
            };
        };
        let disruption = condition(&self.pod.status.conditions, "DisruptionTarget").filter(|target| target.is_true());
        match (termination.cause, disruption, &self.state.evicted) {
            (TerminationCause::AgentStop, ..) => Reason::Routine("the node is shutting down"),
            (TerminationCause::Deleted, None, _) => Reason::Routine("its pod is being deleted"),
            (TerminationCause::Deleted, Some(target), _) => {
                Reason::Imposed(format!("its pod is being deleted ({}): {}", target.reason, target.message))
            }
            (TerminationCause::Gone, ..) => Reason::Imposed("its pod no longer exists in the cluster".to_owned()),
            (TerminationCause::DeadlineExceeded, _, Some(message)) => {
                Reason::Imposed(format!("the node is evicting its pod: {message}"))
            }
            (TerminationCause::DeadlineExceeded, ..) if self.pod.is_terminal() => {
                Reason::Imposed(format!("its pod's phase was set to {:?}", self.pod.status.phase))
            }
            (TerminationCause::DeadlineExceeded, ..) => {
                Reason::Imposed("its pod exceeded activeDeadlineSeconds".to_owned())
            }
        }
    }

    /// Logs the end of a container if fencing has caused it. The runtime does that by itself.
    pub(super) fn log_fencing(&self, container: &Str) {
        let Some(silence) = self.features.fence.fatal_silence(&self.pod) else { return };
        tracing::warn!(
            namespace = %self.pod.metadata.namespace,
            pod = %self.pod.metadata.name,
            %container,
            "stopped a container: no server has responded for {} s, and the cluster may start this pod on another node. To \
             keep it running, let it tolerate node.kubernetes.io/unreachable without tolerationSeconds",
            silence.as_secs()
        );
    }
}
