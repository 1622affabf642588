//! Both ends of the copy of an image between nodes. The receiver believes nothing but digests: each blob is hashed
//! before it enters the store, and each layer must unpack to what the configuration names.

use super::collection::{make_room, sweep, with_obstacle};
use super::compression::BUFFER_BYTES;
use super::digest::Hashed;
use super::disk::{BLOBS, Disk, Record};
use super::download::{LayerLock, MAX_QUEUED_CHUNKS, blocking};
use super::lock::FileLock;
use super::manifest::{Descriptor, Manifest, check_digests, printable};
use super::settings::ImageSettings;
use super::unpack::check_space;
use bytes::{Bytes, BytesMut};
use std::fs::{self, File};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ImageReference;
use steersman_domain::ports::{
    BlobSource, HeldImage, Image, ImageBlob, ImageError, ProgressFn, PullProgress, RuntimeError, StreamOutput,
    StreamReceiver,
};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Returns the configuration and the layers of an image.
fn blobs(manifest: &Manifest) -> Vec<&Descriptor> {
    std::iter::once(&manifest.config).chain(&manifest.layers).collect()
}

/// Returns an image as other nodes see it.
pub(super) fn describe(record: Record) -> HeldImage {
    let blobs = blobs(&record.manifest).into_iter().map(|blob| ImageBlob::new(&blob.digest, blob.size)).collect();
    HeldImage::new(record.image, blobs, record.origin)
}

/// Reverses [`describe`], for a description from another node.
pub(super) fn record_of(held: &HeldImage) -> Result<Record, ImageError> {
    let name = held.image.name.parse::<ImageReference>().map_err(|error| ImageError::Invalid(error.to_string()))?;
    let digest = held.image.digest.to_string();
    let mut blobs = Vec::new();
    for blob in &held.blobs {
        blobs.push(Descriptor { digest: blob.digest.to_string(), size: blob.size, ..Descriptor::default() });
    }
    check_digests(blobs.iter().map(|blob| &blob.digest).chain([&digest]))?;
    let Some((config, layers)) = blobs.split_first() else {
        return Err(ImageError::Invalid("the image has no configuration".into()));
    };
    let manifest = Manifest { config: config.clone(), layers: layers.to_vec() };
    Ok(Record::new(&name, &digest, manifest, held.image.is_loaded, held.origin.clone()))
}

/// A blob on its way to another node. The open file outlasts a collection.
pub(super) struct BlobReader(tokio::fs::File);

impl BlobReader {
    pub(super) async fn open(disk: &Disk, digest: &str) -> Result<Self, ImageError> {
        check_digests([&digest.to_owned()])?;
        match tokio::fs::File::open(disk.path(BLOBS, digest)).await {
            Ok(file) => Ok(BlobReader(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ImageError::NotFound(format!("layer {digest} is missing")))
            }
            Err(error) => Err(disk.failed(error)),
        }
    }
}

#[async_trait::async_trait]
impl StreamReceiver for BlobReader {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let mut chunk = BytesMut::with_capacity(BUFFER_BYTES);
        match self.0.read_buf(&mut chunk).await {
            Ok(0) => Ok(StreamOutput::End(0)),
            Ok(_) => Ok(StreamOutput::Data(chunk.freeze())),
            Err(error) => Err(RuntimeError::Unavailable(format!("cannot read a layer: {error}"))),
        }
    }
}

/// One image on its way from another node.
pub(super) struct Transfer<'a> {
    disk: &'a Arc<Disk>,
    settings: &'a ImageSettings,
    record: Record,
    source: &'a dyn BlobSource,
    progress: &'a ProgressFn<'a>,
}

impl<'a> Transfer<'a> {
    pub(super) fn new(
        disk: &'a Arc<Disk>,
        settings: &'a ImageSettings,
        image: &HeldImage,
        source: &'a dyn BlobSource,
        progress: &'a ProgressFn<'a>,
    ) -> Result<Self, ImageError> {
        Ok(Transfer { disk, settings, record: record_of(image)?, source, progress })
    }

    /// Adds the image. If the disk lacks space, removes the unused images and tries again, as a pull does.
    pub(super) async fn add(&self) -> Result<Image, ImageError> {
        let mut result = self.try_to_add().await;
        if let Err(ImageError::NoSpace(_)) = &result {
            let disk = self.disk.clone();
            let threshold = self.settings.collection_threshold;
            let wanted: Vec<String> = blobs(&self.record.manifest).iter().map(|blob| blob.digest.clone()).collect();
            let obstacle = blocking(move || make_room(&disk, threshold, &wanted)).await?;
            result = self.try_to_add().await.map_err(|error| with_obstacle(error, obstacle));
        }
        if let Err(ImageError::NoSpace(_)) = &result {
            // The fetched part would keep the disk full, and so have pods evicted.
            let disk = self.disk.clone();
            let _left_to_the_next_collection = blocking(move || sweep(&disk, Duration::ZERO)).await;
        }
        result
    }

