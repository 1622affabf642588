//! Simulated disk with the minimum guarantees: unsynced data can be lost in part and in any order,
//! file names as well as bytes. A seeded random generator decides.

use crate::disk::{Disk, IoQueue, Work};
use crate::frames::{self, FrameRead};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use steersman_domain::ports::Entropy;

/// Size of atomic writes in bytes. Real disks have larger sectors; smaller ones find more bugs.
const SECTOR: usize = 64;

/// Injected disk faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Power failure after this many more modifying operations. That operation and all later ones
    /// fail.
    PowerLoss(u64),
    /// Free space in bytes.
    Full(usize),
    /// The next sync fails and its data is lost. It stays readable until the power failure, and no
    /// later sync writes it.
    FailingSync,
    /// The next write fails after a part of it.
    FailingWrite,
    /// Syncs succeed without effect, as on a disk that ignores flushes or in a program that forgets
    /// to sync.
    LyingSync,
    /// Syncs exclude the last write, as in a program that syncs too early.
    EarlySync,
}

#[derive(Clone, Debug, Default)]
struct File {
    /// Content for readers.
    bytes: Vec<u8>,
    /// Content that survives a power failure.
    durable: Vec<u8>,
    /// Length before the last write.
    previous_len: usize,
    /// Ranges that are readable but lost, since their sync has failed.
    lost: Vec<Range<usize>>,
}

type Files = BTreeMap<String, Arc<Mutex<File>>>;

#[derive(Default)]
struct State {
    files: Files,
    /// Names that survive a power failure.
    durable: Files,
    operations: u64,
    ops_until_power_loss: Option<u64>,
    free: Option<usize>,
    failing_sync: bool,
    failing_write: bool,
    lying_sync: bool,
    early_sync: bool,
}

/// Runs disk work.
type Executor = Box<dyn Fn(IoQueue, Work) + Send + Sync>;

/// Simulated disk in memory.
pub struct SimulatedDisk {
    state: Mutex<State>,
    executor: Executor,
}

impl std::fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.lock();
        f.debug_struct("SimulatedDisk")
            .field("files", &state.files.keys())
            .field("operations", &state.operations)
            .finish()
    }
}

impl State {
    /// Counts a modifying operation, or fails after a power failure.
    fn count_operation(&mut self) -> io::Result<()> {
        if self.ops_until_power_loss.is_some_and(|left| left == 0) {
            return Err(io::Error::other("simulated power failure"));
        }
        self.ops_until_power_loss = self.ops_until_power_loss.map(|left| left - 1);
        self.operations += 1;
        Ok(())
    }

    fn file(&self, name: &str) -> io::Result<&Arc<Mutex<File>>> {
        self.files.get(name).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("there is no {name}")))
    }
}

impl SimulatedDisk {
    /// Creates an empty disk that runs its work immediately.
    pub fn new() -> Self {
        Self::with_executor(|_, work| work())
    }

    /// Creates an empty disk whose work is run by `executor`, immediately or later, in order within
    /// each queue.
    pub fn with_executor(executor: impl Fn(IoQueue, Work) + Send + Sync + 'static) -> Self {
        SimulatedDisk { state: Mutex::default(), executor: Box::new(executor) }
    }

    /// Injects a fault.
    pub fn inject(&self, fault: Fault) {
        let mut state = self.state.lock();
        match fault {
            Fault::PowerLoss(after) => state.ops_until_power_loss = Some(after),
            Fault::Full(free) => state.free = Some(free),
            Fault::FailingSync => state.failing_sync = true,
            Fault::FailingWrite => state.failing_write = true,
            Fault::LyingSync => state.lying_sync = true,
            Fault::EarlySync => state.early_sync = true,
        }
    }

    /// Returns the number of modifying operations.
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// Returns the disk after a power failure: all synced data, and a random part of the rest.
    pub fn after_crash(
        &self,
        entropy: &dyn Entropy,
        executor: impl Fn(IoQueue, Work) + Send + Sync + 'static,
    ) -> SimulatedDisk {
        let state = self.state.lock();
        let one_in = |count: u64| entropy.random().is_multiple_of(count);
        let mut names = state.durable.clone();
        for name in state.files.keys().chain(state.durable.keys()) {
            let change = state.files.get(name).filter(|_| one_in(2));
            if let Some(file) = change {
                names.insert(name.clone(), file.clone());
            } else if !state.files.contains_key(name) && one_in(2) {
                names.remove(name);
            }
        }
        let files = names.into_iter().map(|(name, file)| {
            let bytes = content_after_crash(&file.lock(), entropy);
            (
                name,
                Arc::new(Mutex::new(File {
                    durable: bytes.clone(),
                    previous_len: bytes.len(),
                    bytes,
                    lost: Vec::new(),
                })),
            )
        });
        let files: Files = files.collect();
        let state = State { durable: files.clone(), files, ..State::default() };
        SimulatedDisk { state: Mutex::new(state), executor: Box::new(executor) }
    }

    /// Returns a copy of the durable content, like a backup that is restored later.
    pub fn copy(&self, executor: impl Fn(IoQueue, Work) + Send + Sync + 'static) -> SimulatedDisk {
        let state = self.state.lock();
        let files = state.durable.iter().map(|(name, file)| {
            let bytes = file.lock().durable.clone();
            (
                name.clone(),
                Arc::new(Mutex::new(File {
                    durable: bytes.clone(),
                    previous_len: bytes.len(),
                    bytes,
                    lost: Vec::new(),
                })),
            )
        });
        let files: Files = files.collect();
        let state = State { durable: files.clone(), files, ..State::default() };
        SimulatedDisk { state: Mutex::new(state), executor: Box::new(executor) }
    }

