//! A place that a project is deployed to, such as staging or production (ADR 0071).

use std::collections::BTreeMap;
use std::net::IpAddr;
use steersman_compose::Input;

/// A named environment. It holds no credentials, so it can live in the project's repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// Also selects the files `.env.NAME` and `compose.NAME.yaml`.
    pub name: String,
    /// The URL of the cluster's API.
    pub server: String,
    pub namespace: String,
    /// Variables for the Compose file. They take precedence over the shell's.
    pub variables: BTreeMap<String, String>,
    /// The SSH destinations of the cluster's servers, if `steer environment` manages them.
    pub servers: Vec<String>,
    /// The SSH destinations of its other nodes.
    pub nodes: Vec<String>,
    /// The addresses that the sites' DNS records may point to. If there are none, the records are not checked.
    pub addresses: Vec<IpAddr>,
    /// True to build images in the cluster even if this machine has a builder.
    pub builds_in_cluster: bool,
}

impl Environment {
    /// Makes the Compose loader use this environment's files and variables instead of those for development.
    pub fn apply_to(&self, input: &mut Input) {
        input.variant = Some(self.name.clone());
        input.variant_variables = self.variables.clone();
    }
}
