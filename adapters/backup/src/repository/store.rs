//! A restic repository as a store.

use super::BackupRepository;
use super::catalog::{self, Catalog};
use super::cluster_archive::{self, ClusterArchive};
use super::error::BackupRepositoryError;
use super::image_stream;
use super::process::{damage, is_unreadable};
use super::restic::Session;
use super::upload::Upload;
use super::volume_stream::{self, SnapshotReader, SnapshotWriter};
use crate::reserve::SpaceGuard;
use crate::{blocking, objects_of};
use async_trait::async_trait;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_application::backups::changes;
use steersman_application::backups::{Refusal, emptied, selection};
use steersman_domain::backups::{
    ArchiveReader, ArchiveWriter, BackupStore, DataPart, Report, RepositoryBackup, StoreFailure, VolumeCopy,
};
use steersman_domain::ports::SavedState;
use steersman_domain::{Object, Time};

/// A repository for one operation.
pub struct ResticStore {
    session: Session,
    /// The data directory with the authority that backups get.
    data_dir: Option<PathBuf>,
}

impl std::fmt::Debug for ResticStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ResticStore").field("restic", &self.session.restic).finish_non_exhaustive()
    }
}

impl ResticStore {
    /// Opens a repository. `report` gets the messages of restic as they come.
    pub fn new(repository: &BackupRepository, report: Arc<dyn Report>) -> Self {
        let session = Session { restic: repository.restic.clone(), report };
        ResticStore { session, data_dir: repository.data_dir.clone() }
    }

    pub(super) fn logging(repository: &BackupRepository) -> Self {
        ResticStore { session: Session::logging(&repository.restic), data_dir: repository.data_dir.clone() }
    }

    /// Creates the repository, and its bucket if that is missing.
    ///
    /// # Errors
    /// As [`BackupRepository::init`].
    pub async fn init(&self) -> Result<(), BackupRepositoryError> {
        self.session.init().await
    }

    /// Returns all backups, oldest first.
    ///
    /// # Errors
    /// When the repository cannot be read.
    pub async fn backups(&self) -> Result<Vec<RepositoryBackup>, BackupRepositoryError> {
        Ok(Catalog::new(self.session.snapshots().await?).backups)
    }

    /// Reads the objects and the authority of the backup with a name, or of the last one for `latest`.
    ///
    /// # Errors
    /// When there is no such backup, or it cannot be read.
    pub async fn read(&self, name: &str) -> Result<(RepositoryBackup, ClusterArchive), BackupRepositoryError> {
        let backups = self.backups().await?;
        let backup =
            selection::by_name(&backups.iter().collect::<Vec<_>>(), name).map_err(|refusal| match refusal {
                Refusal::NotFound(what) => BackupRepositoryError::NotFound(what),
                Refusal::Impossible(reason) => BackupRepositoryError::Refused(reason),
            })?;
        let backup =
            if name == selection::LATEST { emptied::with_last_files(backup, &backups) } else { backup.clone() };
        let archive = ClusterArchive::download(&self.session, &backup.snapshot).await?;
        Ok((backup, archive))
    }
}

#[async_trait]
impl BackupStore for ResticStore {
    fn location(&self) -> String {
        self.session.restic.address.clone()
    }

    fn shares_copies(&self) -> bool {
        true
    }

    async fn list(&self) -> Result<Vec<RepositoryBackup>, StoreFailure> {
        Ok(self.backups().await?)
    }

    async fn write_archive(
        &self,
        backup: &RepositoryBackup,
        copy: &VolumeCopy,
    ) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        let upload = Upload::begin(&self.session, volume_stream::FILE, catalog::tags_of_copy(backup, copy))?;
        let address = &self.session.restic.address;
        Ok(Box::new(SnapshotWriter::new(upload, address.starts_with('/').then(|| SpaceGuard::new(address)))))
    }

    async fn commit(&self, backup: &RepositoryBackup, state: SavedState) -> Result<u64, StoreFailure> {
        let data_dir = self.data_dir.clone();
        let archive = blocking(move || cluster_archive::pack(&state.collect::<Vec<_>>().concat(), data_dir.as_deref()));
        let archive = archive.await?;
        let mut upload = Upload::begin(&self.session, cluster_archive::FILE, catalog::tags_of_objects(backup))?;
        for part in archive.chunks(1 << 20) {
            upload.write(part).await?;
        }
        Ok(upload.finish().await?.total_bytes_processed)
    }

    async fn read_objects(&self, backup: &RepositoryBackup) -> Result<Vec<Object>, StoreFailure> {
        let archive = ClusterArchive::download(&self.session, &backup.snapshot).await?;
        let objects = blocking(move || objects_of(&archive.state, |_| true)).await;
        objects.map_err(|error| StoreFailure::Archive(error.to_string()))
    }

    async fn read_archive(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        Ok(Box::new(SnapshotReader::open(&self.session, snapshot)?))
    }

    async fn remove(
        &self,
        cluster: &str,
        backups: &[RepositoryBackup],
        now: Time,
        is_thorough: bool,
    ) -> Result<(), StoreFailure> {
        // Waiting for a crashed server's lock would hold up the backup after the next release. That backup retries this.
        let can_wait = !is_thorough && backups.iter().all(|backup| backup.series == changes::SERIES);
        if can_wait && self.session.has_lock().await? {
            return Ok(());
        }
        let catalog = Catalog::new(self.session.snapshots().await?);
        let unneeded = catalog.unneeded(cluster, backups, now);
        if is_thorough || !unneeded.is_empty() {
            self.session.remove(&unneeded).await?;
        }
        Ok(())
    }

    async fn check(&self, read: Option<DataPart>) -> Result<(), StoreFailure> {
        self.session.check(read).await.map_err(|error| match damage(&error) {
            Some(found) => StoreFailure::Damaged(format!("the repository {} is damaged: {found}", self.location())),
            None => error.into(),
        })
    }

    async fn write_image(&self, backup: &RepositoryBackup) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        Ok(Box::new(Upload::begin(&self.session, image_stream::FILE, catalog::tags_of_image(backup))?))
    }

    async fn read_image(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        Ok(Box::new(self.session.download(snapshot, image_stream::FILE)?))
    }

    async fn damaged_snapshots(&self) -> Result<Vec<String>, StoreFailure> {
        let mut damaged = Vec::new();
        for snapshot in self.session.snapshots().await? {
            let mut download = self.session.download(&snapshot.id, catalog::file_of(&snapshot))?;
            loop {
                match download.next().await {
                    Ok(Some(_)) => continue,
                    Ok(None) => {}
                    Err(error) if is_unreadable(&error) => damaged.push(snapshot.id),
                    Err(error) => return Err(error.into()),
                }
                break;
            }
        }
        Ok(damaged)
    }

    async fn reindex(&self) -> Result<(), StoreFailure> {
        Ok(self.session.rebuild_index().await?)
    }

    async fn discard(&self, snapshots: &[String]) -> Result<(), StoreFailure> {
        Ok(self.session.remove_completely(&Vec::from_iter(snapshots.iter().map(String::as_str))).await?)
    }
}
