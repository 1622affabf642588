//! A place that a project is deployed to, such as staging or production (ADR 0071).

use std::collections::BTreeMap;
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
}

impl Environment {
    /// Makes the Compose loader use this environment's files and variables instead of those for development.
    pub fn apply_to(&self, input: &mut Input) {
        input.variant = Some(self.name.clone());
        input.variant_variables = self.variables.clone();
    }
}
