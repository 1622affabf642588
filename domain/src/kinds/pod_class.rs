//! The classes by which a quota ledger groups the usage of pods.

use crate::Str;
use crate::entity::Omit;
use serde::{Deserialize, Serialize};

/// The properties that quota scopes use to distinguish pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodClass {
    /// True if the pod has a deadline.
    pub terminating: bool,
    /// True if it has no requests or limits for CPU and memory.
    pub best_effort: bool,
    /// True if it has affinity terms for other namespaces.
    pub cross_namespace_affinity: bool,
    /// Name of its priority class.
    pub priority_class: Str,
}

impl Omit for PodClass {
    fn omit(&self) -> bool {
        *self == PodClass::default()
    }
}
