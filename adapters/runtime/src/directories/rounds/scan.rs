//! Passes over a volume: each compares the files with a table, updates the table, and writes the blocks that differ.
//!
//! Pods may change the files meanwhile. All access is relative to descriptors and follows no link, so a pod cannot lead
//! a pass to files of the host.

use super::frames;
use super::table::{BLOCK, BLOCK_BYTES, BUFFER_BYTES, Id, Inode, Node, Origin, Record, Table, path_memory};
use crate::directories::attributes::{Attributes, Kind, Stamp};
use crate::directories::budget::Budget;
use crate::directories::change_times::{MIN_AGE, is_old, write_back};
use crate::directories::places::{at, if_present, path_of};
use crate::directories::walk::{MAX_DEPTH, NAME_BYTES};
use crate::portable::LOCATE;
use rustix::fs::{Mode, OFlags, SeekFrom};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::time::SystemTime;

/// The size from which a reading of a file takes about as long as [`MIN_AGE`].
pub(super) const LARGE_FILE_BYTES: u64 = 256 << 20;

/// The purpose of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// A pass while pods run. It waits for the disk, so that later passes can skip the files that stay unchanged.
    Copy,
    /// A pass during a pause, which writes nothing back. The next pass reads the same files again.
    Capture,
}

/// A volume, with the table of what was last read from it.
pub(super) struct Scanner<'a> {
    top: File,
    /// The only entry of the top that belongs to the volume.
    only: Option<PathBuf>,
    budget: &'a Budget<'a>,
    /// The memory that is taken for the paths of a pass. The largest pass counts.
    path_bytes: usize,
    device: u64,
    table: Table,
    by_inode: HashMap<Inode, Id>,
    next_id: Id,
    /// The paths of the last pass, in the order of the walk. Sorting them would lengthen the pause.
    found: Vec<(Vec<u8>, Id)>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(top: File, only: Option<PathBuf>, table: Table, budget: &'a Budget<'a>) -> io::Result<Self> {
        let nodes = &table.tree.nodes;
        let by_inode = nodes.iter().filter_map(|(id, node)| Some((node.origin?.inode, *id))).collect();
        let next_id = nodes.keys().next_back().map_or(0, |last| last.saturating_add(1));
        let device = top.metadata()?.dev();
        Ok(Scanner { device, top, only, budget, path_bytes: 0, table, by_inode, next_id, found: Vec::new() })
    }

    /// Makes a pass. Returns whether anything differs from the pass before.
    pub(super) fn pass(&mut self, pass: Pass, changes: &mut dyn Write) -> io::Result<bool> {
        let top = self.top.try_clone()?;
        let found = Vec::with_capacity(self.found.len());
        let mut walk = Walk {
            scanner: self,
            pass,
            changes,
            found,
            has_changed: false,
            buffer: vec![0; BUFFER_BYTES],
            path_bytes: 0,
            linked: HashMap::new(),
            has_waited: false,
        };
        walk.visit(&top, Vec::new(), 0)?;
        let Walk { found, has_changed, .. } = walk;
        let has_changed = has_changed || found != self.found;
        self.found = found;
        Ok(has_changed)
    }

    /// Returns the table of the last pass.
    pub(super) fn finish(mut self) -> Table {
        self.table.tree.paths = self.found.into_iter().collect();
        self.table.prune();
        self.table
    }

    fn origin(&self, metadata: &Metadata, is_settled: bool) -> Origin {
        let device = if metadata.dev() == self.device { 0 } else { metadata.dev() };
        Origin { inode: Inode { device, number: metadata.ino() }, changed: Stamp::changed(metadata), is_settled }
    }

    /// Returns the node of a file that has not changed since it was read.
    fn unchanged(&self, metadata: &Metadata) -> Option<Id> {
        let origin = self.origin(metadata, true);
        let id = *self.by_inode.get(&origin.inode)?;
        (self.table.tree.nodes.get(&id)?.origin == Some(origin)).then_some(id)
    }

    /// Returns the node that a file is compared with: that of its inode, or else an unclaimed one with its path, as after
    /// a move of the volume. A wrong choice only makes the round larger.
    fn identify(&mut self, inode: Inode, path: &[u8], kind: &Kind) -> Id {
        let tree = &self.table.tree;
        let unclaimed = tree.paths.get(path).filter(|id| tree.nodes.get(*id).is_some_and(|node| node.origin.is_none()));
        let id = match self.by_inode.get(&inode).or(unclaimed) {
            Some(id) if tree.attributes(*id).is_some_and(|known| known.kind == *kind) => *id,
            _ => {
                self.next_id += 1;
                self.next_id - 1
            }
        };
        self.by_inode.insert(inode, id);
        id
    }
}

