//! The mounts of a container: a private mount namespace with its volumes.
//!
//! It is set up in the child, as root, before the process switches to the container's user. The
//! host's mounts are unchanged, and these mounts are visible only to the container. Later mounts of the
//! host reach the container, and those of the container reach the host only in a bidirectional volume.
//!
//! A mount point that the host lacks is created without touching the host. Its nearest existing
//! parent is replaced, in this namespace, by a small tmpfs with all original entries and the
//! missing one. The only exception is the file for termination messages: it is created on the host,
//! empty, and stays.

use crate::process::sys::exec;
use crate::process::wire::{Failure, MountPoint};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::mount::{MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags};
use std::fmt::Display;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use steersman_domain::ports::MountPropagation;

/// Maximum number of entries in a directory that is replaced by a tmpfs. `/` and `/etc` normally
/// have fewer than 300.
const MAX_ENTRIES: usize = 1024;

/// Enters a new mount namespace and creates all mounts.
pub(super) fn build(mounts: &[MountPoint], read_only_root: bool, scratch: &Path) -> Result<(), Failure> {
    step("a private mount namespace", exec::new_mount_namespace())?;
    let mut ordered: Vec<&MountPoint> = mounts.iter().collect();
    ordered.sort_by_key(|m| m.target.components().count());
    // Until the next step, the mounts of this namespace are peers of the host's, and so are copies of them.
    let mut peers = Vec::new();
    for mount in &ordered {
        let is_bidirectional = mount.propagation == MountPropagation::Bidirectional;
        peers.push(if is_bidirectional { Some(Source::open(mount)?) } else { None });
    }
    let slave = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    step("mount propagation", rustix::mount::mount_change("/", slave))?;
    // Sources are opened first: a mount may hide the path of another source, and the read-only
    // remount below must not affect them.
    let sources = ordered.iter().zip(peers).map(|(mount, peer)| peer.map_or_else(|| Source::open(mount), Ok));
    let sources = sources.collect::<Result<Vec<_>, _>>()?;
    for (mount, source) in ordered.iter().zip(&sources) {
        check_target(&mount.target)?;
        let nested = ordered.iter().any(|m| m.target != mount.target && mount.target.starts_with(&m.target));
        let create_placeholder = || mount.placeholder && fs::File::create_new(&mount.target).is_ok();
        if !nested && !mount.target.exists() && !create_placeholder() {
            add_mount_point(&mount.target, source.directory, scratch)?;
        }
    }
    if read_only_root {
        read_only_everywhere()?;
    }
    for (mount, source) in ordered.iter().zip(&sources) {
        bind(mount, source)?;
    }
    Ok(())
}

fn step<T, E: Display>(context: impl Display, result: Result<T, E>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Unavailable(format!("cannot mount: {context}: {error}")))
}

pub(super) fn check_target(path: &Path) -> Result<(), Failure> {
    let refused =
        || Failure::Refused(format!("mountPath {} must be absolute, without `..`, and not /", path.display()));
    is_valid_target(path).then_some(()).ok_or_else(refused)
}

fn is_valid_target(path: &Path) -> bool {
    let mut parts = path.components();
    parts.next() == Some(Component::RootDir)
        && path.parent().is_some()
        && parts.all(|part| matches!(part, Component::Normal(_)))
}

/// The source of a mount: a detached copy that is not attached yet.
struct Source {
    tree: OwnedFd,
    directory: bool,
}

impl Source {
    fn open(mount: &MountPoint) -> Result<Self, Failure> {
        let fd = open_source(mount)?;
        let stat = step("volume", rustix::fs::fstat(&fd))?;
        let flags = OpenTreeFlags::OPEN_TREE_CLONE
            | OpenTreeFlags::OPEN_TREE_CLOEXEC
            | OpenTreeFlags::AT_EMPTY_PATH
            | OpenTreeFlags::AT_RECURSIVE;
        let tree = step(mount.source.display(), rustix::mount::open_tree(&fd, "", flags))?;
        Ok(Source { tree, directory: rustix::fs::FileType::from_raw_mode(stat.st_mode).is_dir() })
    }
}

