//! The builder for a multi-server Raft cluster, either live or in virtual time.

use super::ClusterBuilder;

/// Configures and starts several servers. See [`ClusterBuilder::servers`]. Requires the `raft` feature.
#[derive(Clone, Debug)]
pub struct ServersBuilder {
    pub(crate) options: ClusterBuilder,
    pub(crate) count: u16,
}

impl ClusterBuilder {
    /// Returns a builder that runs `count` servers with this configuration in the current process. They replicate their
    /// store, and can survive losing any minority of servers.
    ///
    /// Each server keeps its state in a subdirectory of the data directory, or of a temporary directory if there is
    /// none. The servers listen on loopback. Requires the `raft` feature.
    ///
    /// ```
    /// use steersman::Cluster;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # #[cfg(feature = "testing")] {
    /// let mut simulation = Cluster::builder().servers(3).simulated_time(1)?;
    /// simulation.run(async |servers| {
    ///     let first = servers.wait_for_leader().await;
    ///     servers.crash(first);
    ///     assert_ne!(servers.wait_for_leader().await, first);
    /// })?;
    /// # }
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn servers(self, count: u16) -> ServersBuilder {
        ServersBuilder { options: self, count }
    }
}
