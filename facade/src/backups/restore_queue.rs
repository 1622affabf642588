//! Hands volumes to the running [`VolumeRestore`](super::VolumeRestore), and tells their progress.

use super::repository::SnapshotSource;
use super::volume_restore::Stage;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_store::write_whole;
use tokio::sync::{Notify, watch};

/// The state of a volume's restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// No step has been tried yet.
    Queued,
    /// The restore copies or waits, as the text says.
    Running(String),
    /// The node has the files, and pods may start.
    Done,
    /// The restore was cancelled or given up.
    Failed(String),
}

/// The directory with the volumes that wait for their restore.
#[derive(Debug)]
pub(crate) struct RestoreQueue {
    directory: PathBuf,
    added: Notify,
    progress: watch::Sender<BTreeMap<String, Progress>>,
}

impl RestoreQueue {
    pub(crate) fn new(directory: PathBuf) -> Self {
        RestoreQueue { directory, added: Notify::new(), progress: watch::Sender::new(BTreeMap::new()) }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Adds volumes by their names, in place of any earlier restore of them. Blocks until they are on the disk.
    pub(super) fn add(&self, volumes: &[(String, SnapshotSource)]) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        if let Some(data_dir) = self.directory.parent() {
            File::open(data_dir)?.sync_all()?;
        }
        let added = volumes.iter().try_for_each(|(volume, source)| self.add_one(volume, source));
        self.added.notify_one();
        added
    }

    fn add_one(&self, volume: &str, source: &SnapshotSource) -> io::Result<()> {
        for stage in Stage::ALL {
            match fs::remove_file(stage.file(&self.directory, volume)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        self.set(volume, Progress::Queued);
        write_whole(&Stage::Staged.file(&self.directory, volume), |file| Ok(serde_json::to_writer(file, source)?))
    }

    /// Waits until a volume has been added since the last call.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }

    pub(super) fn is_queued(&self, volume: &str) -> bool {
        self.progress.borrow().get(volume) == Some(&Progress::Queued)
    }

    pub(super) fn set(&self, volume: &str, progress: Progress) {
        self.progress.send_modify(|all| {
            all.insert(volume.to_owned(), progress);
        });
    }

    /// Subscribes to the progress. Restores that have ended are forgotten unless another subscriber may still read
    /// them, so a caller subscribes before it adds its volumes.
    pub(super) fn watch(&self) -> watch::Receiver<BTreeMap<String, Progress>> {
        self.progress.send_modify(|all| {
            if self.progress.receiver_count() == 0 {
                all.retain(|_, progress| matches!(progress, Progress::Queued | Progress::Running(_)));
            }
        });
        self.progress.subscribe()
    }
}
