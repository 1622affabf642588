//! The sending end of a round. It performs the steps that arrive on its socket, and reports on the same socket.

use super::frames::{self, invalid};
use super::scan::{Pass, Scanner};
use super::table::{BUFFER_BYTES, Record, Table, VERSION};
use crate::directories::budget::Budget;
use crate::directories::places::{ensure_room, open_top};
use crate::volume_task::Source;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek as _, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_files::Durability;

/// The part of a capture that stays in memory. So a quiet volume can leave a disk that is full.
const MAX_SPOOL_MEMORY_BYTES: usize = 8 << 20;

/// A method of the port `Round`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Step {
    Copy,
    Capture,
    Commit { taken_at_micros: i64 },
}

/// The output of the sender.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The payload is for the standby.
    Forward,
    /// The greeting or a step is complete.
    Done { has_changed: bool },
}

/// Runs a round. Until the first [`Report::Done`], the input of the socket is the output of the standby.
pub(in crate::directories) fn send(
    socket: &File,
    source: &Source,
    scratch: &Path,
    generation: u64,
    kept_table: Option<&Path>,
    budget: &Budget<'_>,
) -> io::Result<()> {
    let top = open_top(&source.top)?;
    let mut input = BufReader::with_capacity(BUFFER_BYTES, socket);
    let mut standby = BufWriter::with_capacity(BUFFER_BYTES, Forwarded(socket));
    let mut table = greet(&mut input, &mut standby, generation, kept_table, budget)?;
    let base = table.tree.clone();
    if table.head.generation != generation {
        // The inodes are those of another directory.
        table.forget_origins();
    }
    let mut scanner = Scanner::new(top, source.only.clone(), table, budget)?;
    let mut spool = Spool { scratch, memory: Vec::new(), file: None };
    let mut has_changed = false;
    let taken_at_micros = loop {
        report_done(&mut standby, has_changed)?;
        let step: Step = frames::read(&mut input, &mut Vec::new())?;
        has_changed = match step {
            Step::Copy => {
                spool.drain(&mut standby)?;
                scanner.pass(Pass::Copy, &mut standby)?
            }
            Step::Capture => scanner.pass(Pass::Capture, &mut spool)?,
            Step::Commit { taken_at_micros } => break taken_at_micros,
        };
    };
    spool.drain(&mut standby)?;
    let mut table = scanner.finish();
    table.head.generation = generation;
    table.head.taken_at_micros = Some(taken_at_micros);
    table.tree.write_changes(&base, &mut standby)?;
    let digest = table.write(io::sink())?;
    frames::write(&mut standby, &Record::Commit { taken_at_micros, digest }, &[])?;
    standby.flush()?;
    if let Some(path) = kept_table {
        let _fetched_by_the_next_round =
            fs::create_dir_all(scratch).and_then(|()| table.save(path, Durability::Unsynced));
    }
    report_done(&mut standby, false)
}

/// Opens the round, and returns the table of the standby.
fn greet(
    input: &mut impl Read,
    standby: &mut impl Write,
    generation: u64,
    kept: Option<&Path>,
    budget: &Budget<'_>,
) -> io::Result<Table> {
    let kept = kept.and_then(|path| Table::load(path, budget).ok());
    let known = kept.as_ref().map(|(_, digest)| *digest);
    frames::write(standby, &Record::Hello { version: VERSION, generation, known }, &[])?;
    standby.flush()?;
    let response: Record = frames::read(input, &mut Vec::new())?;
    match (response, kept) {
        (Record::Welcome { is_known: true }, Some((table, _))) => Ok(table),
        (Record::Welcome { is_known: false }, kept) => {
            drop(kept);
            Ok(Table::read(input, budget)?.0)
        }
        _ => Err(invalid("the standby did not respond when the sync round started")),
    }
}

fn report_done(standby: &mut BufWriter<Forwarded<'_>>, has_changed: bool) -> io::Result<()> {
    standby.flush()?;
    frames::write(&mut standby.get_mut().0, &Report::Done { has_changed }, &[])
}

/// The way to the standby.
struct Forwarded<'a>(&'a File);

impl Write for Forwarded<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let part = &data[..data.len().min(BUFFER_BYTES)];
        frames::write(&mut self.0, &Report::Forward, part)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The changes that a capture has read, so that no pause waits for the standby.
struct Spool<'a> {
    scratch: &'a Path,
    /// The bytes that follow those of the file.
    memory: Vec<u8>,
    file: Option<File>,
}

impl Spool<'_> {
    fn drain(&mut self, to: &mut impl Write) -> io::Result<()> {
        if let Some(mut file) = self.file.take() {
            file.rewind()?;
            io::copy(&mut file, to)?;
        }
        to.write_all(&std::mem::take(&mut self.memory))
    }
}

impl Write for Spool<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.memory.len() + data.len() > MAX_SPOOL_MEMORY_BYTES {
            let file = match self.file.take() {
                Some(file) => file,
                None => nameless_file(self.scratch)?,
            };
            let file = self.file.insert(file);
            ensure_room(file, self.memory.len() as u64)?;
            file.write_all(&self.memory)?;
            self.memory.clear();
        }
        self.memory.extend_from_slice(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates a file that vanishes with its descriptor.
fn nameless_file(directory: &Path) -> io::Result<File> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    fs::create_dir_all(directory)?;
    let path = directory.join(format!("..spool-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed)));
    let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
