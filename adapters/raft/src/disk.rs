//! Disk access of a member: a flat directory with the operations that the log and the snapshots
//! need. Tests replace it with a simulated disk that loses unsynced data. This module does not
//! interpret the files.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use steersman_store::Reserve;

/// Blocking disk work.
pub type Work = Box<dyn FnOnce() + Send>;

/// Queues for disk work. Work in one queue runs in order. Queues run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoQueue {
    /// The log, which every commit waits for.
    Log,
    /// Snapshots, which are not urgent.
    Snapshots,
    /// Old log entries, for members that are far behind.
    OldEntries,
}

/// Returns whether an error means that the disk is full.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A directory of files. After a power failure, unsynced data can be lost in part and in any order.
/// Synced data survives.
pub trait Disk: Send + Sync + 'static {
    /// Returns the names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Reads up to `max` bytes from an offset. Returns fewer only at the end of the file.
    fn read(&self, name: &str, from: u64, max: usize) -> io::Result<Vec<u8>>;

    /// Appends to a file, and creates it if it does not exist.
    fn append(&self, name: &str, bytes: &[u8]) -> io::Result<()>;

    /// Preallocates a file to a total length, since syncing is faster if the file does not grow.
    /// The new bytes read as zeros until they are appended over. Failures are ignored.
    fn preallocate(&self, name: &str, length: u64) {
        let _ = (name, length);
    }

    /// Rewrites bytes that are already readable at this offset. After a failed sync, the operating
    /// system may regard dirty pages as clean, so a later sync would not write them. Disks without
    /// a page cache need not implement this.
    fn rewrite(&self, name: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        let _ = (name, from, bytes);
        Ok(())
    }

    /// Truncates a file, including preallocated space.
    fn truncate(&self, name: &str, length: u64) -> io::Result<()>;

    /// Makes the content of a file durable.
    fn sync(&self, name: &str) -> io::Result<()>;

    /// Renames a file, replacing an existing one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes created, renamed and removed names durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the free space in bytes.
    fn free_space(&self) -> io::Result<u64>;

    /// Returns the space that is set aside for the log, if there is any.
    fn reserve(&self) -> Option<&Reserve> {
        None
    }

    /// Runs blocking work on another thread.
    fn spawn_blocking(&self, queue: IoQueue, work: Work);

    /// Releases the files. Another process can then open them, and this one no longer writes to
    /// them.
    fn close(&self);
}

/// Lock file that marks the directory as in use.
const LOCK: &str = "lock";

/// Source of preallocated bytes.
static ZEROS: [u8; 16 * 1024] = [0; 16 * 1024];

/// A file that is open for writing.
struct OpenFile {
    file: File,
    /// Offset of the next append, and end of the preallocated space.
    ends: Mutex<(u64, u64)>,
}

/// A local directory, locked by this process.
pub struct LocalDisk {
    path: PathBuf,
    open: Mutex<BTreeMap<String, Arc<OpenFile>>>,
    log: Sender<Work>,
    snapshots: Sender<Work>,
    old_entries: Sender<Work>,
    /// Locked until the file is closed or the process exits.
    lock: File,
    closed: AtomicBool,
    reserve: Option<Reserve>,
}

impl std::fmt::Debug for LocalDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalDisk").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Nice value of background threads. On a busy processor, other threads get three times their
/// share.
const NICE: i32 = 5;

/// Starts a thread that runs work in order until all senders are dropped.
fn spawn_worker(name: &str, nice: i32) -> io::Result<Sender<Work>> {
    let (sender, receiver) = channel::<Work>();
    let work = move || {
        // Sets the priority of the thread on Linux; elsewhere it would apply to the whole process.
        // If this fails, the thread keeps the normal priority.
        if cfg!(target_os = "linux") && nice > 0 {
            let _ignored = rustix::process::nice(nice);
        }
        receiver.into_iter().for_each(|work| work());
    };
    std::thread::Builder::new().name(name.into()).spawn(work)?;
    Ok(sender)
}

