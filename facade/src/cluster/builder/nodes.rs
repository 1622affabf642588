//! The methods of the builder that choose the nodes of a cluster, and their runtimes.

use super::ClusterBuilder;
use crate::Provisioner;
use crate::functions::Registry;
use crate::nodes::declared::SimulatedNode;
use std::ffi::OsString;
use steersman_application::eviction::EvictionSettings;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::Str;
use steersman_runtime::{DeviceSetting, ImageSettings};

impl ClusterBuilder {
    /// Sets the number of nodes in this process; each gets an equal share of the machine. By
    /// default 1.
    #[must_use]
    pub fn nodes(mut self, nodes: u16) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the name by which pods can run this program, whatever its file is called. By default
    /// the file name.
    #[must_use]
    pub fn program_name(mut self, name: &str) -> Self {
        self.program_name = Some(name.into());
        self
    }

    /// Limits the number of pods per node of this process. By default 110, as in Kubernetes. A node
    /// has addresses for 254 pods with processes.
    #[must_use]
    pub fn max_pods(mut self, pods: u16) -> Self {
        self.max_pods = Some(pods);
        self
    }

    /// Limits the number of processes and threads in each container on the nodes of this process. By
    /// default 4,096; 0 is no limit.
    #[must_use]
    pub fn pod_max_pids(mut self, pids: u32) -> Self {
        self.pod_max_pids = Some(pids);
        self
    }

    /// Lets the containers on the nodes of this process set these sysctls, beside the safe ones.
    #[must_use]
    pub fn allowed_unsafe_sysctls(mut self, allowed: impl IntoIterator<Item = AllowedSysctl>) -> Self {
        self.allowed_unsafe_sysctls = allowed.into_iter().collect();
        self
    }

    /// Offers devices of this host to the containers on the first node, as extended resources.
    ///
    /// ```
    /// # fn main() -> Result<(), steersman::InvalidDeviceSetting> {
    /// let builder = steersman::Cluster::builder().devices(["example.com/dri:4=/dev/dri".parse()?]);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn devices(mut self, devices: impl IntoIterator<Item = DeviceSetting>) -> Self {
        self.devices = devices.into_iter().collect();
        self
    }

    /// Adds nodes that a provisioner creates and keeps running.
    ///
    /// A node whose agent exits or stops sending heartbeats is restarted and adopts its pods. After
    /// several failed restarts the node is given up and its pods move (see
    /// [`Healing::recovery`](crate::Healing::recovery)).
    /// The nodes join through the API, so it must listen on an address. Nodes on this machine get
    /// equal shares of it.
    #[must_use]
    pub fn provisioned_nodes(mut self, nodes: u16, provisioner: Provisioner) -> Self {
        self.provisioned = (nodes > 0).then_some((nodes, provisioner));
        self
    }

    /// Adds simulated nodes, which run nothing: 32 cores and 64 GiB each, for pods of the runtime
    /// `simulated`.
    #[must_use]
    pub fn simulated_nodes(mut self, nodes: u16) -> Self {
        self.simulated_nodes = nodes;
        self
    }

    /// Adds a node with declared resources, whatever the machine has.
    ///
    /// It runs functions, processes if there is a data directory, and pods of the runtime
    /// `simulated`. [`ClusterBuilder::nodes`] is ignored if there are declared nodes.
    #[must_use]
    pub fn declared_node(mut self, node: SimulatedNode) -> Self {
        self.declared.push(node);
        self
    }

    pub(crate) fn declares_nodes(&self) -> bool {
        !self.declared.is_empty()
    }

    /// Sets the runtime of pods without `runtimeClassName`.
    ///
    /// By default `container`, as Kubernetes manifests expect, or `task` if all images of the pod name
    /// registered functions. Without a data directory: `simulated` if there are simulated nodes, else `task`.
    #[must_use]
    pub fn default_runtime(mut self, handler: &str) -> Self {
        self.default_runtime = Some(handler.into());
        self
    }

    /// Returns the runtime of pods without `runtimeClassName`.
    pub(crate) fn pod_runtime(&self) -> Str {
        let default = match (&self.data_dir, self.simulated_nodes) {
            (Some(_), _) => "container",
            (None, 0) => "task",
            (None, _) => "simulated",
        };
        self.default_runtime.clone().unwrap_or_else(|| default.into())
    }

    /// Sets the runtime of pods with neither a `runtimeClassName` nor an image, if it differs from
    /// the default runtime.
    #[must_use]
    pub fn imageless_runtime(mut self, handler: &str) -> Self {
        self.imageless_runtime = Some(handler.into());
        self
    }

    /// Limits the runtimes of the nodes in this process to these, out of `container`, `process` and
    /// `task`. By default all that the nodes support. Pods of other runtimes stay pending until a node that
    /// offers them joins. `NAME=container` gives that runtime a further handler name.
    #[must_use]
    pub fn runtimes(mut self, handlers: &[&str]) -> Self {
        self.runtimes = Some(handlers.iter().map(|handler| Str::from(*handler)).collect());
        self
    }

    /// Sets how the nodes in this process reach registries, and where they keep images.
    #[must_use]
    pub fn images(mut self, settings: ImageSettings) -> Self {
        self.images = settings;
        self
    }

    /// Sets when the nodes in this process evict pods, and what they reserve for the host.
    #[must_use]
    pub fn eviction(mut self, settings: EvictionSettings) -> Self {
        self.eviction = settings;
        self
    }

    /// Sets the name of the first node, which is also the prefix of the others. By default the host
    /// name.
    #[must_use]
    pub fn node_name(mut self, name: &str) -> Self {
        self.node_name = Some(name.into());
        self
    }

    /// Sets the command that starts the shim, the process that supervises a pod. The program must
    /// call [`crate::init`] first. By default this program with the argument `__shim`.
    #[must_use]
    pub fn shim(mut self, command: Vec<OsString>) -> Self {
        self.shim = command;
        self
    }

    /// Sets the functions that pods of the runtime `task` can run. By default an empty registry.
    /// [`Cluster::functions`](crate::Cluster::functions) registers more at any time.
    #[must_use]
    pub fn functions(mut self, functions: Registry) -> Self {
        self.functions = functions;
        self
    }

    /// Sets the executor that runs functions. By default the one that starts the cluster. With a
    /// separate executor, a function that blocks does not delay the controllers.
    #[must_use]
    pub fn functions_on(mut self, executor: tokio::runtime::Handle) -> Self {
        self.functions_on = Some(executor);
        self
    }
}
