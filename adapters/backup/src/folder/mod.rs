//! A directory of backups, with names such as
//! `scheduled-a-6443-20260105T080000.000Z.state.gz`.

mod archives;
mod store;
mod trimming;

use crate::remove_if_present;
use archives::UNFINISHED;
pub use archives::VolumeArchives;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::fs::{self, DirBuilder};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::Time;
use steersman_domain::backups::{join_name, sanitize, split_name};
use steersman_domain::ports::SavedState;
use steersman_store::write_whole;
pub use store::FolderStore;

/// File extension of backups.
const EXTENSION: &str = ".state.gz";
/// First bytes of every gzip file.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Path of the file.
    pub path: PathBuf,
    /// Prefix of the name. Retention applies to each series.
    pub series: String,
    /// Time of the backup.
    pub time: Time,
    /// Size in bytes.
    pub size: u64,
}

impl Backup {
    /// Returns the file name.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }
}

/// A directory of backups. Other files in it are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFolder(PathBuf);

impl BackupFolder {
    /// Returns the backup directory at a path. The first backup creates it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        BackupFolder(path.into())
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Writes a backup atomically.
    ///
    /// # Errors
    /// When the directory or the file cannot be written.
    pub fn save(&self, series: &str, time: Time, mut state: SavedState) -> io::Result<Backup> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let series = sanitize(series);
        let path = self.0.join(format!("{}{EXTENSION}", join_name(&series, time)));
        let size = write_whole(&path, |file| {
            // The fastest level already shrinks JSON to about a tenth.
            let mut encoder = GzEncoder::new(&mut *file, Compression::fast());
            state.try_for_each(|chunk| encoder.write_all(&chunk))?;
            encoder.finish()?;
            Ok(file.metadata()?.len())
        })?;
        Ok(Backup { path, series, time, size })
    }

    /// Returns all backups, oldest first. A missing directory has none.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn list(&self) -> io::Result<Vec<Backup>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut all = Vec::new();
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name();
            if let Some((series, time)) = name.to_str().and_then(parse_name) {
                let size = match entry.metadata() {
                    // Another series may be pruned at the same time.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    metadata => metadata?.len(),
                };
                all.push(Backup { path: entry.path(), series: series.to_owned(), time, size });
            }
        }
        all.sort_by(|a, b| (a.time, &a.path).cmp(&(b.time, &b.path)));
        Ok(all)
    }

    /// Removes the files of backups with their volumes, and what crashes have left of even older ones.
    fn remove(&self, files: &[PathBuf]) -> io::Result<()> {
        for file in files {
            remove_if_present(VolumeArchives::of(file).path())?;
            fs::remove_file(file)?;
        }
        let kept = self.list()?;
        for entry in fs::read_dir(&self.0).into_iter().flatten() {
            let path = entry?.path();
            let Some((series, time)) = path.file_name().and_then(|name| parse_unfinished(name.to_str()?)) else {
                continue;
            };
            if kept.iter().find(|backup| backup.series == series).is_some_and(|oldest| time < oldest.time) {
                if path.is_dir() { remove_if_present(&path)? } else { fs::remove_file(&path)? }
            }
        }
        Ok(())
    }

    /// Reads a saved state, compressed or not.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(path: &Path) -> io::Result<String> {
        let bytes = fs::read(path)?;
        let mut text = String::new();
        match bytes.starts_with(&GZIP_MAGIC) {
            true => GzDecoder::new(&bytes[..]).read_to_string(&mut text)?,
            false => (&bytes[..]).read_to_string(&mut text)?,
        };
        Ok(text)
    }
}

/// Splits a file name into series and time.
fn parse_name(name: &str) -> Option<(&str, Time)> {
    split_name(name.strip_suffix(EXTENSION)?)
}

/// Like [`parse_name`], for the temporary file `NAME.PID.new` of a backup, or the temporary directory of its volumes.
fn parse_unfinished(name: &str) -> Option<(&str, Time)> {
    match name.strip_suffix(UNFINISHED) {
        Some(name) => split_name(name),
        None => parse_name(name.strip_suffix(".new")?.rsplit_once('.')?.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(text: &'static str) -> SavedState {
        let chunk: <SavedState as Iterator>::Item = text.into();
        Box::new(std::iter::once(chunk))
    }

    #[test]
    fn an_unfinished_backup_goes_when_it_is_older_than_all_that_are_kept() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path());
        let unfinished = [("a", 1), ("a", 3), ("b", 1)].map(|(series, second)| {
            let path = home.path().join(format!("{}{EXTENSION}.71.new", join_name(series, Time::from_secs(second))));
            fs::write(&path, "half").expect("written");
            path
        });
        dir.save("a", Time::from_secs(2), state("x")).expect("written");
        dir.remove(&[]).expect("cleaned up");
        assert_eq!(unfinished.map(|path| path.exists()), [false, true, true]);
    }

    #[test]
    fn backups_are_listed_by_age_and_removed() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path().join("deep/backups"));
        assert_eq!(dir.list().expect("none yet"), []);
        let at = |seconds: i64| Time::from_secs(1_700_000_000 + seconds);
        let other = dir.save("on-demand-a:6443", at(0), state("0")).expect("written");
        let all = [3, 1, 2].map(|second| dir.save("scheduled-a:6443", at(second), state("x")).expect("written"));
        assert_eq!(other.name(), "on-demand-a-6443-20231114T221320.000Z.state.gz");
        fs::write(dir.path().join("notes.txt"), "mine").expect("written");
        let [third, first, second] = all;
        assert_eq!(dir.list().expect("there"), [other.clone(), first.clone(), second.clone(), third.clone()]);
        dir.remove(&[first.path, second.path]).expect("removed");
        assert_eq!(dir.list().expect("there"), [other, third]);
        assert!(dir.path().join("notes.txt").exists());
    }

    #[test]
    fn a_backup_is_read_compressed_or_not() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path());
        let backup = dir.save("a", Time::from_secs(9), state("some text")).expect("written");
        assert_eq!(BackupFolder::read(&backup.path).expect("legible"), "some text");
        let plain = home.path().join("plain.state");
        fs::write(&plain, "some text").expect("written");
        assert_eq!(BackupFolder::read(&plain).expect("legible"), "some text");
        let encoder = fs::read(&backup.path).expect("there");
        fs::write(&backup.path, &encoder[..encoder.len() / 2]).expect("written");
        assert!(BackupFolder::read(&backup.path).is_err(), "one that is cut off is no text");
    }
}
