//! File locks that end when they are dropped.

use std::fs::{File, TryLockError};
use std::io;

/// A lock on a file. Closing the file would not release it while a child that another thread has
/// forked still has the descriptor.
#[derive(Debug)]
pub(super) struct FileLock(File);

impl FileLock {
    /// Waits for a shared lock.
    pub(super) fn shared(file: File) -> io::Result<Self> {
        file.lock_shared().map(|()| FileLock(file))
    }

    /// Waits for an exclusive lock.
    pub(super) fn exclusive(file: File) -> io::Result<Self> {
        file.lock().map(|()| FileLock(file))
    }

    /// Takes an exclusive lock if there is no other.
    pub(super) fn try_exclusive(file: File) -> Result<Self, TryLockError> {
        file.try_lock().map(|()| FileLock(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // If this fails, closing the file still releases the lock.
        let _ignored = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_its_descriptor_was_inherited() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let open = || File::open(&path).unwrap();
        let file = open();
        let _inherited = file.try_clone().unwrap();
        let lock = FileLock::shared(file).unwrap();
        FileLock::try_exclusive(open()).unwrap_err();
        drop(lock);
        FileLock::try_exclusive(open()).unwrap();
    }
}
