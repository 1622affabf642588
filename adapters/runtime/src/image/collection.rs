//! Removes unused images, and content that no image refers to.

use super::disk::{BLOBS, Disk, LAYER_CONTENT, LAYERS, PARTIAL, Record, file_name};
use super::lock::FileLock;
use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};
use steersman_domain::ports::{Image, ImageError};

/// Time after its last use for which an image stays, as in the kubelet. It covers the time between
/// the lookup and the start of a container.
const MIN_IMAGE_AGE: Duration = Duration::from_secs(120);
/// Distance of the usage at which a collection ends from that at which it starts, in percent.
const THRESHOLD_MARGIN: u64 = 5;
/// Time for which the content of an interrupted pull is kept for the next one.
pub(super) const MAX_PARTIAL_AGE: Duration = Duration::from_secs(3600);
/// Time for which a pull that lacks space waits for the end of the others, which keep all content in place.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Removes images, the least recently used first, if the disk is fuller than `threshold` percent.
pub(super) fn collect(disk: &Disk, threshold: u8) -> Result<Vec<Image>, ImageError> {
    let threshold = u64::from(threshold);
    let mut removed = Vec::new();
    if !sweep(disk, MAX_PARTIAL_AGE)? || threshold >= 100 || used_percent(disk)? < threshold {
        return Ok(removed);
    }
    let unused = unused(disk)?;
    // Logs go only in place of an image. Many disks are always fuller than the threshold.
    if !unused.is_empty() {
        while used_percent(disk)? >= threshold && delete_some_logs(disk) {}
        if used_percent(disk)? < threshold {
            return Ok(removed);
        }
    }
    for record in unused {
        remove_name(disk, &record.image.name)?;
        removed.push(record.image);
        if !sweep(disk, Duration::ZERO)? || used_percent(disk)? < threshold.saturating_sub(THRESHOLD_MARGIN) {
            break;
        }
    }
    Ok(removed)
}

/// Deletes a part of the node's kept logs. Returns false if the disk of the images has none.
fn delete_some_logs(disk: &Disk) -> bool {
    disk.logs.get().is_some_and(|logs| logs.shares_disk_with(&disk.root) && logs.delete_portion())
}

/// Returns the images that may be removed, the least recently used first.
fn unused(disk: &Disk) -> Result<Vec<Record>, ImageError> {
    let mut records = disk.records()?;
    records.retain(|(_, record)| !record.image.is_loaded || record.origin.copied_from.is_some());
    records.retain(|(used, _)| used.elapsed().is_ok_and(|age| age > MIN_IMAGE_AGE));
    records.sort_by_key(|(used, _)| *used);
    Ok(records.into_iter().map(|(_, record)| record).filter(|record| !is_running(disk, record)).collect())
}

/// Removes all kept logs, unused images and remains of interrupted pulls, for a pull or a load that lacks space. How much it
/// lacks is unknown until its layers are unpacked. The caller must not protect the store. The content with the digests
/// in `wanted` stays. Returns why there is no more room, for the error of an attempt that lacks space again.
pub(super) fn make_room(disk: &Disk, threshold: u8, wanted: &[String]) -> Result<&'static str, ImageError> {
    while delete_some_logs(disk) {}
    let Some(lock) = wait_for_lock(disk)? else {
        return Ok("unused images cannot be removed while another pull is in progress");
    };
    let (images, obstacle) = if threshold < 100 {
        (unused(disk)?, "every remaining image was loaded manually, is in use, or was used in the last two minutes")
    } else {
        (Vec::new(), "unused images are not removed because --image-gc-high-threshold is 100")
    };
    for Record { image, .. } in &images {
        remove_name(disk, &image.name)?;
        tracing::info!(image = %image.name, "removed an unused image to free disk space for another image");
    }
    remove_garbage(disk, &lock, Duration::ZERO, wanted)?;
    Ok(obstacle)
}

/// Adds the result of [`make_room`] to an error for lack of space.
pub(super) fn with_obstacle(error: ImageError, obstacle: &str) -> ImageError {
    match error {
        ImageError::NoSpace(shortage) => ImageError::NoSpace(format!("{shortage}; {obstacle}")),
        other => other,
    }
}

/// Waits until no content is being added. Returns `None` if that takes too long.
fn wait_for_lock(disk: &Disk) -> Result<Option<FileLock>, ImageError> {
    let started = Instant::now();
    loop {
        let lock = try_lock(disk)?;
        if lock.is_some() || started.elapsed() >= LOCK_TIMEOUT {
            return Ok(lock);
        }
        std::thread::sleep(LOCK_POLL_INTERVAL);
    }
}

fn try_lock(disk: &Disk) -> Result<Option<FileLock>, ImageError> {
    let file = disk.lock_file().map_err(|error| disk.failed(error))?;
    Ok(FileLock::try_exclusive(file).ok())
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
    let Some(lock) = try_lock(disk)? else { return Ok(false) };
    remove_garbage(disk, &lock, min_age, &[]).map(|()| true)
}

/// Removes the content without a name that is at least this old and not `wanted`.
fn remove_garbage(disk: &Disk, _exclusive: &FileLock, min_age: Duration, wanted: &[String]) -> Result<(), ImageError> {
    let mut kept: BTreeSet<String> = wanted.iter().map(|digest| file_name(digest).to_owned()).collect();
    for (_, Record { manifest, .. }) in disk.records()? {
        let config = disk.config(&manifest.config.digest).ok();
        let blobs = manifest.layers.iter().chain([&manifest.config]).map(|blob| &blob.digest);
        kept.extend(blobs.chain(config.iter().flat_map(|c| c.diff_ids())).map(|digest| file_name(digest).to_owned()));
    }
    // The start of a download and its lock have the name of their blob with an extension.
    kept.extend(wanted.iter().flat_map(|digest| ["blob", "lock"].map(|end| format!("{}.{end}", file_name(digest)))));
    let is_garbage = |entry: &DirEntry| {
        let age = entry.metadata().and_then(|meta| meta.modified()).map(|time| time.elapsed().unwrap_or_default());
        !kept.contains(&*entry.file_name().to_string_lossy()) && age.is_ok_and(|age| age >= min_age)
    };
    for part in [BLOBS, LAYERS, PARTIAL] {
        let entries = fs::read_dir(disk.root.join(part)).map_err(|error| disk.failed(error))?;
        for entry in entries.flatten().filter(is_garbage) {
            remove_entry(disk, part, &entry.path()).map_err(|error| disk.failed(error))?;
        }
    }
    Ok(())
}

/// Removes an entry from a part of the store, unless it is a layer in use.
fn remove_entry(disk: &Disk, part: &str, path: &Path) -> io::Result<()> {
    match (part, path.is_dir()) {
        (LAYERS, _) => disk.remove_layer(path).map(drop),
        (_, true) => disk.helper.remove_tree(path),
        (_, false) => fs::remove_file(path),
    }
}
