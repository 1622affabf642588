//! The inputs of a host's network: the user's settings, and what a server or agent adds.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{DNS_SERVICE, Str};
use steersman_http::tunnel::{Pages, TunnelKeys};
use steersman_network::proxy::ServiceKey;

/// The directory of a node's containers, within that of its processes.
pub const CONTAINERS_DIR: &str = "containers";

/// The network of a host. It applies to nodes with a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkSettings {
    /// Connects containers to a router of this host. They then reach those of other routed nodes, their
    /// Services run in the kernel, and NetworkPolicies are enforced.
    ///
    /// It needs nftables, and a program that calls `steersman::init`. The node's condition `PodNetwork` says
    /// what is missing.
    pub is_routed: bool,
    /// Starts containers that a NetworkPolicy selects even though [`is_routed`](Self::is_routed) is false, which leaves
    /// their traffic unfiltered. By default, those containers do not start.
    #[serde(default)]
    pub ignores_policies: bool,
    /// Ports of the host on which no Service and no `hostPort` listens.
    pub reserved_ports: Vec<u16>,
    /// The Services whose ClusterIPs a routed host without root listens on, as `NAMESPACE` or `NAMESPACE/NAME`, besides
    /// those of the API and of DNS. `None`: all.
    pub host_services: Option<Vec<String>>,
    /// The file in which the gateway records each request, as a line of JSON.
    pub access_log: Option<PathBuf>,
    /// Runs the network in a process that outlives this one. The program must call `serve_network`.
    #[doc(hidden)]
    pub has_process: bool,
}

impl NetworkSettings {
    /// Returns whether clients on the host use a Service.
    pub(crate) fn is_for_host(&self, service: &ServiceKey) -> bool {
        let is_named = |name: &String| *name == *service.namespace || *name == service.to_string();
        [DNS_SERVICE, ("default", "kubernetes")].contains(&(&service.namespace, &service.name))
            || self.host_services.as_ref().is_none_or(|names| names.iter().any(is_named))
    }
}

/// The configuration of a data path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PathConfig {
    /// The nodes of this host, each with its port for monitoring and for traffic from other nodes. 0 is the default.
    pub nodes: Vec<(Str, u16)>,
    /// IP address on which they listen.
    pub address: IpAddr,
    /// The DNS name by which their pods reach the API, if that is on another host.
    pub server_name: Option<String>,
    /// The API's port, if the pods reach the API on this host's loopback interface.
    #[serde(default)]
    pub loopback_api_port: Option<u16>,
    pub settings: NetworkSettings,
    pub cluster_cidr: ClusterCidr,
    /// The address block of the data directory, which names the host's device.
    pub block: u16,
    /// The first of the local addresses that stand in for pods on other hosts, and their number.
    pub stand_ins: (Ipv4Addr, u32),
    pub data_dir: OsString,
    pub shim: Vec<OsString>,
    /// The fingerprint of the cluster's first CA, which is part of the lock's name.
    pub fingerprint: String,
}

impl PathConfig {
    pub(crate) fn data_dir(&self) -> &Path {
        Path::new(&self.data_dir)
    }

    /// Returns for each running pod whether it is routed, or `None` if it has no network of its own.
    pub(crate) fn running_pods<T>(&self, read: impl FnOnce(&mut dyn Iterator<Item = Option<bool>>) -> T) -> T {
        let nodes = self.nodes.iter().map(|(node, _)| self.data_dir().join("nodes").join(node.as_str()));
        let runtimes: Vec<PathBuf> = nodes.flat_map(|node| [node.join(CONTAINERS_DIR), node]).collect();
        read(&mut steersman_runtime::running_pods(&runtimes))
    }
}

/// The parts of a server or agent that its data path uses.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "its parts have nothing to display")]
pub struct PathPorts {
    pub keys: Arc<TunnelKeys>,
    /// The pages of each node for monitors.
    pub pages: BTreeMap<Str, Pages>,
    pub client: Arc<dyn Client>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
}
