//! The restore queue of a server, in the directory `restore-volumes` of its data directory.
//!
//! `VOLUME.STAGE` is the archive. For a backup in a repository, it is JSON with the snapshot and the means to open the
//! repository, so that the restore does not depend on the settings of the next start. `VOLUME.fill` has the rest of the
//! entry, and is missing if an earlier release has written the queue.

use crate::file_reader::FileReader;
use crate::remove_if_present;
use crate::repository::{BackupRepository, SnapshotSource};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use steersman_domain::backups::{ArchiveReader, Fill, FillStage, RestoreQueue, StoreFailure};
use steersman_store::write_whole;

const DIRECTORY: &str = "restore-volumes";
const DETAILS: &str = "fill";
const EXTENSIONS: [(FillStage, &str); 7] = [
    (FillStage::IfMissing, "if-missing"),
    (FillStage::Staged, "staged"),
    (FillStage::Marked, "marked"),
    (FillStage::Unpacked, "unpacked"),
    (FillStage::Stopped, "stopped"),
    (FillStage::Blocked, "blocked"),
    (FillStage::Copied, "copied"),
];

/// The queue of a data directory.
#[derive(Debug)]
pub struct DiskQueue {
    directory: PathBuf,
    /// The repository of new entries; `None` if their snapshots are the paths of archives.
    repository: Mutex<Option<BackupRepository>>,
    /// Held during a change, since the last entry takes the directory with it.
    changing: Mutex<()>,
}

fn file_of(directory: &Path, volume: &str, stage: FillStage) -> PathBuf {
    let extension = EXTENSIONS.iter().find(|(known, _)| *known == stage).map_or("", |(_, extension)| extension);
    directory.join(format!("{volume}.{extension}"))
}

fn details_of(directory: &Path, volume: &str) -> PathBuf {
    directory.join(format!("{volume}.{DETAILS}"))
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

impl DiskQueue {
    /// Returns the queue of a data directory, which takes snapshots of a repository, or without one archives of a folder.
    pub fn new(data_dir: &Path, repository: Option<BackupRepository>) -> Self {
        DiskQueue { directory: data_dir.join(DIRECTORY), repository: Mutex::new(repository), changing: Mutex::new(()) }
    }

    /// Sets the repository of new entries. The present entries name their own.
    pub fn set_repository(&self, repository: BackupRepository) {
        *self.repository.lock() = Some(repository);
    }

    /// Returns the path of its directory, which exists only while it has entries.
    pub fn path(&self) -> &Path {
        &self.directory
    }

    /// Removes all entries.
    ///
    /// # Errors
    /// When the directory cannot be removed.
    pub fn clear(&self) -> io::Result<()> {
        remove_if_present(&self.directory)
    }

    /// Fills the empty queue of a stopped server. It gets all entries or none.
    ///
    /// # Errors
    /// When a file cannot be written, or an archive can neither be linked nor copied.
    pub fn stage(&self, fills: &[(Fill, FillStage)]) -> io::Result<()> {
        if fills.is_empty() {
            return Ok(());
        }
        let partial = self.directory.with_extension("new");
        remove_if_present(&partial)?;
        DirBuilder::new().mode(0o700).create(&partial)?;
        for (fill, stage) in fills {
            self.write(&partial, fill, *stage)?;
        }
        fs::rename(partial, &self.directory)?;
        self.sync_data_dir()
    }

    fn sync_data_dir(&self) -> io::Result<()> {
        self.directory.parent().map_or(Ok(()), |data_dir| File::open(data_dir)?.sync_all())
    }

    fn write(&self, directory: &Path, fill: &Fill, stage: FillStage) -> io::Result<()> {
        write_whole(&details_of(directory, &fill.volume), |file| Ok(serde_json::to_writer(file, fill)?))?;
        let to = file_of(directory, &fill.volume, stage);
        if fill.lacks_archive() {
            return write_whole(&to, |_| Ok(()));
        }
        if let Some(repository) = &*self.repository.lock() {
            let source = SnapshotSource::new(repository, &fill.snapshot);
            return write_whole(&to, |file| Ok(serde_json::to_writer(file, &source)?));
        }
        let from = Path::new(&fill.snapshot).canonicalize()?;
        fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).and_then(|_| File::open(&to)?.sync_all()))?;
        File::open(directory)?.sync_all()
    }

    fn failure(&self, error: &io::Error) -> StoreFailure {
        StoreFailure::Unusable(format!("{}: {error}", self.directory.display()))
    }

    fn entry(&self, file_name: &str) -> Option<(Fill, FillStage)> {
        let (volume, extension) = file_name.rsplit_once('.')?;
        let (stage, _) = EXTENSIONS.iter().find(|(_, known)| *known == extension)?;
        let details = fs::read(details_of(&self.directory, volume)).unwrap_or_default();
        Some((Fill { volume: volume.into(), ..serde_json::from_slice(&details).unwrap_or_default() }, *stage))
    }

    fn replace(&self, fill: &Fill, stage: FillStage) -> io::Result<()> {
        let _alone = self.changing.lock();
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        self.sync_data_dir()?;
        for (other, _) in EXTENSIONS {
            remove_file(&file_of(&self.directory, &fill.volume, other))?;
        }
        self.write(&self.directory, fill, stage)
    }

    fn rename(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> io::Result<()> {
        let _alone = self.changing.lock();
        let file = file_of(&self.directory, volume, from);
        if !file.try_exists()? {
            return Ok(());
        }
        match to {
            Some(to) => fs::rename(file, file_of(&self.directory, volume, to))?,
            None => fs::remove_file(file).and_then(|()| remove_file(&details_of(&self.directory, volume)))?,
        }
        File::open(&self.directory)?.sync_all()?;
        let _has_other_entries = fs::remove_dir(&self.directory);
        Ok(())
    }
}

#[async_trait]
impl RestoreQueue for DiskQueue {
    async fn pending(&self) -> Vec<(Fill, FillStage)> {
        let _alone = self.changing.lock();
        let files = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let mut pending: Vec<_> = files.filter_map(|file| self.entry(file.file_name().to_str()?)).collect();
        pending.sort_by(|(a, _), (b, _)| a.volume.cmp(&b.volume));
        pending
    }

    async fn add(&self, fill: &Fill, stage: FillStage) -> Result<(), StoreFailure> {
        self.replace(fill, stage).map_err(|error| self.failure(&error))
    }

    async fn advance(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> Result<(), StoreFailure> {
        self.rename(volume, from, to).map_err(|error| self.failure(&error))
    }

    async fn read_archive(&self, volume: &str, stage: FillStage) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        let file = File::open(file_of(&self.directory, volume, stage)).map_err(|error| self.failure(&error))?;
        let mut first = [0];
        file.read_exact_at(&mut first, 0).map_err(|error| self.failure(&error))?;
        // gzip never begins like JSON.
        if first != *b"{" {
            return Ok(Box::new(FileReader::new(file)));
        }
        let source = io::read_to_string(file).and_then(|json| Ok(serde_json::from_str::<SnapshotSource>(&json)?));
        Ok(Box::new(source.map_err(|error| self.failure(&error))?.open()?))
    }
}
