//! The conditions under which the `ctime` of a file proves that nothing has written to the file since it was read.
//!
//! Linux misses two kinds of writes: one within the same tick of its clock as the write before, and one to a mapped page
//! that is dirty already. So a reader takes a `ctime` that is old enough, has the dirty pages written back, and then reads.

use crate::portable::{FileSystem, file_system, write_dirty_pages};
use rustix::fs::SeekFrom;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The age from which a `ctime` differs from that of any later write. A tick is at most 10 ms. The rest is for direct
/// writes, which set the time before their data reaches the disk.
pub(super) const MIN_AGE: Duration = Duration::from_millis(100);
/// The same for a file system that records only seconds, or pairs of them.
const MIN_COARSE_AGE: Duration = Duration::from_millis(2100);

/// Returns whether the `ctime` of a file is old enough. `now` must be from before the metadata.
pub(super) fn is_old(metadata: &Metadata, now: SystemTime) -> bool {
    let (Ok(secs), Ok(nanos)) = (u64::try_from(metadata.ctime()), u32::try_from(metadata.ctime_nsec())) else {
        return false;
    };
    let min_age = if nanos == 0 { MIN_COARSE_AGE } else { MIN_AGE };
    now.duration_since(UNIX_EPOCH).is_ok_and(|now| now.saturating_sub(Duration::new(secs, nanos)) >= min_age)
}

/// Writes the dirty pages of a file to its disk, so that the next write to a mapped one changes the `ctime`. Returns false
/// if the file system has no disk, and thus never reports such writes.
pub(super) fn write_back(file: &File) -> io::Result<bool> {
    // A long write sets the time at its start. The search for data waits for the lock that such a write holds.
    let _may_have_none = rustix::fs::seek(file, SeekFrom::Data(0));
    rustix::fs::seek(file, SeekFrom::Start(0))?;
    match file_system(file)? {
        FileSystem::Memory => return Ok(false),
        FileSystem::Plain => write_dirty_pages(file)?,
        FileSystem::Other => file.sync_data()?,
    }
    Ok(true)
}
