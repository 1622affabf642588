//! Downloads one layer and unpacks it. An interrupted download continues where it ended.

use super::compression::BUFFER_BYTES;
use super::digest::Hashed;
use super::disk::{BLOBS, Disk, PARTIAL};
use super::http::{HttpError, Patience};
use super::lock::FileLock;
use super::manifest::Descriptor;
use super::registry::{Blob, Repository};
use super::retry;
use super::unpack::check_space;
use bytes::Bytes;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::ImageError;
use tokio::sync::mpsc::Receiver;

/// Chunks that wait for the disk, each of up to 400 kB.
pub(super) const MAX_QUEUED_CHUNKS: usize = 4;
/// Interval at which a pull checks whether another one still fetches the same layer.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs file operations on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ImageError> + Send + 'static,
) -> Result<T, ImageError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| ImageError::Unavailable(error.to_string()))?
}

/// The exclusive right to fetch a layer. Work on other threads outlives a dropped pull, so it shares
/// this value.
pub(super) struct LayerLock {
    disk: Arc<Disk>,
    layer: Descriptor,
    pub(super) partial: PathBuf,
    _locks: (File, Arc<FileLock>),
}

impl LayerLock {
    /// Waits until no other pull or copy fetches the layer. `protected` is the lock of the store.
    pub(super) async fn take(
        disk: Arc<Disk>,
        protected: Arc<FileLock>,
        layer: Descriptor,
    ) -> Result<Arc<Self>, ImageError> {
        let partial = disk.path(PARTIAL, &layer.digest).with_extension("blob");
        let lock = File::create(partial.with_extension("lock")).map_err(|error| disk.failed(error))?;
        while let Err(error) = lock.try_lock() {
            match error {
                TryLockError::WouldBlock => tokio::time::sleep(LOCK_POLL_INTERVAL).await,
                TryLockError::Error(error) => return Err(disk.failed(error)),
            }
        }
        Ok(Arc::new(LayerLock { disk, layer, partial, _locks: (lock, protected) }))
    }

    /// Writes chunks to the partial file until their sender is dropped. Returns the file with its hash.
    pub(super) async fn write(
        self: Arc<Self>,
        is_continued: bool,
        chunks: Receiver<Bytes>,
    ) -> Result<Hashed<File>, ImageError> {
        blocking(move || write(&self, is_continued, chunks).map_err(|error| self.disk.failed(error))).await
    }
}

/// Makes a layer available. `protected` is the lock of the store; `progress` receives the number of
/// bytes so far.
pub(super) async fn fetch_layer(
    disk: Arc<Disk>,
    protected: Arc<FileLock>,
    repository: &Repository,
    layer: Descriptor,
    diff_id: String,
    progress: &(dyn Fn(u64) + Send + Sync),
) -> Result<(), ImageError> {
    let blob = disk.path(BLOBS, &layer.digest);
    let turn = LayerLock::take(disk, protected, layer).await?;
    let unpack = || {
        let turn = turn.clone();
        let diff_id = diff_id.clone();
        blocking(move || turn.disk.unpack(&turn.layer.digest, &diff_id))
    };
    if blob.exists() {
        progress(turn.layer.size);
        match unpack().await {
            // A crash of the host may have damaged the blob.
            Err(ImageError::Invalid(_)) => {}
            unpacked => return unpacked,
        }
    }
    let length = || fs::metadata(&turn.partial).map_or(0, |meta| meta.len());
    for attempt in 1_u64.. {
        let offset = length();
        match download(&turn, repository, offset, progress).await {
            Ok(()) => break,
            // The part from an earlier pull may be the damaged one.
            Err(ImageError::Invalid(_)) if offset > 0 && attempt == 1 => {}
            // Each attempt must add bytes, so the layer's size limits their number.
            Err(ImageError::Unavailable(_)) if length() > offset => tokio::time::sleep(retry::resume_delay()).await,
            Err(error) => return Err(error),
        }
    }
    fs::rename(&turn.partial, blob).map_err(|error| turn.disk.failed(error))?;
    unpack().await
}

/// Completes the partial file with one connection, and verifies it.
async fn download(
    turn: &Arc<LayerLock>,
    repository: &Repository,
    offset: u64,
    progress: &(dyn Fn(u64) + Send + Sync),
) -> Result<(), ImageError> {
    let LayerLock { disk, layer, partial, .. } = &**turn;
    check_space(&disk.root, layer.size.saturating_sub(offset)).map_err(|error| disk.failed(error))?;
    let Blob { mut body, is_continued, source } = repository.blob(&layer.digest, offset).await?;
    let (sender, chunks) = tokio::sync::mpsc::channel(MAX_QUEUED_CHUNKS);
    let writing = turn.clone().write(is_continued, chunks);
    let receiving = async move {
        let mut length = if is_continued { offset } else { 0 };
        let mut patience = Patience::LayerStart;
        // A body that exceeds its size fails the verification.
        while length <= layer.size {
            let Some(chunk) = repository.http.chunk(&mut body, patience).await? else { break };
            patience = Patience::Usual;
            length += chunk.len() as u64;
            if sender.send(chunk).await.is_err() {
                break;
            }
            progress(length.min(layer.size));
        }
        Ok::<(), HttpError>(())
    };
    let (written, received) = tokio::join!(writing, receiving);
    let written = written?;
    let length = written.length();
    let size = layer.size;
    let truncated =
        |reason: String| format!("layer {} is truncated after {length} of {size} bytes{reason}", layer.digest);
    match received {
        _ if written.digest() == layer.digest => Ok(()),
        Err(error) => Err(ImageError::Unavailable(truncated(format!(": {source}: {error}")))),
        Ok(()) if length < size => Err(ImageError::Unavailable(truncated(String::new()))),
        Ok(()) => {
            fs::remove_file(partial).map_err(|error| disk.failed(error))?;
            Err(repository.wrong_digest(&layer.digest, &written.digest()))
        }
    }
}

fn write(turn: &LayerLock, is_continued: bool, mut chunks: Receiver<Bytes>) -> io::Result<Hashed<File>> {
    let file = File::options().read(true).write(true).create(true).truncate(!is_continued).open(&turn.partial)?;
    let mut file = Hashed::new(file);
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, &mut file), &mut io::sink())?;
    while let Some(chunk) = chunks.blocking_recv() {
        file.write_all(&chunk)?;
    }
    Ok(file)
}
