//! Files with holes in archives. The content of such an entry is a map of the parts with data, and then these parts.
//!
//! The map is lines of numbers: their count, and an offset and a length for each part. It is padded to a block of tar.

use super::budget::Budget;
use rustix::fs::SeekFrom;
use rustix::io::Errno;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

/// A file with fewer bytes in holes is written whole, which every program reads.
const MIN_HOLE_BYTES: u64 = 1 << 20;
/// The size of a block of tar, and the unit of `st_blocks`.
const BLOCK_BYTES: usize = 512;
/// The memory for a part: its range in a list that grows, and its two lines.
const PART_BYTES: usize = 96;
/// The digits of the largest number.
const MAX_DIGITS: usize = 20;

/// The parts of a file that have data.
pub(super) struct DataMap<'a> {
    parts: Vec<Range<u64>>,
    budget: &'a Budget<'a>,
}

impl Drop for DataMap<'_> {
    fn drop(&mut self) {
        self.budget.give_back(self.parts.len() * PART_BYTES);
    }
}

impl<'a> DataMap<'a> {
    fn push(&mut self, part: Range<u64>) -> io::Result<()> {
        self.budget.take(PART_BYTES)?;
        self.parts.push(part);
        Ok(())
    }

    /// Returns the map of a file, unless its holes are small.
    pub(super) fn of(file: &File, metadata: &Metadata, budget: &'a Budget<'a>) -> io::Result<Option<Self>> {
        let size = metadata.len();
        if size.saturating_sub(metadata.blocks().saturating_mul(BLOCK_BYTES as u64)) < MIN_HOLE_BYTES {
            return Ok(None);
        }
        let mut map = DataMap { parts: Vec::new(), budget };
        let mut next = 0;
        while let Some(start) = seek(file, SeekFrom::Data(next))?.filter(|start| *start < size) {
            // The file may shrink meanwhile, and the loop must advance all the same.
            next = seek(file, SeekFrom::Hole(start))?.filter(|end| *end > start).unwrap_or(size).min(size);
            map.push(start..next)?;
        }
        if next < size {
            map.push(size..size)?;
        }
        Ok(Some(map))
    }

    /// Returns the content of the entry, and its length. What the file has lost meanwhile is filled with zeros.
    pub(super) fn content<'b>(&'b self, file: &'b File) -> (impl Read + 'b, u64) {
        let mut text = format!("{}\n", self.parts.len());
        for part in &self.parts {
            text.push_str(&format!("{}\n{}\n", part.start, part.end - part.start));
        }
        let mut map = text.into_bytes();
        map.resize(map.len().next_multiple_of(BLOCK_BYTES), 0);
        let length = map.len() as u64 + self.parts.iter().map(|part| part.end - part.start).sum::<u64>();
        (io::Cursor::new(map).chain(Parts { file, current: 0..0, rest: self.parts.iter() }), length)
    }

    /// Reads the map at the beginning of an entry.
    pub(super) fn read(entry: &mut impl Read, size: u64, budget: &'a Budget<'a>) -> io::Result<Self> {
        let mut lines = Lines { entry, block: [0; BLOCK_BYTES], position: BLOCK_BYTES };
        let mut map = DataMap { parts: Vec::new(), budget };
        for _ in 0..lines.number()? {
            let start = lines.number()?;
            let end = start.checked_add(lines.number()?).filter(|end| *end <= size).ok_or_else(invalid_map)?;
            map.push(start..end)?;
        }
        Ok(map)
    }

    pub(super) fn parts(&self) -> &[Range<u64>] {
        &self.parts
    }
}

fn seek(file: &File, to: SeekFrom) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, to) {
        Err(Errno::NXIO) => Ok(None),
        offset => Ok(Some(offset?)),
    }
}

fn invalid_map() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the sparse file's map is damaged")
}

/// Reads the parts of a file, one after the other.
struct Parts<'a> {
    file: &'a File,
    current: Range<u64>,
    rest: std::slice::Iter<'a, Range<u64>>,
}

impl Read for Parts<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.rest.next() else { return Ok(0) };
            self.current = next.clone();
        }
        let wanted = buffer.len().min(usize::try_from(self.current.end - self.current.start).unwrap_or(usize::MAX));
        let mut length = self.file.read_at(&mut buffer[..wanted], self.current.start)?;
        if length == 0 {
            buffer[..wanted].fill(0);
            length = wanted;
        }
        self.current.start += length as u64;
        Ok(length)
    }
}

/// Reads the numbers of a map in whole blocks, so that the data follows the last of them.
struct Lines<'a, R> {
    entry: &'a mut R,
    block: [u8; BLOCK_BYTES],
    position: usize,
}

impl<R: Read> Lines<'_, R> {
    fn number(&mut self) -> io::Result<u64> {
        let mut digits = String::new();
        while digits.len() <= MAX_DIGITS {
            if self.position == BLOCK_BYTES {
                self.entry.read_exact(&mut self.block)?;
                self.position = 0;
            }
            let byte = self.block[self.position];
            self.position += 1;
            if byte == b'\n' {
                return digits.parse().map_err(|_| invalid_map());
            }
            digits.push(byte.into());
        }
        Err(invalid_map())
    }
}
