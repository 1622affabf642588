//! The builder for several servers with Raft, live or in virtual time.

use super::ClusterBuilder;

/// Configures and starts several servers. See [`ClusterBuilder::servers`]. Needs the feature `raft`.
#[derive(Clone, Debug)]
pub struct ServersBuilder {
    pub(crate) options: ClusterBuilder,
    pub(crate) count: u16,
}

impl ClusterBuilder {
    /// Returns a builder for `count` servers with this configuration in this process. They
    /// replicate their store, and tolerate the loss of any minority.
    ///
    /// Each has its state in a folder of the data directory, or of a temporary directory if there
    /// is none. They listen on loopback. Needs the feature `raft`.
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
