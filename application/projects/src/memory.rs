//! In-memory implementations of the ports, for simulations and for programs that generate their Compose files.

use crate::ports::{FileKind, Output, Workspace};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use steersman_compose::{Entry, EntryKind, Files};

/// The permissions that every file reports.
const FILE_MODE: u32 = 0o644;

/// A fixed set of files. A directory exists if it contains a file.
#[derive(Clone, Debug)]
pub struct MemoryWorkspace {
    current_dir: PathBuf,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl MemoryWorkspace {
    /// Creates an empty workspace with an absolute working directory.
    pub fn new(current_dir: impl Into<PathBuf>) -> Self {
        MemoryWorkspace { current_dir: current_dir.into(), files: BTreeMap::new() }
    }

    /// Adds or replaces a file.
    #[must_use]
    pub fn with_file(mut self, path: impl AsRef<Path>, content: impl Into<Vec<u8>>) -> Self {
        self.files.insert(self.resolve(path.as_ref()), content.into());
        self
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        let mut resolved = PathBuf::new();
        for component in self.current_dir.join(path).components() {
            if component == Component::ParentDir {
                resolved.pop();
            } else {
                resolved.push(component);
            }
        }
        resolved
    }
}

impl Files for MemoryWorkspace {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.files.get(&self.canonicalize(path)?).cloned().ok_or_else(|| io::ErrorKind::IsADirectory.into())
    }

    fn entry(&self, path: &Path) -> io::Result<Entry> {
        let real_path = self.resolve(path);
        if let Some(content) = self.files.get(&real_path) {
            return Ok(Entry { real_path, kind: EntryKind::File { bytes: content.len() as u64, mode: FILE_MODE } });
        }
        let below = self.files.keys().filter_map(|file| file.strip_prefix(&real_path).ok()?.iter().next());
        let names: BTreeSet<_> = below.map(ToOwned::to_owned).collect();
        if names.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Entry { real_path, kind: EntryKind::Directory(names) })
    }
}

impl Workspace for MemoryWorkspace {
    fn current_dir(&self) -> io::Result<PathBuf> {
        Ok(self.current_dir.clone())
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(self.entry(path)?.real_path)
    }

    fn file_kind(&self, path: &Path) -> io::Result<FileKind> {
        Ok(if self.files.contains_key(&self.canonicalize(path)?) { FileKind::File } else { FileKind::Directory })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        match self.entry(path)?.kind {
            EntryKind::Directory(names) => Ok(names.iter().map(|name| path.join(name)).collect()),
            EntryKind::File { .. } | EntryKind::Special => Err(io::ErrorKind::NotADirectory.into()),
        }
    }
}

/// An output that collects lines and notes in the order in which they are printed.
#[derive(Debug, Default)]
pub struct MemoryOutput(Mutex<String>);

impl MemoryOutput {
    /// Returns and clears the text collected so far.
    pub fn take(&self) -> String {
        std::mem::take(&mut self.0.lock())
    }
}

impl Output for MemoryOutput {
    fn line(&self, text: &str) -> io::Result<()> {
        self.note(text);
        Ok(())
    }

    fn note(&self, text: &str) {
        self.0.lock().extend([text, "\n"]);
    }
}
