//! Images without content, and a registry in memory. Pulls take time by the clock.

use crate::replies;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::fnv64;
use steersman_domain::ports::{
    BlobSource, Clock, HeldImage, Image, ImageAudience, ImageBlob, ImageDetails, ImageError, ImageOrigin, ImageStore,
    ProgressFn, PullProgress, PullRequest, RegistryCredential, StreamOutput, StreamReceiver,
};
use steersman_domain::{ImageReference, MicroTime, Probe, Str};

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
    /// The TCP ports that the image exposes.
    pub ports: Vec<u16>,
    /// The directories that the image declares as volumes.
    pub volumes: Vec<Str>,
}

#[derive(Default)]
struct State {
    published: BTreeMap<ImageReference, PublishedImage>,
    present: BTreeMap<String, HeldImage>,
    /// The digests of the blobs. An image has one, whose content is its own digest.
    blobs: BTreeSet<Str>,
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
        self.state.lock().published.insert(reference, image);
    }

    /// Adds an image to the node, as from an archive. A load at another time has another content.
    pub fn load(&self, reference: &ImageReference) {
        self.add(reference, 0, ImageOrigin::loaded(MicroTime(self.clock.now())));
    }

    /// Returns the number of pulls that have begun.
    pub fn pulls(&self) -> usize {
        self.state.lock().pulls
    }

    fn add(&self, reference: &ImageReference, size_bytes: u64, origin: ImageOrigin) -> Image {
        let name = reference.to_string();
        let version = origin.loaded_at.map(|time| time.to_string()).unwrap_or_default();
        let digest = |kind: &str| format!("sha256:{:064x}", fnv64(&[kind, &name, &version])).into();
        let is_loaded = origin.loaded_at.is_some();
        let image = Image { name: name.as_str().into(), id: digest("id"), digest: digest(""), size_bytes, is_loaded };
        let blobs = vec![ImageBlob::new(&image.id, size_bytes)];
        let mut state = self.state.lock();
        state.blobs.insert(image.id.clone());
        state.present.insert(name, HeldImage::new(image.clone(), blobs, origin));
        image
    }
}

#[async_trait::async_trait]
impl ImageStore for SimulatedImages {
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError> {
        Ok(self.state.lock().present.get(&reference.to_string()).map(|held| held.image.clone()))
    }

    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError> {
        self.state.lock().pulls += 1;
        let published = self.state.lock().published.get(&request.reference).cloned();
        let published = published.ok_or_else(|| ImageError::NotFound("manifest unknown".into()))?;
        if published.credential.as_ref().is_some_and(|needed| !request.credentials.contains(needed)) {
            return Err(ImageError::Denied("authentication required".into()));
        }
        let total_bytes = published.pull_seconds * BYTES_PER_SECOND;
        for second in 0..published.pull_seconds {
            progress(PullProgress { done_bytes: second * BYTES_PER_SECOND, total_bytes });
            self.clock.sleep(Duration::from_secs(1)).await;
        }
        let audience = request.audience(published.credential.as_ref());
        let present = self.state.lock().present.get(&request.reference.to_string()).map(|held| held.origin.clone());
        let origin = match present {
            Some(mut origin) if matches!(origin.audience, ImageAudience::Secret(_)) => {
                origin.widen(&audience);
                origin.copied_from = None;
                origin
            }
            _ => ImageOrigin::pulled(audience),
        };
        Ok(self.add(&request.reference, total_bytes, origin))
    }

    async fn details(&self, image: &Image) -> Result<ImageDetails, ImageError> {
        let mut details = ImageDetails::default();
        if let Ok(reference) = image.name.parse::<ImageReference>()
            && let Some(published) = self.state.lock().published.get(&reference)
        {
            details.check.clone_from(&published.health_check);
            details.ports.clone_from(&published.ports);
            details.volumes.clone_from(&published.volumes);
        }
        Ok(details)
    }

    async fn add_name(&self, name: &ImageReference, id: &str, further: &ImageReference) -> Result<(), ImageError> {
        let mut state = self.state.lock();
        let held = state.present.get(&name.to_string()).filter(|held| held.image.id == id).cloned();
        let mut held = held.ok_or_else(|| ImageError::NotFound(format!("{name} no longer refers to image {id}")))?;
        held.image.name = further.to_string().into();
        state.present.insert(further.to_string(), held);
        Ok(())
    }

    async fn list(&self) -> Result<Vec<Image>, ImageError> {
        Ok(self.state.lock().present.values().map(|held| held.image.clone()).collect())
    }

    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError> {
        Ok(self.state.lock().present.remove(&reference.to_string()).is_some())
    }

    /// Removes nothing, since there is no disk that could fill.
    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError> {
        Ok(Vec::new())
    }

    async fn describe(&self, reference: &ImageReference) -> Result<Option<HeldImage>, ImageError> {
        Ok(self.state.lock().present.get(&reference.to_string()).cloned())
    }

    async fn read_blob(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        if !self.state.lock().blobs.contains(digest) {
            return Err(ImageError::NotFound(format!("layer {digest} is missing")));
        }
        Ok(replies::once(digest.to_owned().into()))
    }

    async fn fetch_blobs(
        &self,
        image: &HeldImage,
        source: &dyn BlobSource,
        _: &ProgressFn<'_>,
    ) -> Result<(), ImageError> {
        for ImageBlob { digest, .. } in &image.blobs {
            if self.state.lock().blobs.contains(digest) {
                continue;
            }
            let mut blob = source.open(digest).await?;
            if blob.next().await != Ok(StreamOutput::Data(digest.to_string().into())) {
                return Err(ImageError::Invalid(format!("the received content does not match the digest {digest}")));
            }
            self.state.lock().blobs.insert(digest.clone());
        }
        Ok(())
    }

    async fn add_copy(
        &self,
        image: &HeldImage,
        source: &dyn BlobSource,
        progress: &ProgressFn<'_>,
    ) -> Result<Image, ImageError> {
        self.fetch_blobs(image, source, progress).await?;
        let mut state = self.state.lock();
        let present = state.present.entry(image.image.name.to_string()).or_insert_with(|| image.clone());
        if !present.outranks(image) {
            present.clone_from(image);
        }
        Ok(present.image.clone())
    }
}
