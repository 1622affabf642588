//! Log storage of a member on a [`Disk`]: entries, votes and the purge position.
//!
//! Writes are queued, and everything queued is written as one frame with one sync (group commit).
//! Callers are notified only after the sync, so acknowledged entries and votes survive any crash
//! completely. If the disk is full, writes wait until there is space. The newest entries are read
//! from memory.

pub(crate) mod index;
mod memory;
pub(crate) mod reader;
mod records;
mod segments;
#[cfg(test)]
mod tests;

use self::memory::LogCache;
pub(crate) use self::records::{Ballot, MembersText, Record, VoteFloor};
pub use self::segments::LogError;
use self::segments::{LogLimits, Segments};
use crate::disk::{Disk, IoQueue, is_full};
use crate::log::index::FrameIndex;
pub(crate) use crate::log::reader::EntryReader;
use crate::types::{Entry, LogId, Types, Vote};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;
use steersman_store::KeyRing;
use tokio::sync::oneshot;

/// Maximum segment size: small enough to be read quickly and removed soon.
const MAX_SEGMENT_BYTES: u64 = 16 << 20;

/// Minimum segment size, since each takes a descriptor. Between the two limits, a segment is as large as the entries
/// in memory.
const MIN_SEGMENT_BYTES: u64 = 1 << 20;

/// Maximum bytes of entries that wait for disk space.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// Caller to notify once a write is durable.
enum Waiter {
    Detached,
    Openraft(IOFlushed<Types>),
    Caller(oneshot::Sender<io::Result<()>>),
}

impl Waiter {
    fn notify(self, written: &io::Result<()>) {
        let written = written.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
        match self {
            Waiter::Detached => {}
            Waiter::Openraft(flushed) => flushed.io_completed(written),
            // The caller may have been cancelled.
            Waiter::Caller(caller) => drop(caller.send(written)),
        }
    }
}

#[derive(Default)]
struct Queue {
    records: Vec<Record>,
    waiters: Vec<Waiter>,
    /// The commit index is recorded with the next write, since it does not justify its own.
    committed: Option<LogId>,
    /// Removed entries, to be dropped off the critical path, since there may be many.
    removed: Vec<VecDeque<Entry>>,
    /// True if a task is writing. It checks the queue again before it ends.
    writing: bool,
    /// True if writes wait for disk space.
    full: bool,
}

struct Shared {
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    limits: LogLimits,
    memory: Mutex<LogCache>,
    /// Locked while `memory` is locked, so that records are queued in the order of the changes.
    queue: Mutex<Queue>,
    segments: Mutex<Segments>,
    frame_index: Arc<Mutex<FrameIndex>>,
}

/// An open log. Clones share it.
#[derive(Clone)]
pub(crate) struct Log(Arc<Shared>);

impl Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("last", &self.0.memory.lock().last()).finish_non_exhaustive()
    }
}

