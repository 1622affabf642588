//! The system resources of a live cluster, which a simulation replaces.

#![warn(missing_docs)]

mod available_memory;
mod live;

pub use available_memory::available_memory;
pub use live::{OsEntropy, SystemClock, TokioSpawner, is_time_paused, spawn};
use std::path::Path;

/// Returns the size in bytes of the file system of a directory, or `None` if it is unknown.
pub fn disk_size(directory: &Path) -> Option<u64> {
    let system = rustix::fs::statvfs(directory).ok()?;
    system.f_blocks.checked_mul(system.f_frsize)
}
