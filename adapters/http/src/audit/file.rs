//! A log file that is rotated by size: `NAME` becomes `NAME.1`, which becomes `NAME.2`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// A log file that is rotated at a size, with a number of backups.
#[derive(Debug)]
pub struct RotatingFile {
    path: PathBuf,
    max_bytes: u64,
    max_backups: u16,
    file: File,
    written_bytes: u64,
}

/// Opens a file that only its owner can read.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

impl RotatingFile {
    /// Opens it for appending, with its directory.
    pub fn open(path: PathBuf, max_bytes: u64, max_backups: u16) -> io::Result<Self> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = open(&path)?;
        // Pipes, devices and links to them, such as /dev/stderr, must not be renamed.
        let max_bytes = if fs::symlink_metadata(&path)?.is_file() { max_bytes } else { u64::MAX };
        Ok(RotatingFile { written_bytes: file.metadata()?.len(), path, max_bytes, max_backups, file })
    }

    /// Appends a line. If the rotation fails, it goes to the current file.
    pub fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let length = line.len() as u64;
        if self.written_bytes > 0
            && self.written_bytes.saturating_add(length) > self.max_bytes
            && let Err(error) = self.rotate()
        {
            tracing::warn!(%error, path = %self.path.display(), "cannot rotate a log");
        }
        self.file.write_all(line)?;
        self.written_bytes += length;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        // After a failure, the next attempt follows one file size later.
        self.written_bytes = 0;
        let numbered = |number: u16| match number {
            0 => self.path.clone(),
            _ => self.path.with_added_extension(number.to_string()),
        };
        let unless_missing = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        };
        unless_missing(fs::remove_file(numbered(self.max_backups)))?;
        for number in (0..self.max_backups).rev() {
            unless_missing(fs::rename(numbered(number), numbered(number + 1)))?;
        }
        self.file = open(&self.path)?;
        Ok(())
    }
}
