//! System calls on files that only Linux has.

#[cfg(target_os = "linux")]
pub(crate) use rustix::fs::{mknodat, syncfs};

/// Opens a file as a place in the tree, without reading it.
#[cfg(target_os = "linux")]
pub(crate) const LOCATE: rustix::fs::OFlags = rustix::fs::OFlags::PATH;

/// The types of file systems that differ in how their dirty pages are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileSystem {
    /// tmpfs and ramfs, which never write them.
    Memory,
    /// ext4, XFS and btrfs, for which [`write_dirty_pages`] is enough.
    Plain,
    /// Any other, which may keep its pages elsewhere, as overlayfs does.
    Other,
}

#[cfg(target_os = "linux")]
pub(crate) fn file_system(file: &std::fs::File) -> std::io::Result<FileSystem> {
    Ok(match rustix::fs::fstatfs(file)?.f_type as u32 {
        0x0102_1994 | 0x8584_58f6 => FileSystem::Memory,
        0xef53 | 0x5846_5342 | 0x9123_683e => FileSystem::Plain,
        _ => FileSystem::Other,
    })
}

/// Writes the dirty pages of a file. Unlike a sync, it costs nothing for a clean file.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "no safe wrapper has sync_file_range")]
pub(crate) fn write_dirty_pages(file: &std::fs::File) -> std::io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes only numbers, and the descriptor stays open while it runs.
    let result = unsafe { libc::sync_file_range(std::os::fd::AsRawFd::as_raw_fd(file), 0, 0, flags) };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Turns a range of a file into zeros that take no space.
#[cfg(target_os = "linux")]
pub(crate) fn punch_hole(file: &std::fs::File, offset: u64, length: u64) -> rustix::io::Result<()> {
    let flags = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
    rustix::fs::fallocate(file, flags, offset, length)
}

#[cfg(not(target_os = "linux"))]
pub(crate) use other::*;

#[cfg(not(target_os = "linux"))]
mod other {
    use rustix::fs::{FileType, Mode, OFlags};
    use rustix::io::{Errno, Result};

    pub(crate) const LOCATE: OFlags = OFlags::NONBLOCK;

    pub(crate) fn mknodat<D, P>(_: D, _: P, _: FileType, _: Mode, _: u64) -> Result<()> {
        Err(Errno::NOTSUP)
    }

    pub(crate) fn file_system(_: &std::fs::File) -> std::io::Result<super::FileSystem> {
        Ok(super::FileSystem::Other)
    }

    pub(crate) fn write_dirty_pages(file: &std::fs::File) -> std::io::Result<()> {
        file.sync_data()
    }

    pub(crate) fn punch_hole(_: &std::fs::File, _: u64, _: u64) -> Result<()> {
        Err(Errno::NOTSUP)
    }

    pub(crate) fn syncfs<D>(_: D) -> Result<()> {
        Err(Errno::NOTSUP)
    }
}