/// One pass.
struct Walk<'a, 'b> {
    scanner: &'a mut Scanner<'b>,
    pass: Pass,
    changes: &'a mut dyn Write,
    found: Vec<(Vec<u8>, Id)>,
    has_changed: bool,
    buffer: Vec<u8>,
    /// The memory for the paths so far.
    path_bytes: usize,
    /// The files with several names that this pass has read. A busy one would otherwise be read for each name.
    linked: HashMap<Inode, Id>,
    /// True once the pass has let a large file age. One wait serves all that changed before it.
    has_waited: bool,
}

/// A regular file that is being compared.
struct Comparison {
    id: Id,
    size: u64,
    /// True once its [`Record::File`] is written.
    is_announced: bool,
}

impl Walk<'_, '_> {
    /// Visits an open place, and all below it.
    fn visit(&mut self, place: &File, path: Vec<u8>, depth: usize) -> io::Result<()> {
        let Some(id) = self.read_node(place, &path).map_err(|error| at(&path, &error))? else { return Ok(()) };
        if self.scanner.table.tree.attributes(id).is_some_and(|attributes| attributes.kind == Kind::Directory) {
            self.visit_entries(place, &path, depth)?;
        }
        self.found.push((path, id));
        Ok(())
    }

    fn visit_entries(&mut self, directory: &File, path: &[u8], depth: usize) -> io::Result<()> {
        if depth == MAX_DEPTH {
            return Err(io::Error::other(format!("directories are nested deeper than {MAX_DEPTH} levels")));
        }
        let separator: &[u8] = if path.is_empty() { b"" } else { b"/" };
        for (name, unchanged) in self.list(directory, path).map_err(|error| at(path, &error))? {
            let child = [path, separator, name.as_bytes()].concat();
            if let Some(id) = unchanged {
                self.found.push((child, id));
                continue;
            }
            let flags = LOCATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            match rustix::fs::openat(directory, name.as_os_str(), flags, Mode::empty()) {
                Ok(place) => self.visit(&File::from(place), child, depth + 1)?,
                Err(Errno::NOENT) => {}
                Err(error) => return Err(at(&child, &io::Error::from(error))),
            }
        }
        Ok(())
    }

    /// Returns the names in a directory, each with its node if it need not be opened.
    fn list(&mut self, directory: &File, path: &[u8]) -> io::Result<Vec<(OsString, Option<Id>)>> {
        if path.is_empty()
            && let Some(name) = &self.scanner.only
        {
            return Ok(vec![(name.into(), None)]);
        }
        let mut names = Vec::new();
        for entry in if_present(fs::read_dir(path_of(directory)))?.into_iter().flatten() {
            let Some(entry) = if_present(entry)? else { break };
            let Some(metadata) = if_present(entry.metadata())? else { continue };
            let unchanged = if metadata.is_dir() { None } else { self.scanner.unchanged(&metadata) };
            let name = entry.file_name();
            self.count_path(path_memory(path.len() + 1 + name.len()) + NAME_BYTES + name.len())?;
            names.push((name, unchanged));
        }
        Ok(names)
    }

    /// Takes the memory for a path, unless an earlier pass has taken that much.
    fn count_path(&mut self, bytes: usize) -> io::Result<()> {
        self.path_bytes += bytes;
        let more = self.path_bytes.saturating_sub(self.scanner.path_bytes);
        self.scanner.path_bytes += more;
        self.scanner.budget.take(more)
    }

    /// Waits if a large file has just changed, since the next pass would read it again even without another write. The
    /// last round of a move meets such a file when a database has written while it stopped.
    fn let_large_file_age(&mut self, metadata: &Metadata) {
        if !self.has_waited && metadata.len() >= LARGE_FILE_BYTES && !is_old(metadata, SystemTime::now()) {
            self.has_waited = true;
            std::thread::sleep(MIN_AGE);
        }
    }