    /// Removes all votes and any torn frame from the log, as if they had never been written.
    pub fn forget_votes(&self) {
        let state = self.state.lock();
        for file in state.files.iter().filter(|(name, _)| name.starts_with("log-")).map(|(_, file)| file) {
            let mut file = file.lock();
            let mut offset = 0;
            let mut left = Vec::new();
            let mut frame = Vec::new();
            while let FrameRead::Frame(body) = frames::read_at(&file.bytes, offset) {
                frames::begin(&mut frame);
                let lines = body.split_inclusive(|byte| *byte == b'\n');
                lines.filter(|line| !line.starts_with(b"{\"vote\"")).for_each(|line| frame.extend_from_slice(line));
                frames::finish(&mut frame);
                left.extend_from_slice(&frame);
                offset += frames::HEADER_LEN + body.len();
            }
            file.durable = left.clone();
            file.bytes = left;
        }
    }

    /// Flips a bit of a file, as aging disks do.
    ///
    /// # Panics
    /// If the offset is beyond the end of the file.
    pub fn flip_bit(&self, name: &str, offset: usize) {
        let state = self.state.lock();
        let mut file = state.files[name].lock();
        file.bytes[offset] ^= 1;
        file.durable = file.bytes.clone();
    }
}

impl Default for SimulatedDisk {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the content of a file after a crash. Each sector that changed since the last sync has
/// its old or new content, and the length is between both.
fn content_after_crash(file: &File, entropy: &dyn Entropy) -> Vec<u8> {
    let old = &file.durable;
    let new = &file.bytes;
    if old == new {
        return old.clone();
    }
    let short = old.len().min(new.len());
    let long = old.len().max(new.len());
    let length = match entropy.random() % 4 {
        0 => short,
        1 => long,
        _ => short + (entropy.random() % (long - short + 1) as u64) as usize,
    };
    let mut left = vec![0; length];
    for (number, sector) in left.chunks_mut(SECTOR).enumerate() {
        let from = number * SECTOR;
        let source = if entropy.random().is_multiple_of(3) { old } else { new };
        // Missing bytes are zeros.
        let known = source.get(from..source.len().min(from + sector.len())).unwrap_or_default();
        sector[..known.len()].copy_from_slice(known);
        // Synced bytes survive, even if their sector was rewritten.
        let synced = old.get(from..old.len().min(from + sector.len())).unwrap_or_default();
        if new.starts_with(old) {
            sector[..synced.len()].copy_from_slice(synced);
        }
    }
    left
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.state.lock().files.keys().cloned().collect())
    }

    fn read(&self, name: &str, from: u64, max: usize) -> io::Result<Vec<u8>> {
        let state = self.state.lock();
        let file = state.file(name)?.lock();
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(file.bytes.len());
        Ok(file.bytes[from..from.saturating_add(max).min(file.bytes.len())].to_vec())
    }

    fn append(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        if let Some(free) = &mut state.free {
            // A partial write fills the free space.
            let fits = bytes.len().min(*free);
            let full = bytes.len() > *free;
            *free -= fits;
            if full {
                state.files.entry(name.into()).or_default().lock().bytes.extend_from_slice(&bytes[..fits]);
                return Err(io::Error::new(io::ErrorKind::StorageFull, "there is no space left on the disk"));
            }
        }
        let failing = std::mem::take(&mut state.failing_write);
        let mut file = state.files.entry(name.into()).or_default().lock();
        file.previous_len = file.bytes.len();
        file.bytes.extend_from_slice(if failing { &bytes[..bytes.len() / 2] } else { bytes });
        if failing { Err(io::Error::other("the disk could not write")) } else { Ok(()) }
    }

    fn truncate(&self, name: &str, length: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        let mut file = state.file(name)?.lock();
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        file.bytes.truncate(length);
        file.lost.retain(|lost| lost.start < length);
        file.lost.iter_mut().for_each(|lost| lost.end = lost.end.min(length));
        Ok(())
    }

    fn sync(&self, name: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        if std::mem::take(&mut state.failing_sync) {
            let mut file = state.file(name)?.lock();
            let lost = file.durable.len()..file.bytes.len();
            file.lost.push(lost);
            return Err(io::Error::other("the disk could not write"));
        }
        if !state.lying_sync {
            let mut file = state.file(name)?.lock();
            let length = if state.early_sync { file.previous_len.min(file.bytes.len()) } else { file.bytes.len() };
            let mut synced = file.bytes[..length].to_vec();
            for lost in &file.lost {
                let end = lost.end.min(length);
                synced[lost.start.min(end)..end].fill(0);
            }
            file.durable = synced;
        }
        Ok(())
    }

    fn rewrite(&self, name: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        let rewritten = from..from + bytes.len();
        state.file(name)?.lock().lost.retain(|lost| lost.start < rewritten.start || rewritten.end < lost.end);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        let file = state.file(from)?.clone();
        state.files.remove(from);
        state.files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        state.file(name)?;
        state.files.remove(name);
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_operation()?;
        if !state.lying_sync {
            state.durable = state.files.clone();
        }
        Ok(())
    }

    fn free_space(&self) -> io::Result<u64> {
        Ok(self.state.lock().free.map_or(u64::MAX, |free| free as u64))
    }

    fn spawn_blocking(&self, queue: IoQueue, work: Work) {
        (self.executor)(queue, work);
    }

    fn close(&self) {
        self.state.lock().ops_until_power_loss = Some(0);
    }
}
