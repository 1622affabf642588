//! The table of a standby, and the records that describe or change it.
//!
//! A file has a number that outlasts its names. So a round sends no data for a file that was renamed or linked.

use super::frames::{self, invalid};
use super::hashes::{BlockHash, Hashes};
use crate::directories::attributes::{Attributes, Kind, Stamp};
use crate::directories::budget::Budget;
use crate::directories::places::{at, split};
use bytes::{Buf as _, BufMut as _};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;
use steersman_files::{Durability, Replacement};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128_with_seed};

/// The version of the records, on the wire and on the disk. The digest of a table covers their JSON, so any new field
/// needs another version.
pub(super) const VERSION: u32 = 1;
/// The unit of comparison: the page of PostgreSQL. With 64 KiB, a round of a database sends nearly three times as much.
pub(super) const BLOCK_BYTES: usize = 8 * 1024;
pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;
pub(super) static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
/// Size of the buffers of sockets and files.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;
/// Size of the index and the hash of a block in [`Record::Hashes`].
const HASH_ENTRY_BYTES: usize = 24;
/// Maximum size of the payload of [`Record::Hashes`].
const MAX_HASHES_BYTES: usize = 8192 * HASH_ENTRY_BYTES;

/// The memory for a node in two trees, with its places in the maps of inodes and of hashes.
const NODE_BYTES: usize = 1280;
/// The memory for a path in a tree, beside its text.
const PATH_BYTES: usize = 96;

/// The number of a file, a directory or a link.
pub(super) type Id = u64;

/// The start of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    version: u32,
    /// The seed of the hashes. It is secret, so that the users of a pod cannot craft blocks with equal hashes.
    seed: u64,
    pub(super) generation: u64,
    /// The moment that the standby shows, if any.
    pub(super) taken_at_micros: Option<i64>,
}

impl Head {
    /// Returns the head of a new standby.
    pub(super) fn new(generation: u64, taken_at_micros: Option<i64>) -> io::Result<Self> {
        let mut seed = [0; 8];
        SystemRandom::new()
            .fill(&mut seed)
            .map_err(|_| io::Error::other("failed to get random numbers from the operating system"))?;
        Ok(Head { version: VERSION, seed: u64::from_be_bytes(seed), generation, taken_at_micros })
    }

    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        match frames::read(from, &mut Vec::new())? {
            Record::Head(head) if head.version == VERSION => Ok(head),
            _ => Err(invalid("the standby's file table is damaged, or was written by a different version of steer")),
        }
    }

    /// Returns the hash of a block, or `None` if it has only zeros.
    pub(super) fn hash(&self, block: &[u8]) -> Option<BlockHash> {
        if block == &ZEROS[..block.len()] {
            return None;
        }
        Some(BlockHash::new(xxh3_128_with_seed(block, self.seed)).unwrap_or(BlockHash::MIN))
    }
}

/// The identity of a file in a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Inode {
    /// 0 for the device of the volume itself, whose number may change with a reboot.
    pub(super) device: u64,
    pub(super) number: u64,
}

/// The file of the volume from which a node was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) inode: Inode,
    /// Its `ctime`.
    pub(super) changed: Stamp,
    /// True if every write after the reading has changed the `ctime`. Otherwise the next pass reads the file again.
    pub(super) is_settled: bool,
}

/// A file, a directory or a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) attributes: Attributes,
    pub(super) origin: Option<Origin>,
}

impl Node {
    /// Returns the memory that one end of a round needs for it. Each end has the tree before and after the round.
    pub(super) fn memory(&self) -> usize {
        NODE_BYTES + 2 * self.attributes.heap_bytes()
    }
}

/// Like [`Node::memory`], for a path of this length.
pub(super) fn path_memory(length: usize) -> usize {
    2 * (PATH_BYTES + length)
}

