//! Sets up, extends, upgrades and rebuilds an environment's machines (ADR 0078).
//!
//! | Entry point | Command |
//! |---|---|
//! | [`init()`] | `steer environment init` |
//! | [`join()`] | `steer environment add-node` and `add-server` |
//! | [`upgrade()`] | `steer environment upgrade` |
//! | [`rebuild()`] | `steer environment rebuild` |
//!
//! Each one surveys its machines, derives a `plan` from what it finds, prints the plan, and then runs it. Nothing is
//! recorded between runs, and every step is safe to repeat, so running a command again completes an interrupted one.
//!
//! The crate does no I/O of its own. It reaches the machines and the user's files through the [`ports`].

#![warn(clippy::print_stderr)]
#![allow(missing_debug_implementations, reason = "many types hold ports or credentials")]

mod backups;
mod cluster;
mod facts;
mod init;
mod install;
mod join;
mod machine;
mod network;
mod plan;
pub mod ports;
mod rebuild;
mod run;
mod service;
mod settings;
#[cfg(test)]
mod testing;
mod upgrade;

pub use init::{InitOptions, init};
pub use join::{JoinOptions, join};
pub use machine::Target;
pub use rebuild::{RebuildOptions, rebuild};
pub use run::Provisioner;
pub use settings::Role;
pub use upgrade::upgrade;
