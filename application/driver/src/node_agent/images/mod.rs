//! The images of a node: their pulls and their copies from other nodes, their supply to those, and the collection of
//! unused ones.

mod collection;
mod lookup;
mod peers;
mod pinned;
mod provide;
pub(crate) mod receive;
mod sources;
pub(crate) mod supply;
mod unkept_volumes;

use super::core::Core;
use crate::spawner::SpawnHandle;
pub(crate) use collection::collect;
use parking_lot::Mutex;
pub(crate) use provide::{Images, provide};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::pod::PullFailures;
use steersman_domain::ImageReference;
use unkept_volumes::UnkeptVolumes;

/// The state of the images of one pod.
#[derive(Default)]
pub(crate) struct PodImages {
    pull_failures: Mutex<BTreeMap<ImageReference, PullFailures>>,
    pub(crate) unkept_volumes: UnkeptVolumes,
}

impl PodImages {
    fn pull_failures(&self, image: &ImageReference) -> PullFailures {
        self.pull_failures.lock().get(image).cloned().unwrap_or_default()
    }

    fn set_pull_failures(&self, image: &ImageReference, failures: Option<PullFailures>) {
        let mut all = self.pull_failures.lock();
        all.remove(image);
        all.extend(failures.map(|failures| (image.clone(), failures)));
    }
}

/// Starts the collection of unused images in each runtime that has images.
pub(crate) fn start_collection(core: &Arc<Core>) -> Vec<SpawnHandle> {
    let stores = core.runtimes.values().filter_map(|runtime| runtime.images());
    stores.map(|store| core.spawner.spawn("agent-images", Box::pin(collection::run(Arc::clone(core), store)))).collect()
}
