//! The items that the `server` feature adds to the crate root.

pub use crate::backups::Backups;
pub use crate::cluster::server::Restored;
#[cfg(feature = "replication")]
pub use crate::cluster::server::Servers;
pub use crate::cluster::tls_san::{InvalidTlsSan, TlsSan};
pub use crate::data_dir::DataDirError;
pub use crate::nodes::leftovers::{Leftovers, LeftoversError};
pub use crate::nodes::remote::{JoinError, JoinedNode, NodeOptions, NodeSettings};
pub use steersman_application::sandbox::{AllowedSysctl, InvalidSysctl};
pub use steersman_backup::{Backup, BackupFolder, BackupRepository, BackupRepositoryError};
pub use steersman_data_path::{NetworkSettings, PathError};
pub use steersman_domain::backups::{BackupRetention, InvalidBackupRetention};
pub use steersman_domain::pod_logs::LogRetention;
pub use steersman_gateway::acme::AcmeSettings;
#[cfg(feature = "replication")]
pub use steersman_raft::GroupError;
pub use steersman_runtime::{DeviceSetting, ImageSettings, InvalidDeviceSetting, LocalImages, RegistryMirror};

/// Turns this process into a shim if it was started as one. If your clusters run processes or containers, call this at
/// the very start of `main`.
///
/// Pods are supervised by shims, which are small processes that run this same program and outlive the main process. If
/// this process is not a shim, the call does nothing.
pub fn init() {
    steersman_runtime::init();
}

/// Reaps child processes if this process is PID 1 in a container. Call it in `main` after [`init`].
///
/// In a container, the shims that supervise pods become children of PID 1. In any other process, the call does nothing.
///
/// # Errors
/// Fails if the program cannot fork.
pub fn serve_as_first_process() -> std::io::Result<()> {
    steersman_runtime::serve_as_first_process()
}
