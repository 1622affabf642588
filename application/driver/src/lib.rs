//! The async part of the core: queues, event loops and the executor.

pub mod api;
mod background_write;
pub mod controllers;
mod deprecated;
pub mod housekeeping;
pub mod leadership;
pub mod node_agent;
pub mod provisioning;
pub mod scheduler;
pub mod services;
pub mod usage_history;
pub mod virtual_time;

/// Re-exports the port for spawning tasks, which adapters need too.
pub mod spawner {
    pub use steersman_domain::ports::{SpawnHandle, Spawner, Task};
}
