//! The port for backup storage.

use super::{RepositoryBackup, VolumeCopy};
use crate::ports::SavedState;
use crate::{Object, Time};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

/// Receives an operation's messages as they happen, for a client or the log.
pub trait Report: Send + Sync {
    /// Reports a step that is done or under way.
    fn note(&self, text: String);

    /// Reports a step that failed or needs follow-up.
    fn warn(&self, text: String);
}

/// An error from a [`BackupStore`] operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreFailure {
    /// The store cannot be used. Other archives would fail too.
    #[error("{0}")]
    Unusable(String),
    /// One archive cannot be written or read.
    #[error("{0}")]
    Archive(String),
    /// A check found missing or altered data.
    #[error("{0}")]
    Damaged(String),
}

/// One of equal parts of a store's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataPart {
    /// Its number, from 1.
    pub number: u16,
    /// The number of all parts.
    pub count: u16,
}

impl DataPart {
    /// All data.
    pub const ALL: DataPart = DataPart { number: 1, count: 1 };
    /// The maximum number of parts that restic accepts.
    pub const MAX_COUNT: u16 = 256;
}

/// An archive that a store has taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The value for [`VolumeCopy::snapshot`].
    pub snapshot: String,
    /// Its size.
    pub bytes: u64,
    /// The number of bytes that were new to the store, if it deduplicates data.
    pub new_bytes: Option<u64>,
}

/// Stores backups. Archives use the format produced by [`crate::ports::VolumeDirectories::pack`].
///
/// A backup only exists once it is committed. It lists the archives that it consists of, so an interrupted backup
/// cannot affect any other. Dropping a future or a writer abandons its work.
#[async_trait]
pub trait BackupStore: Send + Sync {
    /// Returns the address or the path, for messages.
    fn location(&self) -> String;

    /// Returns whether a backup may refer to a copy that an earlier backup wrote.
    fn shares_copies(&self) -> bool;

    /// Returns all backups, oldest first.
    async fn list(&self) -> Result<Vec<RepositoryBackup>, StoreFailure>;

    /// Begins the archive of a copy for a backup that is not committed yet.
    async fn write_archive(
        &self,
        backup: &RepositoryBackup,
        copy: &VolumeCopy,
    ) -> Result<Box<dyn ArchiveWriter>, StoreFailure>;

    /// Writes a backup's objects and the names of its copies. Returns the stored size of the objects.
    async fn commit(&self, backup: &RepositoryBackup, state: SavedState) -> Result<u64, StoreFailure>;

    /// Returns the objects in a listed backup, leaving out Secrets that are encrypted with the cluster's keys.
    async fn read_objects(&self, backup: &RepositoryBackup) -> Result<Vec<Object>, StoreFailure>;

    /// Begins to read the archive of a copy.
    async fn read_archive(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure>;

    /// Removes listed backups of a cluster, and the archives that no other backup names or may still name. With
    /// `is_thorough`, it also frees what interrupted backups have left, even if that takes long.
    async fn remove(
        &self,
        cluster: &str,
        backups: &[RepositoryBackup],
        now: Time,
        is_thorough: bool,
    ) -> Result<(), StoreFailure>;

    /// Checks that the store has all data that its backups need, and reads a part of that data. Fails with
    /// [`StoreFailure::Damaged`] if any is missing or altered.
    async fn check(&self, read: Option<DataPart>) -> Result<(), StoreFailure>;

    /// Begins the archive of a container image for a backup that is not committed yet. It is stored as written.
    async fn write_image(&self, _backup: &RepositoryBackup) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        Err(StoreFailure::Archive(format!("{} cannot store images", self.location())))
    }

    /// Begins to read the archive of a container image.
    async fn read_image(&self, _snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        Err(StoreFailure::Archive(format!("{} cannot store images", self.location())))
    }

    /// Reads every snapshot to its end, and returns those whose data is missing or altered. Any other failure is an
    /// error, so that an outage is never mistaken for damage.
    async fn damaged_snapshots(&self) -> Result<Vec<String>, StoreFailure> {
        Ok(Vec::new())
    }

    /// Rebuilds the store's index from the data that is actually present.
    async fn reindex(&self) -> Result<(), StoreFailure> {
        Ok(())
    }

    /// Removes snapshots, and then all data that nothing needs, damaged or not. A backup that loses a volume's snapshot
    /// keeps its other volumes.
    async fn discard(&self, _snapshots: &[String]) -> Result<(), StoreFailure> {
        Err(StoreFailure::Unusable(format!("{} cannot be repaired", self.location())))
    }
}

/// An archive while it is written.
#[async_trait]
pub trait ArchiveWriter: Send {
    /// Appends to the archive.
    async fn write(&mut self, data: &[u8]) -> Result<(), StoreFailure>;

    /// Finishes the archive, and returns once it is stored.
    async fn finish(self: Box<Self>) -> Result<Written, StoreFailure>;

    /// Finishes an archive that is not a consistent point-in-time copy. No backup refers to it, but a store may keep it
    /// for the user, in which case this returns its location.
    async fn finish_torn(self: Box<Self>) -> Option<String>;
}

/// An archive while it is read.
#[async_trait]
pub trait ArchiveReader: Send {
    /// Returns the next part, or `None` after the last one. A node will not accept an archive that fails partway
    /// through.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure>;
}
