//! Keeps backups from filling a disk, which usually also holds the store and the volumes.

use std::io;
use std::path::{Path, PathBuf};

/// Backups leave a fifth of a disk free, or this many bytes on a large disk. That is twice the eviction threshold or
/// more, so volumes can still grow for a while after the backups have stopped fitting.
const MAX_RESERVE_BYTES: u64 = 5 << 30;
/// How much is written between two measurements. On a network file system, each one takes a round trip.
const CHECK_INTERVAL_BYTES: u64 = 4 << 20;

/// The free space of a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FreeSpace {
    available: u64,
    reserve: u64,
}

impl FreeSpace {
    fn new(size: u64, available: u64) -> Self {
        FreeSpace { available, reserve: (size / 5).min(MAX_RESERVE_BYTES) }
    }

    /// Measures the disk that holds a path. Returns `None` if its file system does not report a size.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(FreeSpace::new(disk.f_blocks.saturating_mul(disk.f_frsize), disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    /// Returns the number of bytes that backups may still use.
    pub(crate) fn usable(self) -> u64 {
        self.available.saturating_sub(self.reserve)
    }
}

/// Stops one archive before it grows into the reserve of its disk.
#[derive(Debug)]
pub(crate) struct SpaceGuard {
    directory: PathBuf,
    /// The bytes that may be written before the next measurement.
    allowance: u64,
}

impl SpaceGuard {
    pub(crate) fn new(directory: impl Into<PathBuf>) -> Self {
        SpaceGuard { directory: directory.into(), allowance: 0 }
    }

    /// Accounts for bytes that are about to be written, or fails if they do not fit.
    pub(crate) fn take(&mut self, bytes: usize) -> io::Result<()> {
        self.take_from(bytes as u64, FreeSpace::of)
    }

    fn take_from(&mut self, bytes: u64, measure: impl FnOnce(&Path) -> Option<FreeSpace>) -> io::Result<()> {
        if bytes > self.allowance {
            let space = measure(&self.directory);
            if let Some(space) = space.filter(|space| space.usable() < bytes) {
                let mebibytes = space.reserve.div_ceil(1 << 20);
                let message = format!("not enough disk space: at least {mebibytes} MiB must remain free");
                return Err(io::Error::new(io::ErrorKind::StorageFull, message));
            }
            self.allowance = space.map_or(u64::MAX, FreeSpace::usable).min(bytes + CHECK_INTERVAL_BYTES);
        }
        self.allowance -= bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the MiB that are free after writing to a disk until the guard refuses.
    fn left_free(size_mib: u64, mut free_mib: u64) -> u64 {
        let mut guard = SpaceGuard::new("/backups");
        while guard.take_from(1 << 20, |_| Some(FreeSpace::new(size_mib << 20, free_mib << 20))).is_ok() {
            free_mib -= 1;
        }
        free_mib
    }

    #[test]
    fn writing_stops_at_the_reserve() {
        assert_eq!(left_free(100, 90), 20);
        assert_eq!(left_free(100, 7), 7);
        assert_eq!(left_free(1_000_000, 6_000), 5 << 10);
    }

    #[test]
    fn a_disk_of_unknown_size_is_not_limited() {
        SpaceGuard::new("/backups").take_from(u64::from(u32::MAX), |_| None).expect("it is allowed");
    }
}