impl LocalDisk {
    /// Opens a directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// If the directory is unusable, or another process has locked it.
    pub fn open(path: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(path)?;
        let lock = OpenOptions::new().create(true).append(true).open(path.join(LOCK))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => error,
            TryLockError::WouldBlock => io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("{} is in use by another server: stop it, or choose another data directory", path.display()),
            ),
        })?;
        let log = spawn_worker("raft-log", 0)?;
        let snapshots = spawn_worker("raft-images", NICE)?;
        let old_entries = spawn_worker("raft-past", 0)?;
        let path = path.to_owned();
        let open = Mutex::default();
        let closed = AtomicBool::new(false);
        Ok(LocalDisk { path, open, log, snapshots, old_entries, lock, closed, reserve: None })
    }

    /// Lets the log use a reserve when the disk is full.
    #[must_use]
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        LocalDisk { reserve: Some(reserve), ..self }
    }

    /// Returns the file for writing.
    fn file(&self, name: &str) -> io::Result<Arc<OpenFile>> {
        let mut open = self.open.lock();
        if self.closed.load(Ordering::Relaxed) {
            return Err(io::Error::other("the data directory is closed"));
        }
        if let Some(file) = open.get(name) {
            return Ok(file.clone());
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(self.path.join(name))?;
        let end = file.metadata()?.len();
        let file = Arc::new(OpenFile { file, ends: Mutex::new((end, end)) });
        open.insert(name.into(), file.clone());
        Ok(file)
    }
}

impl Disk for LocalDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let entries = std::fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        entries.filter(|name| name.as_ref().map_or(true, |name| name != LOCK)).collect()
    }

    fn read(&self, name: &str, from: u64, max: usize) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path.join(name))?;
        file.seek(SeekFrom::Start(from))?;
        let mut bytes = Vec::new();
        file.take(max as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn append(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let open = self.file(name)?;
        let mut ends = open.ends.lock();
        open.file.write_all_at(bytes, ends.0)?;
        ends.0 += bytes.len() as u64;
        ends.1 = ends.1.max(ends.0);
        Ok(())
    }

    fn preallocate(&self, name: &str, length: u64) {
        let Ok(open) = self.file(name) else { return };
        let mut ends = open.ends.lock();
        let mut end = ends.1;
        while end < length {
            let chunk_len = usize::try_from(length - end).map_or(ZEROS.len(), |missing| missing.min(ZEROS.len()));
            if open.file.write_all_at(&ZEROS[..chunk_len], end).is_err() {
                // Releases the partly preallocated space for appends. If truncating fails too,
                // appends overwrite it.
                return drop(open.file.set_len(ends.1));
            }
            end += chunk_len as u64;
        }
        ends.1 = end;
    }

    fn rewrite(&self, name: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        self.file(name)?.file.write_all_at(bytes, from)
    }

    fn truncate(&self, name: &str, length: u64) -> io::Result<()> {
        let open = self.file(name)?;
        let mut ends = open.ends.lock();
        open.file.set_len(length)?;
        *ends = (length, length);
        Ok(())
    }

    fn sync(&self, name: &str) -> io::Result<()> {
        self.file(name)?.file.sync_data()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut open = self.open.lock();
        std::fs::rename(self.path.join(from), self.path.join(to))?;
        open.remove(from);
        open.remove(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.open.lock().remove(name);
        std::fs::remove_file(self.path.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn free_space(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.path)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn reserve(&self) -> Option<&Reserve> {
        self.reserve.as_ref()
    }

    fn spawn_blocking(&self, queue: IoQueue, work: Work) {
        let worker = match queue {
            IoQueue::Log => &self.log,
            IoQueue::Snapshots => &self.snapshots,
            IoQueue::OldEntries => &self.old_entries,
        };
        worker.send(work).expect("the thread runs until the directory is closed, unless its work panicked");
    }

    fn close(&self) {
        let mut open = self.open.lock();
        self.closed.store(true, Ordering::Relaxed);
        open.clear();
        // If unlocking fails, the lock is released when the process exits.
        let _ignored = self.lock.unlock();
    }
}
