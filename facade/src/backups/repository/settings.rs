//! The settings of a repository, and the operations that need no running server.

use super::catalog::{self, Catalog, RepositoryBackup};
use super::cluster_archive::ClusterArchive;
use super::error::BackupRepositoryError;
use super::restic::Restic;
use super::retention::BackupRetention;
use super::volume_stream::SnapshotSource;
use crate::backups::archives::stage_all;
use std::path::{Path, PathBuf};
use steersman_store::write_whole;

/// A restic repository for the backups of a cluster, with its volumes. Servers need the program `restic`.
///
/// ```
/// use steersman::{BackupRepository, Backups, Cluster};
///
/// let repository = BackupRepository::new("s3:https://s3.example.com/backups", "/etc/shop/backup.key")?
///     .env_file("/etc/shop/s3.env")
///     .retention("last=4,daily=14".parse()?);
/// let builder =
///     Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("@daily")?).backup_repository(repository);
/// # let _ = builder;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRepository {
    pub(super) restic: Restic,
    pub(super) retention: BackupRetention,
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
        Ok(BackupRepository { restic, retention: BackupRetention::default() })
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
        self.restic.init().await
    }

    /// Returns all backups, oldest first.
    #[doc(hidden)]
    pub async fn list(&self) -> Result<Vec<RepositoryBackup>, BackupRepositoryError> {
        Ok(self.catalog().await?.backups)
    }

    /// Reads the objects of the backup with a name, or of the last one for `latest`.
    #[doc(hidden)]
    pub async fn read(&self, name: &str) -> Result<(RepositoryBackup, ClusterArchive), BackupRepositoryError> {
        let backups = self.list().await?;
        let backup = catalog::select(&backups.iter().collect::<Vec<_>>(), name)?.clone();
        let archive = ClusterArchive::download(&self.restic, &backup.snapshot).await?;
        Ok((backup, archive))
    }

    /// Hands the volumes of a backup to the stopped server of a data directory, which restores them after its start.
    #[doc(hidden)]
    pub fn stage(&self, backup: &RepositoryBackup, data_dir: &Path) -> Result<(), BackupRepositoryError> {
        let volumes = backup.copies.iter().map(|copy| (copy.volume.as_str(), copy.snapshot.as_str()));
        let staged = stage_all(data_dir, volumes, |snapshot, to| {
            let source = SnapshotSource::new(&self.restic, snapshot);
            write_whole(to, |file| Ok(serde_json::to_writer(file, &source)?))
        });
        staged.map_err(|error| BackupRepositoryError::file(data_dir, error))
    }

    pub(super) async fn catalog(&self) -> Result<Catalog, BackupRepositoryError> {
        Ok(Catalog::new(self.restic.snapshots().await?))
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
