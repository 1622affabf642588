//! Reads the entries of a tar archive, with the same result as Go's reader in containerd and Docker.
//!
//! The reader of the `tar` crate differs from it without an error: it drops extended records that have
//! a line feed, does not know sparse files in the PAX format, and ends at a single block of zeros.

mod fields;
mod sparse;

use super::manifest::printable;
use fields::{Records, number, text};
use rustix::fs::Timespec;
use sparse::Extent;
use std::ffi::OsString;
use std::io::{self, BufRead, Read, Write};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use tar::{EntryType, Header};

const BLOCK_BYTES: usize = 512;
/// Maximum size of an extended header or a map of holes, which are kept in memory. Go has the same.
const MAX_HEADER_BYTES: u64 = 1 << 20;

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn too_large() -> io::Error {
    invalid("the headers of an entry exceed 1 MiB")
}

fn truncated() -> io::Error {
    invalid("the archive ends in the middle of this entry")
}

/// A file, directory or link, with its extended headers applied.
pub(super) struct Entry<'a> {
    /// A sparse file is `Regular`.
    pub(super) kind: EntryType,
    pub(super) path: PathBuf,
    /// The target of a link.
    pub(super) target: PathBuf,
    pub(super) mode: u32,
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) modified: Timespec,
    /// Length of a file, with its holes.
    pub(super) size: u64,
    records: Records,
    extents: Vec<Extent>,
    content: io::Take<&'a mut dyn BufRead>,
}

impl Entry<'_> {
    /// Returns the names and values of the extended attributes.
    pub(super) fn attributes(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.records.with_prefix("SCHILY.xattr.")
    }

    /// Returns the length of a file without its holes.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.content.limit()
    }

    /// Writes the content of a file. `skip` adds a hole of so many bytes.
    pub(super) fn copy_to<W: Write>(
        &mut self,
        output: &mut W,
        skip: impl Fn(&mut W, u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut position = 0;
        for &Extent { offset, length } in self.extents.iter().chain([&Extent { offset: self.size, length: 0 }]) {
            if offset > position {
                skip(output, offset - position)?;
            }
            copy_exactly(&mut self.content, length, output)?;
            position = offset + length;
        }
        Ok(())
    }
}

fn copy_exactly(source: &mut impl BufRead, length: u64, output: &mut impl Write) -> io::Result<()> {
    let mut source = source.take(length);
    while source.limit() > 0 {
        let chunk = source.fill_buf()?;
        if chunk.is_empty() {
            return Err(truncated());
        }
        output.write_all(chunk)?;
        let written = chunk.len();
        source.consume(written);
    }
    Ok(())
}

/// The content of the extended headers before an entry.
#[derive(Default)]
struct Extensions {
    records: Records,
    long_path: Vec<u8>,
    long_target: Vec<u8>,
}

