//! The loops behind typed background jobs. They apply the rules in `steersman_application::jobs` to a
//! [`JobStore`](steersman_domain::jobs::JobStore).
//!
//! | Part | One for each | What it does |
//! |---|---|---|
//! | [`JobClient`] | server | Submits jobs, delivers their results, and carries out commands |
//! | [`JobHost`] | program that runs jobs | Starts a runner for each queue, and shuts the runners down |
//! | `runner` | host and queue | Claims jobs, runs their functions, records their outcomes and renews its lease |
//! | [`upkeep`] | cluster | Deletes expired jobs, updates the JobQueue objects, and submits the Jobs of schedules |
//!
//! Parameters and results are JSON text here. The facade adds the types.

mod client;
mod host;
mod local_queue;
mod logs;
mod meter;
mod runner;
pub mod upkeep;

pub use client::{JobClient, JobPorts, Submission, stopped_error};
pub use host::{HostControl, JobHost, JobTypes};
pub use local_queue::{Ending, Subscription};
pub use runner::HostPorts;
