//! Collects the unused images of a node.

use crate::node_agent::core::Core;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::image_sharing::sent::names_on_node;
use steersman_application::pod::volume_image_reference;
use steersman_domain::ports::ImageStore;
use steersman_domain::sent_images::stored_name;

/// Interval at which the images of the pods are marked as used. A store keeps an image for two minutes after a use.
const USE_INTERVAL: Duration = Duration::from_secs(60);
/// Those intervals between two collections: five minutes, as in the kubelet.
const USES_PER_COLLECTION: u32 = 5;

/// Runs until it is dropped.
pub(super) async fn run(core: Arc<Core>, store: Arc<dyn ImageStore>) {
    loop {
        for _ in 0..USES_PER_COLLECTION {
            core.clock.sleep(USE_INTERVAL).await;
            mark_as_used(&core, &*store).await;
        }
        collect(&*store).await;
    }
}

/// Keeps the images that the pods may need again, although no container runs in them: those of init containers, of
/// containers that wait for a restart, and of the volumes of both.
async fn mark_as_used(core: &Core, store: &dyn ImageStore) {
    let mut images = BTreeSet::new();
    for (_, pod) in core.registry.all().into_iter().filter(|(_, pod)| !pod.is_terminal()) {
        for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
            images.extend(names_on_node(&pod, container));
            for (volume, source) in pod.spec.image_volumes(container) {
                let Ok(name) = volume_image_reference(volume, &source) else { continue };
                images.extend(stored_name(&pod.metadata.namespace, &name));
                images.insert(name);
            }
        }
    }
    for image in &images {
        let _reported_by_the_next_start = store.find(image).await;
    }
}

/// Removes unused images if the disk is nearly full.
pub(crate) async fn collect(store: &dyn ImageStore) {
    match store.collect_garbage().await {
        Ok(removed) => {
            for image in removed {
                tracing::info!(image = %image.name, "removed an unused image because the disk is nearly full");
            }
        }
        Err(error) => tracing::warn!(%error, "failed to garbage collect unused images"),
    }
}
