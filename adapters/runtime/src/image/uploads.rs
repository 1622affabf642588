//! The receiving end of the images that users send through the API. All operations block.
//!
//! A blob waits in `uploads/NAMESPACE/DIGEST-SIZE` until its image is complete. The file reserves its size in the quota
//! from the start. It enters the blobs that all images share only after its digest has been verified.
//!
//! A layer with many small files takes more space unpacked than as an archive. That overhead counts too, but is only known
//! once the image is complete.

use super::collection::{MAX_PARTIAL_AGE, make_room, sweep, with_obstacle};
use super::compression::BUFFER_BYTES;
use super::copies::{describe, record_of};
use super::digest::Hashed;
use super::disk::{BLOBS, Disk, LAYER_CONTENT, LAYERS, NAMES, Record, file_name};
use super::lock::FileLock;
use super::unpack::{ENTRY_BYTES, check_space};
use crate::tree_size;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_domain::ports::{HeldImage, ImageBlob, ImageError};
use steersman_domain::sent_images::{MissingBlob, UploadError, owner};
use steersman_domain::{ImageReference, is_digest};

const UPLOADS: &str = "uploads";
/// The quota with which each namespace last began an upload.
const QUOTAS: &str = "upload-quotas";
/// Maximum number of unfinished blobs of a namespace, since a tiny one takes no quota: four images with the most layers.
const MAX_WAITING_BLOBS: usize = 1028;
/// Maximum number of names of a namespace. A further name takes no quota, but every list has it.
const MAX_NAMES: usize = 500;
/// The time without a write after which an unfinished blob gives way to an upload that lacks its quota.
const IDLE_TIME: Duration = Duration::from_secs(120);

/// The unfinished blobs of a namespace. The lock keeps a write from changing a blob that has been verified.
struct Waiting<'a> {
    disk: &'a Disk,
    namespace: &'a str,
    directory: PathBuf,
    _lock: FileLock,
}

impl<'a> Waiting<'a> {
    fn lock(disk: &'a Disk, namespace: &'a str) -> Result<Self, UploadError> {
        if namespace.is_empty() || !namespace.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(UploadError::Refused(format!("{namespace:?} is not a valid namespace name")));
        }
        let directory = disk.root.join(UPLOADS).join(namespace);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        let lock = created.and_then(|()| File::open(&directory)).and_then(FileLock::exclusive);
        Ok(Waiting { disk, namespace, directory, _lock: lock.map_err(|error| disk.failed(error))? })
    }

    /// Returns the records of the namespace.
    fn records(&self) -> Result<Vec<Record>, ImageError> {
        Ok(self.disk.records()?.into_iter().map(|(_, record)| record).filter(|record| self.owns(record)).collect())
    }

    /// Returns whether an image belongs to this namespace.
    fn owns(&self, record: &Record) -> bool {
        record.image.name.parse::<ImageReference>().is_ok_and(|name| owner(&name) == Some(self.namespace))
    }

    /// Returns the blobs of those records, by their [`entry_name`].
    fn owned(&self) -> Result<BTreeSet<String>, ImageError> {
        let blobs = self.records()?.into_iter().flat_map(|record| describe(record).blobs);
        blobs.filter(|blob| self.disk.path(BLOBS, &blob.digest).exists()).map(|blob| entry_name(&blob)).collect()
    }

    /// Returns the overhead of the namespace's layers, by digest.
    fn overhead(&self) -> Result<BTreeMap<String, u64>, ImageError> {
        Ok(self.records()?.into_iter().flat_map(|record| record.overhead).collect())
    }

    fn quota_file(&self) -> PathBuf {
        self.disk.root.join(QUOTAS).join(self.namespace)
    }

    fn remember_quota(&self, quota: u64) -> Result<(), ImageError> {
        let created = fs::create_dir_all(self.disk.root.join(QUOTAS));
        created.and_then(|()| fs::write(self.quota_file(), quota.to_string())).map_err(|error| self.disk.failed(error))
    }

    /// Unpacks an image's layers within the quota, and returns their overhead. `before` and `after` are the namespace's
    /// blobs without and with the image.
    fn unpack(
        &self,
        record: &Record,
        before: &BTreeSet<String>,
        after: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, u64>, UploadError> {
        // The file is missing if an earlier release began the upload.
        let quota = fs::read_to_string(self.quota_file()).ok().and_then(|text| text.parse().ok()).unwrap_or(u64::MAX);
        let known = self.overhead()?;
        let used = total_size(before) + known.values().sum::<u64>();
        let mut needed = total_size(after - before);
        let mut overhead = BTreeMap::new();
        for layer in &record.manifest.layers {
            let digest = &layer.digest;
            if before.iter().any(|entry| entry.starts_with(file_name(digest))) || overhead.contains_key(digest) {
                self.disk.unpack(digest, digest)?;
                overhead.extend(known.get(digest).map(|bytes| (digest.clone(), *bytes)));
                continue;
            }
            let left = quota.saturating_sub(used + needed);
            self.disk.unpack_within(digest, digest, Some(left.saturating_add(layer.size)))?;
            let content = self.disk.path(LAYERS, digest).join(LAYER_CONTENT);
            let size = tree_size::measure(&content, None, Some(&self.disk.helper));
            let bytes = size.bytes.max(size.inodes * ENTRY_BYTES).saturating_sub(layer.size);
            needed += bytes;
            if bytes > left {
                return Err(UploadError::Quota { needed, used, quota });
            }
            overhead.insert(digest.clone(), bytes);
        }
        Ok(overhead)
    }

    fn entries(&self) -> Result<BTreeSet<String>, ImageError> {
        let entries = fs::read_dir(&self.directory).map_err(|error| self.disk.failed(error))?;
        Ok(entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
    }

    /// Checks that the quota has room for the blobs in `wanted`, none of which is `owned`.
    fn check_quota(&self, owned: &BTreeSet<String>, wanted: &BTreeSet<String>, quota: u64) -> Result<(), UploadError> {
        let others = &self.entries()? - wanted;
        let needed = total_size(wanted);
        let used = total_size(owned | &others).saturating_add(self.overhead()?.values().sum());
        if needed > 0 && used.saturating_add(needed) > quota {
            return Err(UploadError::Quota { needed, used, quota });
        }
        if others.len() + wanted.len() > MAX_WAITING_BLOBS {
            return Err(UploadError::Refused(format!(
                "this upload would leave the namespace with more than {MAX_WAITING_BLOBS} unfinished layers: wait for \
                 other uploads to finish"
            )));
        }
        Ok(())
    }

    /// Moves a complete blob among those of the store.
    fn accept(&self, blob: &ImageBlob) -> Result<(), ImageError> {
        let path = self.directory.join(entry_name(blob)?);
        let digest = &blob.digest;
        let Some(file) = File::open(&path).ok().filter(|file| is_complete(file, blob)) else {
            return Err(ImageError::NotFound(format!("the layer {digest} is not complete: send the image again")));
        };
        let failed = |error| self.disk.failed(error);
        let mut content = Hashed::new(&file);
        io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, &mut content), &mut io::sink()).map_err(failed)?;
        let found = content.digest();
        if *digest != found {
            fs::remove_file(&path).map_err(failed)?;
            return Err(ImageError::Invalid(format!("the content uploaded as {digest} has the digest {found}")));
        }
        file.sync_all().and_then(|()| fs::rename(&path, self.disk.path(BLOBS, digest))).map_err(failed)
    }
}