/// The header of a frame between the two ends of a round, or in the files of a standby.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record {
    /// The start of a round, with the digest of the table that the sender has.
    Hello {
        version: u32,
        generation: u64,
        known: Option<u128>,
    },
    /// The response: whether that is the table of the standby. If not, the table follows.
    Welcome {
        is_known: bool,
    },
    Head(Head),
    Node(Id, Node),
    /// The path in the payload leads to a node.
    Path(Id),
    /// The path in the payload is gone.
    NoPath,
    /// The payload has indexes and hashes of blocks of a file.
    Hashes(Id),
    /// The end of a table.
    End {
        digest: u128,
    },
    /// A file has this size. The following blocks and holes belong to it.
    File {
        id: Id,
        size: u64,
    },
    /// The payload has the blocks from this index on.
    Blocks(u64),
    /// The block with this index has only zeros.
    Hole(u64),
    /// The end of a round, with the digest of the table that results from it.
    Commit {
        taken_at_micros: i64,
        digest: u128,
    },
}

/// The names and attributes of a tree.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    pub(super) nodes: BTreeMap<Id, Node>,
    /// Names joined by slashes; the top has the empty path. A directory is sorted before its entries.
    pub(super) paths: BTreeMap<Vec<u8>, Id>,
}

impl Tree {
    pub(super) fn attributes(&self, id: Id) -> Option<&Attributes> {
        self.nodes.get(&id).map(|node| &node.attributes)
    }

    pub(super) fn attributes_at(&self, path: &[u8]) -> Option<&Attributes> {
        self.attributes(*self.paths.get(path)?)
    }

    pub(super) fn is_directory(&self, path: &[u8]) -> bool {
        self.attributes_at(path).is_some_and(|attributes| attributes.kind == Kind::Directory)
    }

    /// Returns whether a path leads to the same file in both trees, or to a directory in both.
    pub(super) fn shares(&self, other: &Tree, path: &[u8]) -> bool {
        self.paths.get(path) == other.paths.get(path) || (self.is_directory(path) && other.is_directory(path))
    }

    /// Writes the records that turn `base` into this tree.
    pub(super) fn write_changes(&self, base: &Tree, to: &mut impl Write) -> io::Result<()> {
        for (id, node) in &self.nodes {
            if base.nodes.get(id) != Some(node) {
                frames::write(to, &Record::Node(*id, node.clone()), &[])?;
            }
        }
        for (path, id) in &self.paths {
            if base.paths.get(path) != Some(id) {
                frames::write(to, &Record::Path(*id), path)?;
            }
        }
        for path in base.paths.keys().filter(|path| !self.paths.contains_key(*path)) {
            frames::write(to, &Record::NoPath, path)?;
        }
        Ok(())
    }

    /// Reverses [`Self::write_changes`] for one record.
    pub(super) fn change(&mut self, record: Record, payload: &[u8], budget: &Budget<'_>) -> io::Result<()> {
        match record {
            Record::Node(id, node) => {
                budget.take(node.memory().saturating_sub(self.nodes.get(&id).map_or(0, Node::memory)))?;
                self.nodes.insert(id, node);
            }
            Record::Path(id) => {
                budget.take(path_memory(payload.len()))?;
                self.paths.insert(payload.to_vec(), id);
            }
            Record::NoPath => {
                self.paths.remove(payload);
            }
            _ => return Err(invalid("unexpected record in the sync round")),
        }
        Ok(())
    }

    /// Fails unless each path is a plain name in a directory of the tree.
    pub(super) fn check(&self) -> io::Result<()> {
        if !self.is_directory(&[]) {
            return Err(invalid("the volume must be a directory"));
        }
        for (path, id) in self.paths.iter().skip(1) {
            let (parent, name) = split(path);
            let is_plain = !matches!(name, b"" | b"." | b"..") && !name.contains(&0) && !path.starts_with(b"/");
            if !is_plain || !self.is_directory(parent) || !self.nodes.contains_key(id) {
                return Err(at(path, &invalid("the path does not refer to a file in the volume")));
            }
        }
        Ok(())
    }
}

/// All that is known about a standby. A table without paths says nothing about the files yet.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) head: Head,
    pub(super) tree: Tree,
    pub(super) hashes: BTreeMap<Id, Hashes>,
}

impl Table {
    pub(super) fn new(head: Head) -> Self {
        Table { head, tree: Tree::default(), hashes: BTreeMap::new() }
    }

