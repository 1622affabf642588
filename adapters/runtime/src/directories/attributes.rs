//! The attributes of a file that standbys and archives keep.

use super::places::path_of;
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
/// The access control list. While a file has one, the group's bits of its mode are the limit for all named users and groups.
const ACL: &[u8] = b"system.posix_acl_access";
/// The tag of the owning group in the entries of that list, which follow a header of four bytes.
const ACL_GROUP: [u8; 2] = 4_u16.to_le_bytes();
const ACL_ENTRY_BYTES: usize = 8;

/// The type of a file. Sockets and devices hold no data, and are not copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Directory,
    File,
    /// A symbolic link, with its target.
    Link(Vec<u8>),
    Fifo,
}

impl Kind {
    /// Reads the type of an open place. Returns `None` for one that is not copied.
    pub(super) fn of(file: &File, metadata: &Metadata) -> io::Result<Option<Self>> {
        Ok(Some(match metadata.file_type() {
            kind if kind.is_dir() => Kind::Directory,
            kind if kind.is_file() => Kind::File,
            kind if kind.is_symlink() => Kind::Link(rustix::fs::readlinkat(file, "", Vec::new())?.into_bytes()),
            kind if kind.is_fifo() => Kind::Fifo,
            _ => return Ok(None),
        }))
    }
}

/// A time of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) secs: i64,
    pub(super) nanos: i64,
}

impl Stamp {
    pub(super) fn modified(metadata: &Metadata) -> Self {
        Stamp { secs: metadata.mtime(), nanos: metadata.mtime_nsec() }
    }

    pub(super) fn changed(metadata: &Metadata) -> Self {
        Stamp { secs: metadata.ctime(), nanos: metadata.ctime_nsec() }
    }
}

/// An extended attribute. Access control lists are such attributes too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extended {
    pub(super) name: Vec<u8>,
    pub(super) value: Vec<u8>,
}

/// All of a file except its names and its blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    pub(super) kind: Kind,
    /// Length of a regular file; 0 for others.
    pub(super) size: u64,
    pub(super) mode: u32,
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) modified: Stamp,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) extended: Vec<Extended>,
}

impl Attributes {
    /// Reads the attributes of an open place. Returns `None` for a type that is not copied.
    pub(super) fn read(file: &File, metadata: &Metadata) -> io::Result<Option<Self>> {
        let Some(kind) = Kind::of(file, metadata)? else { return Ok(None) };
        let extended = if has_extended(&kind) { read_extended(&path_of(file))? } else { Vec::new() };
        let (user, group) = owner_in_containers(metadata);
        Ok(Some(Attributes {
            size: if kind == Kind::File { metadata.len() } else { 0 },
            kind,
            mode: metadata.mode() & 0o7777,
            user,
            group,
            modified: Stamp::modified(metadata),
            extended,
        }))
    }

    /// Returns the memory that they take beside the struct.
    pub(super) fn heap_bytes(&self) -> usize {
        let target = if let Kind::Link(target) = &self.kind { target.len() } else { 0 };
        let extended = self.extended.iter().map(|it| 2 * size_of::<Extended>() + it.name.len() + it.value.len());
        target + extended.sum::<usize>()
    }

    pub(super) fn has_acl(&self) -> bool {
        self.extended.iter().any(|it| it.name == ACL)
    }

    /// Gives the attributes to a file of the same kind. Returns whether it has got all extended ones.
    ///
    /// The owner comes first, since a new owner clears the set-user-ID bit and the capabilities.
    pub(super) fn write(&self, path: &Path) -> io::Result<bool> {
        if rustix::process::geteuid().is_root() {
            match std::os::unix::fs::lchown(path, Some(self.user), Some(self.group)) {
                // The user namespace lacks the ID, so the file belongs to the root of containers.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => result?,
            }
        }
        let mut refused = Vec::new();
        if has_extended(&self.kind) {
            make_writable(path)?;
            refused = self.write_extended(path)?;
        }
        let time = Timespec { tv_sec: self.modified.secs, tv_nsec: self.modified.nanos };
        let times = Timestamps { last_access: time, last_modification: time };
        rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        if !matches!(self.kind, Kind::Link(_)) {
            let lost_acl = refused.iter().find(|it| it.name == ACL);
            let mode = lost_acl.map_or(self.mode, |acl| mode_without_acl(self.mode, &acl.value));
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        Ok(refused.is_empty())
    }

    /// Returns those that the file does not take.
    fn write_extended(&self, path: &Path) -> io::Result<Vec<&Extended>> {
        for name in extended_names(path)? {
            if !self.extended.iter().any(|wanted| wanted.name == name) {
                is_supported(rustix::fs::removexattr(path, name.as_slice()))?;
            }
        }
        let mut refused = Vec::new();
        for wanted in &self.extended {
            if !is_supported(rustix::fs::setxattr(path, wanted.name.as_slice(), &wanted.value, XattrFlags::empty()))? {
                refused.push(wanted);
            }
        }
        Ok(refused)
    }
}

/// Returns a mode that gives the owning group no more than an access control list did.
fn mode_without_acl(mode: u32, acl: &[u8]) -> u32 {
    let mut entries = acl.get(4..).unwrap_or_default().chunks_exact(ACL_ENTRY_BYTES);
    let allowed = entries.find(|entry| entry[..2] == ACL_GROUP).map_or(0, |entry| u32::from(entry[2]) & 0o7);
    mode & (!0o070 | allowed << 3)
}

/// Returns the user and the group of a file as containers see them: without root, the calling user is their root.
fn owner_in_containers(metadata: &Metadata) -> (u32, u32) {
    let user = rustix::process::geteuid();
    let in_containers = |id: u32, own: u32| if id == own && !user.is_root() { 0 } else { id };
    (in_containers(metadata.uid(), user.as_raw()), in_containers(metadata.gid(), rustix::process::getegid().as_raw()))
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

/// Returns false if the disk or the privileges of this node allow no such attribute. The data matters more.
fn is_supported(result: rustix::io::Result<()>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(Errno::NOTSUP | Errno::PERM | Errno::INVAL | Errno::TOOBIG | Errno::RANGE) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn extended_names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    // Most files have none, and then need no large buffer.
    if matches!(rustix::fs::listxattr(path, [0_u8; 1].as_mut_slice()), Ok(0) | Err(Errno::NOTSUP)) {
        return Ok(Vec::new());
    }
    let mut buffer = vec![0_u8; MAX_EXTENDED_BYTES];
    let length = rustix::fs::listxattr(path, buffer.as_mut_slice())?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_acl_gives_the_group_no_more_than_it_had() {
        let entry = |tag: u8, permissions: u8| [tag, 0, permissions, 0, 0xff, 0xff, 0xff, 0xff];
        let acl = |group: u8| [&[2, 0, 0, 0][..], &entry(1, 6), &entry(2, 6), &entry(4, group), &entry(16, 6)].concat();
        assert_eq!(mode_without_acl(0o4660, &acl(0)), 0o4600);
        assert_eq!(mode_without_acl(0o664, &acl(5)), 0o644);
    }
}
