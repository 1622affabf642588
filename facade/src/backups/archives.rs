//! The archives of the volumes of a backup: `VOLUME.tar.gz`, in a directory beside its file.

use super::folder::EXTENSION;
use super::volume_restore::{PENDING, Stage};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// The directory with the volumes of a backup. It exists only if they were requested.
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
        self.0.join(format!("{volume}.tar.gz"))
    }

    /// Hands archives to the stopped server of a data directory, which restores them after its start.
    /// It gets all of them or none.
    ///
    /// # Errors
    /// When an archive can neither be linked nor copied.
    pub fn stage<'a>(&self, volumes: impl IntoIterator<Item = &'a str>, data_dir: &Path) -> io::Result<()> {
        stage_all(data_dir, volumes.into_iter().map(|volume| (volume, self.file(volume))), |from, to| {
            let from = from.canonicalize()?;
            fs::hard_link(&from, to).or_else(|_| fs::copy(&from, to).and_then(|_| File::open(to)?.sync_all()))
        })
    }
}

/// Hands all volumes to the stopped server of a data directory, or none. Each comes with its source, from which `write`
/// creates its file.
pub(super) fn stage_all<'a, S>(
    data_dir: &Path,
    volumes: impl Iterator<Item = (&'a str, S)>,
    write: impl Fn(S, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let pending = data_dir.join(PENDING);
    let partial = pending.with_extension("new");
    remove_if_present(&partial)?;
    DirBuilder::new().mode(0o700).create(&partial)?;
    for (volume, source) in volumes {
        write(source, &Stage::Staged.file(&partial, volume))?;
    }
    File::open(&partial)?.sync_all()?;
    fs::rename(partial, pending)?;
    File::open(data_dir)?.sync_all()
}

/// Removes a directory of archives.
pub(crate) fn remove_if_present(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
