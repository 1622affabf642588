//! Writes a volume as a tar archive with gzip, while pods may change it.

use super::attributes::{Attributes, Kind};
use super::budget::Budget;
use super::change_times::{MIN_AGE, write_back};
use super::gzip::GzipWriter;
use super::pax::{self, Record};
use super::places::{open_top, path_of};
use super::sparse::DataMap;
use super::walk::{NAME_BYTES, Visited, walk};
use crate::portable::{FileSystem, file_system};
use crate::volume_task::Source;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsStr;
use std::fs::File;
use std::hash::Hash as _;
use std::io::{self, BufWriter, Read as _, Seek as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use tar::{EntryType, Header};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

pub(super) const BUFFER_BYTES: usize = 64 * 1024;

/// Writes the archive of some files. Returns whether none has changed meanwhile, so that the archive shows one moment.
pub(crate) fn pack(source: &Source, to: impl Write, budget: &Budget<'_>) -> io::Result<bool> {
    let before = fingerprint(source, budget)?;
    std::thread::sleep(MIN_AGE);
    let encoder = BufWriter::with_capacity(BUFFER_BYTES, GzipWriter::new(to)?);
    let mut packer = Packer { archive: tar::Builder::new(encoder), linked: HashMap::new(), budget };
    walk(source, budget, &mut |entry| packer.add(entry))?;
    packer.archive.into_inner()?.into_inner()?.finish()?.flush()?;
    Ok(before == fingerprint(source, budget)?)
}

/// Returns a number that changes with any of the files.
fn fingerprint(source: &Source, budget: &Budget<'_>) -> io::Result<u64> {
    // In memory, a write to a mapped file changes no time.
    let reads_content = file_system(&open_top(&source.top)?)? == FileSystem::Memory;
    let mut hasher = Xxh3Default::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    walk(source, budget, &mut |Visited { path, file, metadata, is_foreign }| {
        if *is_foreign {
            return Ok(());
        }
        (path.file_name(), metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()).hash(&mut hasher);
        if reads_content && metadata.is_file() {
            let content = File::open(path_of(file))?;
            let map = DataMap::of(&content, metadata, budget)?;
            let mut data: Box<dyn io::Read> = match &map {
                Some(map) => Box::new(map.content(&content).0),
                None => Box::new((&content).take(metadata.len())),
            };
            while let length @ 1.. = data.read(&mut buffer)? {
                xxh3_64(&buffer[..length]).hash(&mut hasher);
            }
        }
        Ok(())
    })?;
    Ok(hasher.digest())
}

struct Packer<'a, W: Write> {
    archive: tar::Builder<W>,
    /// The first path of each file with several, by device and inode.
    linked: HashMap<(u64, u64), PathBuf>,
    budget: &'a Budget<'a>,
}

impl<W: Write> Packer<'_, W> {
    fn add(&mut self, entry: &Visited<'_>) -> io::Result<()> {
        let Visited { path, file, metadata, .. } = *entry;
        let Some(attributes) = Attributes::read(file, metadata)? else { return Ok(()) };
        let mut header = header(Header::new_gnu(), &attributes);
        if metadata.nlink() > 1 && !metadata.is_dir() {
            match self.linked.entry((metadata.dev(), metadata.ino())) {
                Entry::Vacant(first) => {
                    self.budget.take(NAME_BYTES + path.as_os_str().len())?;
                    first.insert(path.to_owned());
                }
                Entry::Occupied(first) => {
                    header.set_entry_type(EntryType::Link);
                    return self.archive.append_link(&mut header, path, first.get());
                }
            }
        }
        self.add_records(&pax::records_of(&attributes), entry, &attributes)
    }

    /// Writes an entry that is no hard link, after its records.
    fn add_records(&mut self, records: &[Record], entry: &Visited<'_>, attributes: &Attributes) -> io::Result<()> {
        if attributes.kind == Kind::File {
            return self.add_file(records, entry, attributes);
        }
        self.extend(records.iter())?;
        let mut header = header(Header::new_gnu(), attributes);
        // `append_link` would drop repeated slashes from a short target.
        if let Kind::Link(target) = &attributes.kind
            && header.set_link_name_literal(target).is_err()
        {
            return self.archive.append_link(&mut header, entry.path, OsStr::from_bytes(target));
        }
        self.archive.append_data(&mut header, entry.path, io::empty())
    }

    /// Writes a regular file. The size in the header holds, even if the file shrinks or grows now.
    fn add_file(&mut self, records: &[Record], entry: &Visited<'_>, attributes: &Attributes) -> io::Result<()> {
        let mut content = File::open(path_of(entry.file))?;
        write_back(&content)?;
        let Some(map) = DataMap::of(&content, entry.metadata, self.budget)? else {
            self.extend(records.iter())?;
            let mut header = header(Header::new_gnu(), attributes);
            header.set_size(attributes.size);
            content.rewind()?;
            let content = content.chain(io::repeat(0)).take(attributes.size);
            return self.archive.append_data(&mut header, entry.path, content);
        };
        let (marks, path) = pax::sparse_records(entry.path, attributes.size);
        self.extend(records.iter().chain(&marks))?;
        // GNU tar looks for these marks only if the header is one of POSIX.
        let mut header = header(Header::new_ustar(), attributes);
        let (data, length) = map.content(&content);
        header.set_size(length);
        self.archive.append_data(&mut header, path, data)
    }

    fn extend<'r>(&mut self, records: impl Iterator<Item = &'r Record>) -> io::Result<()> {
        self.archive.append_pax_extensions(records.map(|(key, value)| (key.as_str(), value.as_slice())))
    }
}

fn header(mut header: Header, attributes: &Attributes) -> Header {
    header.set_entry_type(match attributes.kind {
        Kind::Directory => EntryType::Directory,
        Kind::File => EntryType::Regular,
        Kind::Link(_) => EntryType::Symlink,
        Kind::Fifo => EntryType::Fifo,
    });
    header.set_size(0);
    header.set_mode(attributes.mode);
    header.set_uid(attributes.user.into());
    header.set_gid(attributes.group.into());
    header.set_mtime(attributes.modified.secs.try_into().unwrap_or(0));
    header
}
