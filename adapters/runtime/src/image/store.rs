//! The implementation of the image port.

use super::copies::{self, BlobReader, Transfer};
use super::disk::{Contents, Disk};
use super::download::blocking;
use super::pull::Pull;
use super::settings::ImageSettings;
use super::{archive, collection, details, layer, uploads};
use crate::helper::Helper;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ImageReference;
use steersman_domain::ports::{
    BlobSource, HeldImage, Image, ImageBlob, ImageDetails, ImageError, ImageStore, ProgressFn, PullProgress,
    PullRequest, StreamReceiver,
};
use steersman_domain::sent_images::{ImageUploads, MissingBlob, UploadError};
use tokio::sync::{Semaphore, watch};

/// Layers that are fetched at the same time. Docker takes 3, which leaves fast lines idle.
const MAX_PARALLEL_LAYERS: usize = 6;

/// The progress of a pull, and in the end its result.
type PullState = (PullProgress, Option<Result<Image, ImageError>>);

/// The images in a directory. Clones are cheap and share their pulls.
#[derive(Clone, Debug)]
pub struct LocalImages {
    disk: Arc<Disk>,
    settings: Arc<ImageSettings>,
    slots: Arc<Semaphore>,
    /// The running pulls. The replicas of a set wait for the same one.
    pulls: Arc<Mutex<BTreeMap<PullRequest, watch::Sender<PullState>>>>,
}

impl LocalImages {
    /// Opens the store of a data directory, and creates it if it is missing. `shim` is the command of
    /// [`crate::ProcessConfig::shim`], which unpacks layers.
    ///
    /// # Errors
    /// When the directory cannot be created.
    pub fn open(data_dir: &Path, settings: ImageSettings, shim: Vec<OsString>) -> io::Result<Self> {
        let root = settings.directory.clone().unwrap_or_else(|| data_dir.join("images"));
        Ok(LocalImages {
            disk: Arc::new(Disk::open(&root, Helper::new(shim))?),
            settings: Arc::new(settings),
            slots: Arc::new(Semaphore::new(MAX_PARALLEL_LAYERS)),
            pulls: Arc::default(),
        })
    }

    /// Lets the store delete the kept logs of its node before it removes an image for space.
    pub(crate) fn take_space_from(&self, logs: &crate::LogArchive) {
        self.disk.logs.get_or_init(|| logs.clone());
    }

    /// Returns the directory of the store.
    pub fn directory(&self) -> &Path {
        &self.disk.root
    }

    /// Adds the images of a tar archive in the format of `docker save` or the OCI image layout, plain
    /// or compressed. `name` replaces the names of its only image. Blocks.
    ///
    /// # Errors
    /// When the archive is invalid or has an image without a name, or the disk is full even without
    /// the unused images. No name is added then.
    pub fn load(&self, archive: impl Read, name: Option<&ImageReference>) -> Result<Vec<Image>, ImageError> {
        archive::load(&self.disk, self.settings.collection_threshold, archive, name)
    }

    /// Adds the image `name`, which is `base` with a plain tar archive as its top layer. It counts as loaded. Blocks.
    ///
    /// # Errors
    /// When `base` is missing, and as [`load`](Self::load).
    pub fn add_layer(&self, base: &ImageReference, tar: &[u8], name: &ImageReference) -> Result<Image, ImageError> {
        layer::add(&self.disk, self.settings.collection_threshold, base, tar, name)
    }

    /// Writes images as an archive that [`load`](Self::load) and `docker load` read. Blocks.
    ///
    /// # Errors
    /// When an image is missing, or the output fails.
    pub fn save(&self, references: &[ImageReference], output: impl Write) -> Result<(), ImageError> {
        archive::save(&self.disk, references, output)
    }

    pub(crate) fn contents(&self, id: &str) -> Result<Contents, ImageError> {
        self.disk.contents(id)
    }

    pub(crate) fn helper(&self) -> &Helper {
        &self.disk.helper
    }

    /// Runs work with an unused path on the file system of the layers, which no collection removes meanwhile.
    pub(crate) fn with_scratch<T>(&self, work: impl FnOnce(PathBuf) -> T) -> T {
        let _unless_the_store_is_unusable = self.disk.protect();
        work(self.disk.scratch())
    }

    /// Subscribes to the running pull of a request, or starts one.
    fn join_pull(&self, request: &PullRequest) -> watch::Receiver<PullState> {
        let mut pulls = self.pulls.lock();
        if let Some(running) = pulls.get(request) {
            return running.subscribe();
        }
        let (state, receiver) = watch::channel(PullState::default());
        pulls.insert(request.clone(), state.clone());
        tokio::spawn(self.clone().run_pull(request.clone(), state));
        receiver
    }

