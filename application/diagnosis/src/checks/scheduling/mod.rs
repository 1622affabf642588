//! Pods that fit on no node, and rollouts whose old pod is in the way.

mod capacity;
pub(super) mod placement;
mod preemption;
mod requirements;
pub(super) mod rollout_conflicts;
