//! Builder methods that plug in the host program's own adapters.

use super::ClusterBuilder;
use super::host_ports::HostConsensus;
use crate::Provisioner;
use crate::host_repositories::HostRepositories;
use crate::mocks::{HostAdapters, Loans};
use std::sync::Arc;
use steersman_domain::ports::{Consensus, HealthMonitor, NodeRepository, PodRepository, Runtime};

impl ClusterBuilder {
    /// Replaces the adapters of the host program by loans.
    pub(crate) fn lend_adapters(&mut self) -> Loans {
        Loans::of(HostAdapters {
            scheduling: &mut self.scheduling,
            autoscaling: &mut self.autoscaling,
            healing: &mut self.healing,
            metrics: &mut self.metrics,
            nodes: &mut self.adapters,
            repositories: self.repositories.as_mut(),
            consensus: self.consensus.as_mut().map(|consensus| &mut consensus.0),
            provisioner: match &mut self.provisioned {
                Some((_, Provisioner::Own(provisioner))) => Some(provisioner),
                Some((_, Provisioner::Processes(_))) | None => None,
            },
        })
    }

    /// Connects to the database of the setting `repositories`.
    #[cfg(feature = "postgres")]
    pub(super) async fn connect_repositories(&mut self) -> Result<(), steersman_application::client::ApiError> {
        use steersman_application::client::ApiError;
        let Some(url) = &self.repositories_url else { return Ok(()) };
        let connected = steersman_store::PostgresRepository::connect(&url.0).await;
        let repository =
            Arc::new(connected.map_err(|error| ApiError::Unavailable(format!("`repositories`: {error}")))?);
        self.repositories = Some(HostRepositories { pods: repository.clone(), nodes: repository });
        Ok(())
    }

    /// Stores the cluster's pods and nodes in these repositories, including in simulations. All other objects stay in
    /// the cluster's store.
    ///
    /// At startup, the pods and nodes in the repositories replace those in the store. A write is acknowledged once the
    /// repository has saved it, and fails if the repository fails, panics, or does not respond within 10 seconds. The
    /// cluster must be the only writer while it runs, so startup fails if the store is one that several servers can
    /// share.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use steersman::domain::ports::PodRepository as _;
    /// use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let pods = Arc::new(InMemoryPodRepository::new());
    /// let nodes = Arc::new(InMemoryNodeRepository::new());
    /// let cluster = steersman::Cluster::builder().repositories(pods.clone(), nodes).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// assert!(pods.find("default", "p").await?.is_some());
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn repositories(mut self, pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        self.repositories = Some(HostRepositories { pods, nodes });
        #[cfg(feature = "postgres")]
        self.repositories_url.take();
        self
    }

    /// Adds a runtime to each node in this process. `make` is called with the node's name to create it.
    ///
    /// The runtime replaces any built-in runtime with the same handler. Pods select it with `runtimeClassName`, or you
    /// can make it the default with [`ClusterBuilder::default_runtime`].
    #[must_use]
    pub fn runtime(mut self, make: impl Fn(&str) -> Arc<dyn Runtime> + Send + Sync + 'static) -> Self {
        self.adapters.runtimes.push(Arc::new(move |node, mut runtimes| {
            let runtime = make(node);
            runtimes.retain(|other| other.handler() != runtime.handler());
            runtimes.push(runtime);
            runtimes
        }));
        self
    }

    /// Wraps every runtime on the nodes in this process, including those added by earlier calls to
    /// [`ClusterBuilder::runtime`].
    ///
    /// `wrap` receives the runtime and its node's name, and returns the runtime to use instead.
    #[must_use]
    pub fn wrap_runtimes(
        mut self,
        wrap: impl Fn(&str, Arc<dyn Runtime>) -> Arc<dyn Runtime> + Send + Sync + 'static,
    ) -> Self {
        let step = move |node: &str, all: Vec<Arc<dyn Runtime>>| all.into_iter().map(|it| wrap(node, it)).collect();
        self.adapters.runtimes.push(Arc::new(step));
        self
    }

    /// Uses `monitor` to run the probes for all pods on the nodes in this process. By default, each runtime probes its
    /// own pods.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::time::Duration;
    /// use steersman::Cluster;
    /// use steersman::domain::Pod;
    /// use steersman::domain::ports::{HealthCheck, HealthMonitor, Unhealthy};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// struct Optimist;
    ///
    /// #[async_trait::async_trait]
    /// impl HealthMonitor for Optimist {
    ///     async fn check(&self, _: &HealthCheck) -> Result<(), Unhealthy> {
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let cluster = Cluster::builder().nodes(0).simulated_nodes(1).health_monitor(Arc::new(Optimist)).start().await?;
    /// let container = "{name: c, image: app, readinessProbe: {exec: {command: [ready]}}}";
    /// cluster.apply(&format!("{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{container}]}}}}")).await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn health_monitor(self, monitor: Arc<dyn HealthMonitor>) -> Self {
        self.wrap_health_monitors(move |_| monitor.clone())
    }

    /// Wraps the health monitor of every runtime in this process, replacing it with whatever `wrap` returns.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::time::Duration;
    /// use steersman::Cluster;
    /// use steersman::domain::Pod;
    /// use steersman::domain::ports::{HealthCheck, HealthMonitor, Unhealthy};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// struct Reporting(Arc<dyn HealthMonitor>);
    ///
    /// #[async_trait::async_trait]
    /// impl HealthMonitor for Reporting {
    ///     async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
    ///         self.0.check(check).await.inspect_err(|reason| println!("{}: {}", check.container, reason.0))
    ///     }
    /// }
    ///
    /// let builder = Cluster::builder().nodes(0).simulated_nodes(1);
    /// let cluster = builder.wrap_health_monitors(|inner| Arc::new(Reporting(inner))).start().await?;
    /// let container = "{name: c, image: app, readinessProbe: {exec: {command: [ready]}}}";
    /// cluster.apply(&format!("{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{container}]}}}}")).await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn wrap_health_monitors(
        mut self,
        wrap: impl Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor> + Send + Sync + 'static,
    ) -> Self {
        self.adapters.monitors.push(Arc::new(wrap));
        self
    }

    /// Sets the consensus implementation that decides when this server runs the controllers and the scheduler.
    ///
    /// It must pass the `domain::testing::consensus` conformance suite, and its terms must not be lower than those of
    /// the store's previous leaders. A Raft-replicated store has its own consensus and rejects this setting.
    ///
    /// ```
    /// use steersman::Cluster;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let first = Cluster::builder().server_name("first").start().await?;
    /// let second = Cluster::builder().consensus(first.consensus().clone()).start().await?;
    /// assert_eq!(second.consensus().state().await.leader.as_deref(), Some("first"));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn consensus(mut self, consensus: Arc<dyn Consensus>) -> Self {
        self.consensus = Some(HostConsensus(consensus));
        self
    }

    /// Stores the leader lease in Redis, for servers that share a PostgreSQL database.
    ///
    /// The URL has the form `redis://[USER:PASSWORD@]HOST:PORT/DB` or `rediss://…`. Terms still come from the database,
    /// so Redis does not need persistence.
    ///
    /// Requires the `redis` feature.
    #[cfg(feature = "redis")]
    #[must_use]
    pub fn redis(mut self, url: &str) -> Self {
        self.redis = Some(super::host_ports::SecretUrl(url.to_owned()));
        self
    }
}
