//! Applies a committed round to the files of a standby.
//!
//! The directory of the round has a hard link to each file that the round changes or names anew, under the number of the
//! file. New files are complete in it, and a journal has the blocks for the others. No step needs a former path of a file,
//! or depends on the content that it replaces. So after a crash, all steps can be repeated from the first one.

use super::frames::{self, invalid};
use super::table::{BLOCK, BUFFER_BYTES, Id, Record, Tree, ZEROS};
use crate::directories::attributes::make_writable;
use crate::directories::places::{at, entry_of, if_present, open_directory, open_top, path_of, split};
use crate::portable::punch_hole;
use crate::tree_removal::remove_tree;
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The file with the records for the files that the standby has already. It ends with the commit.
pub(super) const JOURNAL: &str = "journal";

/// Returns the path of a file in the directory of a round.
pub(super) fn staged(round: &Path, id: Id) -> PathBuf {
    round.join(id.to_string())
}

/// A file of a round that is open for its blocks.
pub(super) struct StagedFile {
    file: File,
    size: u64,
}

impl StagedFile {
    /// Opens a file, and gives it a size.
    pub(super) fn open(path: &Path, size: u64) -> io::Result<Self> {
        make_writable(path)?;
        let file = File::options().write(true).open(path)?;
        file.set_len(size)?;
        Ok(StagedFile { file, size })
    }

    /// Performs a record with blocks or a hole, which must be within the size.
    pub(super) fn write(&self, record: &Record, payload: &[u8]) -> io::Result<()> {
        match record {
            Record::Blocks(first) => self.file.write_all_at(payload, first * BLOCK),
            Record::Hole(index) => {
                let offset = index * BLOCK;
                match punch_hole(&self.file, offset, BLOCK) {
                    Err(Errno::NOTSUP) => {
                        let length = self.size.saturating_sub(offset).min(BLOCK) as usize;
                        self.file.write_all_at(&ZEROS[..length], offset)
                    }
                    punched => Ok(punched?),
                }
            }
            _ => Err(invalid("unexpected record in the sync round")),
        }
    }
}

/// Turns the files in `data` from the tree `base` into `next`.
pub(super) fn apply(data: &Path, round: &Path, base: &Tree, next: &Tree) -> io::Result<()> {
    replay(round)?;
    for entry in fs::read_dir(round)? {
        let entry = entry?;
        let id: Option<Id> = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(attributes) = id.and_then(|id| next.attributes(id)) {
            attributes.write(&entry.path())?;
        }
    }
    let top = open_top(data)?;
    // A new or lost entry changes the time of its directory.
    let mut touched: BTreeSet<&[u8]> = BTreeSet::new();
    for path in base.paths.keys().rev().filter(|path| !base.shares(next, path)) {
        remove(&top, path, base.is_directory(path)).map_err(|error| at(path, &error))?;
        touched.insert(split(path).0);
    }
    for (path, id) in next.paths.iter().filter(|(path, _)| !base.shares(next, path)) {
        let file = if next.is_directory(path) { None } else { Some(staged(round, *id)) };
        create(&top, path, file.as_deref()).map_err(|error| at(path, &error))?;
        touched.insert(split(path).0);
    }
    for path in next.paths.keys().rev().filter(|path| next.is_directory(path)) {
        if let Some(attributes) = next.attributes_at(path)
            && (touched.contains(path.as_slice()) || base.attributes_at(path) != Some(attributes))
        {
            let directory = open_directory(&top, path).map_err(|error| at(path, &error))?;
            attributes.write(&entry_of(&directory, b".")).map_err(|error| at(path, &error))?;
        }
    }
    Ok(())
}

fn replay(round: &Path) -> io::Result<()> {
    let mut journal = BufReader::with_capacity(BUFFER_BYTES, File::open(round.join(JOURNAL))?);
    let mut payload = Vec::new();
    let mut current: Option<StagedFile> = None;
    loop {
        match frames::read(&mut journal, &mut payload)? {
            Record::Commit { .. } => return Ok(()),
            Record::File { id, size } => current = Some(StagedFile::open(&staged(round, id), size)?),
            record => current.as_ref().ok_or_else(|| invalid("the journal is damaged"))?.write(&record, &payload)?,
        }
    }
}

/// Removes a path of the base. An earlier attempt may have removed or replaced it, or any directory above it.
fn remove(top: &File, path: &[u8], was_directory: bool) -> io::Result<()> {
    let (parent, name) = split(path);
    let parent = match open_directory(top, parent) {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP)) => {
            return Ok(());
        }
        opened => opened?,
    };
    let entry = entry_of(&parent, name);
    let Some(present) = if_present(entry.symlink_metadata())? else { return Ok(()) };
    make_writable(&path_of(&parent))?;
    match (present.is_dir(), was_directory) {
        (true, true) => remove_tree(&entry),
        (true, false) => Ok(()),
        (false, _) => fs::remove_file(entry),
    }
}

/// Creates a link to a staged file, or else a directory. An earlier attempt may have done so, and a former volume may have
/// a socket there.
fn create(top: &File, path: &[u8], file: Option<&Path>) -> io::Result<()> {
    let (parent, name) = split(path);
    let parent = open_directory(top, parent)?;
    make_writable(&path_of(&parent))?;
    let entry = entry_of(&parent, name);
    match if_present(entry.symlink_metadata())? {
        Some(present) if present.is_dir() && file.is_none() => return Ok(()),
        Some(_) => fs::remove_file(&entry)?,
        None => {}
    }
    match file {
        Some(file) => fs::hard_link(file, entry),
        None => fs::create_dir(entry),
    }
}
