//! Applies a container's mount options to its volumes.

use super::tree::READ_ONLY;
use crate::process::sys::namespaces::{add_mount_attributes, clear_mount_attributes};
use crate::process::wire::{Failure, Permissions};
use rustix::fs::StatVfsMountFlags;
use rustix::mount::MountAttrFlags;
use std::fs;
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use steersman_domain::restrictions::{MountOptions, RecursiveReadOnly};

/// The bit that gives new files their directory's group, as `fsGroup` requires.
const SET_GROUP_ID: u32 = 0o2000;

/// Restricts the unattached copy of a volume, including the mounts below it.
pub(super) fn restrict(volume: BorrowedFd<'_>, options: &MountOptions, is_read_only: bool) -> io::Result<()> {
    let mut attributes = MountAttrFlags::empty();
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, options.no_exec);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOSUID, options.no_suid);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NODEV, options.no_dev);
    add_mount_attributes(volume, attributes, true)?;
    if !is_read_only || options.recursive_read_only == RecursiveReadOnly::Disabled {
        return Ok(());
    }
    // Later, a recursive change would also affect the other volumes that are mounted inside this one. They still need
    // their mount points, so the top mount stays as it is until the root is complete.
    let was_writable = !rustix::fs::fstatvfs(volume)?.f_flag.contains(StatVfsMountFlags::RDONLY);
    add_mount_attributes(volume, READ_ONLY, true)?;
    if was_writable { clear_mount_attributes(volume, READ_ONLY) } else { Ok(()) }
}

pub(super) fn set_permissions(wanted: &Permissions) -> Result<(), Failure> {
    let path = &wanted.path;
    let set_mode = |mode: u32| {
        let kept = fs::metadata(path)?.mode() & SET_GROUP_ID;
        fs::set_permissions(path, fs::Permissions::from_mode(mode | kept))
    };
    let changed = std::os::unix::fs::chown(path, wanted.user, wanted.group);
    changed.and_then(|()| wanted.mode.map_or(Ok(()), set_mode)).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidInput => Failure::Refused(
            "the uid or gid of a mount is not available without root: install newuidmap and give the user that runs \
             steer a large enough range in /etc/subuid and /etc/subgid, or remove uid and gid"
                .to_owned(),
        ),
        _ => Failure::Unavailable(format!("cannot set the owner and mode of {}: {error}", path.display())),
    })
}
