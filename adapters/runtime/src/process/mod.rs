//! The process runtime: pods as operating-system processes.
//!
//! Each pod runs under a *shim*, a small single-threaded process that outlives the agent. The shim
//! starts the containers, writes their logs, rewrites wildcard binds to the pod's address, and
//! writes a durable record of every exit. The *agent* side ([`ProcessRuntime`]) manages addresses,
//! volumes and limits, and connects to the shims over Unix sockets. Both share the modules `record`
//! (files), `wire` (messages) and `crate::layout` (paths).
//!
//! `nodes` runs whole nodes as processes: agents that use this runtime.
//!
//! A container is such a process with namespaces and the root file system of an image:
//! [`ProcessRuntime::open_for_containers`]. `shim/isolation` and `shim/network` describe them.
//!
//! The runtime does not decide on pulls, expand variables or restart containers. Its callers do.

mod accounts;
mod address;
mod agent;
mod cgroup;
mod claim;
mod config;
mod data_removal;
mod devices;
mod disk_check;
mod disk_usage;
mod fs_group;
mod hang;
mod headroom;
mod identity;
mod ingress_rules;
mod kubelet_link;
mod mount_table;
mod node_logs;
mod nodes;
mod oom;
mod pid1;
mod record;
mod router;
mod shim;
mod shim_version;
mod signal_names;
mod stored_formats;
mod sys;
mod usage;
mod user_namespace;
mod wire;

pub use crate::log_archive::LogArchive;
pub use agent::ProcessRuntime;
pub use claim::claimed_addresses;
pub use config::{LocalNodesConfig, NodeConfig, OpenError, ProcessConfig, UsageSource};
pub use data_removal::empty_data_dir;
pub use hang::kill_if_hung;
pub use ingress_rules::set_ingress_rules;
pub use nodes::LocalNodes;
pub use oom::protect_from_oom_killer;
pub use pid1::serve_as_first_process;
pub use router::{hold_router, running_pods};
pub use shim::{init, shim_main};
pub(crate) use sys::readable::readable;

/// Opens the runtime for processes, or with images the one for containers.
///
/// # Errors
/// See [`ProcessRuntime::open`].
pub async fn open(
    config: ProcessConfig,
    images: Option<crate::LocalImages>,
) -> Result<std::sync::Arc<dyn steersman_domain::ports::Runtime>, OpenError> {
    open_in_node(config, images, NodeConfig::default()).await
}

/// Like [`open`], with the settings of the runtime's node.
///
/// # Errors
/// See [`ProcessRuntime::open`].
pub async fn open_in_node(
    config: ProcessConfig,
    images: Option<crate::LocalImages>,
    node: NodeConfig,
) -> Result<std::sync::Arc<dyn steersman_domain::ports::Runtime>, OpenError> {
    Ok(std::sync::Arc::new(ProcessRuntime::open_with(config, images, node).await?))
}
