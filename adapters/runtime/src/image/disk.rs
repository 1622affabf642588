//! The files of an image store. All operations block.
//!
//! ```text
//! names/HASH        an image by the hash of its name; the file's time is that of its last use
//! blobs/DIGEST      configurations and layers as they were transferred, verified
//! layers/DIFF_ID/fs an unpacked layer; running containers hold a shared lock on it
//! partial/          downloads to continue, their locks, and layers that are being unpacked or removed
//! uploads/NAMESPACE the blobs of an image that is being sent through the API
//! disk-check        rewritten by nodes to see whether the disk works
//! lock              shared while content is added, exclusive while unused content is removed
//! ```
//!
//! A pull does not wait until its layers are on the disk. Instead, a layer is valid only until the
//! next boot, unless it was marked after a flush. An invalid layer is unpacked again.

use super::digest::digest_of;
use super::lock::FileLock;
use super::manifest::{Config, MAX_DOCUMENT_BYTES, Manifest, RunConfig};
use crate::helper::{Helper, HelperError, HelperTask};
use crate::log_archive::LogArchive;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use steersman_domain::ImageReference;
use steersman_domain::ports::{Image, ImageAudience, ImageError, ImageOrigin};
use steersman_files::{Durability, Replacement};

pub(super) const NAMES: &str = "names";
pub(super) const BLOBS: &str = "blobs";
pub(super) const LAYERS: &str = "layers";
pub(super) const PARTIAL: &str = "partial";
pub(super) const LAYER_CONTENT: &str = "fs";
/// Files beside the content of a layer: the mapping of its owners, and the boot that wrote it.
const OWNERS: &str = "owners";
const BOOT: &str = "boot";
const FLUSHED: &str = "flushed";

/// The file of a name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) image: Image,
    pub(super) manifest: Manifest,
    #[serde(default)]
    pub(super) origin: ImageOrigin,
    /// For a sent image, the bytes by which an unpacked layer exceeds its archive, by digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) overhead: BTreeMap<String, u64>,
}

impl Record {
    pub(super) fn new(
        reference: &ImageReference,
        digest: &str,
        manifest: Manifest,
        is_loaded: bool,
        origin: ImageOrigin,
    ) -> Self {
        let size_bytes = manifest.layers.iter().fold(0_u64, |sum, layer| sum.saturating_add(layer.size));
        let name = reference.to_string().into();
        let id = manifest.config.digest.as_str().into();
        Record {
            image: Image { name, id, digest: digest.into(), size_bytes, is_loaded },
            manifest,
            origin,
            overhead: BTreeMap::new(),
        }
    }
}

/// The parts of an image that a container needs.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) config: RunConfig,
    /// Distinct directories, the top one first.
    pub(crate) layers: Vec<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Disk {
    pub(super) root: PathBuf,
    pub(super) helper: Helper,
    /// The kept logs of the node, which are deleted before any image.
    pub(super) logs: OnceLock<LogArchive>,
    boot_id: String,
    last_scratch: AtomicU64,
}

/// Returns the file name of a digest.
pub(super) fn file_name(digest: &str) -> &str {
    digest.trim_start_matches("sha256:")
}

impl Disk {
    pub(super) fn open(root: &Path, helper: Helper) -> io::Result<Self> {
        Self::create(root, helper, fs::read_to_string("/proc/sys/kernel/random/boot_id")?)
    }

    /// Opens a store that unpacks no layers, and so works on any system.
    pub(super) fn for_blobs(root: &Path) -> io::Result<Self> {
        Self::create(root, Helper::new(Vec::new()), String::new())
    }

    fn create(root: &Path, helper: Helper, boot_id: String) -> io::Result<Self> {
        // Images have set-user-ID programs, which other users of the host must not reach.
        for part in [NAMES, BLOBS, LAYERS, PARTIAL] {
            DirBuilder::new().recursive(true).mode(0o700).create(root.join(part))?;
        }
        Ok(Disk { root: root.canonicalize()?, helper, logs: OnceLock::new(), boot_id, last_scratch: AtomicU64::new(0) })
    }

