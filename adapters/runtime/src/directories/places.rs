//! Places in a tree of files, by descriptors that follow no link, and the room on their disk.

use crate::portable::LOCATE;
use rustix::fs::{Mode, OFlags};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// A round leaves an eighth of a disk free, or this many bytes on a large one. That is a little more than the default
/// threshold of eviction, so that no copy evicts a pod or fills the disk of a database.
const MAX_RESERVE_BYTES: u64 = 2560 << 20;
/// The part of a path that a message shows.
const MAX_SHOWN_BYTES: usize = 200;

/// Opens the top of a tree.
pub(super) fn open_top(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, LOCATE | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Opens a directory by its path in a table.
pub(super) fn open_directory(top: &File, path: &[u8]) -> io::Result<File> {
    let flags = LOCATE | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut directory = top.try_clone()?;
    for name in path.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
        directory = rustix::fs::openat(&directory, name, flags, Mode::empty())?.into();
    }
    Ok(directory)
}

/// Returns a path that leads to an open file for as long as it is open, however it is moved.
pub(super) fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Returns such a path for an entry of an open directory.
pub(super) fn entry_of(directory: &File, name: &[u8]) -> PathBuf {
    path_of(directory).join(OsStr::from_bytes(name))
}

/// Splits a path of a table into that of its directory and its name.
pub(super) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&path[..0], path),
    }
}

/// Returns a path of a table for a message, which ends up in Events and annotations.
pub(super) fn shown(path: &[u8]) -> String {
    let (start, rest) = path.split_at(path.len().min(MAX_SHOWN_BYTES));
    let more = if rest.is_empty() { "" } else { " …" };
    format!("{:?}{more}", Path::new(".").join(OsStr::from_bytes(start)))
}

/// Adds a path of a table to an error.
pub(super) fn at(path: &[u8], error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", shown(path)))
}

/// Turns the error for a missing file into `None`.
pub(super) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Fails unless the disk of a file keeps its reserve after `bytes` more.
pub(super) fn ensure_room(file: &File, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 8).min(MAX_RESERVE_BYTES);
    let available = disk.f_bavail.saturating_mul(disk.f_frsize);
    // Some file systems report no size.
    if bytes == 0 || disk.f_blocks == 0 || available >= reserve.saturating_add(bytes) {
        return Ok(());
    }
    let message = format!("not enough disk space for the copy: at least {} MiB must remain free", reserve >> 20);
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}
