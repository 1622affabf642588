//! Simulation of whole clusters in one thread and in virtual time: servers with a Raft store, API,
//! controllers and scheduler, and nodes with agents. The network delays, loses, duplicates and
//! reorders messages, disks lose data, and clocks differ. The run is a function of the seed. An
//! oracle observes every server, revision and response, and reports violations. Injected bugs test
//! which mistakes it detects.

#![warn(missing_docs)]

mod clients;
mod clock;
mod connection;
mod control;
mod deletions;
mod faults;
mod invariants;
mod machines;
mod network;
mod oracle;
mod parallel;
mod plan;
mod revisions;
mod run;
mod server_watch;
mod servers;
mod shared_clients;
mod sim;
mod trace;
mod watchers;
mod workloads;

pub use parallel::{REPORT_FLAG, run_in_thread, run_parallel};
pub use plan::{Bug, Plan, Report};
pub use run::simulate;
