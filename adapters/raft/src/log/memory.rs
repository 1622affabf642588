//! In-memory part of the log: the newest entries and the vote. The same code builds it from the
//! records that are read at startup and updates it with new ones. Older entries are only on disk.

use super::records::{Ballot, Record, VoteFloor};
use crate::types::{Entry, LogId};
use openraft::EntryPayload;
use std::collections::VecDeque;
use std::ops::{Bound, Range, RangeBounds};

/// Memory overhead of an entry besides its text, in bytes.
const ENTRY_OVERHEAD: usize = 160;

pub(super) fn entry_size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => ENTRY_OVERHEAD + command.text().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}

/// Current state of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LogCache {
    /// The newest entries, without gaps. They include all entries that may still be truncated.
    entries: VecDeque<Entry>,
    /// Memory used by the entries, in bytes.
    bytes: usize,
    /// Number of older entries that are only on disk.
    evicted: u64,
    /// Last purged entry.
    pub(crate) purged: Option<LogId>,
    pub(crate) ballot: Option<Ballot>,
    pub(crate) committed: Option<LogId>,
    pub(crate) start_count: u64,
    pub(crate) floor: VoteFloor,
}

impl LogCache {
    /// Returns the last entry, or the last purged one if the log is empty.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }

    /// Returns the memory used by the entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the index range of the whole log.
    pub(crate) fn index_range(&self) -> Range<u64> {
        match (self.entries.front(), self.entries.back()) {
            (Some(first), Some(last)) => first.log_id.index - self.evicted..last.log_id.index + 1,
            _ => 0..0,
        }
    }

    /// Returns the index of the first entry in memory.
    pub(crate) fn first_cached_index(&self) -> u64 {
        self.entries.front().map_or(0, |first| first.log_id.index)
    }

    /// Returns the log ID of an entry in memory, or of the last purged one.
    pub(crate) fn log_id_at(&self, index: u64) -> Option<LogId> {
        let found = self.iter_from(index).next().map(|entry| entry.log_id).filter(|found| found.index == index);
        found.or(self.purged.filter(|purged| purged.index == index))
    }

    /// Clips a range to the existing entries.
    pub(crate) fn clip(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let all = self.index_range();
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(from) => from.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(to) => to.saturating_add(1),
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        let from = from.clamp(all.start, all.end);
        from..to.clamp(from, all.end)
    }

    /// Returns the number of entries in memory before an index.
    fn count_before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(index, |entry| entry.log_id.index);
        usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len())
    }

    /// Returns the entries in memory from an index on. The first one has a higher index if that
    /// entry is only on disk.
    pub(crate) fn iter_from(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.count_before(index)..)
    }

    /// Applies a record, or returns why it is inconsistent. Removed entries are returned, so that
    /// the caller can drop them off the critical path.
    pub(crate) fn apply(&mut self, record: Record) -> Result<VecDeque<Entry>, String> {
        let mut removed = VecDeque::new();
        match record {
            Record::Entry(entry) => {
                let index = entry.log_id.index;
                let last = self.entries.back().map(|last| last.log_id.index);
                if let Some(last) = last.filter(|last| last + 1 != index) {
                    return Err(format!("entry {index} follows entry {last}"));
                }
                self.bytes += entry_size(&entry);
                self.entries.push_back(entry);
            }
            Record::Vote(ballot) => self.ballot = Some(ballot),
            Record::Truncate(from) => removed = self.entries.split_off(self.count_before(from)),
            Record::Purged(upto) => {
                let rest = self.entries.split_off(self.count_before(upto.index + 1));
                let first = rest.front().map(|first| first.log_id.index);
                self.evicted = first.map_or(0, |first| self.evicted.min(first - (upto.index + 1).min(first)));
                removed = std::mem::replace(&mut self.entries, rest);
                self.purged = self.purged.max(Some(upto));
            }
            Record::Committed(upto) => self.committed = self.committed.max(Some(upto)),
            Record::Started(count) => self.start_count = count,
            Record::Floor(count, floor) => (self.start_count, self.floor) = (count, floor),
        }
        self.bytes -= removed.iter().map(entry_size).sum::<usize>();
        Ok(removed)
    }

    /// Evicts the oldest entries that are on disk, up to an index, until the rest uses at most
    /// `max` bytes. Uncommitted entries and the one before them stay, since they may be truncated.
    pub(crate) fn evict(&mut self, written: u64, max: usize) -> Vec<Entry> {
        let mut removed = Vec::new();
        let evict_below = self.committed.map_or(0, |committed| committed.index).min(written);
        while self.bytes > max && self.entries.front().is_some_and(|first| first.log_id.index < evict_below) {
            let Some(first) = self.entries.pop_front() else { break };
            self.bytes -= entry_size(&first);
            self.evicted += 1;
            removed.push(first);
        }
        removed
    }

    /// Returns an error if entries are missing. Those before `existed_below` must be
    /// present or purged.
    pub(crate) fn find_gap(&self, existed_below: Option<u64>) -> Option<String> {
        let expected = self.purged.map_or(0, |purged| purged.index + 1);
        let first = Some(self.index_range().start).filter(|_| !self.entries.is_empty());
        let first = first.max(existed_below.filter(|existed_below| *existed_below > expected))?;
        (first > expected)
            .then(|| format!("entry {expected} is missing: the log has a gap from there up to entry {first}"))
    }
}
