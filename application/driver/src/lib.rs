//! The event loops that run the decisions of `steersman-application`, and the operations on the store.
//! They know time, tasks and randomness only as ports, so the same code runs on tokio and in
//! [`virtual_time`].
//!
//! A Deployment is scaled up: [`api`] validates the change and commits it. The watch of [`controllers`]
//! adds it to their snapshot and queues the Deployment, whose controller returns a write of its
//! ReplicaSet. That write wakes the next controller, which creates pods. The [`scheduler`] binds each
//! to a node, and the [`node_agent`] there starts its containers. Every write has preconditions, so a
//! decision on a stale snapshot fails and is repeated. [`leadership`] runs controllers and scheduler on
//! one server only.
//!
//! A new controller needs no code here: add it to the list in `steersman_application::controllers`. A
//! new loop takes a `Client`, a `Clock` and a `Spawner`, as [`provisioning`] does.

pub mod api;
mod background_write;
pub mod backups;
pub mod cluster_settings;
pub mod controllers;
mod events;
pub mod host_network;
pub mod housekeeping;
pub mod jobs;
pub mod leadership;
pub mod node_agent;
mod overlap;
mod pacing;
pub mod provisioning;
mod replies;
pub mod scheduler;
pub mod services;
pub mod supervision;
pub mod usage_history;
pub mod virtual_time;
pub mod volume_jobs;

/// Re-exports the port for spawning tasks, which adapters need too.
pub mod spawner {
    pub use steersman_domain::ports::{SpawnHandle, Spawner, Task};
}
