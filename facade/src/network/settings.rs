//! The inputs of a host's network: the user's settings, and what a server or agent adds.

use crate::data_dir::CONTAINERS_DIR;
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

/// The network of a host. It applies to nodes with a data directory.
///
/// ```
/// let mut network = steersman::NetworkSettings::default();
/// network.is_routed = true;
/// let builder = steersman::Cluster::builder().network(network);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkSettings {
    /// Connects containers to a router of this host. They then reach those of other routed nodes, their
    /// Services run in the kernel, and NetworkPolicies are enforced.
    ///
    /// It needs nftables, and a program that calls [`crate::init`]. The node's condition `PodNetwork` says
    /// what is missing.
    pub is_routed: bool,
    /// Ports of the host on which no Service and no `hostPort` listens.
    pub reserved_ports: Vec<u16>,
    /// The Services whose ClusterIPs a routed host without root listens on, as `NAMESPACE` or `NAMESPACE/NAME`, besides
    /// those of the API and of DNS. `None`: all.
    pub host_services: Option<Vec<String>>,
    /// The file in which the gateway records each request, as a line of JSON.
    pub access_log: Option<PathBuf>,
    /// Runs the network in a process that outlives this one. The program must call [`crate::serve_network`].
    #[doc(hidden)]
    pub has_process: bool,
}

impl NetworkSettings {
    /// Returns whether clients on the host use a Service.
    pub(super) fn is_for_host(&self, service: &ServiceKey) -> bool {
        let is_named = |name: &String| *name == *service.namespace || *name == service.to_string();
        [DNS_SERVICE, ("default", "kubernetes")].contains(&(&service.namespace, &service.name))
            || self.host_services.as_ref().is_none_or(|names| names.iter().any(is_named))
    }
}

/// The configuration of a data path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PathConfig {
    /// The nodes of this host, each with its port for monitoring and for traffic from other nodes. 0 is the default.
    pub(crate) nodes: Vec<(Str, u16)>,
    /// IP address on which they listen.
    pub(crate) address: IpAddr,
    /// The DNS name by which their pods reach the API, if that is on another host.
    pub(crate) server_name: Option<String>,
    pub(crate) settings: NetworkSettings,
    pub(crate) cluster_cidr: ClusterCidr,
    /// The address block of the data directory, which names the host's device.
    pub(crate) block: u16,
    /// The first of the local addresses that stand in for pods on other hosts, and their number.
    pub(crate) stand_ins: (Ipv4Addr, u32),
    pub(crate) data_dir: OsString,
    pub(crate) shim: Vec<OsString>,
    /// The fingerprint of the cluster's first CA, which is part of the lock's name.
    pub(crate) fingerprint: String,
}

impl PathConfig {
    pub(super) fn data_dir(&self) -> &Path {
        Path::new(&self.data_dir)
    }

    /// Returns for each running pod whether it is routed, or `None` if it has no network of its own.
    pub(super) fn running_pods<T>(&self, read: impl FnOnce(&mut dyn Iterator<Item = Option<bool>>) -> T) -> T {
        let nodes = self.nodes.iter().map(|(node, _)| self.data_dir().join("nodes").join(node.as_str()));
        let runtimes: Vec<PathBuf> = nodes.flat_map(|node| [node.join(CONTAINERS_DIR), node]).collect();
        read(&mut steersman_runtime::running_pods(&runtimes))
    }
}

/// The parts of a server or agent that its data path uses.
#[derive(Clone)]
pub(crate) struct PathPorts {
    pub(crate) keys: Arc<TunnelKeys>,
    /// The pages of each node for monitors.
    pub(crate) pages: BTreeMap<Str, Pages>,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
}
