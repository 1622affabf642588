//! The maps of sparse files, in the four formats of GNU tar. An archive has only the parts between the holes.

use super::fields::{Records, decimal, number};
use super::{BLOCK_BYTES, MAX_HEADER_BYTES, invalid, read_block, too_large, truncated};
use std::io::{self, BufRead, Read as _};
use tar::{GnuExtSparseHeader, Header};

/// A part of a file that is not a hole.
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) length: u64,
}

/// The layout of a file, as the archive states it.
pub(super) struct Map {
    pub(super) size: u64,
    /// Offsets and lengths in turn.
    numbers: Vec<u64>,
}

impl Map {
    /// Returns the extents if they are in order, within the file, and as long as its stored content.
    pub(super) fn checked(self, stored: u64) -> io::Result<Vec<Extent>> {
        let (pairs, odd) = self.numbers.as_chunks();
        let extents: Vec<Extent> = pairs.iter().map(|&[offset, length]| Extent { offset, length }).collect();
        let end = extents.iter().try_fold(0, |end, it| it.offset.checked_add(it.length).filter(|_| it.offset >= end));
        let fits = odd.is_empty() && end.is_some_and(|end| end <= self.size) && i64::try_from(self.size).is_ok();
        if fits && extents.iter().map(|extent| extent.length).sum::<u64>() == stored {
            return Ok(extents);
        }
        Err(invalid("the sparse file's map does not match its content"))
    }
}

/// Reads the map in a header of the type `S`, and in the blocks that continue it.
pub(super) fn read_gnu(header: &Header, source: &mut dyn BufRead) -> io::Result<Map> {
    let header = header.as_gnu().ok_or_else(|| invalid("a sparse file has no GNU header"))?;
    let mut numbers = Vec::new();
    let mut add = |extents: &[tar::GnuSparseHeader]| {
        let used = extents.iter().take_while(|extent| extent.offset[0] != 0);
        used.flat_map(|extent| [&extent.offset, &extent.numbytes])
            .try_for_each(|field| number(field).map(|value| numbers.push(value.cast_unsigned())))
    };
    add(&header.sparse)?;
    let mut is_continued = header.is_extended();
    for _ in 0..MAX_HEADER_BYTES / BLOCK_BYTES as u64 {
        if !is_continued {
            return Ok(Map { size: number(&header.realsize)?.cast_unsigned(), numbers });
        }
        let mut block = GnuExtSparseHeader::new();
        *block.as_mut_bytes() = read_block(source)?.try_into().map_err(|_| truncated())?;
        add(block.sparse())?;
        is_continued = block.is_extended();
    }
    Err(too_large())
}

/// Reads the map in the records or at the start of the content. A file without one is a single extent.
pub(super) fn read_pax(records: &Records, content: &mut io::Take<&mut dyn BufRead>) -> io::Result<Map> {
    let get = |key: &str| records.get(&format!("GNU.sparse.{key}"));
    if records.with_prefix("GNU.sparse.").next().is_none() {
        return Ok(Map { size: content.limit(), numbers: vec![0, content.limit()] });
    }
    let size = decimal(get("size").or(get("realsize")).ok_or_else(|| invalid("a sparse file has no size"))?)?;
    let numbers = match (get("major"), get("minor"), get("map")) {
        (Some(b"1"), Some(b"0"), _) => read_lines(content)?,
        (None | Some(b"0"), _, Some(map)) => map.split(|byte| *byte == b',').map(decimal).collect::<Result<_, _>>()?,
        (None | Some(b"0"), _, None) => {
            let parts = records.with_prefix("GNU.sparse.").filter(|(key, _)| matches!(*key, b"offset" | b"numbytes"));
            parts.map(|(_, value)| decimal(value)).collect::<Result<_, _>>()?
        }
        _ => return Err(invalid("a sparse file has an unknown format")),
    };
    Ok(Map { size, numbers })
}

/// Reads whole blocks with the number of extents, and then their offsets and lengths, one in each line.
fn read_lines(content: &mut impl BufRead) -> io::Result<Vec<u64>> {
    let mut head = content.take(MAX_HEADER_BYTES);
    let mut next = || {
        let mut line = Vec::new();
        head.read_until(b'\n', &mut line)?;
        match line.strip_suffix(b"\n") {
            Some(digits) => decimal::<u64>(digits),
            None => Err(if head.limit() == 0 { too_large() } else { truncated() }),
        }
    };
    let numbers = (0..next()?.saturating_mul(2)).map(|_| next()).collect::<io::Result<_>>()?;
    let length = MAX_HEADER_BYTES - head.limit();
    super::skip_padding(&mut head, length).map(|()| numbers)
}
