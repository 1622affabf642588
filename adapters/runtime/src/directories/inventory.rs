//! The size of a volume, and the fingerprint by which a backup knows that it need not read the files again.

use super::budget::Budget;
use super::change_times::{MIN_AGE, is_old, write_back};
use super::host_paths::PLACEHOLDERS;
use super::places::path_of;
use super::walk::{Visited, walk};
use crate::volume_task::Source;
use std::fs::File;
use std::hash::Hash as _;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::SystemTime;
use steersman_domain::backups::Inventory;
use xxhash_rust::xxh3::Xxh3Default;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Walks all files. There is a fingerprint only if each `ctime` is proof, as `change_times` describes.
pub(super) fn inventory(source: &Source, budget: &Budget<'_>) -> io::Result<Inventory> {
    let mut found = Inventory { has_files: Some(false), ..Inventory::default() };
    let mut hasher = Some(Xxh3Default::new());
    let mut has_waited = false;
    let mut now = SystemTime::now();
    walk(source, budget, &mut |entry| {
        found.entries += 1;
        let is_placeholder = entry.path.file_name().is_some_and(|name| PLACEHOLDERS.iter().any(|known| name == *known));
        if !entry.metadata.is_dir() && !is_placeholder {
            found.has_files = Some(true);
        }
        found.bytes = found.bytes.saturating_add(entry.metadata.blocks().saturating_mul(BLOCK_BYTES));
        let Some(digest) = hasher.as_mut() else { return Ok(()) };
        if entry.is_foreign {
            return Ok(());
        }
        if !is_old(entry.metadata, now) && !has_waited {
            std::thread::sleep(MIN_AGE);
            has_waited = true;
            now = SystemTime::now();
        }
        if !add(entry, now, digest)? {
            hasher = None;
        }
        Ok(())
    })?;
    found.fingerprint = hasher.map(|hasher| format!("{:032x}", hasher.digest128()));
    Ok(found)
}

/// Adds an entry to the fingerprint. Returns false if a later write might leave the entry as it is.
fn add(entry: &Visited<'_>, now: SystemTime, hasher: &mut Xxh3Default) -> io::Result<bool> {
    // The metadata of the walk may be from before `now`.
    let metadata = entry.file.metadata()?;
    if !is_old(&metadata, now) || metadata.is_file() && !write_back(&File::open(path_of(entry.file))?)? {
        return Ok(false);
    }
    (entry.path.file_name(), metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()).hash(hasher);
    Ok(true)
}
