//! System calls on files that only Linux has.

#[cfg(target_os = "linux")]
pub(crate) use rustix::fs::{mknodat, syncfs};

/// Opens a file as a place in the tree, without reading it.
#[cfg(target_os = "linux")]
pub(crate) const LOCATE: rustix::fs::OFlags = rustix::fs::OFlags::PATH;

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

    pub(crate) fn syncfs<D>(_: D) -> Result<()> {
        Err(Errno::NOTSUP)
    }
}
