//! The options of a node that joins a cluster.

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
    /// URL of a server, `https://HOST:PORT`. Separate several servers of one cluster with commas;
    /// the node uses one that responds.
    pub server: String,
    /// Join token, which is valid for one use. A node that has joined before needs none.
    pub token: Option<JoinToken>,
    /// IP address by which other nodes reach this one. `None`: the local address of the route to
    /// the server. If NAT translates it, the node listens on that local address.
    pub address: Option<IpAddr>,
    /// Port of that address for traffic from other nodes. 0 takes 6450, or a free one if that is in use.
    pub tunnel_port: u16,
    /// Name of the node. `None`: the host name.
    pub name: Option<String>,
    /// Directory for the node's certificate and the state of its runtimes.
    pub data_dir: PathBuf,
    /// See [`crate::ClusterBuilder::shim`].
    pub shim: Vec<OsString>,
    /// Number of equal nodes that share this machine, including this one. 1: the node has the whole
    /// machine.
    pub machine_parts: u16,
    /// Window over which the usage of pods is averaged; see [`crate::Autoscaling::window`].
    pub usage_window: Duration,
    /// Source of usage metrics.
    pub metrics: Metrics,
}

/// Further settings of a node, beside those in [`NodeOptions`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeSettings {
    /// Maximum number of pods. `None`: 110, as in Kubernetes.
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
    /// Declared resources and labels of the node, which replace those of the machine. Its name is
    /// ignored. The node also runs pods of the runtime `simulated`.
    pub declared: Option<SimulatedNode>,
    /// Runtimes to offer, out of `container` and `process`. `None`: both.
    pub runtimes: Option<Vec<String>>,
    /// Access to registries, and the place of images.
    pub images: ImageSettings,
    /// Thresholds of eviction, and resources for the host.
    pub eviction: EvictionSettings,
    /// The network of this host.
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
