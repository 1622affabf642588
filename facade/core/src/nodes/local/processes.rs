//! The nodes of this process that run processes and containers.

use super::{NodePorts, NodeRuntimes, NodeShare, RunningNode};
use crate::data_dir::Addresses;
use crate::functions::Switchboard;
use crate::options::metrics::Metrics;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::image_sharing::{TRUST_LABEL, TRUSTED};
use steersman_data_path::CONTAINERS_DIR;
use steersman_domain::Str;
use steersman_domain::container_network::container_subnet;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::pod_logs::LogRetention;
use steersman_domain::ports::{Messenger, Runtime};
use steersman_driver::node_agent::{NoTraffic, Stop, TrafficDrain};
use steersman_functions::mailbox::{MailboxConfig, MailboxRuntime, PodNames};
use steersman_runtime::process::UsageSource;
use steersman_runtime::{
    CsiDrivers, DeviceSetting, Directories, ImageSettings, LocalImages, LogArchive, NodeConfig, OpenError,
    ProcessConfig,
};
use tokio::sync::watch;

const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";

/// Default limit of processes and threads per container: more than most programs need, and far less
/// than would stall a machine.
const DEFAULT_MAX_PIDS: u32 = 4096;

/// The highest limit that the kernel accepts.
const HIGHEST_MAX_PIDS: u32 = 1 << 22;

/// The mailboxes of processes; see [`MailboxConfig`].
#[derive(Clone)]
pub(crate) struct Mailboxes {
    pub(crate) board: Switchboard,
    pub(crate) remote: Option<Arc<dyn Messenger>>,
    pub(crate) open: Option<Arc<watch::Sender<PodNames>>>,
}

impl Mailboxes {
    /// Wraps a runtime so that its pods have mailboxes.
    fn wrap(&self, runtime: Arc<dyn Runtime>, directory: PathBuf) -> Arc<dyn Runtime> {
        let Mailboxes { board, remote, open } = self.clone();
        Arc::new(MailboxRuntime::new(
            runtime,
            MailboxConfig { switchboard: board, remote, open_names: open, directory },
        ))
    }
}

/// A node that runs processes on this machine.
pub(crate) struct ProcessNode<'a> {
    pub(crate) share: NodeShare,
    pub(crate) data_dir: &'a Path,
    pub(crate) addresses: &'a Addresses,
    pub(crate) settings: &'a ProcessSettings,
}

/// The settings of all nodes of this process that run processes and containers.
pub(crate) struct ProcessSettings {
    pub(crate) shim: Vec<OsString>,
    /// True for the nodes in the process of a server, which have its rights anyway.
    pub(crate) is_in_server: bool,
    /// Mailboxes of processes.
    pub(crate) mailboxes: Mailboxes,
    pub(crate) images: ImageSettings,
    /// Maximum number of processes and threads per container; 0: no limit.
    pub(crate) pod_max_pids: Option<u32>,
    pub(crate) log_retention: LogRetention,
    /// The devices of the first node.
    pub(crate) devices: Vec<DeviceSetting>,
    /// Name by which pods run this program. `None`: its file name.
    pub(crate) program_name: Option<Str>,
}

/// Opens the CSI drivers of a node. A full disk must not keep a node from starting that never had any.
fn open_drivers(data_dir: &Path) -> Option<Arc<dyn VolumeDrivers>> {
    match CsiDrivers::open(data_dir) {
        Ok(drivers) => Some(Arc::new(drivers)),
        Err(error) => {
            tracing::warn!(directory = %data_dir.display(), %error, "CSI drivers are unavailable on this node until it restarts");
            None
        }
    }
}

/// Returns the parent of the cgroups of a node's pods.
pub(crate) fn node_cgroup(block: u16, node: &str) -> String {
    format!("steersman/{block}-{node}")
}

impl Metrics {
    /// Returns how the process runtime measures usage.
    fn gauge(&self) -> UsageSource {
        match self {
            Metrics::ControlGroups => UsageSource::Cgroups,
            Metrics::Processes => UsageSource::Processes,
            Metrics::Runtimes | Metrics::Off | Metrics::Source(_) => UsageSource::Auto,
        }
    }
}

