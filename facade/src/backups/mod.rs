//! Scheduled backups: saved states that each server writes on a cron schedule, like the etcd
//! snapshots of k3s.
//!
//! Every server writes its own, not just the leader. All have the same objects, a copy on each disk
//! survives the loss of the others, and no backup depends on an election.
//!
//! - [`folder`]: files, names and retention.
//! - [`schedule`]: the task that writes backups, and its metrics.
//! - [`archives`]: the files of volumes, which `steer backup save --volumes` adds.
//! - [`repository`]: encrypted, incremental backups with volumes, in a restic repository.
//! - [`volume_restore`], [`restore_queue`]: the task that brings volumes back to their nodes, and its work.
//!
//! [`ClusterBuilder::restore_state`](crate::ClusterBuilder::restore_state) restores one.

mod archives;
mod folder;
mod repository;
mod restore_queue;
mod schedule;
mod volume_restore;

pub use archives::VolumeArchives;
pub(crate) use archives::remove_if_present;
pub use folder::{Backup, BackupFolder};
pub(crate) use repository::RepositoryService;
pub use repository::{
    BackupRepository, BackupRepositoryError, BackupRetention, ClusterArchive, InvalidBackupRetention, RepositoryBackup,
    RepositoryReply, RepositoryRequest, RestoreRequest, VolumeCopy,
};
pub(crate) use restore_queue::RestoreQueue;
pub(crate) use schedule::BackupTask;
use std::path::PathBuf;
use steersman_domain::cron::{Cron, CronError};
pub(crate) use volume_restore::{PENDING, VolumeRestore};

/// Schedule and retention of backups.
///
/// ```
/// use steersman::{Backups, Cluster};
///
/// let builder = Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("0 */6 * * *")?.retention(8));
/// # let _ = builder;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backups {
    pub(crate) schedule: Cron,
    pub(crate) retention: usize,
    pub(crate) folder: Option<PathBuf>,
}

impl Backups {
    /// Name of the default directory within the data directory.
    pub const FOLDER: &'static str = "backups";
    /// Default number of backups to keep.
    pub const RETENTION: usize = 5;

    /// Returns backups on a cron schedule in UTC.
    ///
    /// # Errors
    /// When the cron line is invalid.
    pub fn at(line: &str) -> Result<Self, CronError> {
        Ok(Backups { schedule: Cron::parse(line)?, retention: Self::RETENTION, folder: None })
    }

    /// Sets the number of backups to keep, at least one. Default: 5.
    #[must_use]
    pub fn retention(mut self, backups: usize) -> Self {
        self.retention = backups.max(1);
        self
    }

    /// Sets the directory, which servers may share. Default: `backups` in the data directory.
    #[must_use]
    pub fn folder(mut self, dir: impl Into<PathBuf>) -> Self {
        self.folder = Some(dir.into());
        self
    }
}
