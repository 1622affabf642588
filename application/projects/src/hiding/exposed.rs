//! The values of Compose variables that are in pod templates instead of Secrets.

use crate::{manifest, typed};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::hiding::{exposes_variables, literal_variables};
use steersman_domain::Str;
use steersman_domain::compose::FILES;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Variable {
    name: Str,
    value: Str,
}

/// The variables of the workloads and revisions that [expose](exposes_variables) them.
#[derive(Clone, Default)]
pub(super) struct ExposedVariables {
    /// Those that may have come from a Compose variable or an env file.
    uncertain: BTreeSet<Variable>,
    /// Those that a later apply has shown to be text in a Compose file.
    written: BTreeSet<Variable>,
}

impl ExposedVariables {
    /// Adds the variables of an object of any kind.
    pub(super) fn add(&mut self, object: &Value) {
        let metadata = typed::metadata(object);
        if !metadata.annotations.contains_key(FILES) {
            return;
        }
        // A ControllerRevision has its template in `data`.
        let template = manifest::template(object.get("data").unwrap_or(object));
        let variables = if exposes_variables(&metadata) { &mut self.uncertain } else { &mut self.written };
        variables.extend(
            literal_variables(&template.spec).map(|it| Variable { name: it.name.clone(), value: it.value.clone() }),
        );
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &str> {
        self.uncertain.difference(&self.written).map(|variable| variable.value.as_str())
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.uncertain.difference(&self.written).any(|variable| variable.name == name)
    }
}