impl NodePorts {
    /// Starts a node with processes and containers, and with the function runtime if there are
    /// functions.
    pub(crate) async fn process_node(
        &self,
        node: ProcessNode<'_>,
        stop: watch::Receiver<Stop>,
    ) -> Result<RunningNode, OpenError> {
        let ProcessNode { share, data_dir, addresses, settings } = node;
        let Some(subnet) = addresses.pods(share.index) else {
            return Err(OpenError::Invalid(format!(
                "a host supports at most {} nodes that run processes: reduce --nodes",
                crate::data_dir::MAX_LOCAL_NODES
            )));
        };
        let mut config =
            ProcessConfig::new(data_dir.join("nodes").join(share.name.as_str()), subnet, settings.shim.clone());
        config.whole_machine = share.parts == 1 && share.declared.is_none();
        config.cgroup_parent = node_cgroup(addresses.block(), &share.name);
        config.usage_source = self.metrics.gauge();
        if let Some(dir) = settings.program_name.as_ref().and_then(|name| link_program(data_dir, &config.shim, name)) {
            config.path_prefix = Some(dir);
        }
        // Existing nodes don't get the label, because pods that avoid servers would have to leave them.
        let is_new_server = settings.is_in_server && share.index == 0 && !config.data_dir.exists();
        let volumes = config.data_dir.join("volumes");
        let scratch = config.data_dir.join("functions");
        let mailboxes = config.data_dir.join("mailboxes");
        let drivers = open_drivers(&config.data_dir);
        // Each node assigns its devices by itself, so two nodes would give the same one twice.
        let devices = if share.index == 0 { settings.devices.clone() } else { Vec::new() };
        let logs = LogArchive::new(&config.data_dir, settings.log_retention);
        let mut of_node = NodeConfig::default();
        of_node.logs = Some(logs.clone());
        let containers = self.containers(data_dir, &config, &settings.images, devices, of_node.clone()).await?;
        let processes: Option<Arc<dyn Runtime>> = match self.offers("process") {
            true => {
                Some(settings.mailboxes.wrap(steersman_runtime::open_in_node(config, None, of_node).await?, mailboxes))
            }
            false => None,
        };
        let directories = Directories::open(&volumes);
        let directories = directories.map_err(|source| OpenError::Directory { path: volumes, source })?;
        let directories =
            containers.iter().fold(directories, |directories, (_, images)| directories.for_containers(images));
        let functions = self.functions(&share.name, addresses.functions(share.index), Some(scratch));
        let others: Vec<_> = functions.into_iter().chain(self.simulated(&share)).collect();
        let mut agent = self.machine_config(share, data_dir);
        agent.pids_limit = settings.pod_max_pids.unwrap_or(DEFAULT_MAX_PIDS).min(HIGHEST_MAX_PIDS).into();
        if settings.is_in_server && containers.is_some() {
            agent.labels.insert(TRUST_LABEL, TRUSTED.into());
        }
        if is_new_server {
            agent.labels.insert(CONTROL_PLANE_LABEL, "true".into());
        }
        let traffic: Arc<dyn TrafficDrain> = match &self.proxy {
            Some((pods, _)) => pods.clone(),
            None => Arc::new(NoTraffic),
        };
        let runtimes = processes.into_iter().chain(containers.map(|(runtime, _)| runtime)).chain(others).collect();
        Ok(self.start(
            agent,
            NodeRuntimes {
                runtimes,
                traffic,
                directories: Some(Arc::new(directories)),
                drivers,
                logs: Some(Arc::new(logs)),
            },
            stop,
        ))
    }

    /// Returns the container runtime of a node and its images, if it offers one.
    async fn containers(
        &self,
        data_dir: &Path,
        processes: &ProcessConfig,
        settings: &ImageSettings,
        devices: Vec<DeviceSetting>,
        mut node: NodeConfig,
    ) -> Result<Option<(Arc<dyn Runtime>, LocalImages)>, OpenError> {
        if !self.offers("container") {
            if !devices.is_empty() {
                return Err(OpenError::Invalid(
                    "devices need the container runtime: enable it, or remove the devices".into(),
                ));
            }
            return Ok(None);
        }
        let images = LocalImages::open(data_dir, settings.clone(), processes.shim.clone());
        let path = settings.directory.as_deref().unwrap_or(data_dir).to_owned();
        let images = images.map_err(|source| OpenError::Directory { path, source })?;
        let data_dir = processes.data_dir.join(CONTAINERS_DIR);
        let pod_subnet = container_subnet(processes.pod_subnet);
        share_logs(&data_dir).map_err(|source| OpenError::Directory { path: data_dir.clone(), source })?;
        let config = ProcessConfig { data_dir, pod_subnet, ..processes.clone() };
        node.data_dir = Some(processes.data_dir.clone());
        node.devices = devices;
        Ok(Some((steersman_runtime::open_in_node(config, Some(images.clone()), node).await?, images)))
    }
}

/// Returns a directory with a link to this program under its name, for the `PATH` of pods. `None`
/// if the directory of the program will do, or the link cannot be created.
fn link_program(data_dir: &Path, shim: &[OsString], name: &str) -> Option<PathBuf> {
    let program = Path::new(shim.first()?);
    if program.file_name()? == name {
        return None;
    }
    let dir = data_dir.join("bin");
    std::fs::create_dir_all(&dir).ok()?;
    let link = dir.join(name);
    // The program may have moved since the last start.
    let _none = std::fs::remove_file(&link);
    std::os::unix::fs::symlink(program, link).ok()?;
    Some(dir)
}

/// Makes the directory `log` of the containers that of the node, so that collectors also see the
/// logs of its processes.
fn share_logs(containers: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(containers)?;
    std::fs::create_dir_all(containers.with_file_name("log"))?;
    match std::os::unix::fs::symlink("../log", containers.join("log")) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_program_is_linked_under_its_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let made = |program: &str| link_program(dir.path(), &[program.into(), "__shim".into()], "steer");
        assert_eq!(made("/opt/steer"), None, "it is beside itself");
        for program in ["/opt/steer-0.2", "/opt/steer-0.3"] {
            let bin = made(program).expect("a directory of its own");
            assert_eq!(std::fs::read_link(bin.join("steer")).expect("a link"), Path::new(program));
        }
    }
}
