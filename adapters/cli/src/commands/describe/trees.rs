//! The parts of typed objects that a description prints as trees.
//!
//! These parts stay JSON, so that a tree shows just what the server has sent. The structs of the domain would leave out
//! the fields that are zero or false, and add defaults.

use serde::Deserialize;
use serde_json::Value;

/// The trees of an object of any typed kind. Each kind has a subset of the fields.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Trees {
    pub(super) spec: SpecTrees,
    pub(super) status: StatusTrees,
    pub(super) allowed_topologies: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct SpecTrees {
    pub(super) init_containers: Vec<ContainerTrees>,
    pub(super) containers: Vec<ContainerTrees>,
    pub(super) volumes: Value,
    pub(super) node_selector: Value,
    pub(super) tolerations: Value,
    pub(super) strategy: Value,
    pub(super) template: Value,
    pub(super) scope_selector: ScopeSelectorTrees,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ScopeSelectorTrees {
    pub(super) match_expressions: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StatusTrees {
    pub(super) node_info: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ContainerTrees {
    pub(super) name: String,
    liveness_probe: Value,
    readiness_probe: Value,
    startup_probe: Value,
    lifecycle: Value,
    env_from: Value,
    env: Value,
    volume_mounts: Value,
}

impl ContainerTrees {
    /// Returns the trees with their titles, in the order in which they are printed.
    pub(super) fn titled(&self) -> [(&'static str, &Value); 7] {
        [
            ("livenessProbe", &self.liveness_probe),
            ("readinessProbe", &self.readiness_probe),
            ("startupProbe", &self.startup_probe),
            ("lifecycle", &self.lifecycle),
            ("envFrom", &self.env_from),
            ("env", &self.env),
            ("volumeMounts", &self.volume_mounts),
        ]
    }
}
