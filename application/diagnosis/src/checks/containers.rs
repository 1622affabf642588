//! The containers of a pod: the order in which their troubles are looked for, and containers that cannot start.

use super::images::AwaitedImage;
use super::messages::word_after;
use super::nodes::{ROUTER_REMEDY, missing_device};
use super::pods::container_statuses;
use crate::finding::{Fields, Finding};
use crate::view::View;
use steersman_domain::{Container, ContainerStateWaiting, ContainerStatus, Event, Node, Pod};

/// A container with its status.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    pub(super) pod: &'a Pod,
    pub(super) spec: &'a Container,
    pub(super) status: &'a ContainerStatus,
    /// True for an init container that must complete. A sidecar keeps running, and counts as an ordinary container.
    pub(super) is_init: bool,
}

impl<'a> Observed<'a> {
    /// Returns the containers of a pod that have a status, in the order of their start.
    pub(super) fn all(pod: &'a Pod) -> Vec<Self> {
        let mut containers = Vec::new();
        for spec in &pod.spec.init_containers {
            let is_sidecar = spec.restart_policy.as_deref() == Some("Always");
            containers.extend(Observed::new(pod, spec, !is_sidecar));
        }
        for spec in &pod.spec.containers {
            containers.extend(Observed::new(pod, spec, false));
        }
        containers
    }

    fn new(pod: &'a Pod, spec: &'a Container, is_init: bool) -> Option<Self> {
        let status = container_statuses(pod).find(|status| status.name == spec.name)?;
        Some(Observed { pod, spec, status, is_init })
    }

    /// Returns the words by which findings name the container, such as `init container migrate`.
    pub(super) fn title(&self) -> String {
        let kind = if self.is_init { "init container" } else { "container" };
        format!("{kind} {}", self.spec.name)
    }
}

/// The explanation of a container that its node does not start.
struct Obstacle {
    /// Completes the sentence "container NAME …".
    cause: String,
    remedy: &'static str,
    fields: Fields,
}

impl Obstacle {
    fn of(container: Observed<'_>, waiting: &ContainerStateWaiting) -> Self {
        let image = &container.spec.image;
        let awaited = AwaitedImage::of(container, &waiting.message);
        let node = &container.pod.spec.node_name;
        match waiting.reason.as_str() {
            "InvalidImageName" => Obstacle {
                cause: format!("has the invalid image name {:?}{}", awaited.name, awaited.purpose),
                remedy: "Correct the name.",
                fields: &["image"],
            },
            "ErrImageNeverPull" => Obstacle {
                cause: format!(
                    "needs the image {awaited}, which its node lacks, and {} is Never",
                    awaited.policy_field
                ),
                remedy: "Load the image into the node, or change the policy.",
                fields: &["image"],
            },
            "NetworkPolicyNotEnforced" => Obstacle {
                cause: format!("waits because a NetworkPolicy selects its pod, and node {node} has no router"),
                remedy: ROUTER_REMEDY,
                fields: &["nodeName"],
            },
            _ if waiting.message.contains("runAsNonRoot") => Obstacle {
                cause: format!("must not run as root, but the image {image} names no other user by number"),
                remedy: "Set securityContext.runAsUser to the number of a user.",
                fields: &["image", "securityContext"],
            },
            _ => Obstacle {
                cause: format!("cannot start: {}", waiting.message),
                remedy: "Correct what the message names.",
                fields: &["spec"],
            },
        }
    }
}

impl<'a> View<'a> {
    pub(super) fn containers(&self, pod: &Pod) -> Vec<Finding> {
        Observed::all(pod).into_iter().flat_map(|container| self.container(container)).collect()
    }

    fn container(&self, container: Observed<'_>) -> Vec<Finding> {
        if let Some(finding) = self.cannot_start(container) {
            return vec![finding];
        }
        let of_exit = self.exit(container);
        if !of_exit.is_empty() {
            return of_exit;
        }
        self.unready(container)
    }

    /// Returns an error about one container of a pod's workload. `cause` completes the sentence "container NAME …".
    pub(super) fn of_container(&self, container: Observed<'_>, reason: &str, cause: &str, fields: Fields) -> Finding {
        self.of_pod(container.pod, reason, format!("{} {cause}", container.title()), fields).part(&container.spec.name)
    }

    /// Returns the warnings about a container whose messages start with a text, newest first.
    pub(super) fn warnings_about(&self, container: Observed<'_>, start: &str) -> Vec<&'a Event> {
        // An event names its container by a path such as spec.containers{web}.
        let path_end = format!("{{{}}}", container.spec.name);
        let mut events = self.warnings("Pod", &container.pod.metadata);
        events
            .retain(|event| event.involved_object.field_path.ends_with(&path_end) && event.message.starts_with(start));
        events
    }

    fn cannot_start(&self, container: Observed<'_>) -> Option<Finding> {
        let waiting = container.status.state.waiting.as_ref()?;
        match waiting.reason.as_str() {
            // These are the steps of a normal start.
            "" | "ContainerCreating" | "PodInitializing" => return None,
            // The container did start, and the check of its last exit finds the cause.
            "CrashLoopBackOff" => return None,
            "ErrImagePull" | "ImagePullBackOff" => return Some(self.failed_pull(container, &waiting.message)),
            _ => {}
        }
        // The message has the form "the node has no 1 of RESOURCE free".
        if waiting.message.contains("its condition Devices")
            && let Some(resource) = word_after(&waiting.message, " of ")
            && let Some(node) = self.get::<Node>("", &container.pod.spec.node_name)
            && let Some(missing) = missing_device(node, resource)
        {
            return Some(missing);
        }
        let obstacle = Obstacle::of(container, waiting);
        let finding =
            self.of_container(container, &waiting.reason, &obstacle.cause, obstacle.fields).remedy(obstacle.remedy);
        let is_quoted = obstacle.cause.contains(waiting.message.as_str());
        if is_quoted { Some(finding) } else { Some(finding.evidence(&waiting.message)) }
    }
}
