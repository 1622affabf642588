//! The archives of the volumes of a backup: `VOLUME.tar.gz`, in a directory beside its file.

use super::EXTENSION;
use crate::DiskQueue;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use steersman_domain::backups::{Fill, FillStage};
use steersman_store::write_whole;

const ARCHIVE: &str = ".tar.gz";
/// The file that lists the volumes whose archives contain no files, one per line. It exists only if there are any.
const EMPTY_VOLUMES: &str = "empty-volumes";
/// The end of the directory's name until its backup is committed.
pub(super) const UNFINISHED: &str = ".volumes.new";

/// The directory with the volumes of a backup. A backup without volumes has none.
#[derive(Clone, Debug)]
pub struct VolumeArchives(PathBuf);

impl VolumeArchives {
    /// Returns the directory that belongs to the file of a backup.
    pub fn of(backup: &Path) -> Self {
        let name = backup.file_name().unwrap_or_default().to_string_lossy();
        VolumeArchives(backup.with_file_name(format!("{}.volumes", name.trim_end_matches(EXTENSION))))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path of a volume's archive.
    pub fn file(&self, volume: &str) -> PathBuf {
        self.0.join(format!("{volume}{ARCHIVE}"))
    }

    /// Returns the directory that has the archives before the commit.
    pub(super) fn unfinished(&self) -> Self {
        VolumeArchives(self.0.with_added_extension("new"))
    }

    /// Returns the names of the volumes that have an archive, in order.
    pub(super) fn volumes(&self) -> Vec<String> {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let mut names: Vec<String> =
            files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(ARCHIVE)?.to_owned())).collect();
        names.sort();
        names
    }

    /// Returns the names of the volumes that had no files.
    pub(super) fn empty_volumes(&self) -> Vec<String> {
        fs::read_to_string(self.0.join(EMPTY_VOLUMES)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Records the names of the volumes that had no files.
    pub(super) fn set_empty_volumes(&self, volumes: &[&str]) -> io::Result<()> {
        if volumes.is_empty() {
            return Ok(());
        }
        write_whole(&self.0.join(EMPTY_VOLUMES), |file| writeln!(file, "{}", volumes.join("\n")))
    }

    /// Hands archives to the stopped server of a data directory, which restores them after its start.
    /// It gets all of them or none.
    ///
    /// # Errors
    /// When an archive can neither be linked nor copied.
    pub fn stage<'a>(&self, volumes: impl IntoIterator<Item = &'a str>, data_dir: &Path) -> io::Result<()> {
        let fill = |volume: &str| {
            let snapshot = self.file(volume).display().to_string();
            (Fill { volume: volume.into(), snapshot, ..Fill::default() }, FillStage::Staged)
        };
        DiskQueue::new(data_dir, None).stage(&volumes.into_iter().map(fill).collect::<Vec<_>>())
    }
}
