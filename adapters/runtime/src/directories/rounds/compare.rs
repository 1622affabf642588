//! Compares the files of a standby with its table.
//!
//! Rounds send only what differs from the table. So a file that something else has removed or changed would stay like
//! that, and the standby would one day replace the volume without it. Names, types and sizes are always compared. The
//! content is read only of files that have changed since the last round.

use super::table::{BLOCK, BLOCK_BYTES, Id, Table};
use crate::directories::attributes::{Attributes, Kind, Stamp};
use crate::directories::budget::Budget;
use crate::directories::places::{entry_of, open_directory, open_top, path_of, shown, split};
use crate::directories::walk::{Visited, walk};
use crate::volume_task::Source;
use rustix::fs::SeekFrom;
use rustix::io::Errno;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// Returns the first difference. `applied` is the time at which the last round has ended, if it is known.
pub(super) fn first_difference(
    data: &Path,
    table: &Table,
    applied: Option<Stamp>,
    budget: &Budget<'_>,
) -> io::Result<Option<String>> {
    let mut difference = None;
    let mut count = 0;
    walk(&Source::directory(data.to_owned()), budget, &mut |entry| {
        let kind = entry.metadata.file_type();
        if difference.is_some() || kind.is_socket() || kind.is_block_device() || kind.is_char_device() {
            return Ok(());
        }
        count += 1;
        let path = entry.path.strip_prefix(".").unwrap_or(entry.path).as_os_str().as_bytes();
        let problem = match table.tree.paths.get(path) {
            None => "was added",
            Some(id) if is_intact(entry, *id, table, applied)? => return Ok(()),
            Some(_) => "was changed",
        };
        difference = Some(format!("{} {problem}", shown(path)));
        Ok(())
    })?;
    if difference.is_some() || count == table.tree.paths.len() {
        return Ok(difference);
    }
    let top = open_top(data)?;
    let missing = table.tree.paths.keys().skip(1).find(|path| {
        let (parent, name) = split(path);
        open_directory(&top, parent).and_then(|parent| entry_of(&parent, name).symlink_metadata()).is_err()
    });
    Ok(Some(format!("{} is missing", missing.map_or_else(|| "a file".to_owned(), |path| shown(path)))))
}

fn is_intact(entry: &Visited<'_>, id: Id, table: &Table, applied: Option<Stamp>) -> io::Result<bool> {
    let metadata = entry.metadata;
    let Some(known) = table.tree.attributes(id) else { return Ok(false) };
    if Kind::of(entry.file, metadata)?.as_ref() != Some(&known.kind) {
        return Ok(false);
    }
    if known.kind != Kind::File {
        return Ok(true);
    }
    if metadata.len() != known.size {
        return Ok(false);
    }
    if !may_have_changed(metadata, known, applied) {
        return Ok(true);
    }
    // Without the ACL, which a disk may not allow, the group has other permissions.
    let has_its_mode = metadata.mode() & 0o7777 == known.mode || known.has_acl();
    Ok(has_its_mode && has_its_blocks(&File::open(path_of(entry.file))?, id, known.size, table)?)
}

fn may_have_changed(metadata: &Metadata, known: &Attributes, applied: Option<Stamp>) -> bool {
    // A disk that keeps only seconds has rounded the time of every file.
    let keeps_fractions = metadata.ctime_nsec() != 0;
    applied.is_some_and(|applied| Stamp::changed(metadata) > applied)
        || keeps_fractions && Stamp::modified(metadata) != known.modified
}

/// Compares a file with its hashes, without reading its holes.
fn has_its_blocks(file: &File, id: Id, size: u64, table: &Table) -> io::Result<bool> {
    let mut known = table.hashes.get(&id).into_iter().flat_map(|hashes| hashes.iter());
    let mut buffer = [0; BLOCK_BYTES];
    let mut next = 0;
    while next * BLOCK < size {
        let index = match rustix::fs::seek(file, SeekFrom::Data(next * BLOCK)) {
            Ok(offset) => offset / BLOCK,
            Err(Errno::NXIO) => break,
            Err(error) => return Err(error.into()),
        };
        let block = &mut buffer[..size.saturating_sub(index * BLOCK).min(BLOCK) as usize];
        file.read_exact_at(block, index * BLOCK)?;
        if let Some(hash) = table.head.hash(block)
            && known.next() != Some((index, hash))
        {
            return Ok(false);
        }
        next = index + 1;
    }
    Ok(known.next().is_none())
}