    /// Brings the node of an open place up to date. Returns `None` for a type that is not copied.
    fn read_node(&mut self, place: &File, path: &[u8]) -> io::Result<Option<Id>> {
        if self.pass == Pass::Copy {
            self.let_large_file_age(&place.metadata()?);
        }
        let now = SystemTime::now();
        let metadata = place.metadata()?;
        if let Some(id) = self.scanner.unchanged(&metadata) {
            return Ok(Some(id));
        }
        let mut origin = self.scanner.origin(&metadata, self.pass == Pass::Copy && is_old(&metadata, now));
        let has_other_names = metadata.is_file() && metadata.nlink() > 1;
        if has_other_names && let Some(id) = self.linked.get(&origin.inode) {
            return Ok(Some(*id));
        }
        let Some(attributes) = Attributes::read(place, &metadata)? else { return Ok(None) };
        let id = self.scanner.identify(origin.inode, path, &attributes.kind);
        if attributes.kind == Kind::File {
            let content = File::open(path_of(place))?;
            origin.is_settled = origin.is_settled && write_back(&content)?;
            self.compare(&content, Comparison { id, size: attributes.size, is_announced: false })?;
        }
        let node = Node { attributes, origin: Some(origin) };
        let nodes = &mut self.scanner.table.tree.nodes;
        self.scanner.budget.take(node.memory().saturating_sub(nodes.get(&id).map_or(0, Node::memory)))?;
        self.has_changed |= nodes.get(&id) != Some(&node);
        nodes.insert(id, node);
        if has_other_names {
            self.linked.insert(origin.inode, id);
        }
        Ok(Some(id))
    }

    /// Compares a file with its hashes, without reading its holes. The size holds, even if the file changes now.
    fn compare(&mut self, content: &File, mut file: Comparison) -> io::Result<()> {
        if self.scanner.table.tree.attributes(file.id).map(|known| known.size) != Some(file.size) {
            self.announce(&mut file)?;
        }
        let end = file.size.div_ceil(BLOCK);
        let mut next = 0;
        while next < end {
            let first = match rustix::fs::seek(content, SeekFrom::Data(next * BLOCK)) {
                Ok(offset) => (offset / BLOCK).clamp(next, end),
                Err(Errno::NXIO) => end,
                Err(error) => return Err(error.into()),
            };
            self.clear(&mut file, next..first)?;
            if first == end {
                break;
            }
            let length = (file.size - first * BLOCK).min(BUFFER_BYTES as u64) as usize;
            read_or_zeros(content, &mut self.buffer[..length], first * BLOCK)?;
            self.compare_buffer(&mut file, first, length)?;
            next = first + length.div_ceil(BLOCK_BYTES) as u64;
        }
        Ok(())
    }

    /// Compares the blocks in the buffer, and writes each run of changed ones as one record.
    fn compare_buffer(&mut self, file: &mut Comparison, first: u64, length: usize) -> io::Result<()> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        for start in (0..length).step_by(BLOCK_BYTES) {
            let end = length.min(start + BLOCK_BYTES);
            let index = first + (start / BLOCK_BYTES) as u64;
            let Some(hash) = self.scanner.table.head.hash(&self.buffer[start..end]) else {
                self.clear(file, index..index + 1)?;
                continue;
            };
            let hashes = self.scanner.table.hashes.entry(file.id).or_default();
            if hashes.insert(index, hash, self.scanner.budget)? == Some(hash) {
                continue;
            }
            match runs.last_mut() {
                Some(run) if run.end == start => run.end = end,
                _ => runs.push(start..end),
            }
        }
        for run in runs {
            self.announce(file)?;
            let index = first + (run.start / BLOCK_BYTES) as u64;
            frames::write(self.changes, &Record::Blocks(index), &self.buffer[run])?;
        }
        Ok(())
    }

    /// Records that some blocks have only zeros.
    fn clear(&mut self, file: &mut Comparison, blocks: Range<u64>) -> io::Result<()> {
        let filled = self.scanner.table.hashes.entry(file.id).or_default().remove(blocks);
        for index in filled {
            self.announce(file)?;
            frames::write(self.changes, &Record::Hole(index), &[])?;
        }
        Ok(())
    }

    /// Writes the record that precedes the changes of a file, unless it is written already.
    fn announce(&mut self, file: &mut Comparison) -> io::Result<()> {
        if file.is_announced {
            return Ok(());
        }
        file.is_announced = true;
        self.has_changed = true;
        self.scanner.table.truncate(file.id, file.size);
        frames::write(self.changes, &Record::File { id: file.id, size: file.size }, &[])
    }
}

/// Fills a buffer from a file, and with zeros beyond its end.
fn read_or_zeros(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(length) => filled += length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer[filled..].fill(0);
    Ok(())
}