/// Opens the source of a mount. A `subPath` is resolved within the volume, whatever symbolic links
/// it contains, and created if it is missing.
pub(super) fn open_source(mount: &MountPoint) -> Result<OwnedFd, Failure> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = rustix::fs::open(&mount.source, flags, Mode::empty())
        .map_err(|error| Failure::Unavailable(format!("volume directory {}: {error}", mount.source.display())))?;
    if mount.sub_path.as_os_str().is_empty() {
        return Ok(root);
    }
    let sub = &mount.sub_path;
    let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let open = |flags| rustix::fs::openat2(&root, sub, flags, Mode::empty(), beneath);
    let refused = |error: rustix::io::Errno| {
        Failure::Refused(format!("invalid subPath {}: {error}: it must stay inside its volume", sub.display()))
    };
    match open(flags) {
        Ok(found) => Ok(found),
        Err(rustix::io::Errno::NOENT) => {
            create_dirs_beneath(&root, sub).map_err(refused)?;
            open(flags).map_err(refused)
        }
        Err(error) => Err(refused(error)),
    }
}

/// Creates the directories of a relative path one by one, each resolved below the root. They get
/// its mode, so that the users who can write the volume can write them.
fn create_dirs_beneath(root: &OwnedFd, sub: &Path) -> rustix::io::Result<()> {
    let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let mut parent = PathBuf::from(".");
    let mode = Mode::from_raw_mode(rustix::fs::fstat(root)?.st_mode);
    for part in sub.components() {
        let Component::Normal(name) = part else { return Err(rustix::io::Errno::INVAL) };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let dir = rustix::fs::openat2(root, &parent, flags, Mode::empty(), beneath)?;
        match rustix::fs::mkdirat(&dir, name, Mode::from_raw_mode(0o755)) {
            Ok(()) => {
                // A container that shares the volume may have put a link there since.
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                rustix::fs::fchmod(rustix::fs::openat(&dir, name, flags, Mode::empty())?, mode)?;
            }
            Err(rustix::io::Errno::EXIST) => {}
            Err(error) => return Err(error),
        }
        parent.push(name);
    }
    Ok(())
}

fn bind(mount: &MountPoint, source: &Source) -> Result<(), Failure> {
    let target = &mount.target;
    if !target.exists() {
        make_mount_point(target, source.directory)?;
    }
    if source.directory != target.is_dir() {
        let (kind, other) = if target.is_dir() { ("file", "directory") } else { ("directory", "file") };
        return Err(Failure::Refused(format!(
            "mountPath {}: the volume is a {kind}, but that path is a {other} on the host",
            target.display()
        )));
    }
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
    step(target.display(), rustix::mount::move_mount(&source.tree, "", CWD, target, flags))?;
    if mount.read_only {
        remount_read_only(target)?;
    }
    Ok(())
}

/// Creates a mount point in a volume or in a tmpfs of this namespace. The host is not touched.
fn make_mount_point(target: &Path, directory: bool) -> Result<(), Failure> {
    let created = if directory {
        fs::create_dir_all(target)
    } else {
        target.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::File::create(target).map(|_| ()))
    };
    step(format!("mount point {}", target.display()), created)
}

/// Adds a missing mount point, visible only in this namespace.
fn add_mount_point(target: &Path, directory: bool, scratch: &Path) -> Result<(), Failure> {
    let base = target.ancestors().find(|a| a.is_dir()).unwrap_or_else(|| Path::new("/"));
    if target.ancestors().skip(1).any(|a| a.exists() && !a.is_dir()) {
        return Err(Failure::Refused(format!(
            "mountPath {}: one of its parents is a file on the host",
            target.display()
        )));
    }
    // A tmpfs of our own can simply get another entry.
    if !is_ours(base) {
        cover_with_tmpfs(base, scratch)?;
    }
    make_mount_point(target, directory)
}

/// Name of the tmpfs of [`cover_with_tmpfs`] in the list of mounts.
const TMPFS_NAME: &str = "steersman-mount-points";

