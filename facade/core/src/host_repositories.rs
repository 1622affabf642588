//! A cluster that keeps its pods and nodes in the repositories of the host program.

mod restore;

use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Clock, Entropy, NodeRepository, PodRepository, Store};
use steersman_store::WriteThroughStore;

/// The repositories that the host program provides.
#[derive(Clone)]
pub(crate) struct HostRepositories {
    pub(crate) pods: Arc<dyn PodRepository>,
    pub(crate) nodes: Arc<dyn NodeRepository>,
}

impl std::fmt::Debug for HostRepositories {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostRepositories").finish_non_exhaustive()
    }
}

/// Repositories in use by a cluster. Dropping this value leaves them to the next cluster, even if the host
/// program still has a handle of the old one.
pub(crate) struct OpenRepositories {
    pub(crate) store: Arc<WriteThroughStore>,
    /// The highest revision that the repositories had at the start.
    pub(crate) revision: u64,
}

impl OpenRepositories {
    /// Leaves the repositories after the running write.
    pub(crate) async fn close(self) {
        self.store.flush().await;
    }
}

impl Drop for OpenRepositories {
    fn drop(&mut self) {
        self.store.close();
    }
}

impl HostRepositories {
    /// Replaces the pods and nodes of a store by those of the repositories. The store of the result writes
    /// to both.
    pub(crate) async fn open(
        &self,
        inner: Arc<dyn Store>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Result<OpenRepositories, ApiError> {
        let (store, objects) =
            WriteThroughStore::open(inner.clone(), self.pods.clone(), self.nodes.clone(), clock.clone()).await?;
        let revision = objects.iter().map(|object| object.meta().resource_version.0).max().unwrap_or_default();
        restore::restore(&*inner, objects, clock.now(), entropy).await?;
        Ok(OpenRepositories { store: Arc::new(store), revision })
    }
}