    /// Forgets the blocks beyond the size of a file.
    pub(super) fn truncate(&mut self, id: Id, size: u64) {
        self.hashes.entry(id).or_default().truncate(size.div_ceil(BLOCK));
    }

    /// Forgets the nodes that have no path.
    pub(super) fn prune(&mut self) {
        let named: BTreeSet<Id> = self.tree.paths.values().copied().collect();
        self.tree.nodes.retain(|id, _| named.contains(id));
        self.hashes.retain(|id, _| named.contains(id));
    }

    /// Forgets from which files the nodes were read.
    pub(super) fn forget_origins(&mut self) {
        for node in self.tree.nodes.values_mut() {
            node.origin = None;
        }
    }

    /// Writes the table. Returns its digest, by which the two ends know that their tables are equal.
    pub(super) fn write(&self, to: impl Write) -> io::Result<u128> {
        let mut to = Digested { inner: to, digest: Xxh3Default::new() };
        frames::write(&mut to, &Record::Head(self.head), &[])?;
        self.tree.write_changes(&Tree::default(), &mut to)?;
        for (id, hashes) in &self.hashes {
            write_hashes(*id, hashes, &mut to)?;
        }
        let digest = to.digest.digest128();
        frames::write(&mut to, &Record::End { digest }, &[])?;
        to.flush()?;
        Ok(digest)
    }

    /// Reads a table. Returns it with its digest.
    pub(super) fn read(from: impl Read, budget: &Budget<'_>) -> io::Result<(Self, u128)> {
        let mut from = Digested { inner: from, digest: Xxh3Default::new() };
        let mut table = Table::new(Head::read(&mut from)?);
        let mut payload = Vec::new();
        loop {
            let so_far = from.digest.digest128();
            match frames::read(&mut from, &mut payload)? {
                Record::End { digest } if digest == so_far => return Ok((table, digest)),
                Record::End { .. } => return Err(invalid("the standby's file table is damaged")),
                Record::Hashes(id) => {
                    let hashes = table.hashes.entry(id).or_default();
                    let mut entries = payload.as_slice();
                    while entries.len() >= HASH_ENTRY_BYTES {
                        let index = entries.get_u64();
                        let hash = BlockHash::new(entries.get_u128());
                        let hash = hash.ok_or_else(|| invalid("the standby's file table is damaged"))?;
                        hashes.insert(index, hash, budget)?;
                    }
                }
                record => table.tree.change(record, &payload, budget)?,
            }
        }
    }

    pub(super) fn load(path: &Path, budget: &Budget<'_>) -> io::Result<(Self, u128)> {
        Table::read(BufReader::with_capacity(BUFFER_BYTES, File::open(path)?), budget)
    }

    /// Replaces a file with the table. Returns its digest.
    pub(super) fn save(&self, path: &Path, durability: Durability) -> io::Result<u128> {
        // No volume has a name that starts with a dot.
        let temporary = path.with_file_name(format!(".{}", path.file_name().unwrap_or_default().display()));
        let mut new = Replacement::new(path, durability).temporary(temporary).begin()?;
        let digest = self.write(BufWriter::with_capacity(BUFFER_BYTES, new.file()))?;
        new.commit()?;
        Ok(digest)
    }
}

fn write_hashes(id: Id, hashes: &Hashes, to: &mut impl Write) -> io::Result<()> {
    let mut entries: Vec<u8> = Vec::new();
    for (index, hash) in hashes.iter() {
        entries.put_u64(index);
        entries.put_u128(hash.get());
        if entries.len() == MAX_HASHES_BYTES {
            frames::write(to, &Record::Hashes(id), &entries)?;
            entries.clear();
        }
    }
    if entries.is_empty() { Ok(()) } else { frames::write(to, &Record::Hashes(id), &entries) }
}

/// A reader or writer that hashes all bytes that pass.
struct Digested<T> {
    inner: T,
    digest: Xxh3Default,
}

impl<T: Read> Read for Digested<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.digest.update(&buffer[..length]);
        Ok(length)
    }
}

impl<T: Write> Write for Digested<T> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let length = self.inner.write(data)?;
        self.digest.update(&data[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
