//! The nodes of this process: one agent each, with its runtimes.

mod running;

use crate::data_dir::{Addresses, CONTAINERS_DIR};
use crate::functions::{self, FunctionEnvironment, Functions, Switchboard};
use crate::live::TokioSpawner;
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::nodes::host_address::HostAddress;
use crate::nodes::machine;
use crate::options::metrics::Metrics;
pub(crate) use running::RunningNode;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Client;
use steersman_application::eviction::EvictionSettings;
use steersman_application::image_sharing::{TRUST_LABEL, TRUSTED};
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::container_network::container_subnet;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::ledger::Resources;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Clock, Entropy, Messenger, Runtime, VolumeDirectories};
use steersman_domain::{NodeAddress, Str};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::node_agent::{
    AgentConfig, NoTraffic, SimulatedConfig, SimulatedDirectories, SimulatedRuntime, Stop, TrafficDrain,
};
use steersman_driver::supervision::Supervisor;
use steersman_functions::mailbox::{MailboxConfig, MailboxRuntime, PodNames};
use steersman_network::AddressRange;
use steersman_runtime::{
    CsiDrivers, DeviceSetting, Directories, ImageSettings, LocalImages, NodeConfig, OpenError, ProcessConfig,
};
use tokio::sync::{Semaphore, watch};

/// Default limit of processes and threads per container: more than most programs need, and far less
/// than would stall a machine.
const DEFAULT_MAX_PIDS: u32 = 4096;
/// The highest limit that the kernel accepts.
const HIGHEST_MAX_PIDS: u32 = 1 << 22;

/// Time that killed pods have to exit and be recorded. Only an overloaded host needs longer.
pub(crate) const KILL_TIMEOUT: Duration = Duration::from_secs(3);

/// The ports that all nodes of a cluster share.
#[derive(Clone)]
pub(crate) struct NodePorts {
    pub(crate) client: Arc<dyn Client>,
    /// True for the nodes in the process of a server, which have its rights anyway.
    pub(crate) is_in_server: bool,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) spawner: TokioSpawner,
    /// Executor of functions.
    pub(crate) function_spawner: TokioSpawner,
    /// The supervisor of this process, whose problems every node reports.
    pub(crate) supervisor: Supervisor,
    pub(crate) logs: Arc<LogRegistry>,
    /// `None`: the nodes of this process run no functions.
    pub(crate) functions: Option<Functions>,
    /// Mailboxes of processes.
    pub(crate) mailboxes: Mailboxes,
    /// Metrics of this process.
    pub(crate) meters: Meters,
    /// The network of this process, and the port of each node for traffic from other nodes.
    pub(crate) proxy: Option<(Arc<dyn TrafficDrain>, BTreeMap<Str, u16>)>,
    pub(crate) default_runtime: Str,
    /// Window over which usage is averaged.
    pub(crate) usage_window: Duration,
    /// Source of usage metrics.
    pub(crate) metrics: Metrics,
    /// Runtimes that the nodes may offer. `None`: all that they support.
    pub(crate) runtimes: Option<Vec<Str>>,
    pub(crate) adapters: NodeAdapters,
    pub(crate) images: ImageSettings,
    pub(crate) eviction: EvictionSettings,
    /// Maximum number of pods per node. `None`: 110, as in Kubernetes.
    pub(crate) max_pods: Option<u16>,
    /// Maximum number of processes and threads per container; 0: no limit.
    pub(crate) pod_max_pids: Option<u32>,
    pub(crate) allowed_unsafe_sysctls: Vec<AllowedSysctl>,
    /// The devices of the first node.
    pub(crate) devices: Vec<DeviceSetting>,
    /// Name by which pods run this program. `None`: its file name.
    pub(crate) program_name: Option<Str>,
    /// The turns in which the nodes start their pods after a restart; `None`: all at once.
    pub(crate) start_turns: Option<Arc<Semaphore>>,
    /// Host and port of the API for pods.
    pub(crate) api_server: Option<(Str, u16)>,
}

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

