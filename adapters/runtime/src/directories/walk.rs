//! A walk over the files of a volume, while pods may change them.
//!
//! All access is relative to descriptors and follows no link, so a pod cannot lead it to files of the host.

use super::budget::Budget;
use super::places::open_top;
use crate::portable::LOCATE;
use crate::volume_task::Source;
use rustix::fs::{Dir, Mode, OFlags};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Maximum nesting of directories. Each level takes a descriptor and a stack frame.
pub(super) const MAX_DEPTH: usize = 256;
/// The memory for a name in a list, beside its text.
pub(super) const NAME_BYTES: usize = 96;

/// An entry that a walk has reached.
pub(super) struct Visited<'a> {
    /// `.` for the top, and otherwise a path that begins with `./`.
    pub(super) path: &'a Path,
    /// A descriptor with `O_PATH`.
    pub(super) file: &'a File,
    pub(super) metadata: &'a Metadata,
    /// True for the top of a source with only one entry. Its times follow its other entries too.
    pub(super) is_foreign: bool,
}

/// Visits the top, and then all below it by name.
pub(super) fn walk(
    source: &Source,
    budget: &Budget<'_>,
    visit: &mut dyn FnMut(&Visited<'_>) -> io::Result<()>,
) -> io::Result<()> {
    Walk { source, budget, visit, path: PathBuf::from(".") }.descend(&open_top(&source.top)?, 0)
}

struct Walk<'a> {
    source: &'a Source,
    budget: &'a Budget<'a>,
    visit: &'a mut dyn FnMut(&Visited<'_>) -> io::Result<()>,
    /// The path of the current entry.
    path: PathBuf,
}

impl Walk<'_> {
    fn failed(&self, error: &io::Error) -> io::Error {
        super::places::at(self.path.strip_prefix(".").unwrap_or(&self.path).as_os_str().as_bytes(), error)
    }

    fn descend(&mut self, file: &File, depth: usize) -> io::Result<()> {
        let only = if depth == 0 { self.source.only.clone() } else { None };
        let metadata = file.metadata().map_err(|error| self.failed(&error))?;
        let visited = Visited { path: &self.path, file, metadata: &metadata, is_foreign: only.is_some() };
        (self.visit)(&visited).map_err(|error| self.failed(&error))?;
        if !metadata.is_dir() {
            return Ok(());
        }
        if depth == MAX_DEPTH {
            return Err(io::Error::other(format!("directories are nested deeper than {MAX_DEPTH} levels")));
        }
        let (names, taken) = match only {
            Some(name) => (vec![name], 0),
            None => self.names_in(file).map_err(|error| self.failed(&error))?,
        };
        for name in names {
            self.path.push(&name);
            match rustix::fs::openat(file, &name, LOCATE | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
                Ok(child) => self.descend(&child.into(), depth + 1)?,
                Err(Errno::NOENT) => {}
                Err(error) => return Err(self.failed(&error.into())),
            }
            self.path.pop();
        }
        self.budget.give_back(taken);
        Ok(())
    }

    /// Returns the names in a directory in order, and the bytes that were taken for them.
    fn names_in(&self, directory: &File) -> io::Result<(Vec<PathBuf>, usize)> {
        let mut names = Vec::new();
        let mut taken = 0;
        let entries = match rustix::fs::openat(directory, ".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOENT) => return Ok((names, taken)),
            opened => Dir::new(opened?)?,
        };
        for entry in entries {
            match entry?.file_name().to_bytes() {
                b"." | b".." => {}
                name => {
                    self.budget.take(NAME_BYTES + name.len())?;
                    taken += NAME_BYTES + name.len();
                    names.push(OsStr::from_bytes(name).into());
                }
            }
        }
        names.sort_unstable();
        Ok((names, taken))
    }
}
