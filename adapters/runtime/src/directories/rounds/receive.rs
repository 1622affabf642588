//! The receiving end of a round. It stores the whole round beside the files of the standby, checks it, and only then
//! commits and applies it.

use super::apply::{JOURNAL, StagedFile, apply, staged};
use super::frames::{self, invalid};
use super::standby::{DATA, NEXT, ROUND, Standby, TABLE, read_head};
use super::table::{BLOCK, BLOCK_BYTES, BUFFER_BYTES, Id, Record, Table, Tree, VERSION};
use crate::directories::attributes::Kind;
use crate::directories::budget::Budget;
use crate::directories::places::{at, ensure_room, entry_of, open_directory, open_top, split};
use crate::portable::{mknodat, syncfs};
use rustix::fs::{CWD, FileType, Mode};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use steersman_files::Durability;

/// The room that a new path may need: a directory, or another block of its directory.
const PATH_BYTES: u64 = 4096;
/// The memory for a file whose blocks arrive. Its node follows only at the end of the round.
const FILE_BYTES: usize = 256;

/// Receives one round, and returns once the standby shows it.
pub(in crate::directories) fn receive(mut socket: &File, path: &Path, budget: &Budget<'_>) -> io::Result<()> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, socket);
    let hello: Record = frames::read(&mut input, &mut Vec::new())?;
    let Record::Hello { version: VERSION, generation, known } = hello else {
        return Err(invalid("the sync data comes from a different version of steer: update both nodes"));
    };
    let standby = Standby::create(path)?;
    standby.settle()?;
    let own = read_head(path)?.map_or(0, |head| head.generation);
    if generation < own {
        return Err(io::Error::other(format!(
            "the sync round has generation {generation}, but the standby is already at generation {own}"
        )));
    }
    let (mut table, digest) = standby.table(budget)?;
    let is_known = known == Some(digest);
    frames::write(&mut socket, &Record::Welcome { is_known }, &[])?;
    if !is_known {
        io::copy(&mut File::open(path.join(TABLE))?, &mut socket)?;
    }
    table.head.generation = generation;
    let base = table.tree.clone();
    let round = path.join(ROUND);
    match Receiver::new(&standby, &base, table, budget).and_then(|receiver| receiver.store(&mut input)) {
        Ok(next) => {
            apply(&path.join(DATA), &round, &base, &next)?;
            standby.complete()
        }
        Err(error) => {
            // The disk may be full.
            let _settled_by_the_next_round = standby.settle();
            Err(error)
        }
    }
}

/// The file that blocks and holes belong to.
struct Current {
    id: Id,
    size: u64,
    /// A new file is written at once, since it is no part of the standby yet. The others go through the journal.
    new: Option<StagedFile>,
}

struct Receiver<'a> {
    standby: &'a Standby,
    budget: &'a Budget<'a>,
    data: File,
    round: PathBuf,
    base: &'a Tree,
    /// A path of each node of the base.
    base_paths: BTreeMap<Id, &'a [u8]>,
    /// The table with all records so far.
    table: Table,
    journal: BufWriter<File>,
    current: Option<Current>,
    /// The nodes in the directory of the round.
    staged: BTreeSet<Id>,
    /// The last size of each file that the round has announced.
    sizes: BTreeMap<Id, u64>,
    /// The bytes that the standby grows by when the round is applied.
    growth: u64,
}

impl<'a> Receiver<'a> {
    fn new(standby: &'a Standby, base: &'a Tree, table: Table, budget: &'a Budget<'a>) -> io::Result<Self> {
        let round = standby.path.join(ROUND);
        fs::create_dir(&round)?;
        Ok(Receiver {
            standby,
            budget,
            data: open_top(&standby.path.join(DATA))?,
            journal: BufWriter::with_capacity(BUFFER_BYTES, File::create(round.join(JOURNAL))?),
            round,
            base,
            base_paths: base.paths.iter().map(|(path, id)| (*id, path.as_slice())).collect(),
            table,
            current: None,
            staged: BTreeSet::new(),
            sizes: BTreeMap::new(),
            growth: 0,
        })
    }

    /// Stores all records, and commits them. Returns the new tree.
    fn store(mut self, input: &mut impl Read) -> io::Result<Tree> {
        let mut payload = Vec::new();
        loop {
            match frames::read(input, &mut payload)? {
                Record::File { id, size } => self.begin_file(id, size)?,
                Record::Blocks(first) => self.store_blocks(first, &payload)?,
                Record::Hole(index) => self.store_hole(index)?,
                Record::Commit { taken_at_micros, digest } => return self.commit(taken_at_micros, digest),
                record => self.table.tree.change(record, &payload, self.budget)?,
            }
        }
    }

    fn begin_file(&mut self, id: Id, size: u64) -> io::Result<()> {
        if i64::try_from(size).is_err() {
            return Err(invalid("a file in the sync data has an invalid size"));
        }
        if !self.sizes.contains_key(&id) {
            self.budget.take(FILE_BYTES)?;
        }
        self.stage(id, &Kind::File)?;
        self.sizes.insert(id, size);
        self.table.truncate(id, size);
        let new = if self.base.nodes.contains_key(&id) {
            frames::write(&mut self.journal, &Record::File { id, size }, &[])?;
            None
        } else {
            Some(StagedFile::open(&staged(&self.round, id), size)?)
        };
        self.current = Some(Current { id, size, new });
        Ok(())
    }