/// A node that is a part of this machine, or has declared resources.
pub(crate) struct NodeShare {
    pub(crate) name: Str,
    pub(crate) index: u16,
    /// Number of equal parts of the machine.
    pub(crate) parts: u16,
    pub(crate) address: HostAddress,
    /// Declared properties of the node, which replace those of the machine. The node also runs pods
    /// of the runtime `simulated`.
    pub(crate) declared: Option<SimulatedNode>,
}

/// A node that runs processes on this machine.
pub(crate) struct ProcessNode<'a> {
    pub(crate) share: NodeShare,
    pub(crate) data_dir: &'a Path,
    pub(crate) addresses: &'a Addresses,
    pub(crate) shim: Vec<OsString>,
}

/// The runtimes and directories of one node.
struct NodeRuntimes {
    runtimes: Vec<Arc<dyn Runtime>>,
    traffic: Arc<dyn TrafficDrain>,
    directories: Option<Arc<dyn VolumeDirectories>>,
    drivers: Option<Arc<dyn VolumeDrivers>>,
}

/// Returns volume directories for simulated pods, which store nothing in them.
fn simulated_directories() -> Arc<dyn VolumeDirectories> {
    Arc::new(SimulatedDirectories::new("/simulated").assume_existing())
}

/// Opens the CSI drivers of a node. A full disk must not keep a node from starting that never had any.
fn open_drivers(data_dir: &Path) -> Option<Arc<dyn VolumeDrivers>> {
    match CsiDrivers::open(data_dir) {
        Ok(drivers) => Some(Arc::new(drivers)),
        Err(error) => {
            tracing::warn!(directory = %data_dir.display(), %error, "the node has no CSI drivers until its next start");
            None
        }
    }
}

/// Returns the parent of the cgroups of a node's pods.
pub(crate) fn node_cgroup(block: u16, node: &str) -> String {
    format!("steersman/{block}-{node}")
}

impl NodePorts {
    /// Starts a node with processes and containers, and with the function runtime if there are
    /// functions.
    pub(crate) async fn process_node(
        &self,
        node: ProcessNode<'_>,
        stop: watch::Receiver<Stop>,
    ) -> Result<RunningNode, OpenError> {
        let ProcessNode { share, data_dir, addresses, shim } = node;
        let Some(subnet) = addresses.pods(share.index) else {
            return Err(OpenError::Invalid(format!(
                "one host supports up to {} nodes with processes: reduce --nodes",
                crate::data_dir::MAX_LOCAL_NODES
            )));
        };
        let mut config = ProcessConfig::new(data_dir.join("nodes").join(share.name.as_str()), subnet, shim);
        config.whole_machine = share.parts == 1 && share.declared.is_none();
        config.cgroup_parent = node_cgroup(addresses.block(), &share.name);
        config.usage_source = self.metrics.gauge();
        if let Some(dir) = self.program_name.as_ref().and_then(|name| link_program(data_dir, &config.shim, name)) {
            config.path_prefix = Some(dir);
        }
        let volumes = config.data_dir.join("volumes");
        let scratch = config.data_dir.join("functions");
        let mailboxes = config.data_dir.join("mailboxes");
        let drivers = open_drivers(&config.data_dir);
        // Each node assigns its devices by itself, so two nodes would give the same one twice.
        let devices = if share.index == 0 { self.devices.clone() } else { Vec::new() };
        let containers = self.containers(data_dir, &config, devices).await?;
        let processes: Option<Arc<dyn Runtime>> = match self.offers("process") {
            true => Some(self.mailboxes.wrap(steersman_runtime::open(config, None).await?, mailboxes)),
            false => None,
        };
        let directories = Directories::open(&volumes);
        let directories = directories.map_err(|source| OpenError::Directory { path: volumes, source })?;
        let directories =
            containers.iter().fold(directories, |directories, (_, images)| directories.for_containers(images));
        let functions = self.functions(&share.name, addresses.functions(share.index), Some(scratch));
        let others: Vec<_> = functions.into_iter().chain(self.simulated(&share)).collect();
        let mut agent = self.machine_config(share, data_dir);
        agent.pids_limit = self.pod_max_pids.unwrap_or(DEFAULT_MAX_PIDS).min(HIGHEST_MAX_PIDS).into();
        if self.is_in_server && containers.is_some() {
            agent.labels.insert(TRUST_LABEL, TRUSTED.into());
        }
        let traffic: Arc<dyn TrafficDrain> = match &self.proxy {
            Some((pods, _)) => pods.clone(),
            None => Arc::new(NoTraffic),
        };
        let runtimes = processes.into_iter().chain(containers.map(|(runtime, _)| runtime)).chain(others).collect();
        Ok(self.start(
            agent,
            NodeRuntimes { runtimes, traffic, directories: Some(Arc::new(directories)), drivers },
            stop,
        ))
    }

