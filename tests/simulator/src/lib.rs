//! Simulation of whole clusters in one thread and in virtual time: servers with a Raft store, API,
//! controllers and scheduler, and nodes with agents. The network delays, loses, duplicates and
//! reorders messages, disks lose data, and clocks differ. The run is a function of the seed. An
//! oracle observes every server, revision and response, and reports violations. Injected bugs test
//! which mistakes it detects.
//!
//! The servers, their network and their clocks are the library's `SimulatedServers`.

#![warn(missing_docs)]

mod backups;
mod clients;
mod connection;
mod deletions;
mod disk;
mod faults;
mod hooks;
mod invariants;
mod linearizable;
mod machines;
mod oracle;
mod parallel;
mod partitions;
mod plan;
mod recovery;
pub mod register;
mod revisions;
mod run;
mod server_watch;
mod servers;
mod shared_clients;
mod sim;
mod trace;
mod volumes;
mod watchers;
mod workloads;

pub use parallel::{REPORT_FLAG, run_parallel};
pub use plan::{Bug, Plan, Report, Workload};
pub use run::simulate;
