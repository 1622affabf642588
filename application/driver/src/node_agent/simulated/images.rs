//! Images without content, and a registry in memory. Pulls take time by the clock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use steersman_application::controllers::fnv64;
use steersman_domain::ports::{
    Clock, Image, ImageError, ImageStore, ProgressFn, PullProgress, PullRequest, RegistryCredential,
};
use steersman_domain::{ImageReference, Probe};

const BYTES_PER_SECOND: u64 = 10_000_000;

/// An image in the simulated registry.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PublishedImage {
    /// Duration of a pull, in seconds.
    pub pull_seconds: u64,
    /// The account that a pull needs.
    pub credential: Option<RegistryCredential>,
    /// The `HEALTHCHECK` of the image.
    pub health_check: Option<Probe>,
}

#[derive(Default)]
struct State {
    published: BTreeMap<ImageReference, PublishedImage>,
    present: BTreeMap<String, Image>,
    pulls: usize,
}

/// A simulated image store.
pub struct SimulatedImages {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

impl std::fmt::Debug for SimulatedImages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulatedImages").finish_non_exhaustive()
    }
}

impl SimulatedImages {
    /// Creates an empty store with an empty registry.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        SimulatedImages { clock, state: Mutex::default() }
    }

    /// Adds an image to the registry.
    pub fn publish(&self, reference: ImageReference, image: PublishedImage) {
        self.lock().published.insert(reference, image);
    }

    /// Adds an image to the node, as from an archive.
    pub fn load(&self, reference: &ImageReference) {
        self.add(reference, 0, true);
    }

    /// Returns the number of pulls that have begun.
    pub fn pulls(&self) -> usize {
        self.lock().pulls
    }

    fn add(&self, reference: &ImageReference, size_bytes: u64, is_loaded: bool) -> Image {
        let name = reference.to_string();
        let digest = |kind: &str| format!("sha256:{:064x}", fnv64(&[kind, &name])).into();
        let image = Image { name: name.as_str().into(), id: digest("id"), digest: digest(""), size_bytes, is_loaded };
        self.lock().present.insert(name, image.clone());
        image
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl ImageStore for SimulatedImages {
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError> {
        Ok(self.lock().present.get(&reference.to_string()).cloned())
    }

    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError> {
        self.lock().pulls += 1;
        let published = self.lock().published.get(&request.reference).cloned();
        let published = published.ok_or_else(|| ImageError::NotFound("manifest unknown".into()))?;
        if published.credential.is_some_and(|needed| !request.credentials.contains(&needed)) {
            return Err(ImageError::Denied("authentication required".into()));
        }
        let total_bytes = published.pull_seconds * BYTES_PER_SECOND;
        for second in 0..published.pull_seconds {
            progress(PullProgress { done_bytes: second * BYTES_PER_SECOND, total_bytes });
            self.clock.sleep(Duration::from_secs(1)).await;
        }
        Ok(self.add(&request.reference, total_bytes, false))
    }

    async fn health_check(&self, image: &Image) -> Result<Option<Probe>, ImageError> {
        let Ok(reference) = image.name.parse::<ImageReference>() else { return Ok(None) };
        Ok(self.lock().published.get(&reference).and_then(|published| published.health_check.clone()))
    }

    async fn list(&self) -> Result<Vec<Image>, ImageError> {
        Ok(self.lock().present.values().cloned().collect())
    }

    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError> {
        Ok(self.lock().present.remove(&reference.to_string()).is_some())
    }

    /// Removes nothing, since there is no disk that could fill.
    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError> {
        Ok(Vec::new())
    }
}
