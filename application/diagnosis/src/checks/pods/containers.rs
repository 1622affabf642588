//! The containers of a pod: the order in which their troubles are looked for, and containers that cannot start.

use super::images::AwaitedImage;
use super::{exits, images, probes};
use crate::checks::configuration::explanations;
use crate::facts::node_state::{ROUTER_REMEDY, missing_device};
use crate::facts::observed;
use crate::facts::observed::Observed;
use crate::finding::{Finding, named};
use crate::messages::word_after;
use crate::view::View;
use steersman_domain::{ContainerStateWaiting, Key, Kind, Node, Pod};

/// The reason why a node does not start a container.
struct Obstacle {
    /// Completes the sentence "container NAME …".
    cause: String,
    remedy: &'static str,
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
            },
            "ErrImageNeverPull" => Obstacle {
                cause: format!(
                    "needs the image {awaited}, which is not on its node, and {} is Never",
                    awaited.policy_field
                ),
                remedy: "Load the image into the node, or change the policy.",
            },
            "NetworkPolicyNotEnforced" => Obstacle {
                cause: format!("is waiting because a NetworkPolicy selects its pod, and node {node} has no router"),
                remedy: ROUTER_REMEDY,
            },
            _ if waiting.message.contains("runAsNonRoot") => Obstacle {
                cause: format!("must not run as root, but the image {image} does not specify a numeric non-root user"),
                remedy: "Set securityContext.runAsUser to a numeric user ID.",
            },
            _ => Obstacle { cause: format!("cannot start: {}", waiting.message), remedy: "" },
        }
    }
}

pub(super) fn check_containers(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    Observed::all(pod).into_iter().flat_map(|container| check_container(view, container)).collect()
}

fn check_container(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    if let Some(finding) = cannot_start(view, container) {
        return vec![finding];
    }
    let of_exit = exits::check_exit(view, container);
    if !of_exit.is_empty() {
        return of_exit;
    }
    probes::unready(view, container)
}

fn cannot_start(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let waiting = container.status.state.waiting.as_ref()?;
    match waiting.reason.as_str() {
        // These are the steps of a normal start.
        "" | "ContainerCreating" | "PodInitializing" => return None,
        // The container did start, and the check of its last exit finds the cause.
        "CrashLoopBackOff" => return None,
        "ErrImagePull" | "ImagePullBackOff" => return Some(images::failed_pull(view, container, &waiting.message)),
        _ => {}
    }
    // The message has the form "the node does not have 1 of RESOURCE free".
    if waiting.message.contains("its condition Devices")
        && let Some(resource) = word_after(&waiting.message, " of ")
        && let Some(node) = view.get::<Node>("", &container.pod.spec.node_name)
        && let Some(missing) = missing_device(node, resource)
    {
        return Some(missing);
    }
    if let Some(finding) = unusable_value(view, container, waiting) {
        return Some(finding);
    }
    let obstacle = Obstacle::of(container, waiting);
    let finding = observed::of_container(view, container, &waiting.reason, &obstacle.cause).remedy(obstacle.remedy);
    if let Some(explanation) = explanations::of_line(view, container, &waiting.message) {
        return Some(explanation.added_to(finding));
    }
    let is_quoted = obstacle.cause.contains(waiting.message.as_str());
    if is_quoted { Some(finding) } else { Some(finding.evidence(&waiting.message)) }
}

/// Explains a message such as `the variable KEY from Secret keys has a NUL byte: store the value as base64 text`.
fn unusable_value(view: &View<'_>, container: Observed<'_>, waiting: &ContainerStateWaiting) -> Option<Finding> {
    let (problem, remedy) =
        waiting.message.rsplit_once(": ").filter(|(problem, _)| problem.contains("the variable "))?;
    let source = [Kind::Secret, Kind::ConfigMap].into_iter().find_map(|kind| {
        let name = word_after(problem, &format!(" from {} ", kind.info().kind))?;
        Some(Key::new(kind, &container.pod.metadata.namespace, name))
    })?;
    let finding = observed::of_container(view, container, &waiting.reason, &format!("cannot start: {problem}"));
    Some(finding.remedy(format!("In {}, {remedy}.", named(&source))).suspect(&source))
}
