//! Pod fields for interactive use: standard input, terminals and ephemeral containers.

use crate::container_stdio::ContainerStdio;
use crate::{Container, ContainerStatus, Pod, PodSpec, PodStatus, Preserved, Shared};

impl Container {
    /// Returns the `stdin`, `stdinOnce` and `tty` fields.
    pub fn stdio(&self) -> ContainerStdio {
        ContainerStdio { stdin: self.stdin.is_true(), stdin_once: self.stdin_once.is_true(), tty: self.tty.is_true() }
    }
}

impl PodSpec {
    /// Returns `ephemeralContainers`, which is empty by default.
    pub fn ephemeral_containers(&self) -> &[Shared<Container>] {
        self.ephemeral_containers.as_slice()
    }

    /// Removes all ephemeral containers.
    pub fn clear_ephemeral_containers(&mut self) {
        self.ephemeral_containers.clear();
    }
}

impl PodStatus {
    /// Returns `ephemeralContainerStatuses`, which is empty by default.
    pub fn ephemeral_container_statuses(&self) -> &[ContainerStatus] {
        self.ephemeral_container_statuses.as_slice()
    }

    /// Replaces the ephemeral container statuses if they have changed.
    pub fn set_ephemeral_container_statuses(&mut self, statuses: &[ContainerStatus]) {
        if self.ephemeral_container_statuses() != statuses {
            self.ephemeral_container_statuses = Preserved::new(statuses.to_vec());
        }
    }

    /// Returns the status of a container of any type.
    pub fn container(&self, name: &str) -> Option<ContainerStatus> {
        let regular = self.container_statuses.iter().chain(&self.init_container_statuses);
        regular.chain(self.ephemeral_container_statuses()).find(|status| status.name == name).cloned()
    }
}

impl Pod {
    /// Returns a container of any type.
    pub fn any_container(&self, name: &str) -> Option<Shared<Container>> {
        let regular = self.spec.init_containers.iter().chain(&self.spec.containers);
        regular.chain(self.spec.ephemeral_containers()).find(|container| container.name == name).cloned()
    }
}
