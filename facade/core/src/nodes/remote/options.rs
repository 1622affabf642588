//! Options for a node that joins a cluster.

use crate::nodes::declared::SimulatedNode;
use crate::nodes::local::processes::{Mailboxes, ProcessSettings};
use crate::options::metrics::Metrics;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use steersman_application::eviction::EvictionSettings;
use steersman_application::sandbox::AllowedSysctl;
use steersman_data_path::NetworkSettings;
use steersman_domain::Str;
use steersman_domain::pod_logs::LogRetention;
use steersman_http::JoinToken;
use steersman_runtime::{DeviceSetting, ImageSettings};

/// The configuration of a node that joins a cluster.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// A server URL, as `https://HOST:PORT`. You can list several servers from the same cluster, separated by commas,
    /// and the node uses one that responds.
    pub server: String,
    /// A single-use join token. Not needed if the node has joined before.
    pub token: Option<JoinToken>,
    /// The IP address that other nodes use to reach this one. `None` uses the local address of the route to the server.
    /// If you set a NAT address, the node listens on that local address.
    pub address: Option<IpAddr>,
    /// The port on that address for traffic from other nodes. 0 means 6450, or a free port if 6450 is in use.
    pub tunnel_port: u16,
    /// The node's name. `None` uses the host name.
    pub name: Option<String>,
    /// Directory for the node's certificate and the state of its runtimes.
    pub data_dir: PathBuf,
    /// See [`crate::ClusterBuilder::shim`].
    pub shim: Vec<OsString>,
    /// The number of nodes that share this machine equally, including this one. With 1, the node gets the whole
    /// machine.
    pub machine_parts: u16,
    /// Window over which the usage of pods is averaged; see [`crate::Autoscaling::window`].
    pub usage_window: Duration,
    /// Source of usage metrics.
    pub metrics: Metrics,
}

/// Additional node settings, beyond those in [`NodeOptions`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeSettings {
    /// The maximum number of pods. `None` means 110, as in Kubernetes.
    pub max_pods: Option<u16>,
    /// See [`crate::ClusterBuilder::pod_max_pids`].
    pub pod_max_pids: Option<u32>,
    /// See [`crate::ClusterBuilder::log_retention`].
    pub log_retention: LogRetention,
    /// See [`crate::ClusterBuilder::allowed_unsafe_sysctls`].
    pub allowed_unsafe_sysctls: Vec<AllowedSysctl>,
    /// See [`crate::ClusterBuilder::devices`].
    pub devices: Vec<DeviceSetting>,
    /// See [`crate::ClusterBuilder::program_name`].
    pub program_name: Option<String>,
    /// Declared resources and labels that override the machine's own. The name in this value is ignored. The node also
    /// runs pods that use the `simulated` runtime.
    pub declared: Option<SimulatedNode>,
    /// The runtimes to offer, out of `container` and `process`. `None` offers both.
    pub runtimes: Option<Vec<String>>,
    /// How to reach registries, and where to store images.
    pub images: ImageSettings,
    /// Eviction thresholds, and the resources reserved for the host.
    pub eviction: EvictionSettings,
    /// This host's network settings.
    pub network: NetworkSettings,
}

pub(super) fn process_settings(
    options: &NodeOptions,
    settings: &NodeSettings,
    mailboxes: Mailboxes,
) -> ProcessSettings {
    ProcessSettings {
        shim: options.shim.clone(),
        is_in_server: false,
        mailboxes,
        images: settings.images.clone(),
        pod_max_pids: settings.pod_max_pids,
        log_retention: settings.log_retention,
        devices: settings.devices.clone(),
        program_name: settings.program_name.as_deref().map(Str::from),
    }
}
