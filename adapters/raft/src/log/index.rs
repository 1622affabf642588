//! Index from log entries to disk positions, with one mark per frame that contains entries. It
//! locates entries that are no longer in memory, for lagging members and at startup, and provides
//! the size of the log from an entry on. Frames are as small as a single write, so readers fetch
//! many at once.

use super::memory::LogCache;
use super::records::Record;
use super::segments::name;
use crate::disk::Disk;
use crate::frames::{self, FrameRead};
use crate::types::Entry;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use steersman_store::KeyRing;

/// Position of a frame with entries.
#[derive(Clone, Copy, Debug)]
struct FramePosition {
    /// Index of its first entry. The frame's entries from the next mark's first index on are
    /// superseded.
    first: u64,
    segment: u64,
    offset: u64,
    length: usize,
    /// Total log bytes before the frame.
    bytes_before: u64,
}

/// Positions of all frames of a log, oldest first.
#[derive(Debug, Default)]
pub(super) struct FrameIndex {
    marks: VecDeque<FramePosition>,
    /// Index of the next entry to be written.
    next: u64,
    /// Total bytes ever written.
    written: u64,
}

impl FrameIndex {
    /// Adds a frame that contains these records.
    pub(super) fn add(&mut self, records: &[Record], segment: u64, offset: u64, length: usize) {
        let mut first = None;
        for record in records {
            match record {
                Record::Entry(entry) => {
                    first = first.or(Some(entry.log_id.index));
                    self.next = entry.log_id.index + 1;
                }
                Record::Truncate(from) => {
                    while self.marks.back().is_some_and(|last| last.first >= *from) {
                        self.marks.pop_back();
                    }
                    first = first.filter(|first| first < from);
                    self.next = self.next.min(*from);
                }
                Record::Purged(upto) => {
                    while self.marks.get(1).is_some_and(|second| second.first <= upto.index + 1) {
                        self.marks.pop_front();
                    }
                }
                Record::Vote(_) | Record::Committed(_) | Record::Started(_) | Record::Floor(..) => {}
            }
        }
        if let Some(first) = first {
            self.marks.push_back(FramePosition { first, segment, offset, length, bytes_before: self.written });
        }
        self.written += length as u64;
    }

    /// Returns the end of the entries on disk: all earlier ones are there unless purged.
    pub(super) fn next_index(&self) -> u64 {
        self.next
    }

    /// Returns the position of the last mark that begins at or before an index.
    fn find(&self, index: u64) -> Option<usize> {
        self.marks.partition_point(|mark| mark.first <= index).checked_sub(1)
    }

    /// Returns the size of the log from an entry on, rounded to a frame.
    pub(super) fn bytes_from(&self, index: u64) -> u64 {
        self.find(index).map_or(0, |at| self.written - self.marks[at].bytes_before)
    }

    /// Returns the first index from which the rest of the log has at most `bytes` bytes.
    pub(super) fn first_index_within(&self, bytes: u64) -> u64 {
        let at = self.marks.partition_point(|mark| self.written - mark.bytes_before > bytes);
        self.marks.get(at).map_or(self.next, |mark| mark.first)
    }

    /// Returns the position of the first entries of a range: one frame, and those that follow it in
    /// the same segment, up to `max` bytes.
    pub(super) fn locate(&self, range: &Range<u64>, max: u64) -> Option<EntryLocation> {
        let at = self.find(range.start)?;
        let first = self.marks[at];
        let fits = |mark: &&FramePosition| {
            let end = mark.offset + mark.length as u64;
            mark.segment == first.segment && mark.first < range.end && end - first.offset <= max
        };
        let more = self.marks.range(at + 1..).take_while(fits).count();
        let last = self.marks[at + more];
        let end = self.marks.get(at + more + 1).map_or(self.next, |next| next.first);
        let bytes = first.offset..last.offset + last.length as u64;
        let location = EntryLocation { segment: first.segment, bytes, entries: range.start..end.min(range.end) };
        Some(location).filter(|location| !location.entries.is_empty())
    }
}

/// Position of entries in contiguous frames on disk.
#[derive(Clone, Debug)]
pub(super) struct EntryLocation {
    segment: u64,
    bytes: Range<u64>,
    entries: Range<u64>,
}

impl EntryLocation {
    /// Reads the entries.
    pub(super) fn read(&self, disk: &dyn Disk, keys: Option<&KeyRing>) -> io::Result<Vec<Entry>> {
        let name = name(self.segment);
        let damaged = |offset: usize, reason: String| {
            let offset = self.bytes.start + offset as u64;
            io::Error::new(io::ErrorKind::InvalidData, format!("the file {name} is damaged at byte {offset}: {reason}"))
        };
        let length = usize::try_from(self.bytes.end - self.bytes.start).map_err(io::Error::other)?;
        let bytes = disk.read(&name, self.bytes.start, length)?;
        let mut memory = LogCache::default();
        let mut offset = 0;
        while offset < length {
            let FrameRead::Frame(body) = frames::read_at(&bytes, offset) else {
                return Err(damaged(offset, "checksum mismatch".into()));
            };
            for record in Record::read_all(body, keys).map_err(|reason| damaged(offset, reason))? {
                memory.apply(record).map_err(|reason| damaged(offset, reason))?;
            }
            offset += frames::HEADER_LEN + body.len();
        }
        let found = memory.iter_from(self.entries.start).take_while(|entry| entry.log_id.index < self.entries.end);
        let found: Vec<_> = found.cloned().collect();
        match found.first().map(|first| first.log_id.index) == Some(self.entries.start) {
            true => Ok(found),
            false => Err(damaged(0, format!("entry {} is missing", self.entries.start))),
        }
    }
}
