//! The one definition of a workload's health: how far its rollout is, and what keeps its pods from starting.
//!
//! Releases, `apply --wait`, `compose up`, `rollout status` and the diagnosis all use it. They choose only their time
//! limits and their wording.

pub(crate) mod bounds;
mod obstacle;
pub mod stage;
mod status;
mod workload;

pub use obstacle::{Obstacle, ObstacleKind};
pub use status::{Awaited, RolloutFailure, RolloutState, RolloutStatus};
pub(crate) use workload::stops_first;
pub use workload::{REVISION, current_pods, has_downtime, mounts_claim, template_of};
