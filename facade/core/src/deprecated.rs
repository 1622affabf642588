//! Former methods, for programs that were written for earlier releases. Other aliases stay at their paths.

use crate::simulation::{SimulatedCluster, SimulationBuilder};
use crate::{Cluster, ClusterBuilder, Handle, Healing, Snapshot, Timeout};
use std::time::Duration;
use steersman_application::client::ApiError;

impl Cluster {
    /// Former name of [`Self::removed`].
    #[deprecated(note = "renamed to `removed`")]
    pub async fn dismissed(&self) {
        self.removed().await
    }

    /// Former name of [`Self::admin`].
    #[deprecated(note = "renamed to `admin`")]
    #[cfg(feature = "server")]
    pub fn keeper(&self) -> &std::sync::Arc<dyn steersman_domain::ports::ClusterAdmin> {
        self.admin()
    }
}

impl ClusterBuilder {
    /// Former name of [`Self::server_name`].
    #[deprecated(note = "renamed to `server_name`")]
    pub fn member(self, name: &str) -> Self {
        self.server_name(name)
    }
}

impl Handle {
    /// Former name of [`Self::snapshot`].
    #[deprecated(note = "renamed to `snapshot`")]
    pub async fn world(&self) -> Result<Snapshot, ApiError> {
        self.snapshot().await
    }
}

impl Healing {
    /// Former name of [`Self::evacuate_compat_after`].
    #[deprecated(note = "renamed to `evacuate_compat_after`")]
    pub fn evacuate_founding_after(self, timeout: Duration) -> Self {
        self.evacuate_compat_after(timeout)
    }
}

impl SimulatedCluster {
    /// Former name of [`Self::snapshot`].
    #[deprecated(note = "renamed to `snapshot`")]
    pub fn world(&self) -> Snapshot {
        self.snapshot()
    }

    /// Former name of [`Self::wait_until_idle`].
    #[deprecated(note = "renamed to `wait_until_idle`")]
    pub async fn rest(&self, quiet: Duration, timeout: Duration) -> Result<(), Timeout> {
        self.wait_until_idle(quiet, timeout).await
    }
}

impl SimulationBuilder {
    /// Former name of [`Self::server_name`].
    #[deprecated(note = "renamed to `server_name`")]
    pub fn member(self, name: &str) -> Self {
        self.server_name(name)
    }
}