fn is_ours(dir: &Path) -> bool {
    mounts().into_iter().rev().find(|m| m.point == dir).is_some_and(|m| m.device == TMPFS_NAME)
}

/// Covers a directory with a tmpfs that shows all of its entries.
fn cover_with_tmpfs(dir: &Path, scratch: &Path) -> Result<(), Failure> {
    let meta = step(dir.display(), fs::metadata(dir))?;
    let data = std::ffi::CString::new(format!(
        "mode={:o},uid={},gid={},size=1m",
        meta.permissions().mode() & 0o7777,
        meta.uid(),
        meta.gid()
    ))
    .unwrap_or_default();
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    step("tmpfs", rustix::mount::mount(TMPFS_NAME, scratch, "tmpfs", flags, Some(data.as_c_str())))?;
    for (count, entry) in step(dir.display(), fs::read_dir(dir))?.enumerate() {
        if count >= MAX_ENTRIES {
            return Err(Failure::Refused(format!(
                "cannot create a mount point under {} because the directory has too many entries to replicate in the \
                 pod: create the mountPath on the host",
                dir.display()
            )));
        }
        let entry = step(dir.display(), entry)?;
        mount_entry(&entry.path(), &scratch.join(entry.file_name()))?;
    }
    if dir != Path::new("/") {
        return step(dir.display(), rustix::mount::mount_move(scratch, dir));
    }
    // The new root covers the old one, which is then unreachable.
    step("new root", std::env::set_current_dir(scratch))?;
    step("new root", rustix::mount::mount_move(".", "/"))?;
    step("new root", rustix::process::chroot("."))?;
    step("new root", std::env::set_current_dir("/"))
}

fn mount_entry(from: &Path, to: &Path) -> Result<(), Failure> {
    // Entries that are deleted in the meantime, such as temporary files, are skipped.
    let Ok(meta) = fs::symlink_metadata(from) else { return Ok(()) };
    if meta.is_symlink() {
        let Ok(link) = fs::read_link(from) else { return Ok(()) };
        return step(to.display(), std::os::unix::fs::symlink(link, to));
    }
    let created = if meta.is_dir() { fs::create_dir(to) } else { fs::File::create(to).map(|_| ()) };
    step(to.display(), created)?;
    match rustix::mount::mount_bind_recursive(from, to) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::NOENT) => Ok(()),
        Err(error) => step(from.display(), Err(error)),
    }
}

/// Makes all mounts read-only, except interfaces to the kernel.
fn read_only_everywhere() -> Result<(), Failure> {
    for mount in mounts() {
        let interface = ["/proc", "/sys", "/dev"].iter().any(|i| mount.point.starts_with(i));
        if !interface && mount.point.exists() {
            remount_read_only(&mount.point)?;
        }
    }
    Ok(())
}

fn remount_read_only(point: &Path) -> Result<(), Failure> {
    // Existing flags must be preserved, or the kernel rejects the change of a locked mount.
    let current = step(point.display(), rustix::fs::statvfs(point))?.f_flag;
    let mut flags = MountFlags::BIND | MountFlags::RDONLY;
    for (stat_flag, flag) in [
        (rustix::fs::StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
        (rustix::fs::StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (rustix::fs::StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
        (rustix::fs::StatVfsMountFlags::NOATIME, MountFlags::NOATIME),
        (rustix::fs::StatVfsMountFlags::NODIRATIME, MountFlags::NODIRATIME),
        (rustix::fs::StatVfsMountFlags::RELATIME, MountFlags::RELATIME),
    ] {
        flags.set(flag, current.contains(stat_flag));
    }
    step(format!("read-only {}", point.display()), rustix::mount::mount_remount(point, flags, ""))
}

struct MountEntry {
    device: String,
    point: PathBuf,
}

/// Returns the mounts of this namespace in order. Spaces in paths are escaped as `\040`.
fn mounts() -> Vec<MountEntry> {
    let text = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    text.lines()
        .filter_map(|line| {
            let mut fields = line.split(' ');
            let device = fields.next()?.to_owned();
            let point = fields.next()?.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\");
            Some(MountEntry { device, point: PathBuf::from(point) })
        })
        .collect()
}
