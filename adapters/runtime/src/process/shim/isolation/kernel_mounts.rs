//! The kernel's interfaces in a container: `/proc`, `/sys` and `/dev`, as containerd mounts them.

use super::tree::{INERT, READ_ONLY, Tree, attach_to, copy, copy_of_host, create, is_directory};
use crate::process::sys::namespaces::add_mount_attributes;
use rustix::fs::{FileType, Stat};
use rustix::io::Errno;
use rustix::mount::MountAttrFlags;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

/// Files that reveal or change the state of the host.
const MASKED_IN_PROC: [&str; 10] = [
    "acpi",
    "asound",
    "interrupts",
    "kcore",
    "keys",
    "latency_stats",
    "sched_debug",
    "scsi",
    "timer_list",
    "timer_stats",
];
const MASKED_IN_SYS: [&str; 2] = ["firmware", "devices/virtual/powercap"];
const READ_ONLY_IN_PROC: [&str; 5] = ["bus", "fs", "irq", "sys", "sysrq-trigger"];

const DEVICES: [&str; 6] = ["/dev/full", "/dev/null", "/dev/random", "/dev/tty", "/dev/urandom", "/dev/zero"];
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("ptmx", "pts/ptmx"),
    ("stderr", "/proc/self/fd/2"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
];
/// The controllers of version 1 from which runtimes such as the JVM read their limits.
const SHOWN_CONTROLLERS: [&str; 5] = ["cpu", "cpuacct", "cpuset", "memory", "pids"];
/// The further controllers that runc needs to start containers inside a privileged one.
const PRIVILEGED_CONTROLLERS: [&str; 2] = ["devices", "freezer"];

fn is_denied(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EPERM)
}

/// Mounts a new instance of a file system. A user namespace may not do that for a namespace of the
/// host, and gets the host's instance instead.
fn attach_instance(root: &Tree, kind: &str, path: &str, attributes: MountAttrFlags) -> io::Result<Tree> {
    let mount = match create(kind, &[], attributes) {
        Err(error) if is_denied(&error) => copy_of_host(path, attributes)?,
        created => created?,
    };
    root.attach(&mount, path).map(|()| Tree(mount))
}

/// Returns the host's file for a device. It is read-only, so that the container cannot change its
/// owner. Writes to the device are still possible.
fn device(path: &str) -> io::Result<OwnedFd> {
    copy_of_host(path, READ_ONLY)
}

/// Makes the default devices usable in a volume whose mount allows none. `source` is its path on the
/// host, and `target` that in the root.
pub(super) fn allow_default_devices(root: &Tree, source: &Path, target: &Path) -> io::Result<()> {
    let number =
        |stat: Stat| (FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice).then_some(stat.st_rdev);
    let number_at = |path: &Path| root.open(path).and_then(rustix::fs::fstat).ok().and_then(number);
    let is_device = number_at(target).is_some();
    for default in DEVICES {
        let path = match Path::new(default).strip_prefix(source) {
            _ if is_device => target.to_owned(),
            Ok(below) => target.join(below),
            Err(_) => continue,
        };
        if number_at(&path).is_some_and(|found| rustix::fs::stat(default).ok().and_then(number) == Some(found)) {
            root.attach(device(default)?, &path)?;
        }
    }
    Ok(())
}

/// Covers each path that exists with a mount.
fn cover(tree: &Tree, paths: &[&str], mount_for: impl Fn(&OwnedFd) -> io::Result<OwnedFd>) -> io::Result<()> {
    paths.iter().try_for_each(|path| match tree.open(path) {
        Err(Errno::NOENT) => Ok(()),
        opened => opened.map_err(io::Error::from).and_then(|target| attach_to(mount_for(&target)?, target)),
    })
}

fn mask(target: &OwnedFd) -> io::Result<OwnedFd> {
    if is_directory(target)? { create("tmpfs", &[], INERT | READ_ONLY) } else { device("/dev/null") }
}

