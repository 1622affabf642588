//! Files of the log: append-only segments. Each starts with the state that must survive the removal
//! of earlier ones. Every write is one frame, which is synced before the next write. Therefore only
//! the last frame of the last segment can be torn. An invalid frame before a valid one means
//! damage.

use super::memory::LogCache;
use super::records::{Record, VoteFloor};
use crate::disk::{Disk, is_full};
use crate::frames::{self, FrameRead};
use crate::log::index::FrameIndex;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use steersman_store::{KeyRing, Reserve};

/// Errors that make a log unusable. Its files stay unchanged.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The log cannot be read or written.
    #[error("failed to read or write the Raft log: {0}")]
    Io(#[from] io::Error),
    /// The log is damaged at a position that a torn write cannot explain.
    #[error(
        "the log is damaged in the file {file} starting at byte {offset}: {reason}; for a single server, restore a \
         copy of its whole data directory, or load a saved state; in a cluster, rejoin this server as a new member \
         with an empty data directory"
    )]
    Damaged {
        /// Name of the file.
        file: String,
        /// Offset in bytes.
        offset: usize,
        /// Description of the damage.
        reason: String,
    },
    /// The end of the log is missing although the server was stopped cleanly.
    #[error(
        "the end of the log is missing: this server was stopped at revision {revision}, after entry {stopped}, but \
         its log ends with entry {last}; restore the missing files, or remove the file {file} next to the log to \
         continue without the lost entries"
    )]
    Truncated {
        /// Revision at the clean stop.
        revision: u64,
        /// Last entry at the clean stop.
        stopped: u64,
        /// Last entry in the log now.
        last: u64,
        /// Name of the marker file.
        file: String,
    },
}

/// A segment file.
#[derive(Debug)]
struct Segment {
    number: u64,
    /// Index of its last entry that is not truncated.
    last: Option<u64>,
}

/// Returns the file name of a segment.
pub(super) fn name(number: u64) -> String {
    format!("log-{number:016x}")
}

impl Segment {
    fn name(&self) -> String {
        name(self.number)
    }

    fn number(name: &str) -> Option<u64> {
        u64::from_str_radix(name.strip_prefix("log-")?, 16).ok()
    }
}

/// All segments of a log.
pub(super) struct Segments {
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    /// Oldest first. The last one is written to.
    all: VecDeque<Segment>,
    /// Written bytes of the last segment, and its preallocated length.
    length: u64,
    allocated: u64,
    limits: LogLimits,
    /// Shared with readers.
    frame_index: Arc<Mutex<FrameIndex>>,
    /// State for the start of a new segment. It includes the next index, written as a truncation
    /// that removes nothing.
    carried_over: LogCache,
    next: u64,
    /// Entries before this index were in removed segments.
    existed_below: Option<u64>,
    buffer: Vec<u8>,
    /// True if a partial frame may be at the end.
    torn: bool,
    /// Reason why writing has stopped. After a failed write the content of the disk is unknown,
    /// unless the disk was only full.
    failure: Option<String>,
}

/// Preallocation step in bytes: small enough to be written quickly.
const PREALLOCATE_BYTES: u64 = 1 << 20;
/// Capacity that the buffer keeps after a large write.
const MAX_KEPT_BUFFER_BYTES: usize = 1 << 20;

/// Size limits of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogLimits {
    /// Segment size in bytes after which a new segment starts.
    pub(crate) segment: u64,
    /// Maximum bytes of entries in memory.
    pub(crate) memory: usize,
}

