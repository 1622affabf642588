//! The memory for work on volumes.
//!
//! A round keeps every path of its volume in memory, and an archive every name of a directory. A pod chooses these
//! names, and they take almost no room on the disk. So each task counts what it keeps, and fails before the kernel would
//! end the whole process.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_system::available_memory;

/// The memory that is assumed if the system reports no amount.
const DEFAULT_MEMORY: u64 = 4 << 30;
/// A task that keeps less never fails, so that one large volume does not stop the small ones.
const FREE_BYTES: u64 = 4 << 20;

/// The memory that all tasks of a node share.
#[derive(Debug)]
pub(crate) struct MemoryPool {
    limit: u64,
    used: AtomicU64,
}

impl MemoryPool {
    pub(super) fn new(limit: u64) -> Self {
        MemoryPool { limit, used: AtomicU64::new(0) }
    }

    /// Returns a pool with half of the memory that this process may use.
    pub(crate) fn of_process() -> Self {
        MemoryPool::new(available_memory().unwrap_or(DEFAULT_MEMORY) / 2)
    }

    /// Returns the share of a new task.
    pub(crate) fn budget(&self) -> Budget<'_> {
        Budget { pool: Some(self), taken: Cell::new(0) }
    }
}

/// The memory that one task keeps. Dropping this returns it to the pool.
#[derive(Debug)]
pub(crate) struct Budget<'a> {
    pool: Option<&'a MemoryPool>,
    taken: Cell<u64>,
}

impl Budget<'_> {
    /// Returns the budget of work that must not fail, and that has fitted before.
    pub(super) fn unlimited() -> Self {
        Budget { pool: None, taken: Cell::new(0) }
    }

    /// Counts bytes that the task is about to keep.
    pub(super) fn take(&self, bytes: usize) -> io::Result<()> {
        let Some(pool) = self.pool else { return Ok(()) };
        let bytes = bytes as u64;
        self.taken.set(self.taken.get() + bytes);
        let used = pool.used.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if used <= pool.limit || self.taken.get() <= FREE_BYTES {
            return Ok(());
        }
        let message = format!(
            "the volume has too many files, or its paths are too long, to copy within the node's memory limit of {} \
             MiB",
            pool.limit >> 20
        );
        Err(io::Error::new(io::ErrorKind::OutOfMemory, message))
    }

    /// Returns bytes that were taken.
    pub(super) fn give_back(&self, bytes: usize) {
        let Some(pool) = self.pool else { return };
        self.taken.set(self.taken.get() - bytes as u64);
        pool.used.fetch_sub(bytes as u64, Ordering::Relaxed);
    }
}

impl Drop for Budget<'_> {
    fn drop(&mut self) {
        if let Some(pool) = self.pool {
            pool.used.fetch_sub(self.taken.get(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_share_the_limit_and_a_small_one_always_runs() {
        let pool = MemoryPool::new(20 << 20);
        let first = pool.budget();
        first.take(15 << 20).unwrap();
        let second = pool.budget();
        assert_eq!(second.take(6 << 20).unwrap_err().kind(), io::ErrorKind::OutOfMemory);
        pool.budget().take(1 << 20).unwrap();
        drop((first, second));
        pool.budget().take(20 << 20).unwrap();
    }
}
