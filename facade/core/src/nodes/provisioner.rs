//! Selects how additional nodes are created.

use std::ffi::OsString;
use std::sync::Arc;
use steersman_domain::ports::NodeProvisioner;

/// Creates nodes outside this process and keeps them running.
///
/// ```
/// use steersman::{Cluster, Provisioner};
///
/// let builder = Cluster::builder()
///     .data_dir("/var/lib/steersman")
///     .listen(([127, 0, 0, 1], 6443).into())
///     .provisioned_nodes(2, Provisioner::Processes(vec!["/usr/bin/steer".into(), "agent".into()]));
/// # let _ = builder;
/// ```
#[derive(Clone)]
pub enum Provisioner {
    /// Runs each node as a process on this machine. Contains the program and its leading arguments, normally
    /// `steer agent`. The nodes stop when the cluster does.
    Processes(Vec<OsString>),
    /// Your own provisioner, for example for cloud machines. Its nodes keep running when the cluster stops.
    Own(Arc<dyn NodeProvisioner>),
}

impl std::fmt::Debug for Provisioner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Provisioner::Processes(agent) => f.debug_tuple("Processes").field(agent).finish(),
            Provisioner::Own(_) => f.debug_tuple("Own").finish_non_exhaustive(),
        }
    }
}
