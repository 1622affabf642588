//! Creates a volume from the archive that `pack` wrote.
//!
//! Each entry is created by its last name in a directory that an earlier entry has created, and
//! replaces nothing. So neither a path nor a link in the archive can lead a write out of the volume.

use super::pack::{BUFFER_BYTES, MAX_DEPTH};
use flate2::read::GzDecoder;
use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use tar::{Entry, EntryType, Header};

/// Creates a directory with the content of an archive, and waits until it is on the disk.
pub(crate) fn unpack(from: impl Read, into: &Path) -> io::Result<()> {
    rustix::fs::mkdir(into, Mode::RWXU)?;
    let top = OpenDirectory { path: PathBuf::new(), descriptor: open_directory(CWD, into)?, header: None };
    let mut tree = Tree { top, below: Vec::new(), buffer: vec![0; BUFFER_BYTES] };
    let mut archive = tar::Archive::new(BufReader::with_capacity(BUFFER_BYTES, GzDecoder::new(from)));
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        tree.add(&path, &mut entry)
            .map_err(|error| io::Error::new(error.kind(), format!("entry {path:?}: {error}")))?;
    }
    // The checksum of gzip comes last.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    tree.below.iter().rev().chain([&tree.top]).try_for_each(OpenDirectory::finish)?;
    Ok(crate::portable::syncfs(&tree.top.descriptor)?)
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    rustix::fs::openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Returns a path as plain names below the volume.
fn inside(path: &Path) -> io::Result<PathBuf> {
    let names = path.components().filter(|part| *part != Component::CurDir).map(|part| match part {
        Component::Normal(name) => Ok(name),
        _ => Err(invalid("the path leaves the volume")),
    });
    names.collect()
}

/// A directory that may get further entries. They would change its time, and its mode may forbid them.
struct OpenDirectory {
    path: PathBuf,
    descriptor: OwnedFd,
    header: Option<Header>,
}

impl OpenDirectory {
    fn finish(&self) -> io::Result<()> {
        self.header.iter().try_for_each(|header| set_metadata(&self.descriptor, Path::new("."), header))
    }
}

/// The volume, and the directories on the way to the last entry.
struct Tree {
    top: OpenDirectory,
    below: Vec<OpenDirectory>,
    buffer: Vec<u8>,
}

impl Tree {
    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let path = inside(path)?;
        let header = entry.header().clone();
        let (Some(parent), Some(name)) = (path.parent(), path.file_name().map(Path::new)) else {
            self.top.header = Some(header).filter(|header| header.entry_type().is_dir());
            return self.top.header.as_ref().map(drop).ok_or_else(|| invalid("the volume must be a directory"));
        };
        while let Some(left) = self.below.pop_if(|directory| directory.path != parent) {
            left.finish()?;
        }
        let directory = self.below.last().unwrap_or(&self.top);
        if directory.path != parent {
            return Err(invalid("it does not follow the entry of its directory"));
        }
        let at = &directory.descriptor;
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match header.entry_type() {
            EntryType::Directory if self.below.len() == MAX_DEPTH => return Err(invalid("it is nested too deeply")),
            EntryType::Directory => {
                rustix::fs::mkdirat(at, name, Mode::RWXU)?;
                let descriptor = open_directory(at, name)?;
                self.below.push(OpenDirectory { path, descriptor, header: Some(header) });
                return Ok(());
            }
            EntryType::Link => return self.hard_link(&inside(&target)?, at, name),
            EntryType::Regular => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                write_sparse(entry, &rustix::fs::openat(at, name, flags, Mode::RUSR)?.into(), &mut self.buffer)?;
            }
            EntryType::Symlink => rustix::fs::symlinkat(&target, at, name)?,
            EntryType::Fifo => crate::portable::mknodat(at, name, FileType::Fifo, Mode::RUSR, 0)?,
            other => return Err(invalid(&format!("unsupported type {other:?}"))),
        }
        set_metadata(at, name, &header)
    }

    fn hard_link(&self, target: &Path, at: &OwnedFd, name: &Path) -> io::Result<()> {
        let (Some(parent), Some(file)) = (target.parent(), target.file_name()) else {
            return Err(invalid("the hard link names no file"));
        };
        let directory = parent.iter().try_fold(self.top.descriptor.try_clone()?, open_directory)?;
        Ok(rustix::fs::linkat(directory, file, at, name, AtFlags::empty())?)
    }
}

/// Leaves holes for runs of zeros, so that a sparse file takes no more space than it did.
fn write_sparse(content: &mut impl Read, file: &File, buffer: &mut [u8]) -> io::Result<()> {
    let mut offset = 0;
    loop {
        let length = content.read(buffer)?;
        if length == 0 {
            return file.set_len(offset);
        }
        if buffer[..length].iter().any(|byte| *byte != 0) {
            file.write_all_at(&buffer[..length], offset)?;
        }
        offset += length as u64;
    }
}

/// Sets the owner before the mode, since a new owner clears the set-user-ID bit.
fn set_metadata(at: &OwnedFd, name: &Path, header: &Header) -> io::Result<()> {
    let id = |id: u64| u32::try_from(id).ok().filter(|id| *id != u32::MAX).ok_or_else(|| invalid("invalid owner"));
    let user = Uid::from_raw(id(header.uid()?)?);
    let group = Gid::from_raw(id(header.gid()?)?);
    if rustix::process::geteuid().is_root() {
        match rustix::fs::chownat(at, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW) {
            // The user namespace lacks the ID, so the file belongs to the root of containers.
            Ok(()) | Err(Errno::INVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let time = Timespec { tv_sec: header.mtime()?.try_into().unwrap_or(0), tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    rustix::fs::utimensat(at, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
    if !header.entry_type().is_symlink() {
        rustix::fs::chmodat(at, name, Mode::from_raw_mode((header.mode()? & 0o7777) as _), AtFlags::empty())?;
    }
    Ok(())
}
