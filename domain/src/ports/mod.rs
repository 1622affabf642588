//! The ports: interfaces to external systems, and to decisions that a host program can override. Decision ports are
//! synchronous and pure. Effect ports are async, fallible and object-safe.
//!
//! Most programs need only these six:
//!
//! | Port | Responsibility |
//! |---|---|
//! | [`PodRepository`] | Stores pods. [`NodeRepository`] does the same for nodes |
//! | [`Scheduler`] | Picks a node for a pod |
//! | [`AutoScaler`] | Decides how many replicas a workload needs |
//! | [`SelfHealer`] | Decides what happens to failing pods and lost nodes |
//! | [`HealthMonitor`] | Runs health checks |
//! | [`Consensus`] | Elects a leader and replicates a log |
//!
//! The other ports replace lower-level parts, such as the [`Store`], a [`Runtime`] or the [`Clock`]. With the `testing`
//! feature, each of the six has a mock with the prefix `Mock`, such as `MockScheduler`.

mod autoscaler;
mod clock;
mod cluster_admin;
mod consensus;
mod directories;
mod disk;
mod headroom;
mod healer;
mod health;
pub(crate) mod image_uploads;
mod images;
mod membership;
mod messenger;
mod meter;
mod metrics;
#[cfg(feature = "testing")]
mod mocks;
mod provisioner;
mod repository;
mod rounds;
mod runtime;
mod sandbox;
mod scheduler;
mod spawner;
mod statistics;
mod store;
mod streams;

pub use autoscaler::*;
pub use clock::*;
pub use cluster_admin::*;
pub use consensus::*;
pub use directories::*;
pub use disk::*;
pub use headroom::*;
pub use healer::*;
pub use health::*;
pub use images::*;
pub use membership::*;
pub use messenger::*;
pub use meter::*;
pub use metrics::*;
#[cfg(feature = "testing")]
pub use mocks::*;
pub use provisioner::*;
pub use repository::*;
pub use rounds::*;
pub use runtime::*;
pub use sandbox::*;
pub use scheduler::*;
pub use spawner::*;
pub use statistics::*;
pub use store::*;
pub use streams::*;