/// Returns whether all bytes of a blob have been uploaded to its file.
fn is_complete(file: &File, blob: &ImageBlob) -> bool {
    file.metadata().is_ok_and(|meta| meta.len() == blob.size)
}

/// Returns the name of the file of an unfinished blob.
fn entry_name(blob: &ImageBlob) -> Result<String, ImageError> {
    if !is_digest(&blob.digest) {
        return Err(ImageError::Invalid("a layer has no SHA-256 digest".into()));
    }
    Ok(format!("{}-{}", file_name(&blob.digest), blob.size))
}

fn total_size(entries: impl IntoIterator<Item = impl AsRef<str>>) -> u64 {
    let sizes = entries.into_iter().filter_map(|entry| entry.as_ref().split_once('-')?.1.parse().ok());
    sizes.fold(0, u64::saturating_add)
}

fn is_idle(path: &Path, time: Duration) -> bool {
    path.metadata().and_then(|meta| meta.modified()).is_ok_and(|written| written.elapsed().is_ok_and(|age| age > time))
}

/// Reserves room for the blobs that a namespace lacks, and returns those that are not complete yet.
pub(super) fn begin(
    disk: &Disk,
    collection_threshold: u8,
    namespace: &str,
    blobs: &[ImageBlob],
    quota: u64,
) -> Result<Vec<MissingBlob>, UploadError> {
    let waiting = Waiting::lock(disk, namespace)?;
    let owned = waiting.owned()?;
    let mut wanted = &blobs.iter().map(entry_name).collect::<Result<BTreeSet<_>, _>>()? - &owned;
    if waiting.check_quota(&owned, &wanted, quota).is_err() {
        for path in waiting.entries()?.difference(&wanted).map(|entry| waiting.directory.join(entry)) {
            if is_idle(&path, IDLE_TIME) {
                fs::remove_file(path).map_err(|error| disk.failed(error))?;
            }
        }
        waiting.check_quota(&owned, &wanted, quota)?;
    }
    waiting.remember_quota(quota)?;
    // A layer is stored as it was sent, and once more unpacked.
    let space = total_size(&wanted).saturating_mul(2);
    if check_space(&disk.root, space).is_err() {
        let obstacle = make_room(disk, collection_threshold, &[])?;
        check_space(&disk.root, space).map_err(|error| with_obstacle(disk.failed(error), obstacle))?;
    }
    let mut missing = Vec::new();
    for blob in blobs {
        let Some(entry) = wanted.take(&entry_name(blob)?) else { continue };
        let file = File::options().append(true).create(true).open(waiting.directory.join(entry));
        let offset = file.and_then(|file| file.metadata()).map_err(|error| disk.failed(error))?.len();
        if offset < blob.size {
            missing.push(MissingBlob { blob: blob.clone(), offset });
        }
    }
    Ok(missing)
}

