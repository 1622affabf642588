//! Fields of pods for interactive use: standard input, terminals and ephemeral containers. Few pods
//! have them, so they stay among the untyped fields and are parsed on demand.

use crate::ports::ContainerStdio;
use crate::{Container, ContainerStatus, Extra, Pod, PodSpec, PodStatus, Shared};
use serde::de::DeserializeOwned;

const CONTAINERS: &str = "ephemeralContainers";
const STATUSES: &str = "ephemeralContainerStatuses";

fn parse_list<T: DeserializeOwned>(extra: &Extra, field: &str) -> Vec<T> {
    extra.get(field).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Replaces an untyped field by that of another entity, with the same text.
fn copy_field(to: &mut Extra, from: &Extra, field: &str) {
    match from.entries().find(|(name, _)| *name == field) {
        Some((_, raw)) => to.insert(field, raw.to_owned()),
        None => to.remove(field),
    }
}

impl Container {
    /// Returns the fields `stdin`, `stdinOnce` and `tty`.
    pub fn stdio(&self) -> ContainerStdio {
        let is_set = |field| self.extra.get(field) == Some("true");
        ContainerStdio { stdin: is_set("stdin"), stdin_once: is_set("stdinOnce"), tty: is_set("tty") }
    }
}

impl PodSpec {
    /// Returns the containers that were added to the running pod. Each runs once.
    pub fn ephemeral_containers(&self) -> Vec<Shared<Container>> {
        parse_list(&self.extra, CONTAINERS)
    }

    /// Replaces the ephemeral containers by those of another spec.
    pub fn copy_ephemeral_containers(&mut self, from: &PodSpec) {
        copy_field(&mut self.extra, &from.extra, CONTAINERS);
    }

    /// Removes all ephemeral containers.
    pub fn clear_ephemeral_containers(&mut self) {
        self.extra.remove(CONTAINERS);
    }
}

impl PodStatus {
    /// Returns the statuses of the ephemeral containers.
    pub fn ephemeral_container_statuses(&self) -> Vec<ContainerStatus> {
        parse_list(&self.extra, STATUSES)
    }

    /// Replaces the statuses of the ephemeral containers, unless they are equal.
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
