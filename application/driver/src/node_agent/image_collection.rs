//! Collects the unused images of a node.

use super::shared::Shared;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::ImageStore;

/// Interval between collections, as in the kubelet.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(300);

/// Runs until it is dropped.
pub(super) async fn run(shared: Arc<Shared>, store: Arc<dyn ImageStore>) {
    loop {
        shared.clock.sleep(COLLECTION_INTERVAL).await;
        collect(&*store).await;
    }
}

/// Removes unused images if the disk is nearly full.
pub(super) async fn collect(store: &dyn ImageStore) {
    match store.collect_garbage().await {
        Ok(removed) => {
            for image in removed {
                tracing::info!(image = %image.name, "removed an unused image because the disk is nearly full");
            }
        }
        Err(error) => tracing::warn!(%error, "cannot collect unused images"),
    }
}
