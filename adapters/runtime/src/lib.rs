//! Pods as processes and containers of this host.
//!
//! The node agent asks the [`ProcessRuntime`] for a sandbox, and then for each container. The runtime
//! starts one small shim process per pod, which creates the namespaces and cgroups, starts the
//! programs, writes their logs and records their exits. Shims outlive the agent, which adopts them
//! after a restart. For containers, [`LocalImages`] first pulls and unpacks the image.
//!
//! To support another pod field, add it to `ContainerSpec` or `SandboxSpec` in `steersman_domain::ports`, set
//! it in `steersman_application::pod::config`, and apply it in `process/shim`.
//!
//! This is the only crate that may use `unsafe`. It does so for the system calls in `process::sys`,
//! `arp_socket`, `portable` and `time_sync`, and where the shim forks or closes descriptors that it has inherited.

#![warn(missing_docs)]
#![cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "its callers need Linux"))]

mod arp_socket;
mod csi;
mod device_setting;
mod directories;
mod helper;
mod id_map;
mod image;
mod kubelet_directory;
mod layout;
mod log_archive;
mod log_format;
mod log_reader;
mod portable;
#[cfg(target_os = "linux")]
mod privileges;
#[cfg(target_os = "linux")]
pub mod process;
#[cfg(not(target_os = "linux"))]
#[path = "process/other.rs"]
pub mod process;
mod process_metrics;
mod time_sync;
mod tree_removal;
mod tree_size;
mod volume_task;

pub use arp_socket::open_arp_socket;
pub use csi::CsiDrivers;
pub use device_setting::{DeviceSetting, InvalidDeviceSetting};
pub use directories::Directories;
pub use image::spool_archive;
pub use image::{ImageSettings, LocalImages, RegistryMirror};
pub use kubelet_directory::KubeletDirectory;
pub use log_archive::LogArchive;
#[cfg(target_os = "linux")]
pub use process::ProcessRuntime;
pub use process::{
    LocalNodes, LocalNodesConfig, NodeConfig, OpenError, ProcessConfig, claimed_addresses, hold_router, init,
    kill_if_hung, open, open_in_node, running_pods, serve_as_first_process, set_ingress_rules, shim_main,
};
pub use process_metrics::ProcessMetrics;
pub use time_sync::is_clock_synchronized;
