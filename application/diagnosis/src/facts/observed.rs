//! A container together with its status, and what all checks of containers share.

use super::blame;
use crate::finding::Finding;
use crate::view::View;
use steersman_domain::{Container, ContainerStatus, Event, Pod};

/// Returns the statuses of the init containers and of the other containers of a pod.
pub(crate) fn container_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses)
}

/// A container with its status.
#[derive(Clone, Copy)]
pub(crate) struct Observed<'a> {
    pub(crate) pod: &'a Pod,
    pub(crate) spec: &'a Container,
    pub(crate) status: &'a ContainerStatus,
    /// True for an init container that must complete. A sidecar keeps running, and counts as an ordinary container.
    pub(crate) is_init: bool,
}

impl<'a> Observed<'a> {
    /// Returns the containers of a pod that have a status, in the order of their start.
    pub(crate) fn all(pod: &'a Pod) -> Vec<Self> {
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
    pub(crate) fn title(&self) -> String {
        let kind = if self.is_init { "init container" } else { "container" };
        format!("{kind} {}", self.spec.name)
    }
}

/// The fact that explains a message of a program.
pub(crate) struct Explanation {
    /// A clause that can stand alone as a headline, such as `/data is on the read-only volume config`.
    pub(crate) why: String,
    pub(crate) remedy: String,
}

impl Explanation {
    pub(crate) fn new(why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Explanation { why: why.into(), remedy: remedy.into() }
    }

    pub(crate) fn added_to(self, finding: Finding) -> Finding {
        finding.explained(&self.why).remedy(self.remedy)
    }
}

/// Returns an error about one container of a pod's workload. `cause` completes the sentence "container NAME …".
pub(crate) fn of_container(view: &View<'_>, container: Observed<'_>, reason: &str, cause: &str) -> Finding {
    blame::of_pod(view, container.pod, reason, format!("{} {cause}", container.title())).part(&container.spec.name)
}

/// Returns the warnings about a container whose messages start with a text, newest first.
pub(crate) fn warnings_about<'a>(view: &View<'a>, container: Observed<'_>, start: &str) -> Vec<&'a Event> {
    // An event names its container by a path such as spec.containers{web}.
    let path_end = format!("{{{}}}", container.spec.name);
    let mut events = view.warnings("Pod", &container.pod.metadata);
    events.retain(|event| event.involved_object.field_path.ends_with(&path_end) && event.message.starts_with(start));
    events
}