    async fn run_pull(self, request: PullRequest, state: watch::Sender<PullState>) {
        let reporter = state.clone();
        let progress = Arc::new(move |now| reporter.send_modify(|(progress, _)| *progress = now));
        let LocalImages { disk, settings, slots, pulls } = self.clone();
        let pull = Pull { disk: disk.clone(), settings, slots, request, progress, wanted: Mutex::default() };
        let mut running = Box::pin(async {
            // The pull itself reports a disk that is too full.
            let _failed = self.collect_garbage().await;
            pull.run().await
        });
        let result = loop {
            tokio::select! {
                biased;
                result = &mut running => break result,
                () = state.closed() => {}
            }
            // Another caller may have subscribed in the meantime.
            let mut pulls = pulls.lock();
            if state.is_closed() {
                pulls.remove(&pull.request);
                return;
            }
        };
        pulls.lock().remove(&pull.request);
        let has_downloaded = state.borrow().0.total_bytes > 0;
        if has_downloaded {
            flush_later(disk);
        }
        state.send_modify(|(_, outcome)| *outcome = Some(result));
    }
}

fn flush_later(disk: Arc<Disk>) {
    tokio::task::spawn_blocking(move || {
        disk.flush().unwrap_or_else(|error| tracing::warn!(%error, "cannot write new images to the disk"));
    });
}

#[async_trait::async_trait]
impl ImageStore for LocalImages {
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError> {
        let disk = self.disk.clone();
        let name = reference.to_string();
        blocking(move || Ok(disk.find(&name)?.map(|record| record.image))).await
    }

    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError> {
        let mut state = self.join_pull(request);
        while state.changed().await.is_ok() {
            let (now, result) = state.borrow_and_update().clone();
            progress(now);
            if let Some(result) = result {
                return result;
            }
        }
        Err(ImageError::Unavailable("the pull was interrupted".into()))
    }

    async fn details(&self, image: &Image) -> Result<ImageDetails, ImageError> {
        let disk = self.disk.clone();
        let id = image.id.clone();
        blocking(move || Ok(details::of(&disk.contents(&id)?.config))).await
    }

    async fn add_name(&self, name: &ImageReference, id: &str, further: &ImageReference) -> Result<(), ImageError> {
        let disk = self.disk.clone();
        let name = name.to_string();
        let id = id.to_owned();
        let further = further.to_string();
        blocking(move || disk.add_name(&name, &id, &further)).await
    }

    async fn list(&self) -> Result<Vec<Image>, ImageError> {
        let disk = self.disk.clone();
        let mut images: Vec<Image> =
            blocking(move || disk.records()).await?.into_iter().map(|(_, r)| r.image).collect();
        images.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(images)
    }

    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError> {
        let disk = self.disk.clone();
        let name = reference.to_string();
        blocking(move || {
            Ok(collection::remove_name(&disk, &name)? && collection::sweep(&disk, Duration::ZERO).map(|_| true)?)
        })
        .await
    }

    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError> {
        let disk = self.disk.clone();
        let threshold = self.settings.collection_threshold;
        blocking(move || {
            uploads::remove_abandoned(&disk);
            collection::collect(&disk, threshold)
        })
        .await
    }

    fn uploads(&self) -> Option<&dyn ImageUploads> {
        Some(self)
    }

    async fn describe(&self, reference: &ImageReference) -> Result<Option<HeldImage>, ImageError> {
        let disk = self.disk.clone();
        let name = reference.to_string();
        blocking(move || Ok(disk.resolve(&name)?.map(copies::describe))).await
    }

    async fn read_blob(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        Ok(Box::new(BlobReader::open(&self.disk, digest).await?))
    }

    async fn fetch_blobs(
        &self,
        image: &HeldImage,
        source: &dyn BlobSource,
        progress: &ProgressFn<'_>,
    ) -> Result<(), ImageError> {
        let transfer = Transfer::new(&self.disk, &self.settings, image, source, progress)?;
        transfer.fetch_blobs().await.map(drop)
    }

    async fn add_copy(
        &self,
        image: &HeldImage,
        source: &dyn BlobSource,
        progress: &ProgressFn<'_>,
    ) -> Result<Image, ImageError> {
        let transfer = Transfer::new(&self.disk, &self.settings, image, source, progress)?;
        let added = transfer.add().await?;
        flush_later(self.disk.clone());
        Ok(added)
    }
}

#[async_trait::async_trait]
impl ImageUploads for LocalImages {
    async fn begin(&self, namespace: &str, blobs: &[ImageBlob], quota: u64) -> Result<Vec<MissingBlob>, UploadError> {
        let disk = self.disk.clone();
        let threshold = self.settings.collection_threshold;
        let namespace = namespace.to_owned();
        let blobs = blobs.to_vec();
        blocking(move || Ok(uploads::begin(&disk, threshold, &namespace, &blobs, quota))).await?
    }

    async fn write(&self, namespace: &str, blob: &ImageBlob, offset: u64, bytes: Bytes) -> Result<(), UploadError> {
        let disk = self.disk.clone();
        let namespace = namespace.to_owned();
        let blob = blob.clone();
        blocking(move || Ok(uploads::write(&disk, &namespace, &blob, offset, &bytes))).await?
    }

    async fn finish(&self, image: &HeldImage) -> Result<(), UploadError> {
        let disk = self.disk.clone();
        let image = image.clone();
        blocking(move || Ok(uploads::finish(&disk, &image))).await??;
        flush_later(self.disk.clone());
        Ok(())
    }
}
