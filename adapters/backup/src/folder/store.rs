//! A folder as a store. The archives of a backup have temporary names until its commit.

use super::archives::VolumeArchives;
use super::{Backup, BackupFolder, EXTENSION, parse_name};
use crate::file_reader::FileReader;
use crate::reserve::SpaceGuard;
use crate::{blocking, objects_of};
use async_trait::async_trait;
use flate2::read::GzDecoder;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::backups::folder::borrow_copies;
use steersman_domain::backups::{
    ArchiveReader, ArchiveWriter, BackupStore, CopyContent, DataPart, RepositoryBackup, StoreFailure, VolumeCopy,
    Written,
};
use steersman_domain::ports::SavedState;
use steersman_domain::{Object, Time};
use steersman_store::StateFile;

/// The suffix of an archive that shows no single moment. A restore does not take it, but it may be the only copy.
pub(super) const TORN: &str = "torn";

/// The backups of a folder. The ID of a snapshot is the path of its file.
#[derive(Clone, Debug)]
pub struct FolderStore(pub(super) BackupFolder);

fn failed(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}

impl FolderStore {
    /// Returns the store of a folder.
    pub fn new(folder: BackupFolder) -> Self {
        FolderStore(folder)
    }

    /// Returns the path of the file with the objects of a backup.
    pub fn file_of(&self, backup: &RepositoryBackup) -> PathBuf {
        self.0.path().join(format!("{}{EXTENSION}", backup.name))
    }

    /// Describes the file of a backup with the archives beside it, whatever its name and its folder.
    pub fn describe(file: &Path, series: &str, time: Time) -> RepositoryBackup {
        let mut backup = RepositoryBackup::new(series, time, "");
        backup.snapshot = file.display().to_string();
        let archives = VolumeArchives::of(file);
        let empty = archives.empty_volumes();
        for volume in archives.volumes() {
            let mut copy = VolumeCopy::new(&volume, &backup.name);
            if empty.contains(&volume) {
                copy.content = CopyContent::Empty;
            }
            copy.snapshot = archives.file(&volume).display().to_string();
            backup.copies.push(copy);
        }
        backup
    }

    /// Like [`Self::describe`], but takes the volumes that the backup lacks from the other backups in its folder. A file
    /// that was renamed stands alone.
    pub fn describe_for_restore(file: &Path, time: Time) -> RepositoryBackup {
        let mut backup = Self::describe(file, "file", time);
        let Ok(file) = std::path::absolute(file) else { return backup };
        if let (Some(folder), Some((_, saved_at))) =
            (file.parent(), file.file_name().and_then(|it| parse_name(it.to_str()?)))
        {
            let all = FolderStore::new(BackupFolder::new(folder)).describe_all().unwrap_or_default();
            borrow_copies(&mut backup, saved_at, &all);
        }
        backup
    }

    fn describe_all(&self) -> io::Result<Vec<RepositoryBackup>> {
        Ok(self.0.list()?.iter().map(|Backup { path, series, time, .. }| Self::describe(path, series, *time)).collect())
    }

    /// Reads an archive to its checksum. Blocks.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn verify(archive: &Path) -> io::Result<()> {
        io::copy(&mut GzDecoder::new(File::open(archive)?), &mut io::sink()).map(drop)
    }

    pub(super) fn unusable(&self, error: &io::Error) -> StoreFailure {
        StoreFailure::Unusable(failed(self.0.path(), error))
    }

    /// Gives the archives that a backup names their final names. The others have no moment in common with their group.
    fn keep_archives(&self, backup: &RepositoryBackup) -> io::Result<()> {
        let archives = VolumeArchives::of(&self.file_of(backup));
        let unfinished = archives.unfinished();
        if !unfinished.path().try_exists()? {
            return Ok(());
        }
        for volume in unfinished.volumes() {
            let file = unfinished.file(&volume);
            let torn = file.with_added_extension(TORN);
            if backup.copy_of(&volume).is_none() {
                fs::rename(file, torn)?;
            } else if torn.try_exists()? {
                fs::remove_file(torn)?;
            }
        }
        let empty = backup.copies.iter().filter(|copy| copy.content == CopyContent::Empty);
        unfinished.set_empty_volumes(&empty.map(|copy| copy.volume.as_str()).collect::<Vec<_>>())?;
        File::open(unfinished.path())?.sync_all()?;
        fs::rename(unfinished.path(), archives.path())
    }
}

fn read_state(file: &Path) -> io::Result<StateFile> {
    StateFile::read(&BackupFolder::read(file)?).map_err(io::Error::other)
}

#[async_trait]
impl BackupStore for FolderStore {
    fn location(&self) -> String {
        self.0.path().display().to_string()
    }