impl Log {
    /// Opens the log on a disk, or creates an empty one. With keys, Secrets are encrypted. `memory`
    /// limits the bytes of entries in memory.
    ///
    /// # Errors
    /// If the log cannot be read or is damaged.
    pub(crate) fn open(disk: Arc<dyn Disk>, keys: Option<KeyRing>, memory: usize) -> Result<Self, LogError> {
        let segment = (memory as u64).clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);
        Self::with_limits(disk, keys, LogLimits { segment, memory })
    }

    fn with_limits(disk: Arc<dyn Disk>, keys: Option<KeyRing>, limits: LogLimits) -> Result<Self, LogError> {
        let (segments, memory) = Segments::open(disk.clone(), keys.clone(), limits)?;
        let memory = Mutex::new(memory);
        let frame_index = segments.frame_index();
        let segments = Mutex::new(segments);
        Ok(Log(Arc::new(Shared { disk, keys, limits, memory, queue: Mutex::default(), segments, frame_index })))
    }

    /// Applies records to the log in memory and queues them for the disk.
    fn submit(&self, records: Vec<Record>, waiter: Waiter) -> io::Result<()> {
        let needs_writer = {
            let mut memory = self.0.memory.lock();
            let mut removed = Vec::new();
            for record in &records {
                let old = memory.apply(record.clone()).map_err(io::Error::other)?;
                removed.extend(Some(old).filter(|old| !old.is_empty()));
            }
            let mut queue = self.0.queue.lock();
            queue.removed.append(&mut removed);
            queue.records.extend(records);
            queue.waiters.push(waiter);
            !queue.full && !std::mem::replace(&mut queue.writing, true)
        };
        if needs_writer {
            self.spawn_writer();
        }
        Ok(())
    }

    fn spawn_writer(&self) {
        let log = self.clone();
        self.0.disk.spawn_blocking(IoQueue::Log, Box::new(move || log.drain_queue()));
    }

    /// Writes until the queue is empty or the disk is full.
    fn drain_queue(&self) {
        loop {
            let (mut records, waiters, committed, removed) = {
                let mut queue = self.0.queue.lock();
                if queue.waiters.is_empty() {
                    queue.writing = false;
                    return;
                }
                let committed = queue.committed.take();
                (take(&mut queue.records), take(&mut queue.waiters), committed, take(&mut queue.removed))
            };
            records.extend(committed.map(Record::Committed));
            let written = self.0.segments.lock().write(&records);
            if written.as_ref().is_err_and(is_full) {
                let mut queue = self.0.queue.lock();
                records.append(&mut queue.records);
                queue.records = records;
                drop(queue.waiters.splice(..0, waiters));
                (queue.writing, queue.full) = (false, true);
                return;
            }
            waiters.into_iter().for_each(|waiter| waiter.notify(&written));
            let next = self.0.frame_index.lock().next_index();
            let evicted = self.0.memory.lock().evict(next, self.0.limits.memory);
            drop((records, removed, evicted));
        }
    }

    /// Returns whether writes wait for disk space.
    pub(crate) fn is_full(&self) -> bool {
        self.0.queue.lock().full
    }

    /// Returns whether the bytes that wait for disk space exceed the limit. Entries from other
    /// members are then rejected.
    pub(crate) fn is_backlog_full(&self) -> bool {
        self.is_full() && self.0.memory.lock().bytes() > MAX_BACKLOG_BYTES
    }

    /// Retries writes that failed because the disk was full.
    pub(crate) fn retry(&self) {
        let needs_writer = {
            let mut queue = self.0.queue.lock();
            queue.full && {
                (queue.full, queue.writing) = (false, true);
                true
            }
        };
        if needs_writer {
            self.spawn_writer();
        }
    }

    /// Waits until all earlier writes are durable.
    pub(crate) async fn synced(&self) -> io::Result<()> {
        self.submit_and_sync(Vec::new()).await
    }

    /// Applies records and waits until they are durable.
    pub(crate) async fn submit_and_sync(&self, records: Vec<Record>) -> io::Result<()> {
        let (caller, receiver) = oneshot::channel();
        self.submit(records, Waiter::Caller(caller))?;
        receiver.await.map_err(|_| io::Error::other("the log is closed"))?
    }

    /// Increments the start count and returns it.
    ///
    /// # Errors
    /// If the disk cannot be written.
    pub(crate) async fn record_start(&self) -> io::Result<u64> {
        let count = self.0.memory.lock().start_count + 1;
        self.submit_and_sync(vec![Record::Started(count)]).await?;
        Ok(count)
    }

    /// Returns the start count of the member.
    pub(crate) fn start_count(&self) -> u64 {
        self.0.memory.lock().start_count
    }

    /// Returns the last entry, or the last purged one if the log is empty.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.0.memory.lock().last()
    }

    /// Returns the last entry that is known to be committed.
    pub(crate) fn last_committed(&self) -> Option<LogId> {
        self.0.memory.lock().committed
    }

    /// Returns the log ID at an index, or `None` if it is not in memory.
    pub(crate) fn log_id_at(&self, index: u64) -> Option<LogId> {
        self.0.memory.lock().log_id_at(index)
    }

    /// Returns the restrictions on this member's votes.
    pub(crate) fn floor(&self) -> VoteFloor {
        self.0.memory.lock().floor
    }

    /// Records the commit index, unless another write has already included it.
    pub(crate) fn flush_committed(&self) -> io::Result<()> {
        if self.0.queue.lock().committed.is_none() { Ok(()) } else { self.submit(Vec::new(), Waiter::Detached) }
    }

    /// Returns the member's current vote, and the candidate that it voted for.
    pub(crate) fn ballot(&self) -> Option<Ballot> {
        self.0.memory.lock().ballot
    }

    /// Returns the last purged entry.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.0.memory.lock().purged
    }

    /// Returns the index range of the log.
    pub(crate) fn index_range(&self) -> Range<u64> {
        self.0.memory.lock().index_range()
    }

    /// Returns the size of the log from an entry on, in bytes.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        self.0.frame_index.lock().bytes_from(index)
    }

    /// Returns the first index from which the rest of the log has at most `bytes` bytes.
    pub(crate) fn first_index_within(&self, bytes: u64) -> u64 {
        self.0.frame_index.lock().first_index_within(bytes)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = EntryReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let memory = self.0.memory.lock();
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id: memory.last() })
    }

    async fn get_log_reader(&mut self) -> EntryReader {
        EntryReader::new(self.clone())
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let granted = match self.ballot().and_then(|before| before.granted) {
            // An uncommitted openraft vote is this member's own vote for a candidate. A committed
            // one only acknowledges a leader that others elected.
            _ if !vote.committed => Some((vote.leader_id.term, vote.leader_id.voted_for)),
            before => before,
        };
        self.submit_and_sync(vec![Record::Vote(Ballot { vote: *vote, granted })]).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            let mut memory = self.0.memory.lock();
            memory.apply(Record::Committed(committed)).map_err(io::Error::other)?;
            self.0.queue.lock().committed = memory.committed;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.0.memory.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.submit(entries.into_iter().map(Record::Entry).collect(), Waiter::Openraft(callback))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.submit(vec![Record::Truncate(last.map_or(0, |last| last.index + 1))], Waiter::Detached)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.submit(vec![Record::Purged(upto)], Waiter::Detached)
    }
}