    pub(super) fn failed(&self, error: io::Error) -> ImageError {
        let message = format!("image store {}: {error}", self.root.display());
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ImageError::NoSpace(message),
            _ => ImageError::Unavailable(message),
        }
    }

    pub(super) fn path(&self, part: &str, digest: &str) -> PathBuf {
        self.root.join(part).join(file_name(digest))
    }

    /// Returns a path that is not in use.
    pub(super) fn scratch(&self) -> PathBuf {
        let number = self.last_scratch.fetch_add(1, Ordering::Relaxed);
        let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        self.root.join(PARTIAL).join(format!("scratch-{}-{nanos}-{number}", std::process::id()))
    }

    pub(super) fn lock_file(&self) -> io::Result<File> {
        File::options().append(true).create(true).open(self.root.join("lock"))
    }

    /// Keeps all content until the lock is dropped.
    pub(super) fn protect(&self) -> Result<FileLock, ImageError> {
        self.lock_file().and_then(FileLock::shared).map_err(|error| self.failed(error))
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> Result<(), ImageError> {
        let replacement = Replacement::new(path, Durability::Unsynced).temporary(self.scratch());
        replacement.with_default_permissions().write(bytes).map_err(|error| self.failed(error))
    }

    pub(super) fn record_path(&self, name: &str) -> PathBuf {
        self.path(NAMES, &digest_of(name.as_bytes()))
    }

    /// Returns the record of a name. One that a crash has damaged counts as absent.
    pub(super) fn record(&self, name: &str) -> Option<Record> {
        serde_json::from_slice(&fs::read(self.record_path(name)).ok()?).ok()
    }

    /// Like [`Disk::record`], but a name with a digest also stands for the loaded image of its repository that has this digest.
    pub(super) fn resolve(&self, name: &str) -> Result<Option<Record>, ImageError> {
        let record = self.record(name);
        let (None, Some((location, digest))) = (&record, name.split_once('@')) else { return Ok(record) };
        let is_in_repository =
            |image: &Image| image.name.parse().is_ok_and(|own: ImageReference| own.location() == location);
        let mut loaded = self.records()?.into_iter().map(|(_, record)| record).filter(|record| record.image.is_loaded);
        let Some(mut record) = loaded.find(|record| record.image.digest == digest && is_in_repository(&record.image))
        else {
            return Ok(None);
        };
        record.image.name = name.into();
        Ok(Some(record))
    }

    /// Returns all records with the time of their last use.
    pub(super) fn records(&self) -> Result<Vec<(SystemTime, Record)>, ImageError> {
        let mut found = Vec::new();
        for entry in fs::read_dir(self.root.join(NAMES)).map_err(|error| self.failed(error))? {
            let read = entry.and_then(|entry| Ok((entry.metadata()?.modified()?, fs::read(entry.path())?)));
            match read {
                Ok((used, bytes)) => found.extend(serde_json::from_slice(&bytes).ok().map(|record| (used, record))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // An image that is missing from the list would lose its content.
                Err(error) => return Err(self.failed(error)),
            }
        }
        Ok(found)
    }

    pub(super) fn put_record(&self, record: &Record) -> Result<(), ImageError> {
        let bytes = serde_json::to_vec(record).map_err(|error| self.failed(error.into()))?;
        self.replace(&self.record_path(&record.image.name), &bytes)
    }

    /// Gives an image a further name, if `name` stands for this ID.
    pub(super) fn add_name(&self, name: &str, id: &str, further: &str) -> Result<(), ImageError> {
        let _protected = self.protect()?;
        let record = self.record(name).filter(|record| record.image.id == id);
        let mut record =
            record.ok_or_else(|| ImageError::NotFound(format!("{name} no longer refers to image {id}")))?;
        record.image.name = further.into();
        self.put_record(&record)
    }

    /// Records that the registry serves an image to another audience, so that its pods do not have to ask again.
    pub(super) fn widen_audience(&self, image: &Image, audience: &ImageAudience) -> Result<(), ImageError> {
        let Some(mut record) = self.record(&image.name).filter(|record| record.image == *image) else { return Ok(()) };
        if record.origin.widen(audience) { self.put_record(&record) } else { Ok(()) }
    }

    /// Returns a small blob if it is present and intact.
    pub(super) fn document(&self, digest: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.path(BLOBS, digest)).ok()?.take(MAX_DOCUMENT_BYTES as u64).read_to_end(&mut bytes).ok()?;
        (digest_of(&bytes) == digest).then_some(bytes)
    }

    pub(super) fn put_document(&self, bytes: &[u8]) -> Result<String, ImageError> {
        let digest = digest_of(bytes);
        self.replace(&self.path(BLOBS, &digest), bytes).map(|()| digest)
    }

    pub(super) fn config(&self, id: &str) -> Result<Config, ImageError> {
        let bytes = steersman_domain::is_digest(id).then(|| self.document(id)).flatten();
        Config::parse(&bytes.ok_or_else(|| ImageError::NotFound(format!("the image {id} is no longer on the node")))?)
    }

    pub(super) fn contents(&self, id: &str) -> Result<Contents, ImageError> {
        let config = self.config(id)?;
        let mut layers = Vec::new();
        for diff_id in config.diff_ids().iter().rev() {
            // overlayfs refuses a directory twice, and the lower occurrence is hidden anyway.
            let layer = self.path(LAYERS, diff_id).join(LAYER_CONTENT);
            if !layers.contains(&layer) {
                layers.push(layer);
            }
        }
        Ok(Contents { config: config.config.unwrap_or_default(), layers })
    }

    /// Returns a usable image, and records its use.
    pub(super) fn find(&self, name: &str) -> Result<Option<Record>, ImageError> {
        let _protected = self.protect()?;
        let Some(record) = self.resolve(name)? else { return Ok(None) };
        match self.unpack_all(&record.manifest) {
            Ok(()) => {}
            Err(ImageError::Unavailable(message)) => return Err(ImageError::Unavailable(message)),
            // Any other image counts as absent, so that a pull makes room for it.
            Err(error @ ImageError::NoSpace(_)) if record.image.is_loaded => return Err(error),
            Err(_) => return Ok(None),
        }
        let _removed_since = File::open(self.record_path(name)).and_then(|file| file.set_modified(SystemTime::now()));
        Ok(Some(record))
    }

    /// Unpacks the missing layers of an image whose blobs are present.
    pub(super) fn unpack_all(&self, manifest: &Manifest) -> Result<(), ImageError> {
        let layers = self.config(&manifest.config.digest)?.layers_of(manifest)?;
        layers.iter().try_for_each(|(layer, diff_id)| self.unpack(&layer.digest, diff_id))
    }

    fn has_layer(&self, diff_id: &str) -> bool {
        let directory = self.path(LAYERS, diff_id);
        let has = |file: &str, text: &str| fs::read_to_string(directory.join(file)).is_ok_and(|found| found == text);
        has(OWNERS, &self.helper.ids().to_string()) && (directory.join(FLUSHED).exists() || has(BOOT, &self.boot_id))
    }

    /// Unpacks a blob, unless the layer is present.
    pub(super) fn unpack(&self, digest: &str, diff_id: &str) -> Result<(), ImageError> {
        self.unpack_within(digest, diff_id, None)
    }

    /// Like [`Disk::unpack`], but fails as soon as the layer needs more than `max_bytes`.
    pub(super) fn unpack_within(&self, digest: &str, diff_id: &str, max_bytes: Option<u64>) -> Result<(), ImageError> {
        if self.has_layer(diff_id) {
            return Ok(());
        }
        let blob = File::open(self.path(BLOBS, digest)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ImageError::NotFound(format!("layer {digest} is missing")),
            _ => self.failed(error),
        })?;
        let scratch = self.scratch();
        let unpacked = self.unpack_to(&scratch, blob, diff_id, max_bytes).map_err(|error| match error {
            HelperError::Invalid(reason) => ImageError::Invalid(format!("invalid layer {digest}: {reason}")),
            HelperError::NoSpace(reason) => ImageError::NoSpace(format!("cannot unpack layer {digest}: {reason}")),
            HelperError::Failed(reason) => ImageError::Unavailable(format!("cannot unpack layer {digest}: {reason}")),
        });
        let installed = unpacked.and_then(|()| self.install(&scratch, diff_id).map_err(|error| self.failed(error)));
        // The next collection tries again.
        let _left = self.helper.remove_tree(&scratch);
        installed
    }

    fn unpack_to(
        &self,
        directory: &Path,
        blob: File,
        diff_id: &str,
        max_bytes: Option<u64>,
    ) -> Result<(), HelperError> {
        let into = directory.join(LAYER_CONTENT);
        fs::create_dir_all(&into)?;
        fs::set_permissions(&into, fs::Permissions::from_mode(0o755))?;
        self.helper.run(&HelperTask::Unpack { into, diff_id: diff_id.to_owned(), max_bytes }, Some(blob))?;
        fs::write(directory.join(OWNERS), self.helper.ids().to_string())?;
        Ok(fs::write(directory.join(BOOT), &self.boot_id)?)
    }

    fn install(&self, unpacked: &Path, diff_id: &str) -> io::Result<()> {
        // Another process may be installing the same layer.
        let turn = File::open(self.root.join(LAYERS))?;
        turn.lock()?;
        let target = self.path(LAYERS, diff_id);
        if self.has_layer(diff_id) {
            return Ok(());
        }
        if !self.remove_layer(&target)? {
            return Err(io::Error::other("the user's subordinate IDs have changed: stop the pods that use this image"));
        }
        fs::rename(unpacked, target)
    }

    /// Removes a layer unless a container uses it. Returns whether it is gone.
    pub(super) fn remove_layer(&self, layer: &Path) -> io::Result<bool> {
        let lock = File::open(layer.join(LAYER_CONTENT)).map(FileLock::try_exclusive);
        if lock.as_ref().is_ok_and(Result::is_err) {
            return Ok(false);
        }
        // A crash during the removal must not leave a part of it in place.
        let scratch = self.scratch();
        match fs::rename(layer, &scratch) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            renamed => renamed.and_then(|()| self.helper.remove_tree(&scratch)).map(|()| true),
        }
    }

    /// Writes new content to the disk, so that it is still valid after a reboot.
    pub(super) fn flush(&self) -> io::Result<()> {
        let layers = fs::read_dir(self.root.join(LAYERS))?.flatten();
        let new = layers.filter(|layer| {
            self.has_layer(&layer.file_name().to_string_lossy()) && !layer.path().join(FLUSHED).exists()
        });
        // Open directories, since a layer may be replaced during the flush.
        let new: Vec<File> = new.flat_map(|layer| File::open(layer.path())).collect();
        crate::portable::syncfs(File::open(&self.root)?)?;
        for layer in new {
            let flags = rustix::fs::OFlags::CREATE | rustix::fs::OFlags::CLOEXEC;
            let _removed_since = rustix::fs::openat(layer, FLUSHED, flags, rustix::fs::Mode::RUSR);
        }
        Ok(())
    }
}
