//! Runtimes of Steersman pods, the Service proxy, and cluster DNS.
//!
//! - `task` runs pods as functions of this process.
//! - `process` runs pods as processes or containers, each pod under its own small shim process.
//! - `image` pulls and stores the images of containers.
//! - `proxy` is the userspace data path of Services.
//! - `dns` resolves their names.
//!
//! This is the only crate that may use `unsafe`, and it does so only in `process::sys`.

#![warn(missing_docs)]

mod address_range;
mod descriptors;
mod directories;
pub mod dns;
mod health;
#[cfg(target_os = "linux")]
mod image;
mod pod_sockets;
mod port_stream;
#[cfg(target_os = "linux")]
pub mod process;
#[cfg(not(target_os = "linux"))]
#[path = "process/other.rs"]
pub mod process;
mod process_metrics;
pub mod proxy;
pub mod task;
mod tree_removal;

pub use address_range::AddressRange;
pub use directories::{Directories, disk_size};
#[cfg(target_os = "linux")]
pub use image::{ImageSettings, LocalImages, RegistryMirror};
#[cfg(target_os = "linux")]
pub use process::{LocalNodes, LocalNodesConfig};
pub use process::{
    OpenError, ProcessConfig, ProcessRuntime, claimed_addresses, init, serve_as_first_process, shim_main,
};
pub use process_metrics::ProcessMetrics;
