//! Builder methods that configure a cluster's nodes and their runtimes.

use super::ClusterBuilder;
use crate::Provisioner;
use crate::functions::Registry;
use crate::nodes::declared::SimulatedNode;
use steersman_application::eviction::EvictionSettings;
use steersman_domain::Str;

impl ClusterBuilder {
    /// Sets the number of nodes in this process. Each gets an equal share of the machine. Defaults to 1.
    ///
    /// ```
    /// use steersman::domain::Node;
    /// use steersman::{Cluster, Query};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = Cluster::builder().nodes(3).start().await?;
    /// assert_eq!(cluster.list::<Node>(&Query::all()).await?.len(), 3);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn nodes(mut self, nodes: u16) -> Self {
        self.nodes = nodes;
        self
    }

    /// Limits the number of pods on each node in this process. Defaults to 110, as in Kubernetes. A node has enough
    /// addresses for 254 pods that run processes.
    #[must_use]
    pub fn max_pods(mut self, pods: u16) -> Self {
        self.max_pods = Some(pods);
        self
    }

    /// Makes each node in this process wait for a permit before it starts or adopts any pods.
    #[doc(hidden)]
    #[must_use]
    pub fn start_turns(mut self, turns: Option<std::sync::Arc<tokio::sync::Semaphore>>) -> Self {
        self.start_turns = turns;
        self
    }

    /// Adds nodes that a provisioner creates and keeps running.
    ///
    /// If a node's agent exits or stops sending heartbeats, the node is restarted and adopts its pods. After several
    /// failed restarts, the cluster gives up on the node and moves its pods (see
    /// [`Healing::recovery`](crate::Healing::recovery)). Provisioned nodes join through the API, so the cluster needs a
    /// listen address. Nodes on this machine each get an equal share of it.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use steersman::domain::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError};
    /// use steersman::{Cluster, Provisioner};
    /// use tokio::sync::Notify;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// struct FullCloud(Notify);
    ///
    /// #[async_trait::async_trait]
    /// impl NodeProvisioner for FullCloud {
    ///     async fn nodes(&self) -> Result<Fleet, ProvisionError> {
    ///         Ok(Fleet { turn: 0, nodes: Vec::new() })
    ///     }
    ///     async fn changed(&self, _turn: u64) {
    ///         std::future::pending().await
    ///     }
    ///     async fn provision(&self, order: &NodeRequest) -> Result<(), ProvisionError> {
    ///         self.0.notify_one();
    ///         Err(ProvisionError::Refused(format!("no machine is left for {}", order.name)))
    ///     }
    ///     async fn restart(&self, order: &NodeRequest) -> Result<(), ProvisionError> {
    ///         self.provision(order).await
    ///     }
    ///     async fn remove(&self, _name: &str) -> Result<(), ProvisionError> {
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let cloud = Arc::new(FullCloud(Notify::new()));
    /// let builder = Cluster::builder().listen("127.0.0.1:0".parse()?);
    /// let cluster = builder.provisioned_nodes(1, Provisioner::Own(cloud.clone())).start().await?;
    /// cloud.0.notified().await;
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn provisioned_nodes(mut self, nodes: u16, provisioner: Provisioner) -> Self {
        self.provisioned = (nodes > 0).then_some((nodes, provisioner));
        self
    }

    /// Adds simulated nodes for pods that use the `simulated` runtime. Each node reports 32 cores and 64 GiB of memory,
    /// but does not actually run anything.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::Cluster;
    /// use steersman::domain::Pod;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = Cluster::builder().nodes(0).simulated_nodes(10).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn simulated_nodes(mut self, nodes: u16) -> Self {
        self.simulated_nodes = nodes;
        self
    }

    /// Adds a node with the resources you declare, regardless of what the machine really has.
    ///
    /// The node runs functions, pods that use the `simulated` runtime and, if there is a data directory, processes.
    /// Once you declare a node, [`ClusterBuilder::nodes`] is ignored.
    #[must_use]
    pub fn declared_node(mut self, node: SimulatedNode) -> Self {
        self.declared.push(node);
        self
    }

    pub(crate) fn declares_nodes(&self) -> bool {
        !self.declared.is_empty()
    }

    /// Sets the runtime for pods that don't specify a `runtimeClassName`.
    ///
    /// By default, a pod uses `task` if all of its images are registered functions. Other pods use `container`, as
    /// Kubernetes manifests expect. Without a data directory, they use `simulated` if there are simulated nodes, and
    /// `task` otherwise.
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

    /// Sets the runtime for pods that specify neither a `runtimeClassName` nor an image. You only need this if it
    /// should differ from the default runtime.
    ///
    /// If the default runtime is `container`, new pods and workloads without an image are rejected, so this applies
    /// only to the pods of workloads that are already stored.
    #[must_use]
    pub fn imageless_runtime(mut self, handler: &str) -> Self {
        self.imageless_runtime = Some(handler.into());
        self
    }

    /// Restricts the nodes in this process to the given runtimes: any of `container`, `process` and `task`.
    ///
    /// By default, nodes offer every runtime they support. A pod that needs another runtime stays pending until a node
    /// that offers it joins. Use `NAME=container` to give that runtime an additional handler name.
    #[must_use]
    pub fn runtimes(mut self, handlers: &[&str]) -> Self {
        self.runtimes = Some(handlers.iter().map(|handler| Str::from(*handler)).collect());
        self
    }

    /// Sets when the nodes in this process evict pods, and what they reserve for the host.
    #[must_use]
    pub fn eviction(mut self, settings: EvictionSettings) -> Self {
        self.eviction = settings;
        self
    }

    /// Sets the first node's name, which is also the prefix for the other nodes' names. Defaults to the host name.
    #[must_use]
    pub fn node_name(mut self, name: &str) -> Self {
        self.node_name = Some(name.into());
        self
    }

    /// Sets the functions available to pods that use the `task` runtime. Defaults to an empty registry. You can
    /// register more at any time through [`Cluster::functions`](crate::Cluster::functions).
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::Cluster;
    /// use steersman::domain::Pod;
    /// use steersman::functions::{Context, Registry};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let functions = Registry::default();
    /// functions.register("app", async |mut ctx: Context, (): ()| {
    ///     ctx.answer_each(|text: String| async move { Ok::<String, String>(text) }).await;
    /// })?;
    /// let cluster = Cluster::builder().functions(functions).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn functions(mut self, functions: Registry) -> Self {
        self.functions = functions;
        self
    }

    /// Sets the executor that runs functions. Defaults to the executor that starts the cluster. Use a separate one to
    /// keep a blocking function from delaying the controllers.
    #[must_use]
    pub fn functions_on(mut self, executor: tokio::runtime::Handle) -> Self {
        self.functions_on = Some(executor);
        self
    }
}
