//! Loads, plans, applies and releases a project: a Compose file, a set of manifests, or both (ADR 0068).
//!
//! | Entry point | What it does | Command |
//! |---|---|---|
//! | [`Sources::read`] | loads and translates the files | `steer convert` |
//! | [`build()`] | builds the images of the services | |
//! | [`apply()`] | creates, patches and deletes objects | `steer apply` |
//! | [`wait()`] | shows progress until the workloads are ready | `steer apply --wait` |
//! | [`plan()`] | works out what a release would change | |
//! | [`deploy()`] | creates a release and waits for its verdict | `steer deploy` |
//! | [`rollback()`] | returns to an earlier release | `steer rollback` |
//!
//! The crate does no I/O and spawns no tasks, so it also runs in virtual time. The caller supplies the [`ports`]: a
//! [`Host`] with the clock, files and output, a transport for the [`ApiClient`], and an image store.
//!
//! ```no_run
//! use std::future::pending;
//! use std::sync::Arc;
//! use steersman_domain::ports::Clock;
//! use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
//! use steersman_projects::ports::{NoImageStore, Transport};
//! use steersman_projects::{ApiClient, DeployOptions, Error, Host, deploy};
//!
//! async fn release(transport: Arc<dyn Transport>, clock: Arc<dyn Clock>) -> Result<(), Error> {
//!     let files = MemoryWorkspace::new("/shop").with_file("compose.yaml", "services: {web: {image: nginx}}");
//!     let host = Host { clock, workspace: Arc::new(files), output: Arc::new(MemoryOutput::default()) };
//!     let api = ApiClient::new(transport, "default", host);
//!     deploy(&api, &NoImageStore, &DeployOptions::default(), pending()).await
//! }
//! ```
//!
//! [`errors::format_error`] turns an [`Error`] into one line for the user. To act on the cause, match on
//! [`Error::root`].

#![warn(clippy::print_stderr)]
#![allow(missing_debug_implementations, reason = "many types hold ports, which have nothing to display")]

pub mod addresses;
pub mod api;
pub mod apply;
pub mod changes;
pub mod data;
pub mod deploy;
pub mod diagnosis;
pub mod drain;
pub mod edits;
mod environment;
pub mod errors;
pub mod files;
pub mod follow;
pub mod hiding;
mod host;
pub mod images;
pub mod lists;
mod local_node;
pub mod maintenance;
mod manifest;
pub mod memory;
pub mod pod_logs;
pub mod ports;
pub mod project;
pub mod releases;
pub mod servers;
mod shell;
pub mod sources;
#[cfg(test)]
mod testing;
pub mod typed;
mod variables;
mod wait;
pub mod watchdog;
pub mod workloads;

pub use api::ApiClient;
pub use apply::{ApplyOptions, apply};
pub use deploy::{DeployOptions, PromotionSource, deploy, plan, promote};
pub use environment::Environment;
pub use errors::{Error, Result};
pub use host::Host;
pub use images::build;
pub use local_node::may_be_tunnelled;
pub use releases::history::History;
pub use releases::rollback;
pub use shell::shell_quote;
pub use sources::Sources;
pub use wait::wait;
