//! The two steps of a restore: an archive is unpacked beside its place, and two renames then put it there. So pods can
//! use the former files until the new ones are whole.

use super::budget::Budget;
use super::places::if_present;
use super::unpack::unpack;
use crate::tree_removal::remove_tree;
use crate::volume_task::Top;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::backups::Swap;

/// Returns a hidden name beside a place. No volume can have it.
fn beside(place: &Path, suffix: &str) -> PathBuf {
    place.with_file_name(format!(".{}.{suffix}", place.file_name().unwrap_or_default().display()))
}

/// Returns the directory in which the files for a place are unpacked.
fn unfinished(place: &Path) -> PathBuf {
    beside(place, "restoring")
}

/// Returns the path at which they wait once they are whole.
fn unpacked(place: &Path) -> PathBuf {
    beside(place, "restored")
}

/// Returns whether anything of a restore lies beside a place.
pub(super) fn has_leftovers(place: &Path) -> bool {
    [unfinished(place), unpacked(place)].iter().any(|path| path.symlink_metadata().is_ok())
}

/// Removes all that a restore has left beside a place.
pub(super) fn discard(place: &Path) -> io::Result<()> {
    remove_tree(&unfinished(place))?;
    remove_tree(&unpacked(place))
}

/// Unpacks an archive beside a place. Returns the number of files that lack some of their extended attributes.
pub(super) fn unpack_beside(from: impl Read, place: &Path, top: Top, budget: &Budget<'_>) -> io::Result<u64> {
    let parent = place.parent().ok_or_else(|| io::Error::other("the root directory cannot be restored"))?;
    fs::create_dir_all(parent)?;
    if let Some(present) = if_present(place.metadata())?
        && present.dev() != parent.metadata()?.dev()
    {
        return Err(io::Error::other(
            "the path is a mount point, which cannot be replaced: restore to a path below it",
        ));
    }
    discard(place)?;
    let directory = unfinished(place);
    let result = unpack(from, &directory, top, budget).and_then(|incomplete| {
        match top {
            Top::Volume => fs::rename(&directory, unpacked(place))?,
            Top::Wrapper => {
                let entry = fs::read_dir(&directory)?.next().ok_or_else(|| io::Error::other("the archive is empty"))?;
                fs::rename(entry?.path(), unpacked(place))?;
                fs::remove_dir(&directory)?;
            }
        }
        File::open(parent)?.sync_all()?;
        Ok(incomplete)
    });
    if result.is_err() {
        // The disk may be full.
        let _removed_by_the_next_attempt = discard(place);
    }
    result
}

/// Puts the unpacked files in their place.
pub(super) fn swap(place: &Path) -> io::Result<Swap> {
    if if_present(unpacked(place).symlink_metadata())?.is_none() {
        return Ok(Swap::NotUnpacked);
    }
    // An empty directory is not worth keeping.
    let _has_files_or_is_missing = fs::remove_dir(place);
    Ok(replace(place, &unpacked(place))?.map_or(Swap::Filled, Swap::Replaced))
}

/// Puts files in a place. Returns the path under which its former ones stay, if it had any.
pub(super) fn replace(place: &Path, new: &Path) -> io::Result<Option<PathBuf>> {
    let aside = if place.symlink_metadata().is_ok() { Some(free_name(place)) } else { None };
    if let Some(aside) = &aside {
        fs::rename(place, aside)?;
    }
    fs::rename(new, place)?;
    if let Some(parent) = place.parent() {
        File::open(parent)?.sync_all()?;
    }
    Ok(aside)
}

/// Returns the first unused name of the form `PLACE.before-restore-N`.
pub(super) fn free_name(place: &Path) -> PathBuf {
    let mut names = (1_u64..).map(|number| place.with_added_extension(format!("before-restore-{number}")));
    names.find(|path| path.symlink_metadata().is_err()).expect("the range is unbounded")
}
