//! The attributes of a file that a standby keeps.

use super::places::path_of;
use crate::directories::pack::owner_in_containers;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;

/// Linux' limit for the value of an extended attribute, and for the list of their names.
const MAX_EXTENDED_BYTES: usize = 64 * 1024;
/// The label that the host's policy gives to a file. It belongs to the place, and not to the data.
const SELINUX_LABEL: &[u8] = b"security.selinux";

/// The type of a file. Sockets and devices hold no data, and are not copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Directory,
    File,
    /// A symbolic link, with its target.
    Link(Vec<u8>),
    Fifo,
}

/// A time of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) secs: i64,
    pub(super) nanos: i64,
}

/// An extended attribute. Access control lists are such attributes too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Extended {
    name: Vec<u8>,
    value: Vec<u8>,
}

/// All of a file except its names and its blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    pub(super) kind: Kind,
    /// Length of a regular file; 0 for others.
    pub(super) size: u64,
    mode: u32,
    user: u32,
    group: u32,
    modified: Stamp,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    extended: Vec<Extended>,
}

impl Attributes {
    /// Reads the attributes of an open place. Returns `None` for a type that is not copied.
    pub(super) fn read(file: &File, metadata: &Metadata) -> io::Result<Option<Self>> {
        let kind = match metadata.file_type() {
            kind if kind.is_dir() => Kind::Directory,
            kind if kind.is_file() => Kind::File,
            kind if kind.is_symlink() => Kind::Link(rustix::fs::readlinkat(file, "", Vec::new())?.into_bytes()),
            kind if kind.is_fifo() => Kind::Fifo,
            _ => return Ok(None),
        };
        let extended = if has_extended(&kind) { read_extended(&path_of(file))? } else { Vec::new() };
        let (user, group) = owner_in_containers(metadata);
        Ok(Some(Attributes {
            size: if kind == Kind::File { metadata.len() } else { 0 },
            kind,
            mode: metadata.mode() & 0o7777,
            user,
            group,
            modified: Stamp { secs: metadata.mtime(), nanos: metadata.mtime_nsec() },
            extended,
        }))
    }

    /// Gives the attributes to a file of the same kind. The owner comes first, since a new owner clears the set-user-ID
    /// bit and the capabilities.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        if rustix::process::geteuid().is_root() {
            match std::os::unix::fs::lchown(path, Some(self.user), Some(self.group)) {
                // The user namespace lacks the ID, so the file belongs to the root of containers.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => result?,
            }
        }
        if has_extended(&self.kind) {
            make_writable(path)?;
            self.write_extended(path)?;
        }
        let time = Timespec { tv_sec: self.modified.secs, tv_nsec: self.modified.nanos };
        let times = Timestamps { last_access: time, last_modification: time };
        rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        match self.kind {
            Kind::Link(_) => Ok(()),
            Kind::Directory | Kind::File | Kind::Fifo => fs::set_permissions(path, Permissions::from_mode(self.mode)),
        }
    }

    fn write_extended(&self, path: &Path) -> io::Result<()> {
        for name in extended_names(path)? {
            if !self.extended.iter().any(|wanted| wanted.name == name) {
                unless_unsupported(rustix::fs::removexattr(path, name.as_slice()))?;
            }
        }
        for Extended { name, value } in &self.extended {
            unless_unsupported(rustix::fs::setxattr(path, name.as_slice(), value, XattrFlags::empty()))?;
        }
        Ok(())
    }
}

/// Lets a caller that is not root change one of its files or directories, until the attributes are written again.
pub(super) fn make_writable(path: &Path) -> io::Result<()> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(0o700))
}

fn has_extended(kind: &Kind) -> bool {
    matches!(kind, Kind::Directory | Kind::File)
}

/// Ignores that the disk or the privileges of this node allow no such attribute. The data matters more.
fn unless_unsupported(result: rustix::io::Result<()>) -> io::Result<()> {
    match result {
        Ok(()) | Err(Errno::NOTSUP | Errno::PERM | Errno::INVAL | Errno::TOOBIG | Errno::RANGE) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn extended_names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut buffer = vec![0_u8; MAX_EXTENDED_BYTES];
    let length = match rustix::fs::listxattr(path, buffer.as_mut_slice()) {
        Err(Errno::NOTSUP) => 0,
        listed => listed?,
    };
    let names = buffer[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty() && *name != SELINUX_LABEL);
    let mut names: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
    names.sort_unstable();
    Ok(names)
}

fn read_extended(path: &Path) -> io::Result<Vec<Extended>> {
    let mut all = Vec::new();
    for name in extended_names(path)? {
        let mut buffer = vec![0_u8; MAX_EXTENDED_BYTES];
        match rustix::fs::getxattr(path, name.as_slice(), buffer.as_mut_slice()) {
            Ok(length) => all.push(Extended { name, value: buffer[..length].to_vec() }),
            // The attribute has just been removed.
            Err(Errno::NODATA) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(all)
}
