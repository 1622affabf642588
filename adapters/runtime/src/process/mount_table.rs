//! The mounts of the agent's own namespace, which is that of the host.
//!
//! The table is read instead of the mount points, since a look at one can block for good when its server is gone.

use rustix::fs::{AtFlags, CWD, StatxFlags};
use rustix::mount::{MountPropagationFlags, UnmountFlags};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Passes of [`detach`]. Each one uncovers the mounts that a container has stacked at the same point.
const MAX_PASSES: u32 = 64;

/// One line of `/proc/self/mountinfo`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mount {
    id: u64,
    pub(super) point: PathBuf,
    /// The device or the server.
    pub(super) source: PathBuf,
    /// True if mounts below it propagate to its copies, and back.
    is_shared: bool,
}

/// Returns all mounts.
pub(super) fn read() -> io::Result<Vec<Mount>> {
    Ok(fs::read("/proc/self/mountinfo")?.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// Parses `ID PARENT DEVICE ROOT POINT OPTIONS TAG… - TYPE SOURCE OPTIONS`.
fn parse(line: &[u8]) -> Option<Mount> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let rest = fields.get(6..)?;
    let (tags, file_system) = rest.split_at(rest.iter().position(|field| *field == b"-")?);
    Some(Mount {
        id: std::str::from_utf8(fields[0]).ok()?.parse().ok()?,
        point: unescape(fields[4]),
        source: unescape(file_system.get(2)?),
        is_shared: tags.iter().any(|tag| tag.starts_with(b"shared:")),
    })
}

/// Decodes a path in which the kernel has written white space and backslashes in octal, such as `\040`.
fn unescape(field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = field;
    loop {
        rest = match rest {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', after @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                after
            }
            [byte, after @ ..] => {
                bytes.push(*byte);
                after
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

/// Returns the mount that holds a path. In a chroot, the table lacks that of the root.
fn containing(path: &Path) -> io::Result<Option<Mount>> {
    let id = rustix::fs::statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID)?.stx_mnt_id;
    Ok(read()?.into_iter().find(|mount| mount.id == id))
}

/// Returns whether mounts below a path propagate between the host and a container that mounts the path.
pub(super) fn is_shared(path: &Path) -> io::Result<bool> {
    Ok(containing(path)?.is_some_and(|mount| mount.is_shared))
}

/// Lets mounts propagate below a directory of the node, whose path has no symbolic links. If the mount that holds
/// the directory is not shared, the directory becomes a shared mount of its own.
pub(super) fn share(directory: &Path) -> io::Result<()> {
    // Containers start concurrently. The parent is locked, because a pod could hold a lock on the directory itself.
    let parent = File::open(directory.parent().unwrap_or(directory))?;
    parent.lock()?;
    match containing(directory)? {
        Some(mount) if mount.is_shared => return Ok(()),
        Some(mount) if mount.point == directory => {}
        Some(_) | None => rustix::mount::mount_bind_recursive(directory, directory)?,
    }
    Ok(rustix::mount::mount_change(directory, MountPropagationFlags::SHARED | MountPropagationFlags::REC)?)
}

/// Unmounts the selected mounts and all below them. Files that are open there stay usable.
pub(super) fn detach(is_selected: impl Fn(&Mount) -> bool) -> io::Result<()> {
    for _ in 0..MAX_PASSES {
        let mounts = read()?;
        let mut selected: Vec<&Path> = mounts.iter().filter(|mount| is_selected(mount)).map(|m| &*m.point).collect();
        if selected.is_empty() {
            return Ok(());
        }
        // Only the outermost points are used. The path of an inner one may be covered, and lead anywhere.
        selected.sort_unstable();
        selected.dedup_by(|inner, outer| inner.starts_with(*outer));
        for point in selected {
            let has_inner = mounts.iter().any(|mount| mount.point.starts_with(point) && mount.point != point);
            detach_tree(point, has_inner).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot unmount {}: {error}", point.display()))
            })?;
        }
    }
    Err(io::Error::new(
        io::ErrorKind::ResourceBusy,
        format!("more than {MAX_PASSES} mounts are stacked on top of each other"),
    ))
}

fn detach_tree(point: &Path, has_inner: bool) -> io::Result<()> {
    if has_inner {
        // The tree may hold a shared copy of the host's own mounts, such as `/dev`. These would be unmounted with it.
        rustix::mount::mount_change(point, MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    }
    Ok(rustix::mount::unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_any_number_of_tags() {
        let shared = parse(br"31 2 0:7 / /my\040data rw master:1 shared:4 - nfs4 host:/a\134b rw,vers=4.2");
        assert_eq!(
            shared,
            Some(Mount { id: 31, point: "/my data".into(), source: r"host:/a\b".into(), is_shared: true })
        );
        let private = parse(b"32 2 254:0 / / rw - ext4 /dev/vda rw");
        assert_eq!(private, Some(Mount { id: 32, point: "/".into(), source: "/dev/vda".into(), is_shared: false }));
        assert_eq!(parse(b""), None);
    }
}