    fn shares_copies(&self) -> bool {
        false
    }

    async fn list(&self) -> Result<Vec<RepositoryBackup>, StoreFailure> {
        self.describe_all().map_err(|error| self.unusable(&error))
    }

    async fn write_archive(
        &self,
        backup: &RepositoryBackup,
        copy: &VolumeCopy,
    ) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        let archives = VolumeArchives::of(&self.file_of(backup));
        let unfinished = archives.unfinished();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(unfinished.path());
        created.map_err(|error| self.unusable(&error))?;
        let path = unfinished.file(&copy.volume);
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = Arc::new(file.map_err(|error| self.unusable(&error))?);
        let space = SpaceGuard::new(self.0.path());
        Ok(Box::new(FileWriter {
            file,
            space,
            path,
            final_path: archives.file(&copy.volume),
            bytes: 0,
            is_kept: false,
        }))
    }

    async fn commit(&self, backup: &RepositoryBackup, state: SavedState) -> Result<u64, StoreFailure> {
        let this = self.clone();
        let backup = backup.clone();
        let saved = blocking(move || {
            this.keep_archives(&backup)?;
            this.0.save(&backup.series, backup.time, state)
        });
        saved.await.map(|saved| saved.size).map_err(|error| self.unusable(&error))
    }

    async fn read_objects(&self, backup: &RepositoryBackup) -> Result<Vec<Object>, StoreFailure> {
        let file = PathBuf::from(&backup.snapshot);
        let objects = blocking(move || objects_of(&read_state(&file)?, |_| true)).await;
        objects.map_err(|error| StoreFailure::Archive(failed(backup.snapshot.as_ref(), &error)))
    }

    async fn read_archive(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        let file = File::open(snapshot).map_err(|error| StoreFailure::Archive(failed(snapshot.as_ref(), &error)))?;
        Ok(Box::new(FileReader::new(file)))
    }

    async fn remove(&self, _: &str, backups: &[RepositoryBackup], _: Time, _: bool) -> Result<(), StoreFailure> {
        let folder = self.0.clone();
        let files: Vec<PathBuf> = backups.iter().map(|backup| PathBuf::from(&backup.snapshot)).collect();
        blocking(move || folder.remove(&files)).await.map_err(|error| self.unusable(&error))
    }

    /// A folder has no index, so only a reading shows damage, and each reading covers all files.
    async fn check(&self, read: Option<DataPart>) -> Result<(), StoreFailure> {
        let backups = self.list().await?;
        if read.is_none() {
            return Ok(());
        }
        for backup in backups {
            for file in backup.copies.into_iter().map(|copy| copy.snapshot).chain([backup.snapshot]) {
                let path = PathBuf::from(&file);
                let verified = blocking(move || Self::verify(&path)).await;
                verified.map_err(|error| StoreFailure::Damaged(failed(file.as_ref(), &error)))?;
            }
        }
        Ok(())
    }
}

/// An archive in the unfinished directory of its backup. Dropping it before its end removes it.
struct FileWriter {
    file: Arc<File>,
    space: SpaceGuard,
    path: PathBuf,
    /// Its path after the commit.
    final_path: PathBuf,
    bytes: u64,
    is_kept: bool,
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        if !self.is_kept {
            let _removed_with_its_directory = fs::remove_file(&self.path);
        }
    }
}

impl FileWriter {
    fn failure(&self, error: &io::Error) -> StoreFailure {
        StoreFailure::Archive(format!("writing to {}", failed(&self.final_path, error)))
    }

    async fn sync(&self) -> io::Result<()> {
        let file = self.file.clone();
        blocking(move || file.sync_all()).await
    }
}

#[async_trait]
impl ArchiveWriter for FileWriter {
    async fn write(&mut self, data: &[u8]) -> Result<(), StoreFailure> {
        self.bytes += data.len() as u64;
        self.space.take(data.len()).map_err(|error| self.failure(&error))?;
        let file = self.file.clone();
        let data = data.to_vec();
        blocking(move || file.as_ref().write_all(&data)).await.map_err(|error| self.failure(&error))
    }

    async fn finish(mut self: Box<Self>) -> Result<Written, StoreFailure> {
        self.sync().await.map_err(|error| self.failure(&error))?;
        self.is_kept = true;
        Ok(Written { snapshot: self.final_path.display().to_string(), bytes: self.bytes, new_bytes: None })
    }

    async fn finish_torn(self: Box<Self>) -> Option<String> {
        self.sync().await.ok()?;
        fs::rename(&self.path, self.path.with_added_extension(TORN)).ok()?;
        Some(self.final_path.with_added_extension(TORN).display().to_string())
    }
}
