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

/// A slice of a store's data, such as part 2 of 5. All parts have the same size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataPart {
    /// The part's number, starting at 1.
    pub number: u16,
    /// The total number of parts.
    pub count: u16,
}

impl DataPart {
    /// All data.
    pub const ALL: DataPart = DataPart { number: 1, count: 1 };
    /// The maximum number of parts that restic accepts.
    pub const MAX_COUNT: u16 = 256;
}

/// An archive that was written to a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The value for [`VolumeCopy::snapshot`].
    pub snapshot: String,
    /// The archive's size in bytes.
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
    /// Returns the store's address or path, for use in messages.
    fn location(&self) -> String;

    /// Returns whether a backup may refer to a copy that an earlier backup wrote.
    fn shares_copies(&self) -> bool;

    /// Returns all backups, oldest first.
    async fn list(&self) -> Result<Vec<RepositoryBackup>, StoreFailure>;

    /// Starts writing the archive for a volume copy. The backup must not be committed yet.
    async fn write_archive(
        &self,
        backup: &RepositoryBackup,
        copy: &VolumeCopy,
    ) -> Result<Box<dyn ArchiveWriter>, StoreFailure>;

    /// Completes a backup by writing its objects and its list of copies. Returns the stored size of the objects.
    async fn commit(&self, backup: &RepositoryBackup, state: SavedState) -> Result<u64, StoreFailure>;

    /// Returns the objects in a backup from [`Self::list`], leaving out Secrets that are encrypted with the cluster's
    /// keys.
    async fn read_objects(&self, backup: &RepositoryBackup) -> Result<Vec<Object>, StoreFailure>;

    /// Starts reading the archive for a volume copy.
    async fn read_archive(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure>;

    /// Removes the given backups of a cluster, along with their archives. An archive stays if another backup refers to
    /// it, or may still do so.
    ///
    /// With `is_thorough`, this also frees the data that interrupted backups left behind, even if that takes a long
    /// time.
    async fn remove(
        &self,
        cluster: &str,
        backups: &[RepositoryBackup],
        now: Time,
        is_thorough: bool,
    ) -> Result<(), StoreFailure>;

    /// Checks that the store has all the data that its backups need. If `read` is set, also reads and verifies that
    /// part of the data. Fails with [`StoreFailure::Damaged`] if anything is missing or altered.
    async fn check(&self, read: Option<DataPart>) -> Result<(), StoreFailure>;

    /// Starts writing the archive for a container image. The backup must not be committed yet. The archive is stored
    /// exactly as it is written.
    async fn write_image(&self, _backup: &RepositoryBackup) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        Err(StoreFailure::Archive(format!("{} cannot store images", self.location())))
    }

    /// Starts reading the archive for a container image.
    async fn read_image(&self, _snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        Err(StoreFailure::Archive(format!("{} cannot store images", self.location())))
    }

    /// Reads every snapshot in full, and returns those whose data is missing or altered. Any other failure is returned
    /// as an error, so that an outage is never mistaken for damage.
    async fn damaged_snapshots(&self) -> Result<Vec<String>, StoreFailure> {
        Ok(Vec::new())
    }

    /// Rebuilds the store's index from the data that is actually present.
    async fn reindex(&self) -> Result<(), StoreFailure> {
        Ok(())
    }

    /// Removes the given snapshots, and then all unreferenced data, whether or not it is damaged. A backup that loses
    /// one volume's snapshot keeps its other volumes.
    async fn discard(&self, _snapshots: &[String]) -> Result<(), StoreFailure> {
        Err(StoreFailure::Unusable(format!("{} cannot be repaired", self.location())))
    }
}

/// An archive that is being written.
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

/// An archive that is being read.
#[async_trait]
pub trait ArchiveReader: Send {
    /// Returns the next part, or `None` after the last one. A node will not accept an archive that fails partway
    /// through.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure>;
}
