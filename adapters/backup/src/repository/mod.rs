//! Backups in a restic repository: the objects, the authority and the volumes of a cluster, encrypted and incremental.
//!
//! Only servers run `restic`, so nodes get neither the key nor the credentials. ADR 0048 has the reasons.
//!
//! - [`restic`], [`process`], [`upload`]: the program.
//! - [`catalog`], [`cluster_archive`], [`volume_stream`]: the snapshots that make up a backup.
//! - [`store`]: the port.
//! - [`shared`]: the settings, as other servers get them.

mod catalog;
mod cluster_archive;
mod error;
mod image_stream;
mod process;
mod restic;
mod shared;
mod store;
mod upload;
mod volume_stream;

use crate::DiskQueue;
pub use cluster_archive::ClusterArchive;
pub use error::BackupRepositoryError;
use restic::Restic;
pub use shared::SharedRepository;
use std::path::{Path, PathBuf};
use steersman_domain::backups::{BackupRetention, Fill, FillStage, RepositoryBackup, VolumeCopy};
pub use store::ResticStore;
pub(crate) use volume_stream::SnapshotSource;

/// The cache of restic, within the data directory.
const CACHE: &str = "restic-cache";

/// A restic repository for the backups of a cluster, with its volumes. Servers need the program `restic`.
/// `ClusterBuilder::backup_repository` has an example.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRepository {
    restic: Restic,
    retention: BackupRetention,
    binds: Option<bool>,
    /// The data directory of the server that uses it.
    data_dir: Option<PathBuf>,
}

impl BackupRepository {
    /// Returns the repository at an address as restic takes it: a directory, or `s3:URL/BUCKET`. The file has its key,
    /// which restic calls its password.
    ///
    /// # Errors
    /// When the address has a password, or the working directory for a relative path is unknown.
    pub fn new(address: &str, key_file: impl AsRef<Path>) -> Result<Self, BackupRepositoryError> {
        let user = address.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
        if user.is_some_and(|(user, _)| user.contains(':')) {
            return Err(BackupRepositoryError::PasswordInAddress);
        }
        let address = if address.contains(':') {
            address.to_owned()
        } else {
            absolute(Path::new(address))?.display().to_string()
        };
        let restic = Restic { address, key_file: absolute(key_file.as_ref())?, env_file: None, cache: None };
        Ok(BackupRepository { restic, retention: BackupRetention::default(), binds: None, data_dir: None })
    }

    /// Sets a file with `NAME=VALUE` lines for restic, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Default:
    /// restic gets only the variables of this process.
    #[must_use]
    pub fn env_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.restic.env_file = Some(file.into());
        self
    }

    /// Sets the backups to keep.
    #[must_use]
    pub fn retention(mut self, retention: BackupRetention) -> Self {
        self.retention = retention;
        self
    }

    /// Sets whether backups have the writable bind mounts of Compose projects. By default they do.
    #[must_use]
    pub fn bind_mounts(mut self, are_saved: bool) -> Self {
        self.binds = Some(are_saved);
        self
    }

    /// Gives it the data directory of a server, with the authority to save and the room for a cache.
    #[doc(hidden)]
    #[must_use]
    pub fn of_server(mut self, data_dir: &Path) -> Self {
        self.restic.cache = Some(data_dir.join(CACHE));
        self.data_dir = Some(data_dir.to_owned());
        self
    }

    /// Returns the retention, and the choice about bind mounts.
    #[doc(hidden)]
    pub fn policy(&self) -> (BackupRetention, Option<bool>) {
        (self.retention, self.binds)
    }

    /// Returns the address.
    pub fn address(&self) -> &str {
        &self.restic.address
    }

    /// Returns the path of the key.
    pub fn key_file(&self) -> &Path {
        &self.restic.key_file
    }

    /// Creates the repository. A server never does, since a missing one may be on a disk that is not mounted.
    ///
    /// # Errors
    /// When it exists already or cannot be written, or the file of the key cannot be read.
    pub async fn init(&self) -> Result<(), BackupRepositoryError> {
        ResticStore::logging(self).init().await
    }

    /// Returns all backups, oldest first.
    #[doc(hidden)]
    pub async fn list(&self) -> Result<Vec<RepositoryBackup>, BackupRepositoryError> {
        ResticStore::logging(self).backups().await
    }

    /// Reads the objects of the backup with a name, or of the last one for `latest`.
    #[doc(hidden)]
    pub async fn read(&self, name: &str) -> Result<(RepositoryBackup, ClusterArchive), BackupRepositoryError> {
        ResticStore::logging(self).read(name).await
    }

    /// Hands the volumes of a backup to the stopped server of a data directory, which restores them after its start.
    #[doc(hidden)]
    pub fn stage(&self, backup: &RepositoryBackup, data_dir: &Path) -> Result<(), BackupRepositoryError> {
        let fill = |copy: &VolumeCopy| {
            let fill = Fill { volume: copy.volume.as_str().into(), snapshot: copy.snapshot.clone(), ..Fill::default() };
            (fill, FillStage::Staged)
        };
        let fills: Vec<_> = backup.copies.iter().filter(|copy| copy.bind.is_none()).map(fill).collect();
        let staged = DiskQueue::new(data_dir, Some(self.clone())).stage(&fills);
        staged.map_err(|error| BackupRepositoryError::file(data_dir, error))
    }
}

fn absolute(path: &Path) -> Result<PathBuf, BackupRepositoryError> {
    std::path::absolute(path).map_err(|error| BackupRepositoryError::file(path, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_become_absolute_and_passwords_are_refused() {
        let address = |text: &str| BackupRepository::new(text, "key").map(|repository| repository.address().to_owned());
        assert!(Path::new(&address("backups").expect("a directory")).is_absolute());
        for kept in ["/mnt/backups", "s3:https://s3.example.com:9000/bucket", "sftp://me@example.com:22/backups"] {
            assert_eq!(address(kept).expect("valid"), kept);
        }
        assert!(matches!(address("s3:https://id:secret@example.com/b"), Err(BackupRepositoryError::PasswordInAddress)));
    }
}
