//! Reading of log entries: the newest from memory, older ones from disk, in a separate queue.

use super::Log;
use super::memory::entry_size;
use crate::disk::IoQueue;
use crate::log::index::EntryLocation;
use crate::types::{Entry, Types, Vote};
use openraft::storage::RaftLogReader;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use tokio::sync::oneshot;

/// Maximum bytes of entries in one message to another member, so that each is sent quickly.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// Location of the first entries of a range.
enum Lookup {
    InMemory(Vec<Entry>),
    OnDisk(EntryLocation),
}

impl Log {
    /// Returns the location of the first entries of a range, up to about `max` bytes, or an empty
    /// list if the range has no entries.
    fn find(&self, range: &impl RangeBounds<u64>, max: usize) -> io::Result<Lookup> {
        let memory = self.0.memory.lock();
        let range = memory.clip(range);
        let mut budget = max;
        let fits = |entry: &&Entry| {
            let fits = budget > 0 && entry.log_id.index < range.end;
            budget = budget.saturating_sub(entry_size(entry));
            fits
        };
        let count = memory.iter_from(range.start).take_while(fits).count();
        let cached: Vec<_> = memory.iter_from(range.start).take(count).cloned().collect();
        if range.is_empty() || cached.first().is_some_and(|first| first.log_id.index == range.start) {
            return Ok(Lookup::InMemory(cached));
        }
        // Entries that are only on disk are committed and no longer change, so the reader may read
        // ahead.
        let on_disk = range.start..memory.first_cached_index();
        let location = self.0.frame_index.lock().locate(&on_disk, MAX_MESSAGE_BYTES as u64);
        location
            .map(Lookup::OnDisk)
            .ok_or_else(|| io::Error::other(format!("entry {} is neither in memory nor on disk", range.start)))
    }

    /// Reads all entries of a range at once.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub(crate) fn read_range(&self, range: std::ops::Range<u64>) -> io::Result<Vec<Entry>> {
        let mut all = Vec::new();
        let mut remaining = range;
        loop {
            let found = match self.find(&remaining, usize::MAX)? {
                Lookup::InMemory(entries) => entries,
                Lookup::OnDisk(location) => location.read(&*self.0.disk, self.0.keys.as_ref())?,
            };
            let Some(last) = found.last() else { return Ok(all) };
            remaining.start = last.log_id.index + 1;
            all.extend(found.into_iter().filter(|entry| entry.log_id.index < remaining.end));
        }
    }
}

/// Sequential reader of log entries. It buffers what it has read from disk, since the next entries
/// are usually adjacent.
pub(crate) struct EntryReader {
    log: Log,
    buffer: VecDeque<Entry>,
}

impl EntryReader {
    pub(crate) fn new(log: Log) -> Self {
        EntryReader { log, buffer: VecDeque::new() }
    }

    /// Takes buffered entries before an index, up to about `max` bytes.
    fn take(&mut self, end: u64, max: usize) -> Vec<Entry> {
        let mut taken = Vec::new();
        let mut budget = max;
        while budget > 0 && self.buffer.front().is_some_and(|first| first.log_id.index < end) {
            let Some(first) = self.buffer.pop_front() else { break };
            budget = budget.saturating_sub(entry_size(&first));
            taken.push(first);
        }
        taken
    }

    /// Returns the first entries of a range, up to about `max` bytes, or none if the range is
    /// empty.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub(crate) async fn read_batch(&mut self, range: std::ops::Range<u64>, max: usize) -> io::Result<Vec<Entry>> {
        loop {
            if self.buffer.front().is_some_and(|first| first.log_id.index == range.start) {
                return Ok(self.take(range.end, max));
            }
            self.buffer.clear();
            let location = match self.log.find(&range, max)? {
                Lookup::InMemory(entries) => return Ok(entries),
                Lookup::OnDisk(location) => location,
            };
            match self.fetch(location).await {
                Ok(entries) => {
                    self.buffer = entries.into();
                    return Ok(self.take(range.end, max));
                }
                // Entries that were purged during the read are skipped.
                Err(_) if self.log.index_range().start > range.start => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads entries from disk.
    async fn fetch(&self, location: EntryLocation) -> io::Result<Vec<Entry>> {
        let (sender, receiver) = oneshot::channel();
        let log = self.log.clone();
        // The caller may have been cancelled.
        let work = move || drop(sender.send(location.read(&*log.0.disk, log.0.keys.as_ref())));
        self.log.0.disk.spawn_blocking(IoQueue::OldEntries, Box::new(work));
        receiver.await.map_err(|_| io::Error::other("the disk is closed"))?
    }
}

impl RaftLogReader<Types> for EntryReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let mut all = Vec::new();
        let mut remaining = self.log.0.memory.lock().clip(&range);
        while !remaining.is_empty() {
            let mut found = self.read_batch(remaining.clone(), usize::MAX).await?;
            let (Some(first), Some(last)) = (found.first(), found.last()) else { break };
            if first.log_id.index > remaining.start {
                // Older entries were purged during the read, and the result must have no gap.
                all.clear();
            }
            remaining.start = last.log_id.index + 1;
            if all.is_empty() {
                all = found;
            } else {
                all.append(&mut found);
            }
        }
        Ok(all)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_batch(start..end, MAX_MESSAGE_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.ballot().map(|ballot| ballot.vote))
    }
}
