//! The waiting states of a container that time alone will hardly end.

use steersman_domain::{ContainerStateWaiting, Pod};

/// What a container lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObstacleKind {
    /// Its image cannot be pulled, or has an invalid name.
    Image,
    /// Its settings are invalid, or name a Secret or a ConfigMap that does not exist. An operator may still create that.
    Configuration,
    /// Its node cannot create it or mount one of its volumes. This also happens briefly while a runtime restarts.
    Node,
}

/// The reason why a container cannot start.
#[derive(Clone, Copy, Debug)]
pub struct Obstacle<'a> {
    /// Its kind.
    pub kind: ObstacleKind,
    /// The reason in the container's status, such as `ErrImagePull`.
    pub reason: &'a str,
    /// The node's explanation.
    pub message: &'a str,
}

impl<'a> Obstacle<'a> {
    /// Returns `None` for the steps of a normal start, and for the pause after a crash.
    pub fn of(waiting: &'a ContainerStateWaiting) -> Option<Self> {
        let message = waiting.message.as_str();
        let kind = match waiting.reason.as_str() {
            "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => ObstacleKind::Image,
            "CreateContainerConfigError" | "NetworkPolicyNotEnforced" => ObstacleKind::Configuration,
            "CreateContainerError" => ObstacleKind::Node,
            // Other volumes are often just slow, for example while a CSI driver attaches them.
            _ if !message.starts_with("MountVolume.SetUp failed") => return None,
            _ if message.contains(": hostPath ") || message.contains(": volume /") => ObstacleKind::Node,
            _ if message.contains(": secret \"") || message.contains(": configmap \"") => ObstacleKind::Configuration,
            _ => return None,
        };
        Some(Obstacle { kind, reason: &waiting.reason, message })
    }

    /// Returns whether a registry is rate-limiting the pull, which usually passes by itself.
    pub(crate) fn is_rate_limit(&self) -> bool {
        self.kind == ObstacleKind::Image && self.message.contains("429 Too Many Requests")
    }

    /// Returns the obstacle of the first container of a pod that has one.
    pub fn of_pod(pod: &'a Pod) -> Option<Self> {
        let mut containers = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        containers.find_map(|status| Obstacle::of(status.state.waiting.as_ref()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_waiting_will_not_fix_is_an_obstacle() {
        for (reason, cause, expected) in [
            ("ImagePullBackOff", "", Some(ObstacleKind::Image)),
            ("CreateContainerError", "", Some(ObstacleKind::Node)),
            ("CrashLoopBackOff", "", None),
            ("ContainerCreating", "hostPath /srv is not a directory", Some(ObstacleKind::Node)),
            ("ContainerCreating", "volume /srv: Read-only file system", Some(ObstacleKind::Node)),
            ("ContainerCreating", "volume data is moving to another node", None),
            ("ContainerCreating", "secret \"tls\" not found", Some(ObstacleKind::Configuration)),
            ("ContainerCreating", "the driver has not attached it yet", None),
        ] {
            let message = format!("MountVolume.SetUp failed for volume \"a\" : {cause}");
            let waiting =
                ContainerStateWaiting { reason: reason.into(), message: message.into(), ..Default::default() };
            assert_eq!(Obstacle::of(&waiting).map(|obstacle| obstacle.kind), expected, "{reason} {cause}");
        }
    }
}