impl Segments {
    /// Reads the log of a disk and prepares it for writing.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        keys: Option<KeyRing>,
        limits: LogLimits,
    ) -> Result<(Self, LogCache), LogError> {
        let mut numbers: Vec<u64> = disk.list()?.iter().filter_map(|name| Segment::number(name)).collect();
        numbers.sort_unstable();
        // Old segments are removed oldest first, but a power failure can restore some of them.
        let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]).map_or(0, |at| at + 1);
        let leftovers = numbers.drain(..gap).map(|number| Segment { number, last: None }).collect::<Vec<_>>();
        let mut segments = Segments {
            disk,
            keys,
            all: VecDeque::new(),
            length: 0,
            allocated: 0,
            limits,
            frame_index: Arc::default(),
            carried_over: LogCache::default(),
            next: 0,
            existed_below: None,
            buffer: Vec::new(),
            torn: false,
            failure: None,
        };
        let mut memory = LogCache::default();
        let newest = numbers.last().copied();
        for number in numbers {
            segments.all.push_back(Segment { number, last: None });
            segments.read(&mut memory, Some(number) == newest)?;
        }
        if let Some(reason) = memory.find_gap(segments.existed_below) {
            let file = segments.all.front().map(Segment::name).unwrap_or_default();
            return Err(LogError::Damaged { file, offset: 0, reason });
        }
        for leftover in leftovers {
            segments.disk.remove(&leftover.name())?;
        }
        Ok((segments, memory))
    }

    /// Reads the last segment in the list.
    fn read(&mut self, memory: &mut LogCache, newest: bool) -> Result<(), LogError> {
        let file = self.all.back().map(Segment::name).unwrap_or_default();
        let bytes = self.disk.read(&file, 0, usize::MAX)?;
        let damaged = |offset, reason: String| LogError::Damaged { file: file.clone(), offset, reason };
        let mut offset = 0;
        let mut last = 0;
        loop {
            let body = match frames::read_at(&bytes, offset) {
                FrameRead::End => break,
                FrameRead::Frame(body) => body,
                FrameRead::Invalid if newest && frames::can_be_torn(&bytes, offset) => {
                    // Torn by a crash before the sync, so it was never acknowledged. The first
                    // write removes it, since a rejected log must keep its files unchanged.
                    self.torn = true;
                    break;
                }
                FrameRead::Invalid => return Err(damaged(offset, "checksum mismatch".into())),
            };
            let records = Record::read_all(body, self.keys.as_ref()).map_err(|reason| damaged(offset, reason))?;
            let length = frames::HEADER_LEN + body.len();
            self.index_frame(&records, offset as u64, length);
            for record in records {
                memory.apply(record).map_err(|reason| damaged(offset, reason))?;
            }
            memory.evict(self.frame_index.lock().next_index(), self.limits.memory);
            last = offset;
            offset += length;
        }
        if newest && last < offset {
            // All earlier frames were synced before this one was written. This one may have lost
            // its sync in a crash, so it is written and synced again.
            self.disk.rewrite(&file, last as u64, &bytes[last..offset])?;
            self.disk.sync(&file)?;
        }
        if newest && !self.torn && offset < bytes.len() {
            self.disk.truncate(&file, offset as u64)?;
        }
        (self.length, self.allocated) = (offset as u64, 0);
        Ok(())
    }

    /// Returns the index of disk positions.
    pub(super) fn frame_index(&self) -> Arc<Mutex<FrameIndex>> {
        self.frame_index.clone()
    }

    /// Records a frame that was written.
    fn index_frame(&mut self, records: &[Record], offset: u64, length: usize) {
        records.iter().for_each(|record| self.track(record));
        let segment = self.all.back().map_or(0, |last| last.number);
        self.frame_index.lock().add(records, segment, offset, length);
    }

    /// Updates the state of the segments for a record.
    fn track(&mut self, record: &Record) {
        match record {
            Record::Entry(entry) => {
                if let Some(segment) = self.all.back_mut() {
                    segment.last = Some(entry.log_id.index);
                }
                self.next = entry.log_id.index + 1;
            }
            Record::Truncate(from) => {
                for segment in &mut self.all {
                    segment.last = segment.last.and_then(|last| Some(last.min(from.checked_sub(1)?)));
                }
                self.next = self.next.min(*from);
                self.existed_below = Some(self.existed_below.map_or(*from, |existed_below| existed_below.min(*from)));
            }
            Record::Purged(upto) => {
                self.next = self.next.max(upto.index + 1);
                self.carried_over.purged = self.carried_over.purged.max(Some(*upto));
            }
            Record::Vote(ballot) => self.carried_over.ballot = Some(*ballot),
            Record::Committed(upto) => self.carried_over.committed = self.carried_over.committed.max(Some(*upto)),
            Record::Started(count) => self.carried_over.start_count = *count,
            Record::Floor(count, floor) => (self.carried_over.start_count, self.carried_over.floor) = (*count, *floor),
        }
    }

    /// Writes records atomically and returns once they are durable. If the disk is full, the call
    /// can be retried.
    pub(super) fn write(&mut self, records: &[Record]) -> io::Result<()> {
        if let Some(reason) = &self.failure {
            return Err(io::Error::other(format!(
                "writing the Raft log failed ({reason}): no more changes until a restart"
            )));
        }
        let mut written = self.try_write(records);
        while written.as_ref().is_err_and(is_full) && self.disk.reserve().is_some_and(Reserve::release) {
            written = self.try_write(records);
        }
        if let Some(error) = written.as_ref().err().filter(|error| !is_full(error)) {
            self.failure = Some(error.to_string());
        }
        written
    }

    fn try_write(&mut self, records: &[Record]) -> io::Result<()> {
        if let Some(last) = self.all.back().filter(|_| self.torn) {
            // A partial frame must not precede the next one.
            self.disk.truncate(&last.name(), self.length)?;
            self.disk.sync(&last.name())?;
            (self.allocated, self.torn) = (0, false);
        }
        if self.all.is_empty() || self.length > self.limits.segment {
            if let Some(last) = self.all.back() {
                // Remaining preallocated space is harmless: it reads as the end of the file.
                let _ignored = self.disk.truncate(&last.name(), self.length);
            }
            let number = self.all.back().map_or(1, |last| last.number + 1);
            self.all.push_back(Segment { number, last: None });
            (self.length, self.allocated) = (0, 0);
        }
        let is_new_segment = self.length == 0;
        frames::begin(&mut self.buffer);
        if is_new_segment {
            let LogCache { ballot, purged, committed, start_count: started, floor, .. } = &self.carried_over;
            let started = if *floor == VoteFloor::default() {
                Record::Started(*started)
            } else {
                Record::Floor(*started, *floor)
            };
            [Record::Truncate(self.next), started]
                .iter()
                .for_each(|record| record.write(&mut self.buffer, self.keys.as_ref()));
            let carried_over = [ballot.map(Record::Vote), purged.map(Record::Purged), committed.map(Record::Committed)];
            carried_over.iter().flatten().for_each(|record| record.write(&mut self.buffer, self.keys.as_ref()));
        }
        records.iter().for_each(|record| record.write(&mut self.buffer, self.keys.as_ref()));
        frames::finish(&mut self.buffer);
        let file = self.all.back().map(Segment::name).unwrap_or_default();
        let end = self.length + self.buffer.len() as u64;
        if end > self.allocated {
            self.allocated = end.next_multiple_of(PREALLOCATE_BYTES);
            self.disk.preallocate(&file, self.allocated);
        }
        self.torn = true;
        self.disk.append(&file, &self.buffer)?;
        self.torn = false;
        // Not reported as a full disk, whatever the reason: after a failed sync the data may be
        // lost.
        self.disk.sync(&file).map_err(io::Error::other)?;
        if is_new_segment {
            self.disk.sync_dir().map_err(io::Error::other)?;
        }
        self.index_frame(records, self.length, self.buffer.len());
        self.length += self.buffer.len() as u64;
        self.buffer.clear();
        self.buffer.shrink_to(MAX_KEPT_BUFFER_BYTES);
        self.remove_purged();
        Ok(())
    }

    /// Removes fully purged segments, oldest first, since a later one may contain the truncation of
    /// an earlier one.
    fn remove_purged(&mut self) {
        let Some(purged) = self.carried_over.purged else { return };
        while self.all.len() > 1 && self.all[0].last.is_none_or(|last| last <= purged.index) {
            // A failed removal is retried with the next write.
            if self.disk.remove(&self.all[0].name()).is_err() {
                return;
            }
            self.all.pop_front();
        }
    }
}
