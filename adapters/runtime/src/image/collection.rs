//! Removes unused images, and content that no image refers to.

use super::disk::{BLOBS, Disk, LAYER_CONTENT, LAYERS, PARTIAL, Record, file_name};
use super::lock::FileLock;
use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File};
use std::io;
use std::time::Duration;
use steersman_domain::ports::{Image, ImageError};

/// Time after its last use for which an image stays, as in the kubelet. It covers the time between
/// the lookup and the start of a container.
const MIN_IMAGE_AGE: Duration = Duration::from_secs(120);
/// Distance of the usage at which a collection ends from that at which it starts, in percent.
const THRESHOLD_MARGIN: u64 = 5;
/// Time for which the content of an interrupted pull is kept for the next one.
const MAX_PARTIAL_AGE: Duration = Duration::from_secs(3600);

/// Removes images, the least recently used first, if the disk is fuller than `threshold` percent.
pub(super) fn collect(disk: &Disk, threshold: u8) -> Result<Vec<Image>, ImageError> {
    let threshold = u64::from(threshold);
    let mut removed = Vec::new();
    if !sweep(disk, MAX_PARTIAL_AGE)? || threshold >= 100 || used_percent(disk)? < threshold {
        return Ok(removed);
    }
    let mut records = disk.records()?;
    records.retain(|(used, record)| !record.image.is_loaded && used.elapsed().is_ok_and(|age| age > MIN_IMAGE_AGE));
    records.sort_by_key(|(used, _)| *used);
    for (_, record) in records.into_iter().filter(|(_, record)| !is_running(disk, record)) {
        remove_name(disk, &record.image.name)?;
        removed.push(record.image);
        if !sweep(disk, Duration::ZERO)? || used_percent(disk)? < threshold.saturating_sub(THRESHOLD_MARGIN) {
            break;
        }
    }
    Ok(removed)
}

/// Removes a name, and returns whether it existed.
pub(super) fn remove_name(disk: &Disk, name: &str) -> Result<bool, ImageError> {
    match fs::remove_file(disk.record_path(name)) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(disk.failed(error)),
    }
}

fn used_percent(disk: &Disk) -> Result<u64, ImageError> {
    let system = rustix::fs::statvfs(&disk.root).map_err(|error| disk.failed(error.into()))?;
    let used = system.f_blocks.saturating_sub(system.f_bfree);
    Ok(used.saturating_mul(100) / used.saturating_add(system.f_bavail).max(1))
}

/// Returns whether containers hold all layers of an image.
fn is_running(disk: &Disk, record: &Record) -> bool {
    let is_held = |diff_id: &String| {
        File::open(disk.path(LAYERS, diff_id).join(LAYER_CONTENT))
            .is_ok_and(|layer| FileLock::try_exclusive(layer).is_err())
    };
    disk.config(&record.image.id).is_ok_and(|config| config.diff_ids().iter().all(is_held))
}

/// Removes the content without a name that is at least this old. Returns false, and does nothing,
/// while content is being added.
pub(super) fn sweep(disk: &Disk, min_age: Duration) -> Result<bool, ImageError> {
    let lock = disk.lock_file().map_err(|error| disk.failed(error))?;
    let Ok(_lock) = FileLock::try_exclusive(lock) else { return Ok(false) };
    let mut kept = BTreeSet::new();
    for (_, Record { manifest, .. }) in disk.records()? {
        let config = disk.config(&manifest.config.digest).ok();
        let blobs = manifest.layers.iter().chain([&manifest.config]).map(|blob| &blob.digest);
        kept.extend(blobs.chain(config.iter().flat_map(|c| c.diff_ids())).map(|digest| file_name(digest).to_owned()));
    }
    let is_garbage = |entry: &DirEntry| {
        let age = entry.metadata().and_then(|meta| meta.modified()).map(|time| time.elapsed().unwrap_or_default());
        !kept.contains(&*entry.file_name().to_string_lossy()) && age.is_ok_and(|age| age >= min_age)
    };
    let remove = |part: &str| {
        for path in fs::read_dir(disk.root.join(part))?.flatten().filter(is_garbage).map(|entry| entry.path()) {
            match (part, path.is_dir()) {
                (LAYERS, _) => drop(disk.remove_layer(&path)?),
                (_, true) => disk.helper.remove_tree(&path)?,
                (_, false) => fs::remove_file(path)?,
            }
        }
        Ok(())
    };
    [BLOBS, LAYERS, PARTIAL].into_iter().try_for_each(remove).map_err(|error| disk.failed(error))?;
    Ok(true)
}
