//! The devices that a container has requested, and their links.

use super::tree::{READ_ONLY, Tree, copy_of_host};
use crate::device_setting::DeviceFile;
use crate::process::wire::Link;
use rustix::fs::AtFlags;
use rustix::io::Errno;
use std::io;
use std::os::unix::ffi::OsStrExt as _;

/// Mounts the host's file of a device. It is read-only, so that the container cannot change its owner. Writes to the
/// device are still possible.
pub(super) fn attach(root: &Tree, file: &DeviceFile) -> io::Result<()> {
    root.attach(copy_of_host(&file.source, READ_ONLY)?, &file.target)
}

/// Creates a symbolic link. It replaces another link, but no other file, since the path may be in a volume.
pub(super) fn link(root: &Tree, link: &Link) -> io::Result<()> {
    let (parent, name) = link.path.parent().zip(link.path.file_name()).ok_or(Errno::INVAL)?;
    let directory = root.ensure(parent, true)?;
    match rustix::fs::readlinkat(&directory, name, Vec::new()) {
        Ok(target) if target.as_bytes() == link.target.as_os_str().as_bytes() => return Ok(()),
        Ok(_) => rustix::fs::unlinkat(&directory, name, AtFlags::empty())?,
        Err(Errno::NOENT) => {}
        Err(Errno::INVAL) => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    Ok(rustix::fs::symlinkat(&link.target, &directory, name)?)
}