    /// Returns the container runtime of a node and its images, if it offers one.
    async fn containers(
        &self,
        data_dir: &Path,
        processes: &ProcessConfig,
        devices: Vec<DeviceSetting>,
    ) -> Result<Option<(Arc<dyn Runtime>, LocalImages)>, OpenError> {
        if !self.offers("container") {
            if !devices.is_empty() {
                return Err(OpenError::Invalid("devices need the runtime container: offer it, or remove them".into()));
            }
            return Ok(None);
        }
        let images = LocalImages::open(data_dir, self.images.clone(), processes.shim.clone());
        let path = self.images.directory.as_deref().unwrap_or(data_dir).to_owned();
        let images = images.map_err(|source| OpenError::Directory { path, source })?;
        let data_dir = processes.data_dir.join(CONTAINERS_DIR);
        let pod_subnet = container_subnet(processes.pod_subnet);
        share_logs(&data_dir).map_err(|source| OpenError::Directory { path: data_dir.clone(), source })?;
        let config = ProcessConfig { data_dir, pod_subnet, ..processes.clone() };
        let mut node = NodeConfig::default();
        node.data_dir = Some(processes.data_dir.clone());
        node.devices = devices;
        Ok(Some((steersman_runtime::open_in_node(config, Some(images.clone()), node).await?, images)))
    }

    /// Starts a node that runs only functions. It needs nothing from the machine but threads.
    pub(crate) fn function_node(&self, share: NodeShare, stop: watch::Receiver<Stop>) -> RunningNode {
        let runtimes =
            self.functions(&share.name, functions::ADDRESSES, None).into_iter().chain(self.simulated(&share)).collect();
        // Only simulated pods can have volume claims there.
        let directories = share.declared.as_ref().map(|_| simulated_directories());
        self.start(
            self.machine_config(share, Path::new("/")),
            NodeRuntimes { runtimes, traffic: Arc::new(NoTraffic), directories, drivers: None },
            stop,
        )
    }

