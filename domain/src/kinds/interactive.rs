//! Pod fields for interactive use: standard input, terminals and ephemeral containers.

use crate::container_stdio::ContainerStdio;
use crate::{Container, ContainerStatus, Pod, PodSpec, PodStatus, Shared};

const CONTAINERS: &str = "ephemeralContainers";
const STATUSES: &str = "ephemeralContainerStatuses";

impl Container {
    /// Returns the `stdin`, `stdinOnce` and `tty` fields.
    pub fn stdio(&self) -> ContainerStdio {
        ContainerStdio { stdin: self.stdin(), stdin_once: self.stdin_once(), tty: self.tty() }
    }
}

impl PodSpec {
    /// Replaces the ephemeral containers with those from another spec.
    pub fn copy_ephemeral_containers(&mut self, from: &PodSpec) {
        self.extra.copy_from(&from.extra, CONTAINERS);
    }

    /// Removes all ephemeral containers.
    pub fn clear_ephemeral_containers(&mut self) {
        self.extra.remove(CONTAINERS);
    }
}

impl PodStatus {
    /// Replaces the ephemeral container statuses if they have changed.
    pub fn set_ephemeral_container_statuses(&mut self, statuses: &[ContainerStatus]) {
        if self.ephemeral_container_statuses() != statuses
            && let Ok(raw) = serde_json::value::to_raw_value(statuses)
        {
            self.extra.insert(STATUSES, raw);
        }
    }

    /// Returns the status of a container of any type.
    pub fn container(&self, name: &str) -> Option<ContainerStatus> {
        let mut regular = self.container_statuses.iter().chain(&self.init_container_statuses);
        let regular = regular.find(|status| status.name == name).cloned();
        regular.or_else(|| self.ephemeral_container_statuses().into_iter().find(|status| status.name == name))
    }
}

impl Pod {
    /// Returns a container of any type.
    pub fn any_container(&self, name: &str) -> Option<Shared<Container>> {
        let regular = self.spec.init_containers.iter().chain(&self.spec.containers).find(|c| c.name == name).cloned();
        regular.or_else(|| self.spec.ephemeral_containers().into_iter().find(|c| c.name == name))
    }
}
