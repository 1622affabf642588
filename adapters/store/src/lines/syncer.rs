//! Syncs appended lines to the disk in batches: all writers that wait during one sync share the next one.

use parking_lot::Mutex;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The part of a line file that writers use after they have released its lock.
#[derive(Debug)]
pub(crate) struct Syncer {
    path: PathBuf,
    file: Mutex<Arc<File>>,
    /// The number of appends so far.
    appended: AtomicU64,
    /// The number of appends that are on the disk. Locked during a sync.
    synced: tokio::sync::Mutex<u64>,
    /// The error of a failed sync. The kernel reports it only once, so a later sync would succeed without the lost lines.
    failure: OnceLock<String>,
}

impl Syncer {
    pub(super) fn new(path: &Path, file: &File) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Syncer {
            path: path.to_owned(),
            file: Mutex::new(Arc::new(file.try_clone()?)),
            appended: AtomicU64::new(0),
            synced: tokio::sync::Mutex::new(0),
            failure: OnceLock::new(),
        }))
    }

    /// Switches to a rewritten file, which is already on the disk with all earlier changes.
    pub(crate) fn follow(&self, file: &File) -> io::Result<()> {
        *self.file.lock() = Arc::new(file.try_clone()?);
        Ok(())
    }

    pub(super) fn record_append(&self) {
        self.appended.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn failure(&self) -> Option<&String> {
        self.failure.get()
    }

    /// Returns once all lines that were appended before the call are on the disk.
    pub(crate) async fn sync(self: &Arc<Self>) -> Result<(), SyncFailed> {
        let needed = self.appended.load(Ordering::Acquire);
        let mut synced = self.synced.lock().await;
        if *synced >= needed {
            return Ok(());
        }
        let covered = self.appended.load(Ordering::Acquire);
        let this = Arc::clone(self);
        // The task records a failure itself, because its caller may be cancelled.
        let task = tokio::task::spawn_blocking(move || {
            let file = Arc::clone(&this.file.lock());
            if let Err(error) = file.sync_data() {
                this.failure.get_or_init(|| error.to_string());
            }
        });
        let reason = task.await.err().map(|error| error.to_string()).or_else(|| self.failure().cloned());
        if let Some(reason) = reason {
            return Err(SyncFailed { path: self.path.clone(), reason });
        }
        *synced = covered;
        Ok(())
    }
}

/// A write that is in the file, but may not be on the disk.
#[derive(Debug, thiserror::Error)]
#[error(
    "syncing the journal {} failed ({reason}): this write may be lost in a power failure; check the disk and restart",
    path.display()
)]
pub(crate) struct SyncFailed {
    path: PathBuf,
    reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_sync_fails_its_writes_and_all_later_ones() {
        let file = tempfile::tempfile().unwrap();
        let syncer = Syncer::new(Path::new("journal"), &file).unwrap();
        syncer.record_append();
        syncer.sync().await.unwrap();

        // This device does not support syncing.
        syncer.follow(&File::open("/dev/null").unwrap()).unwrap();
        syncer.sync().await.expect("there is nothing new to sync");
        syncer.record_append();
        syncer.sync().await.unwrap_err();
        syncer.follow(&file).unwrap();
        syncer.sync().await.unwrap_err();
    }
}
