//! Append-only text file that is occasionally rewritten: the common part of a store's journal and
//! of a single server's log. Appended lines are on the disk once its [`Syncer`] has synced them.

mod syncer;

pub(crate) use self::syncer::Syncer;
use crate::keys::KeyError;
use crate::migration_error::MigrationBackupError;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_files::{Durability, Replacement};

/// Errors that make a journal unusable. The file stays unchanged.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file cannot be read or written.
    #[error("reading or writing the journal {path} failed: {source}")]
    Io {
        /// Path of the journal.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A line before the last one is invalid.
    #[error(
        "the journal {path} is damaged at line {line}: {what}; restore a copy, or move the damaged file aside to start \
         with an empty journal"
    )]
    Damaged {
        /// Path of the journal.
        path: PathBuf,
        /// Line number, from 1.
        line: usize,
        /// Description of the damage.
        what: String,
    },
    /// The journal was written by a newer version.
    #[error(
        "the journal {path} has format {found}, but this version supports at most {known}: use the version that wrote \
            it, or a newer one"
    )]
    Format {
        /// Path of the journal.
        path: PathBuf,
        /// Format of the journal.
        found: u32,
        /// Newest supported format.
        known: u32,
    },
    /// The journal already exists but must be new.
    #[error("the journal {path} already contains objects: move it away, or choose another path")]
    Occupied {
        /// Path of the journal.
        path: PathBuf,
    },
    /// The keys for its Secrets are missing or unusable.
    #[error(transparent)]
    Keys(#[from] KeyError),
}

impl From<MigrationBackupError> for JournalError {
    fn from(error: MigrationBackupError) -> Self {
        Self::Io { path: error.path.clone(), source: io::Error::other(error) }
    }
}

/// An open line file.
#[derive(Debug)]
pub(crate) struct LineFile {
    path: PathBuf,
    pub(crate) file: File,
    /// Length of the file in bytes.
    length: u64,
    /// Reason why the file can no longer be written. All acknowledged lines are in it.
    pub(crate) failure: Option<String>,
    syncer: Arc<Syncer>,
}

impl LineFile {
    /// Opens or creates the file and returns the result of `read`. An incomplete last line is
    /// dropped: it comes from a crash during a write that was never acknowledged.
    pub(crate) fn open<T>(
        path: &Path,
        read: impl FnOnce(&mut Reader<'_>) -> Result<T, JournalError>,
    ) -> Result<(Self, T), JournalError> {
        let io_error = |source| JournalError::Io { path: path.to_owned(), source };
        let mut options = OpenOptions::new();
        let file = options.read(true).append(true).create(true).mode(0o600).open(path).map_err(io_error)?;
        let mut reader = Reader { path, lines: BufReader::new(&file), number: 0, complete_bytes: 0 };
        let content = read(&mut reader)?;
        let length = reader.complete_bytes;
        file.set_len(length).map_err(io_error)?;
        let syncer = Syncer::new(path, &file).map_err(io_error)?;
        Ok((LineFile { path: path.to_owned(), file, length, failure: None, syncer }, content))
    }

    pub(crate) fn syncer(&self) -> Arc<Syncer> {
        Arc::clone(&self.syncer)
    }

    /// Returns the length of the file in bytes.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Returns an error if the file accepts no more lines.
    pub(crate) fn check_writable(&self) -> Result<(), String> {
        match self.failure.as_ref().or(self.syncer.failure()) {
            None => Ok(()),
            Some(reason) => Err(format!(
                "writing the journal {} failed ({reason}): no more changes until a restart; free disk space and restart",
                self.path.display()
            )),
        }
    }

    /// Appends whole lines atomically. If a failed write cannot be undone, the file accepts nothing
    /// more.
    pub(crate) fn append(&mut self, text: &[u8]) -> Result<(), String> {
        self.check_writable()?;
        let Err(error) = self.file.write_all(text) else {
            self.length += text.len() as u64;
            self.syncer.record_append();
            return Ok(());
        };
        if let Err(truncate_error) = self.file.set_len(self.length) {
            self.failure = Some(format!("{error}, then {truncate_error}"));
            self.check_writable()?;
        }
        Err(format!(
            "writing the journal {} failed ({error}): nothing was changed; free disk space and retry",
            self.path.display()
        ))
    }

    /// Replaces the whole content. If this fails before the new file is in place, the old one stays in use. After a later
    /// failure, the file accepts no more lines, because they would go to the old file and be lost.
    pub(crate) fn replace(&mut self, text: &[u8]) -> Result<(), JournalError> {
        let Err(source) = self.rewrite(text) else { return Ok(()) };
        if !self.is_at_path() {
            self.failure = Some(source.to_string());
        }
        Err(JournalError::Io { path: self.path.clone(), source })
    }

    /// Returns whether the path still leads to the open file.
    fn is_at_path(&self) -> bool {
        let (Ok(named), Ok(open)) = (std::fs::metadata(&self.path), self.file.metadata()) else { return false };
        named.ino() == open.ino()
    }

    fn rewrite(&mut self, text: &[u8]) -> io::Result<()> {
        Replacement::new(&self.path, Durability::Full).temporary(self.path.with_extension("new")).write(text)?;
        let file = OpenOptions::new().read(true).append(true).open(&self.path)?;
        self.syncer.follow(&file)?;
        self.file = file;
        self.length = text.len() as u64;
        Ok(())
    }
}

/// Reads a file line by line.
pub(crate) struct Reader<'a> {
    path: &'a Path,
    lines: BufReader<&'a File>,
    number: usize,
    /// Total length of the complete lines in bytes.
    complete_bytes: u64,
}

impl Reader<'_> {
    /// Returns the next complete line, or `None` at the end or at an incomplete line.
    pub(crate) fn line(&mut self) -> Result<Option<String>, JournalError> {
        let mut line = Vec::new();
        let read = self.lines.read_until(b'\n', &mut line);
        let count = read.map_err(|source| JournalError::Io { path: self.path.to_owned(), source })?;
        if line.pop() != Some(b'\n') {
            return Ok(None);
        }
        self.number += 1;
        self.complete_bytes += count as u64;
        String::from_utf8(line).map(Some).map_err(|e| self.damaged(e))
    }

    /// Returns an error for the last line that was read.
    pub(crate) fn damaged(&self, reason: impl std::fmt::Display) -> JournalError {
        JournalError::Damaged { path: self.path.to_owned(), line: self.number, what: reason.to_string() }
    }

    /// Returns an error if this version does not support the file's format.
    pub(crate) fn check_format(&self, found: u32, known: u32) -> Result<(), JournalError> {
        if (1..=known).contains(&found) {
            return Ok(());
        }
        Err(JournalError::Format { path: self.path.to_owned(), found, known })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_failed_rewrite_lines_are_accepted_only_if_the_next_start_would_read_them() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut lines, ()) = LineFile::open(&path, |_| Ok(())).unwrap();
        // A directory at the temporary file's path makes every rewrite fail.
        std::fs::create_dir(path.with_extension("new")).unwrap();
        lines.replace(b"new\n").unwrap_err();
        lines.append(b"kept\n").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"kept\n");

        // This is the state after a rewrite that renamed its file, but could not open it.
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "new\n").unwrap();
        lines.replace(b"new\n").unwrap_err();
        assert!(lines.append(b"lost\n").unwrap_err().contains("until a restart"));
    }
}
