//! Pod priority classes.

use crate::entity::entity;
use crate::{Kind, ObjectMeta, Str};

entity! {
    /// A named priority. Pods with a higher priority are scheduled first and may preempt others.
    pub struct PriorityClass[Kind::PriorityClass] {
        metadata: ObjectMeta = "metadata",
        /// Maximum 1,000,000,000, except for system classes.
        value: i32 = "value",
        /// Whether this is the default class for pods that don't specify one. At most one class can be the default.
        global_default: bool = "globalDefault",
        description: Str = "description",
        /// `PreemptLowerPriority` (the default) or `Never`.
        preemption_policy: Option<Str> = "preemptionPolicy",
    }
}

/// The highest priority that a non-system class can have.
pub const HIGHEST_USER_PRIORITY: i32 = 1_000_000_000;

/// The built-in priority classes: name, priority.
pub const SYSTEM_PRIORITY_CLASSES: &[(&str, i32)] =
    &[("system-cluster-critical", 2_000_000_000), ("system-node-critical", 2_000_001_000)];
