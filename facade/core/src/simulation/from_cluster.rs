//! Turns a `ClusterBuilder` configuration into a simulation.

use super::{Simulation, SimulationBuilder};
use crate::nodes::declared::simulated_size;
use crate::{ClusterBuilder, Storage};

impl ClusterBuilder {
    /// Returns a setting that virtual time cannot have.
    pub(super) fn needs_machine(&self) -> Option<&'static str> {
        match () {
            () if self.data_dir.is_some() => Some("a data directory"),
            () if self.listen.is_some() => Some("an address to listen on"),
            () if !matches!(self.storage, Storage::DataDir | Storage::Memory) => Some("a database"),
            #[cfg(feature = "postgres")]
            () if self.repositories_url.is_some() => Some("a database"),
            () => None,
        }
    }

    /// Returns a builder that runs the same cluster in virtual time, for tests. The run is fully determined by `seed`.
    ///
    /// The simulation inherits the functions, the adapters and the number of simulated nodes (or of regular nodes, if
    /// there are no simulated ones). Adapters must only wait on the simulation's clock. The simulation always uses its
    /// own store and provisioner. See [`SimulationBuilder`] for more settings.
    ///
    /// Settings that require a real machine cannot be simulated, and are rejected at startup. These are a data
    /// directory, a database, a listen address and processes.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::Cluster;
    /// use steersman::domain::Pod;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let mut simulation = Cluster::builder().nodes(0).simulated_nodes(1).simulated_time(1).start()?;
    /// simulation.run(async |cluster| {
    ///     cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    ///     cluster.sleep(Duration::from_secs(600)).await;
    ///     assert!(cluster.get::<Pod>("default", "p").await?.is_ready());
    ///     Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
    /// })??;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn simulated_time(self, seed: u64) -> SimulationBuilder {
        let needs_machine = self.needs_machine();
        let mut builder = Simulation::builder().seed(seed).default_runtime(&self.pod_runtime());
        builder.detects_functions = self.detects_functions();
        builder.exempts_host = self.api_server.exempts_host;
        builder.history = self.history;
        builder.controllers = self.controllers.clone();
        let builder = if self.declared.is_empty() {
            let provisioned = self.provisioned.as_ref().map_or(0, |(nodes, _)| *nodes);
            let nodes = if self.simulated_nodes > 0 { self.simulated_nodes } else { self.nodes + provisioned };
            builder.nodes(nodes.into(), simulated_size())
        } else {
            self.declared.into_iter().fold(builder, SimulationBuilder::machine)
        };
        let builder = if self.provisioned.is_some() { builder.provisioned() } else { builder };
        let builder = match &self.member {
            Some(member) => builder.server_name(member),
            None => builder,
        };
        let builder = builder.functions(self.functions).scheduling(self.scheduling).autoscaling(self.autoscaling);
        let builder = builder.healing(self.healing).metrics(self.metrics);
        let mut builder = self.rebalancing.into_iter().fold(builder, SimulationBuilder::rebalancing);
        builder.needs_machine = needs_machine;
        builder.repositories = self.repositories;
        builder.adapters = self.adapters;
        builder.consensus = self.consensus.map(|consensus| consensus.0);
        builder
    }
}
