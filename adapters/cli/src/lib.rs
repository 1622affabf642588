//! The commands of `steer` that are clients of a cluster. They need no server code, so they also
//! work against Kubernetes, and compile beside the server.
//!
//! `steer get pods`: clap fills the struct of [`commands::get`], [`client`] finds the kubeconfig,
//! resolves `pods` by discovery and sends the request, [`table`] lays out the response, and [`out`]
//! prints it with control characters escaped. [`errors`] words a failure as kubectl does.
//!
//! The commands that load, apply and release a project call [`steersman_projects`]. [`client`] and [`host`] implement
//! its ports.
//!
//! To add a command, write a module in [`commands`] with its arguments and a function `run`, and give
//! it a variant in `facade/src/bin/steer/cli.rs`.

// A closed standard error must not end the process: see `out::eprintln`.
#![warn(clippy::print_stderr)]
#![allow(missing_debug_implementations, reason = "only the binary uses this crate")]

pub mod check;
pub mod client;
pub mod commands;
pub mod compose_flags;
pub mod container_streams;
pub mod develop;
mod docker_endpoint;
pub mod dump;
mod environments;
pub mod errors;
mod event_table;
pub mod example;
pub mod host;
pub mod local;
mod lookup;
pub mod mcp;
pub mod mirror;
pub mod out;
mod page;
mod pods;
mod point_in_time;
mod project_logs;
mod prompt;
pub mod rollout_offer;
mod servers;
pub mod settings;
mod shim_files;
mod ssh;
pub mod table;
mod template;
mod workstation;

use std::pin::Pin;

/// Runs a client command on this thread.
///
/// # Errors
/// When the command fails, or the runtime cannot be created.
pub fn run_client<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    // The runtime is compiled again for each type of future that it runs.
    let work: Pin<Box<dyn Future<Output = anyhow::Result<T>> + '_>> = Box::pin(work);
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}