    /// Returns the simulated runtime of a node with declared resources.
    fn simulated(&self, share: &NodeShare) -> Option<Arc<dyn Runtime>> {
        share.declared.as_ref()?;
        // A /16 for each node, from the range of simulated pods.
        let subnet = u32::from(share.index) << 16;
        let first_address = Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 0, 0, 1)).wrapping_add(subnet));
        let config = SimulatedConfig { first_address, ..SimulatedConfig::default() };
        Some(Arc::new(SimulatedRuntime::new(config, self.clock.clone(), Arc::new(self.spawner.clone()))))
    }

    fn offers(&self, runtime: &str) -> bool {
        self.runtimes.as_ref().is_none_or(|offered| offered.iter().any(|name| name == runtime))
    }

    fn functions(&self, node: &str, addresses: AddressRange, scratch: Option<PathBuf>) -> Option<Arc<dyn Runtime>> {
        if !self.offers("task") {
            return None;
        }
        let env = FunctionEnvironment {
            clock: self.clock.clone(),
            entropy: self.entropy.clone(),
            spawner: Arc::new(self.function_spawner.clone()),
            addresses,
            scratch,
            live: true,
        };
        let runtime = self.functions.as_ref()?.runtime(env);
        self.meters.add_of_node(node, runtime.clone());
        Some(runtime)
    }

    /// Returns the agent configuration for a part of this machine. Pods write to the file system of
    /// `disk`.
    fn machine_config(&self, share: NodeShare, disk: &Path) -> AgentConfig {
        let hostname = share.declared.as_ref().and_then(SimulatedNode::hostname_address);
        let hostname = hostname.unwrap_or_else(|| node_address("Hostname", share.name.clone()));
        let mut agent = match share.declared {
            Some(node) => {
                let mut agent = self.config(&share.name, node.size, node.reserved);
                (agent.labels, agent.taints) = (node.labels, node.taints);
                agent
            }
            None => {
                let (capacity, reserved) = machine::share_of_machine(share.parts, disk, self.max_pods, &self.eviction);
                self.config(&share.name, capacity, reserved)
            }
        };
        let local: Str = share.address.local.to_string().into();
        agent.addresses = vec![node_address("InternalIP", local.clone())];
        agent.addresses.extend(share.address.translated().map(|ip| node_address("ExternalIP", ip.to_string().into())));
        agent.addresses.push(hostname);
        agent.host_ips = vec![local];
        for handler in self.runtimes.iter().flatten().filter_map(|name| name.strip_suffix("=container")) {
            agent.labels.insert(steersman_domain::Node::container_handler_label(handler), "true".into());
        }
        agent.traffic_port = self.proxy.as_ref().and_then(|(_, ports)| ports.get(&share.name).copied()).unwrap_or(0);
        agent.node_info = machine::system_info(env!("CARGO_PKG_VERSION"));
        agent
    }

    /// Starts a simulated node. Pods of the runtime `simulated` start there and stay, without
    /// running anything. Their addresses count up from `first_address`. `handlers` are further
    /// names of that runtime.
    pub(crate) fn simulated_node(
        &self,
        name: &str,
        capacity: Resources,
        address: Str,
        first_address: Ipv4Addr,
        handlers: &[&'static str],
        stop: watch::Receiver<Stop>,
    ) -> RunningNode {
        let mut agent = self.config(name, capacity, Resources::default());
        agent.addresses = vec![node_address("InternalIP", address.clone()), node_address("Hostname", name.into())];
        agent.host_ips = vec![address];
        agent.node_info = machine::system_info(env!("CARGO_PKG_VERSION"));
        let config = SimulatedConfig { first_address, ..SimulatedConfig::default() };
        let runtime = SimulatedRuntime::new(config, self.clock.clone(), Arc::new(self.spawner.clone()));
        let handlers = std::iter::once(runtime.handler()).chain(handlers.iter().copied());
        let runtimes = handlers.map(|handler| Arc::new(runtime.with_handler(handler)) as Arc<dyn Runtime>).collect();
        let node = NodeRuntimes {
            runtimes,
            traffic: Arc::new(NoTraffic),
            directories: Some(simulated_directories()),
            drivers: None,
        };
        self.start(agent, node, stop)
    }

    fn config(&self, name: &str, capacity: Resources, reserved: Resources) -> AgentConfig {
        let mut config = AgentConfig::new(name);
        config.capacity = capacity;
        config.reserved = reserved;
        config.default_runtime = self.default_runtime.clone();
        config.api_server = self.api_server.clone();
        config.usage_interval = self.usage_window;
        config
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

fn node_address(kind: &str, address: Str) -> NodeAddress {
    NodeAddress { kind: kind.into(), address, ..NodeAddress::default() }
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