/// Writes a part of a blob for which [`begin`] has reserved room.
pub(super) fn write(
    disk: &Disk,
    namespace: &str,
    blob: &ImageBlob,
    offset: u64,
    bytes: &[u8],
) -> Result<(), UploadError> {
    let waiting = Waiting::lock(disk, namespace)?;
    let entry = entry_name(blob)?;
    let digest = &blob.digest;
    let file = match File::options().write(true).open(waiting.directory.join(&entry)) {
        Ok(file) => file,
        // Another upload with the same layer has finished.
        Err(_) if waiting.owned()?.contains(&entry) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(UploadError::Refused(format!(
                "no upload is in progress for layer {digest}: send the image again"
            )));
        }
        Err(error) => return Err(disk.failed(error).into()),
    };
    let length = file.metadata().map_err(|error| disk.failed(error))?.len();
    let count = bytes.len() as u64;
    if offset > length || offset + count > blob.size {
        let size = blob.size;
        let reason = format!(
            "cannot write {count} bytes at offset {offset} of layer {digest}: {length} of {size} bytes have been \
             received so far"
        );
        return Err(UploadError::Refused(reason));
    }
    let written = check_space(&disk.root, count).and_then(|()| file.write_all_at(bytes, offset));
    Ok(written.map_err(|error| disk.failed(error))?)
}

/// Verifies the blobs of an image, and records its name.
pub(super) fn finish(disk: &Disk, image: &HeldImage) -> Result<(), UploadError> {
    let earlier = disk.record(&image.image.name);
    let added = add(disk, image);
    // Content without a name counts for no quota, so it must not stay until the next collection.
    if added.is_err() || earlier.is_some_and(|record| record.image.id != image.image.id) {
        let _left_to_the_next_collection = sweep(disk, Duration::ZERO);
    }
    added
}

fn add(disk: &Disk, image: &HeldImage) -> Result<(), UploadError> {
    let mut record = record_of(image)?;
    let name = record.image.name.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
    let waiting = Waiting::lock(disk, owner(&name).unwrap_or_default())?;
    let _protected = disk.protect()?;
    match disk.record(&record.image.name) {
        Some(present) if present.origin.loaded_at > record.origin.loaded_at => return Ok(()),
        None if waiting.records()?.len() >= MAX_NAMES => {
            let reason = format!(
                "the namespace has reached the limit of {MAX_NAMES} images: remove some with `steer image remove`"
            );
            return Err(UploadError::Refused(reason));
        }
        Some(_) | None => {}
    }
    let before = waiting.owned()?;
    let mut owned = before.clone();
    for blob in &image.blobs {
        if owned.insert(entry_name(blob)?) {
            waiting.accept(blob)?;
        }
    }
    let config = disk.config(&record.image.id)?;
    config.check_platform(&record.image.name)?;
    // The store finds an unpacked layer by the digest in the configuration, which could name that of another namespace.
    if let Some((layer, diff_id)) = config.layers_of(&record.manifest)?.iter().find(|(layer, id)| layer.digest != *id) {
        let reason = format!("the image configuration expects layer {diff_id}, but {} was sent", layer.digest);
        return Err(UploadError::Refused(reason));
    }
    record.overhead = waiting.unpack(&record, &before, &owned)?;
    disk.put_record(&record)?;
    // No registry has the image, so it must outlast a crash. The unpacked layers can be made again.
    for path in [disk.root.join(BLOBS), disk.record_path(&record.image.name), disk.root.join(NAMES)] {
        File::open(path).and_then(|file| file.sync_all()).map_err(|error| disk.failed(error))?;
    }
    Ok(())
}

/// Removes the blobs of the uploads that have not been continued.
pub(super) fn remove_abandoned(disk: &Disk) {
    for directory in fs::read_dir(disk.root.join(UPLOADS)).into_iter().flatten().flatten() {
        let Ok(Ok(_lock)) = File::open(directory.path()).map(FileLock::try_exclusive) else { continue };
        let files: Vec<PathBuf> =
            fs::read_dir(directory.path()).into_iter().flatten().flatten().map(|it| it.path()).collect();
        for file in files.iter().filter(|file| is_idle(file, MAX_PARTIAL_AGE)) {
            let _left_to_the_next_collection = fs::remove_file(file);
        }
        if is_idle(&directory.path(), MAX_PARTIAL_AGE) {
            let _unless_it_has_files = fs::remove_dir(directory.path());
        }
    }
}
