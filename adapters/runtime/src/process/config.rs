//! The configuration of a process runtime.

use crate::device_setting::DeviceSetting;
use crate::log_archive::LogArchive;
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// The method that measures the usage of processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsageSource {
    /// By their cgroups if those have accounting, else by individual processes.
    #[default]
    Auto,
    /// Only by their cgroups. Values without accounting are unknown.
    Cgroups,
    /// By individual processes.
    Processes,
}

/// The configuration of a [`super::ProcessRuntime`].
#[derive(Clone, Debug)]
pub struct ProcessConfig {
    /// Directory for the records, logs and volumes of pods. Created with mode 0700. Only one
    /// runtime at a time may use it.
    pub data_dir: PathBuf,
    /// The /24 of loopback addresses for the pods of this node, such as `127.72.3.0`. The last
    /// octet is ignored.
    pub pod_subnet: Ipv4Addr,
    /// Command that starts a shim: `["/usr/bin/steer", "__shim"]`. The program must call
    /// [`super::shim_main`] with the remaining arguments before it starts any thread.
    pub shim: Vec<OsString>,
    /// First directory in the `PATH` of containers that set none. Normally the directory of
    /// `steer`.
    pub path_prefix: Option<PathBuf>,
    /// Name of the parent cgroup of all pods. May have several components (`steersman/node-0`).
    pub cgroup_parent: String,
    /// True if this node has the whole machine, so that the usage of the machine is that of the
    /// node.
    pub whole_machine: bool,
    /// The method that measures usage.
    pub usage_source: UsageSource,
    /// Size in bytes at which a log file is rotated.
    pub log_max_bytes: u64,
    /// Number of log files to keep per container attempt.
    pub log_max_files: u32,
}

impl ProcessConfig {
    /// Creates a configuration with the default limits: 5 log files of 10 MiB, and cgroups below
    /// `steersman`.
    pub fn new(data_dir: PathBuf, pod_subnet: Ipv4Addr, shim: Vec<OsString>) -> Self {
        let path_prefix = shim
            .first()
            .and_then(|program| PathBuf::from(program).parent().map(PathBuf::from))
            .filter(|d| d.is_absolute());
        ProcessConfig {
            data_dir,
            pod_subnet,
            shim,
            path_prefix,
            cgroup_parent: "steersman".to_owned(),
            whole_machine: false,
            usage_source: UsageSource::Auto,
            log_max_bytes: 10 * 1024 * 1024,
            log_max_files: 5,
        }
    }
}

/// The settings that a runtime gets from its node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The directory that holds the node's [`KubeletDirectory`](crate::KubeletDirectory). `None`: the data directory
    /// of the runtime.
    pub data_dir: Option<PathBuf>,
    /// The devices that containers can request. No other runtime of the host may offer them.
    pub devices: Vec<DeviceSetting>,
    /// The archive that keeps the logs of removed pods. Without one, logs are deleted along with their pods.
    pub logs: Option<LogArchive>,
}

/// The reason why a runtime could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("process runtime: {0}")]
    Invalid(String),
    /// The data directory is unusable.
    #[error("process runtime: {path}: {source}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The process runtime does not support this operating system.
    #[error("process runtime: {0}")]
    Unsupported(&'static str),
}

/// The configuration of nodes that run as processes.
#[derive(Clone, Debug)]
pub struct LocalNodesConfig {
    /// Parent directory of the nodes' directories. Only one process at a time may use it.
    pub data_dir: PathBuf,
    /// Command that starts an agent: `["/usr/bin/steer", "agent"]`.
    ///
    /// It gets the arguments `--node-name`, `--data-dir` and, to join, `--server`, and the token in
    /// `STEERSMAN_TOKEN`. No other variable with that prefix is passed on.
    pub agent: Vec<OsString>,
    /// Command of the shim, as in [`ProcessConfig::shim`], to end the pods of a lost node.
    pub shim: Vec<OsString>,
}