/// Calls a function for each entry of an archive.
pub(super) fn for_each_entry(
    source: &mut dyn BufRead,
    mut visit: impl FnMut(&mut Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut extensions = Extensions::default();
    while let Some(header) = read_header(source)? {
        match header.entry_type() {
            EntryType::XHeader => extensions.records = Records::parse(&read_extension(source, &header)?)?,
            EntryType::GNULongName => extensions.long_path = read_extension(source, &header)?,
            EntryType::GNULongLink => extensions.long_target = read_extension(source, &header)?,
            // Go applies it to no entry.
            EntryType::XGlobalHeader => extensions = read_extension(source, &header).map(|_| Extensions::default())?,
            _ => {
                let extensions = std::mem::take(&mut extensions);
                let path = extensions.path(&header);
                let visited = read_entry(source, &header, extensions, &mut visit);
                visited.map_err(|error| {
                    let path = printable(&String::from_utf8_lossy(&path));
                    io::Error::new(error.kind(), format!("entry {path:?}: {error}"))
                })?;
            }
        }
    }
    Ok(())
}

impl Extensions {
    fn path(&self, header: &Header) -> Vec<u8> {
        let extended = self.records.get("GNU.sparse.name").or(text(&self.long_path)).or(self.records.get("path"));
        extended.map_or_else(|| fields::path(header), <[u8]>::to_vec)
    }

    fn target(&self, header: &Header) -> Vec<u8> {
        let extended = text(&self.long_target).or(self.records.get("linkpath"));
        extended.or(text(&header.as_old().linkname)).unwrap_or_default().to_vec()
    }

    /// Returns the number in a record, or else that in a field of the header.
    fn number<T: TryFrom<i64>>(&self, key: &str, field: &[u8]) -> io::Result<T> {
        let value = self.records.get(key).map_or_else(|| number(field), fields::decimal)?;
        T::try_from(value).map_err(|_| invalid(format!("the {key} {value} is out of range")))
    }
}

fn read_entry(
    source: &mut dyn BufRead,
    header: &Header,
    extensions: Extensions,
    visit: &mut impl FnMut(&mut Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let old = header.as_old();
    let path = extensions.path(header);
    let kind = match header.entry_type() {
        // Old archives mark directories only by a slash.
        EntryType::Regular if path.ends_with(b"/") && number(&old.size)? == 0 => EntryType::Directory,
        EntryType::Continuous | EntryType::GNUSparse => EntryType::Regular,
        kind => kind,
    };
    // No content follows the other types, whatever their size.
    let stored = if kind.is_file() { extensions.number("size", &old.size)? } else { 0 };
    let old_map = header.entry_type().is_gnu_sparse().then(|| sparse::read_gnu(header, source)).transpose()?;
    let mut content = Read::take(&mut *source as &mut dyn BufRead, stored);
    let map = match old_map {
        Some(map) => map,
        None => sparse::read_pax(&extensions.records, &mut content)?,
    };
    let mut entry = Entry {
        kind,
        path: OsString::from_vec(path).into(),
        target: OsString::from_vec(extensions.target(header)).into(),
        mode: (number(&old.mode)? & 0o7777) as u32,
        user: extensions.number("uid", &old.uid)?,
        group: extensions.number("gid", &old.gid)?,
        modified: fields::time(extensions.records.get("mtime"), &old.mtime)?,
        size: map.size,
        extents: map.checked(content.limit())?,
        records: extensions.records,
        content,
    };
    visit(&mut entry)?;
    let unread = entry.content.limit();
    copy_exactly(&mut entry.content, unread, &mut io::sink())?;
    skip_padding(source, stored)
}

/// Some programs write no padding after the last entry.
fn skip_padding(source: &mut dyn BufRead, length: u64) -> io::Result<()> {
    io::copy(&mut source.take(length.wrapping_neg() % BLOCK_BYTES as u64), &mut io::sink()).map(drop)
}

fn read_extension(mut source: &mut dyn BufRead, header: &Header) -> io::Result<Vec<u8>> {
    let length = u64::try_from(number(&header.as_old().size)?).ok().filter(|length| *length <= MAX_HEADER_BYTES);
    let length = length.ok_or_else(too_large)?;
    let mut bytes = Vec::new();
    copy_exactly(&mut source, length, &mut bytes)?;
    skip_padding(source, length).map(|()| bytes)
}

/// Returns the next block, which is shorter at the end of the archive.
fn read_block(source: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    source.take(BLOCK_BYTES as u64).read_to_end(&mut block).map(|_| block)
}

/// Returns the next header, or `None` at the end of the archive.
fn read_header(source: &mut dyn BufRead) -> io::Result<Option<Header>> {
    let is_empty = |block: &[u8]| block.iter().all(|byte| *byte == 0);
    let block = read_block(source)?;
    if is_empty(&block) {
        let is_end = is_empty(&read_block(source)?);
        return if is_end { Ok(None) } else { Err(invalid("unexpected entries after a block of zeros")) };
    }
    if block.len() < BLOCK_BYTES {
        return Err(invalid("the archive ends in the middle of a header"));
    }
    let header = Header::from_byte_slice(&block);
    fields::has_checksum(header)
        .then(|| Some(header.clone()))
        .ok_or_else(|| invalid("a header has an invalid checksum"))
}

#[test]
fn fuzz_layers() {
    let archive = |records: &[(&str, &str)], name: &str, content: &[u8]| {
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_pax_extensions(records.iter().map(|(key, value)| (*key, value.as_bytes()))).expect("in memory");
        let mut header = Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, content).expect("in memory");
        builder.get_ref().clone()
    };
    let sparse = [("GNU.sparse.major", "1"), ("GNU.sparse.minor", "0"), ("GNU.sparse.realsize", "9")];
    let corpus = [
        archive(
            &[("mtime", "-1.5"), ("uid", "7"), ("size", "2"), ("SCHILY.xattr.user.a", "b\n")],
            &"a/".repeat(60),
            b"ab",
        ),
        archive(&sparse, "a", &[&b"1\n4\n2\n"[..], &[0; 506], b"ab"].concat()),
        archive(&[("GNU.sparse.size", "9"), ("GNU.sparse.numblocks", "1"), ("GNU.sparse.map", "4,2")], "a", b"ab"),
    ];
    steersman_domain::testing::fuzz(&corpus, |bytes| {
        let mut bytes = bytes.to_vec();
        // Changed headers would otherwise fail at their checksum.
        for block in bytes.chunks_exact_mut(BLOCK_BYTES).filter(|block| block[257..].starts_with(b"ustar")) {
            let mut header = Header::from_byte_slice(block).clone();
            header.set_cksum();
            block.copy_from_slice(header.as_bytes());
        }
        let _result = for_each_entry(&mut bytes.as_slice(), |entry| entry.copy_to(&mut io::sink(), |_, _| Ok(())));
    });
}
