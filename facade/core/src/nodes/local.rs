//! The nodes of this process: one agent each, with its runtimes.

#[cfg(feature = "server")]
pub(crate) mod processes;
mod running;

use crate::functions::{self, FunctionEnvironment, Functions};
use crate::nodes::adapters::NodeAdapters;
use crate::nodes::declared::SimulatedNode;
use crate::nodes::host_address::HostAddress;
use crate::nodes::machine;
use crate::options::metrics::Metrics;
pub(crate) use running::RunningNode;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Client;
use steersman_application::eviction::EvictionSettings;
use steersman_application::pod_certificates::KeyGenerator;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::ledger::Resources;
use steersman_domain::meter::Meters;
use steersman_domain::pod_logs::NodeLogs;
use steersman_domain::ports::{Clock, Entropy, Meter, Runtime, VolumeDirectories};
use steersman_domain::{AddressRange, NodeAddress, Str};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::node_agent::{
    AgentConfig, NoTraffic, SimulatedConfig, SimulatedDirectories, SimulatedRuntime, Stop, TrafficDrain,
};
use steersman_driver::supervision::Supervisor;
use steersman_system::TokioSpawner;
use tokio::sync::{Semaphore, watch};

/// Time that killed pods have to exit and be recorded. Only an overloaded host needs longer.
pub(crate) const KILL_TIMEOUT: Duration = Duration::from_secs(3);

/// The ports that all nodes of a cluster share.
#[derive(Clone)]
pub(crate) struct NodePorts {
    pub(crate) client: Arc<dyn Client>,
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
    pub(crate) eviction: EvictionSettings,
    /// Maximum number of pods per node. `None`: 110, as in Kubernetes.
    pub(crate) max_pods: Option<u16>,
    pub(crate) allowed_unsafe_sysctls: Vec<AllowedSysctl>,
    /// The turns in which the nodes start their pods after a restart; `None`: all at once.
    pub(crate) start_turns: Option<Arc<Semaphore>>,
    /// Makes the keys for the certificates of pods.
    pub(crate) keys: Option<Arc<dyn KeyGenerator>>,
    /// The metrics of this process, for the pages of its nodes.
    pub(crate) process_metrics: Option<Arc<dyn Meter>>,
    /// Host and port of the API for pods.
    pub(crate) api_server: Option<(Str, u16)>,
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

/// The runtimes and directories of one node.
struct NodeRuntimes {
    runtimes: Vec<Arc<dyn Runtime>>,
    traffic: Arc<dyn TrafficDrain>,
    directories: Option<Arc<dyn VolumeDirectories>>,
    drivers: Option<Arc<dyn VolumeDrivers>>,
    logs: Option<Arc<dyn NodeLogs>>,
}

/// Returns volume directories for simulated pods, which store nothing in them.
fn simulated_directories() -> Arc<dyn VolumeDirectories> {
    Arc::new(SimulatedDirectories::new("/simulated").assume_existing())
}

impl NodePorts {
    /// Starts a node that runs only functions. It needs nothing from the machine but threads.
    pub(crate) fn function_node(&self, share: NodeShare, stop: watch::Receiver<Stop>) -> RunningNode {
        let runtimes =
            self.functions(&share.name, functions::ADDRESSES, None).into_iter().chain(self.simulated(&share)).collect();
        // Only simulated pods can have volume claims there.
        let directories = share.declared.as_ref().map(|_| simulated_directories());
        self.start(
            self.machine_config(share, Path::new("/")),
            NodeRuntimes { runtimes, traffic: Arc::new(NoTraffic), directories, drivers: None, logs: None },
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
            logs: None,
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

fn node_address(kind: &str, address: Str) -> NodeAddress {
    NodeAddress { kind: kind.into(), address, ..NodeAddress::default() }
}