/// `has_own_pids`: the container is not in the PID namespace of the host.
pub(super) fn proc(root: &Tree, is_privileged: bool, has_own_pids: bool) -> io::Result<()> {
    let proc = match has_own_pids {
        true => create("proc", &[], INERT).and_then(|mount| root.attach(&mount, "/proc").map(|()| Tree(mount)))?,
        false => attach_instance(root, "proc", "/proc", INERT)?,
    };
    if is_privileged {
        return Ok(());
    }
    cover(&proc, &READ_ONLY_IN_PROC, |target| copy(target, "", READ_ONLY))?;
    cover(&proc, &MASKED_IN_PROC, mask)
}

pub(super) fn sys(root: &Tree, is_privileged: bool) -> io::Result<()> {
    let attributes = if is_privileged { INERT } else { INERT | READ_ONLY };
    let sys = attach_instance(root, "sysfs", "/sys", attributes)?;
    if !is_privileged {
        cover(&sys, &MASKED_IN_SYS, mask)?;
    }
    // Lines are `ID:CONTROLLERS:PATH`. Version 2 has no controllers there.
    let memberships = std::fs::read_to_string("/proc/thread-self/cgroup")?;
    let hierarchies = memberships.lines().filter_map(|line| line.split(':').nth(1));
    let is_shown =
        |name: &str| SHOWN_CONTROLLERS.contains(&name) || is_privileged && PRIVILEGED_CONTROLLERS.contains(&name);
    let shown: Vec<&str> = hierarchies.filter(|names| names.split(',').any(is_shown)).collect();
    if shown.is_empty() {
        return sys.attach(create("cgroup2", &[], attributes)?, "/fs/cgroup");
    }
    let cgroups = Tree(create("tmpfs", &[("mode", "755")], INERT)?);
    sys.attach(&cgroups.0, "/fs/cgroup")?;
    for names in shown {
        let options: Vec<_> = names.split(',').map(|name| (name, "")).collect();
        cgroups.attach(create("cgroup", &options, attributes)?, format!("/{names}"))?;
        for name in names.split(',').filter(|name| *name != names) {
            rustix::fs::symlinkat(names, &cgroups.0, name)?;
        }
    }
    add_mount_attributes(cgroups.0.as_fd(), attributes, false)
}

/// Adds the devices below a directory of the host that the container lacks.
fn host_devices(root: &Tree, directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let kind = entry.file_type()?;
        if ["console", "mqueue", "ptmx", "pts", "shm"].iter().any(|own| entry.file_name() == *own)
            || root.open(&path).is_ok()
        {
            continue;
        }
        if kind.is_dir() {
            host_devices(root, &path)?;
        } else if kind.is_char_device() || kind.is_block_device() {
            root.attach(copy_of_host(&path, READ_ONLY)?, &path)?;
        }
    }
    Ok(())
}

/// No mount of an unprivileged container allows device files, except the single files of [`DEVICES`], its own
/// terminals, and the devices that it has requested. That takes the place of a device cgroup.
pub(super) fn dev(root: &Tree, is_privileged: bool, shared_memory: &OwnedFd) -> io::Result<()> {
    let nodev = if is_privileged { MountAttrFlags::empty() } else { MountAttrFlags::MOUNT_ATTR_NODEV };
    let dev = create("tmpfs", &[("mode", "755"), ("size", "64m")], MountAttrFlags::MOUNT_ATTR_NOSUID | nodev)?;
    root.attach(&dev, "/dev")?;
    DEVICES.iter().try_for_each(|path| root.attach(device(path)?, path))?;
    DEVICE_LINKS.iter().try_for_each(|(name, target)| rustix::fs::symlinkat(*target, &dev, *name))?;
    if is_privileged {
        host_devices(root, Path::new("/dev"))?;
    }
    // The group `tty` does not exist in a user namespace with a single ID.
    let options = [("ptmxmode", "666"), ("mode", "620"), ("gid", "5")];
    let attributes = INERT - MountAttrFlags::MOUNT_ATTR_NODEV;
    root.attach(
        create("devpts", &options, attributes).or_else(|_| create("devpts", &options[..2], attributes))?,
        "/dev/pts",
    )?;
    root.attach(shared_memory, "/dev/shm")?;
    // The kernel may lack message queues, and a user namespace may not mount those of the host.
    create("mqueue", &[], INERT).map_or(Ok(()), |queues| root.attach(queues, "/dev/mqueue"))
}
