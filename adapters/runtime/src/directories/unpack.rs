//! Creates a volume from the archive that `pack` wrote.
//!
//! Each entry is created by its last name in a directory that an earlier entry has created, and
//! replaces nothing. So neither a path nor a link in the archive can lead a write out of the volume.

use super::attributes::{Attributes, Kind, Stamp};
use super::budget::Budget;
use super::pack::BUFFER_BYTES;
use super::pax::{Extensions, sparse_path};
use super::places::{entry_of, shown};
use super::sparse::DataMap;
use super::walk::MAX_DEPTH;
use crate::volume_task::Top;
use flate2::read::GzDecoder;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use tar::{Entry, EntryType, Header};

/// Creates a directory with the content of an archive, and waits until it is on the disk. Returns the number of files
/// that lack some of their extended attributes.
pub(super) fn unpack(from: impl Read, into: &Path, top: Top, budget: &Budget<'_>) -> io::Result<u64> {
    rustix::fs::mkdir(into, Mode::RWXU)?;
    let directory = OpenDirectory { path: PathBuf::new(), descriptor: open_directory(CWD, into)?, attributes: None };
    let mut tree = Tree { top: directory, below: Vec::new(), buffer: vec![0; BUFFER_BYTES], incomplete: 0, budget };
    let mut archive = tar::Archive::new(BufReader::with_capacity(BUFFER_BYTES, GzDecoder::new(from)));
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        tree.add(&path, &mut entry).map_err(|error| {
            io::Error::new(error.kind(), format!("entry {}: {error}", shown(path.as_os_str().as_bytes())))
        })?;
    }
    // The checksum of gzip comes last.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    if top == Top::Wrapper {
        tree.top.attributes = None;
    }
    for directory in tree.below.iter().rev().chain([&tree.top]) {
        tree.incomplete += u64::from(!directory.finish()?);
    }
    crate::portable::syncfs(&tree.top.descriptor)?;
    Ok(tree.incomplete)
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> rustix::io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    rustix::fs::openat(parent, name, flags, Mode::empty()).map(File::from)
}

/// Returns a path as plain names below the volume.
fn inside(path: &Path) -> io::Result<PathBuf> {
    let names = path.components().filter(|part| *part != Component::CurDir).map(|part| match part {
        Component::Normal(name) => Ok(name),
        _ => Err(invalid("the path points outside the volume")),
    });
    names.collect()
}

fn attributes_of(header: &Header, kind: Kind, extensions: Extensions) -> io::Result<Attributes> {
    let id = |id: u64| u32::try_from(id).ok().filter(|id| *id != u32::MAX).ok_or_else(|| invalid("invalid owner"));
    let whole_seconds = Stamp { secs: header.mtime()?.try_into().unwrap_or(0), nanos: 0 };
    Ok(Attributes {
        kind,
        size: extensions.real_size.unwrap_or(header.size()?),
        mode: header.mode()? & 0o7777,
        user: id(header.uid()?)?,
        group: id(header.gid()?)?,
        modified: extensions.modified.unwrap_or(whole_seconds),
        extended: extensions.extended,
    })
}

/// A directory that may get further entries. They would change its time and inherit its default ACL, and its mode may
/// forbid them.
struct OpenDirectory {
    path: PathBuf,
    descriptor: File,
    attributes: Option<Attributes>,
}

impl OpenDirectory {
    /// Returns whether it has got all its attributes.
    fn finish(&self) -> io::Result<bool> {
        self.attributes.as_ref().map_or(Ok(true), |attributes| attributes.write(&entry_of(&self.descriptor, b".")))
    }
}

/// The volume, and the directories on the way to the last entry.
struct Tree<'a> {
    top: OpenDirectory,
    below: Vec<OpenDirectory>,
    buffer: Vec<u8>,
    /// The number of files that lack some of their extended attributes.
    incomplete: u64,
    budget: &'a Budget<'a>,
}

impl Tree<'_> {
    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let extensions = Extensions::of(entry)?;
        let is_sparse = extensions.real_size.is_some();
        let mut path = inside(path)?;
        if is_sparse {
            path = sparse_path(&path).ok_or_else(|| invalid("invalid path for a sparse file"))?;
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        let kind = match entry.header().entry_type() {
            EntryType::Directory => Kind::Directory,
            EntryType::Regular | EntryType::Link => Kind::File,
            EntryType::Symlink => Kind::Link(target.as_os_str().as_bytes().to_vec()),
            EntryType::Fifo => Kind::Fifo,
            other => return Err(invalid(&format!("unsupported type {other:?}"))),
        };
        let attributes = attributes_of(entry.header(), kind, extensions)?;
        let (Some(parent), Some(name)) = (path.parent(), path.file_name().map(Path::new)) else {
            self.top.attributes = Some(attributes).filter(|attributes| attributes.kind == Kind::Directory);
            return self.top.attributes.as_ref().map(drop).ok_or_else(|| invalid("the volume must be a directory"));
        };
        while let Some(left) = self.below.pop_if(|directory| directory.path.as_os_str() != parent.as_os_str()) {
            self.incomplete += u64::from(!left.finish()?);
        }
        let directory = self.below.last().unwrap_or(&self.top);
        if directory.path.as_os_str() != parent.as_os_str() {
            return Err(invalid("the entry does not follow its parent directory in the archive"));
        }
        let at = &directory.descriptor;
        match attributes.kind {
            Kind::Directory if self.below.len() == MAX_DEPTH => return Err(invalid("the path is nested too deeply")),
            Kind::Directory => {
                rustix::fs::mkdirat(at, name, Mode::RWXU)?;
                let descriptor = open_directory(at, name)?;
                self.below.push(OpenDirectory { path, descriptor, attributes: Some(attributes) });
                return Ok(());
            }
            Kind::File if entry.header().entry_type() == EntryType::Link => {
                return self.hard_link(&inside(&target)?, at, name);
            }
            Kind::File => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = File::from(rustix::fs::openat(at, name, flags, Mode::RUSR)?);
                if is_sparse {
                    for part in DataMap::read(entry, attributes.size, self.budget)?.parts() {
                        write_data(&mut entry.take(part.end - part.start), &file, part.start, &mut self.buffer)?;
                    }
                } else {
                    write_data(entry, &file, 0, &mut self.buffer)?;
                }
                file.set_len(attributes.size)?;
            }
            Kind::Link(_) => rustix::fs::symlinkat(&target, at, name)?,
            Kind::Fifo => crate::portable::mknodat(at, name, FileType::Fifo, Mode::RUSR, 0)?,
        }
        self.incomplete += u64::from(!attributes.write(&entry_of(at, name.as_os_str().as_bytes()))?);
        Ok(())
    }

    fn hard_link(&self, target: &Path, at: &File, name: &Path) -> io::Result<()> {
        let (Some(parent), Some(file)) = (target.parent(), target.file_name()) else {
            return Err(invalid("the hard link has no valid target"));
        };
        let directory = parent.iter().try_fold(self.top.descriptor.try_clone()?, open_directory)?;
        Ok(rustix::fs::linkat(directory, file, at, name, AtFlags::empty())?)
    }
}

/// Writes data from an offset on. Runs of zeros stay holes, as they may have been before an earlier release packed them.
fn write_data(content: &mut impl Read, file: &File, mut offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    while let length @ 1.. = content.read(buffer)? {
        if buffer[..length].iter().any(|byte| *byte != 0) {
            file.write_all_at(&buffer[..length], offset)?;
        }
        offset += length as u64;
    }
    Ok(())
}