    /// Returns the current file, if it has `length` bytes from the start of a block on.
    fn file_with(&self, index: u64, length: usize) -> io::Result<&Current> {
        let end = index.saturating_mul(BLOCK).saturating_add(length as u64);
        let current = self.current.as_ref().filter(|file| end <= file.size);
        current.ok_or_else(|| invalid("a block in the sync data is outside its file"))
    }

    fn store_blocks(&mut self, first: u64, payload: &[u8]) -> io::Result<()> {
        let file = self.file_with(first, payload.len())?;
        let id = file.id;
        let is_new = file.new.is_some();
        let hashes = self.table.hashes.entry(id).or_default();
        for (index, block) in (first..).zip(payload.chunks(BLOCK_BYTES)) {
            let hash = self.table.head.hash(block).ok_or_else(|| invalid("a block in the sync data is empty"))?;
            if hashes.insert(index, hash, self.budget)?.is_none() && !is_new {
                self.growth += BLOCK;
            }
        }
        ensure_room(&self.standby.directory, self.growth + payload.len() as u64)?;
        self.write(&Record::Blocks(first), payload)
    }

    fn store_hole(&mut self, index: u64) -> io::Result<()> {
        let id = self.file_with(index, 1)?.id;
        self.table.hashes.entry(id).or_default().remove(index..index + 1);
        self.write(&Record::Hole(index), &[])
    }

    fn write(&mut self, record: &Record, payload: &[u8]) -> io::Result<()> {
        match self.current.as_ref().and_then(|file| file.new.as_ref()) {
            Some(file) => file.write(record, payload),
            None => frames::write(&mut self.journal, record, payload),
        }
    }

    /// Puts a node that is no directory into the directory of the round, unless it is there.
    fn stage(&mut self, id: Id, kind: &Kind) -> io::Result<()> {
        let path = staged(&self.round, id);
        if self.base.attributes(id).is_some_and(|known| known.kind != *kind) {
            return Err(invalid("the sync data changes the type of an existing file"));
        }
        if !self.staged.insert(id) {
            return Ok(());
        }
        if let Some(known) = self.base_paths.get(&id) {
            let (parent, name) = split(known);
            let linked =
                open_directory(&self.data, parent).and_then(|parent| fs::hard_link(entry_of(&parent, name), path));
            return linked.map_err(|error| at(known, &error));
        }
        match kind {
            Kind::File => File::create_new(path).map(drop),
            Kind::Link(target) => std::os::unix::fs::symlink(OsStr::from_bytes(target), path),
            Kind::Fifo => Ok(mknodat(CWD, path, FileType::Fifo, Mode::RUSR, 0)?),
            Kind::Directory => Err(invalid("the sync data treats a directory as a file")),
        }
    }

    /// Stages the nodes that get other attributes or another path, and checks them against their blocks.
    fn stage_changes(&mut self, next: &Tree) -> io::Result<()> {
        for (path, id) in &next.paths {
            let Some(attributes) = next.attributes(*id) else { continue };
            let known = self.base.attributes(*id);
            let size = self.sizes.get(id).copied().or(known.map(|known| known.size));
            let fits = match attributes.kind {
                Kind::File => size == Some(attributes.size),
                Kind::Directory | Kind::Link(_) | Kind::Fifo => !self.sizes.contains_key(id),
            };
            if !fits || known.is_some_and(|known| known.kind != attributes.kind) {
                return Err(at(path, &invalid("the file's type or size is inconsistent in the sync data")));
            }
            let is_new_path = !self.base.shares(next, path);
            if is_new_path {
                self.growth += PATH_BYTES;
            }
            if attributes.kind != Kind::Directory && (is_new_path || known != Some(attributes)) {
                self.stage(*id, &attributes.kind)?;
            }
        }
        Ok(())
    }

    fn commit(mut self, taken_at_micros: i64, digest: u128) -> io::Result<Tree> {
        self.table.head.taken_at_micros = Some(taken_at_micros);
        self.table.prune();
        self.table.tree.check()?;
        // The table gets its name only when all that it needs is on the disk.
        let table = self.round.join(NEXT);
        if self.table.save(&table, Durability::Unsynced)? != digest {
            return Err(invalid("the sync data was damaged in transit"));
        }
        let next = std::mem::take(&mut self.table.tree);
        self.stage_changes(&next)?;
        frames::write(&mut self.journal, &Record::Commit { taken_at_micros, digest }, &[])?;
        self.journal.flush()?;
        ensure_room(&self.standby.directory, self.growth)?;
        syncfs(&self.standby.directory)?;
        fs::rename(table, self.standby.path.join(NEXT))?;
        self.standby.directory.sync_all()?;
        Ok(next)
    }
}