    async fn try_to_add(&self) -> Result<Image, ImageError> {
        let protected = self.fetch_blobs().await?;
        let disk = self.disk.clone();
        let record = self.record.clone();
        blocking(move || install(&disk, record, &protected)).await
    }

    /// Fetches the blobs that the store lacks. Returns the lock that keeps them.
    pub(super) async fn fetch_blobs(&self) -> Result<Arc<FileLock>, ImageError> {
        let disk = self.disk.clone();
        let protected = Arc::new(blocking(move || disk.protect()).await?);
        let mut missing = blobs(&self.record.manifest);
        missing.retain(|blob| !self.disk.path(BLOBS, &blob.digest).exists());
        let total_bytes = missing.iter().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
        let mut before = PullProgress { done_bytes: 0, total_bytes };
        for blob in missing {
            let turn = LayerLock::take(self.disk.clone(), protected.clone(), blob.clone()).await?;
            // The replicas of a set copy the same image at the same time.
            if !self.disk.path(BLOBS, &blob.digest).exists() {
                self.fetch_blob(&turn, blob, before).await?;
            }
            before.done_bytes = before.done_bytes.saturating_add(blob.size);
        }
        Ok(protected)
    }

    async fn fetch_blob(
        &self,
        turn: &Arc<LayerLock>,
        blob: &Descriptor,
        before: PullProgress,
    ) -> Result<(), ImageError> {
        check_space(&self.disk.root, blob.size).map_err(|error| self.disk.failed(error))?;
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let (written, received) = tokio::join!(turn.clone().write(false, chunks), self.receive(blob, sender, before));
        let found = written?.digest();
        if found == blob.digest {
            return fs::rename(&turn.partial, self.disk.path(BLOBS, &found)).map_err(|error| self.disk.failed(error));
        }
        // A pull would continue the file.
        fs::remove_file(&turn.partial).map_err(|error| self.disk.failed(error))?;
        received?;
        Err(ImageError::Invalid(format!("received content with the digest {found} instead of {}", blob.digest)))
    }

    /// Passes on the chunks of a blob, up to its end or its size.
    async fn receive(
        &self,
        blob: &Descriptor,
        chunks: mpsc::Sender<Bytes>,
        before: PullProgress,
    ) -> Result<(), ImageError> {
        let limit = self.settings.timeout;
        let silence = ImageError::Unavailable(format!("no response within {limit:?}"));
        let mut stream = timeout(limit, self.source.open(&blob.digest)).await.map_err(|_| silence.clone())??;
        let mut length = 0;
        while length < blob.size {
            let output = timeout(limit, stream.next()).await.map_err(|_| silence.clone())?;
            let output = output.map_err(|error| ImageError::Unavailable(printable(&error.to_string())))?;
            let StreamOutput::Data(chunk) = output else { break };
            length += chunk.len() as u64;
            if chunk.is_empty() || chunks.send(chunk).await.is_err() {
                break;
            }
            (self.progress)(PullProgress { done_bytes: before.done_bytes.saturating_add(length), ..before });
        }
        Ok(())
    }
}

/// Unpacks an image whose blobs are present, and records its name. Blocks.
fn install(disk: &Disk, record: Record, _protected: &FileLock) -> Result<Image, ImageError> {
    if let Err(error) = disk.unpack_all(&record.manifest) {
        remove_damaged_blobs(disk, &record.manifest).map_err(|error| disk.failed(error))?;
        return Err(error);
    }
    if let Some(present) = disk.find(&record.image.name)?.map(describe)
        && present.outranks(&describe(record.clone()))
    {
        return Ok(present.image);
    }
    disk.put_record(&record).map(|()| record.image)
}

/// Removes the blobs that a crash of the host has damaged, so that the next attempt fetches them again.
fn remove_damaged_blobs(disk: &Disk, manifest: &Manifest) -> io::Result<()> {
    for blob in blobs(manifest) {
        let path = disk.path(BLOBS, &blob.digest);
        let Ok(file) = File::open(&path) else { continue };
        let mut content = Hashed::new(file);
        io::copy(&mut content, &mut io::sink())?;
        if content.digest() != blob.digest {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
