//! Mounts in a container's root, which is not the root of the process yet.
//!
//! An image may have a symbolic link anywhere. So every path is resolved within the root, to a
//! descriptor, and mounts are attached to descriptors.

use crate::process::sys::namespaces::change_mount;
use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags};
use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

/// Maximum depth of a missing path, links included.
const MAX_DEPTH: u32 = 64;
/// The kernel asks for another attempt if any mount or rename of the host overlaps a lookup of `..`.
const MAX_LOOKUPS: u32 = 1000;

/// The attributes of mounts that hold neither programs nor devices.
pub(super) const INERT: MountAttrFlags =
    MountAttrFlags::MOUNT_ATTR_NOSUID.union(MountAttrFlags::MOUNT_ATTR_NODEV).union(MountAttrFlags::MOUNT_ATTR_NOEXEC);
pub(super) const READ_ONLY: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_RDONLY;

/// Creates a file system that is not attached yet. An option with an empty value is a flag.
pub(super) fn create(kind: &str, options: &[(&str, &str)], attributes: MountAttrFlags) -> io::Result<OwnedFd> {
    let context = rustix::mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (name, value) in [("source", kind)].iter().chain(options) {
        match value.is_empty() {
            true => rustix::mount::fsconfig_set_flag(&context, *name)?,
            false => rustix::mount::fsconfig_set_string(&context, *name, *value)?,
        }
    }
    rustix::mount::fsconfig_create(&context)?;
    Ok(rustix::mount::fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

/// Returns an unattached copy of the mounts at a path, with additional attributes.
///
/// The copy is private. A later mount of the host would lack these attributes, and could allow devices and writes.
pub(super) fn copy(directory: impl AsFd, path: impl AsRef<Path>, attributes: MountAttrFlags) -> io::Result<OwnedFd> {
    clone_tree(directory, path.as_ref(), attributes, MountPropagationFlags::PRIVATE)
}

/// Returns an unattached copy of the mounts at an open path. Later mounts propagate as they do for the original.
pub(super) fn copy_propagating(source: impl AsFd, attributes: MountAttrFlags) -> io::Result<OwnedFd> {
    clone_tree(source, Path::new(""), attributes, MountPropagationFlags::empty())
}

fn clone_tree(
    directory: impl AsFd,
    path: &Path,
    attributes: MountAttrFlags,
    propagation: MountPropagationFlags,
) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH
        | OpenTreeFlags::AT_RECURSIVE;
    let tree = rustix::mount::open_tree(directory, path, flags)?;
    change_mount(tree.as_fd(), attributes, propagation, true)?;
    Ok(tree)
}

/// Returns an unattached copy of the mounts at a path of the host.
pub(super) fn copy_of_host(path: impl AsRef<Path>, attributes: MountAttrFlags) -> io::Result<OwnedFd> {
    copy(CWD, path, attributes)
}

pub(super) fn is_directory(fd: impl AsFd) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(rustix::fs::fstat(fd)?.st_mode).is_dir())
}

/// Attaches a mount at an open file or directory.
pub(super) fn attach_to(mount: impl AsFd, target: impl AsFd) -> io::Result<()> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(rustix::mount::move_mount(mount, "", target, "", flags)?)
}

/// A directory that paths cannot leave.
#[derive(Debug)]
pub(super) struct Tree(pub(super) OwnedFd);

impl Tree {
    pub(super) fn open(&self, path: impl AsRef<Path>) -> rustix::io::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let mut lookups =
            (0..MAX_LOOKUPS).map(|_| rustix::fs::openat2(&self.0, path.as_ref(), flags, Mode::empty(), resolve));
        lookups.find(|opened| !matches!(opened, Err(Errno::AGAIN))).unwrap_or(Err(Errno::AGAIN))
    }

    /// Opens an absolute path, and creates what is missing. A link to a missing file creates that one.
    pub(super) fn ensure(&self, path: &Path, is_directory: bool) -> rustix::io::Result<OwnedFd> {
        self.ensure_within(path, is_directory, MAX_DEPTH)
    }

    fn ensure_within(&self, path: &Path, is_directory: bool, depth: u32) -> rustix::io::Result<OwnedFd> {
        let parent = match (self.open(path), path.parent()) {
            (Err(Errno::NOENT), Some(parent)) => parent,
            (opened, _) => return opened,
        };
        let depth = depth.checked_sub(1).ok_or(Errno::LOOP)?;
        let directory = self.ensure_within(parent, true, depth)?;
        let Some(name) = path.file_name() else { return self.open(path) };
        let created = match rustix::fs::readlinkat(&directory, name, Vec::new()) {
            Ok(link) => {
                return self.ensure_within(&parent.join(OsStr::from_bytes(link.as_bytes())), is_directory, depth);
            }
            Err(_) if is_directory => rustix::fs::mkdirat(&directory, name, Mode::from_raw_mode(0o755)),
            Err(_) => rustix::fs::mknodat(&directory, name, FileType::RegularFile, Mode::from_raw_mode(0o644), 0),
        };
        match created {
            // In a shared volume, another container may have created the same path in the meantime.
            Ok(()) | Err(Errno::EXIST) => self.open(path),
            Err(error) => Err(error),
        }
    }

    /// Attaches a mount at an absolute path, which is created if it is missing.
    pub(super) fn attach(&self, mount: impl AsFd, path: impl AsRef<Path>) -> io::Result<()> {
        let is_mount_directory = is_directory(&mount)?;
        let target = self.ensure(path.as_ref(), is_mount_directory)?;
        match (is_mount_directory, is_directory(&target)?) {
            (true, false) => Err(io::Error::other("the volume is a directory, but the image has a file there")),
            (false, true) => Err(io::Error::other("the volume is a file, but the image has a directory there")),
            (true, true) | (false, false) => attach_to(mount, target),
        }
    }
}
