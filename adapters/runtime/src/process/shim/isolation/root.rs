//! The root file system of a container: the layers of its image, the kernel's interfaces, and its
//! volumes. It is built by the container's first process, in a mount namespace of its own.

use super::tree::{self, INERT, READ_ONLY, Tree};
use super::{devices, fill, implied, kernel_mounts, mount_options};
use crate::layout;
use crate::process::shim::mounts::{check_target, open_source};
use crate::process::sys::exec;
use crate::process::sys::namespaces::{add_mount_attributes, unshare};
use crate::process::user_namespace::is_in_user_namespace;
use crate::process::wire::{Failure, ImageRoot, Launch, MountPoint};
use rustix::fs::{Mode, OFlags};
use rustix::mount::{MountAttrFlags, MountFlags, MountPropagationFlags, UnmountFlags};
use rustix::process::WaitOptions;
use rustix::thread::UnshareFlags;
use std::collections::BTreeMap;
use std::ffi::CString;
use std::fmt::Display;
use std::fs;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::path::{Component, Path, PathBuf};
use steersman_domain::ports::MountPropagation;

/// The file beside kept changes which says that the implied directories have their attributes.
const PREPARED: &str = "prepared";

fn step<T, E: Display>(context: impl Display, result: Result<T, E>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Unavailable(format!("cannot mount {context}: {error}")))
}

/// Stops mounts of this namespace from reaching that of the host.
pub(super) fn stop_propagation() -> io::Result<()> {
    Ok(rustix::mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?)
}

/// The input of a root file system.
pub(super) struct RootPlan<'a> {
    pub(super) launch: &'a Launch,
    pub(super) image: &'a ImageRoot,
    /// A missing directory, for the changes of the container.
    pub(super) directory: &'a Path,
    pub(super) shared_memory: &'a OwnedFd,
    pub(super) has_own_pids: bool,
}

/// Builds the root, and makes it that of the calling process. The host's mounts are gone then.
pub(super) fn enter(plan: &RootPlan<'_>) -> Result<(), Failure> {
    let RootPlan { launch, image, .. } = plan;
    let flags = if image.is_privileged { MountFlags::empty() } else { MountFlags::NODEV };
    let bidirectional = bidirectional_volumes(launch)?;
    let changes = image.kept.as_deref().map_or(Changes::Discarded(plan.directory), Changes::Kept);
    let root = step("the image", stop_propagation().and_then(|()| overlay(&image.layers, changes, flags)))?;
    for name in ["dev", "proc", "sys"] {
        // If one of these were a symbolic link, the container could later point the link at files of its own.
        if rustix::fs::readlinkat(&root.0, name, Vec::new()).is_ok() {
            return Err(Failure::Refused(format!("/{name} in the image is a symbolic link, but must be a directory")));
        }
    }
    fill_volumes(&root, launch)?;
    launch.restrictions.permissions.iter().try_for_each(mount_options::set_permissions)?;
    let declared = declared_volumes(&root, plan)?;
    step("/proc", kernel_mounts::proc(&root, image.is_privileged, plan.has_own_pids))?;
    step("/sys", kernel_mounts::sys(&root, image.is_privileged))?;
    step("/dev", kernel_mounts::dev(&root, image.is_privileged, plan.shared_memory))?;
    for (path, volume) in declared {
        step(path.display(), root.attach(volume, path))?;
    }
    let mut read_only = volumes(&root, plan, bidirectional)?;
    // Devices come after the volumes. Charts often mount the same path as a `hostPath`, which allows no device.
    for file in &image.devices {
        step(file.target.display(), devices::attach(&root, file))?;
    }
    for link in &image.links {
        step(link.path.display(), devices::link(&root, link))?;
    }
    if let Some(directory) = &launch.working_dir {
        // If the working directory cannot be created, the error is reported when the process changes to it.
        let _created = root.ensure(directory, true);
    }
    if launch.read_only_root {
        read_only.push(step("the image", root.0.try_clone())?);
    }
    // Mounts become read-only only now, because the steps above had to create mount points inside them.
    for mount in read_only {
        step("read-only", add_mount_attributes(mount.as_fd(), READ_ONLY, false))?;
    }
    step("the new root", pivot(&root.0))
}

/// Fills the volumes that ask for it. Call it before anything is mounted in the root: a mount would hide files of the
/// image, and its own files would be copied.
fn fill_volumes(root: &Tree, launch: &Launch) -> Result<(), Failure> {
    for mount in launch.mounts.iter().filter(|mount| mount.is_filled) {
        let Ok(in_image) = root.open(&mount.target) else { continue };
        fill::fill(&in_image, &open_source(mount)?).map_err(|error| {
            Failure::Unavailable(format!(
                "cannot copy {} from the image to its volume: {error}",
                mount.target.display()
            ))
        })?;
    }
    Ok(())
}

/// Returns a mount for each `VOLUME` of the image that the pod does not mount itself, parents first.
///
/// An empty or missing one gets a new host directory, as in containerd. That can hold another overlay, which Docker in
/// Docker needs. One with files stays in the overlay, so that a start never waits for a copy. All of them stay writable in
/// a read-only root.
fn declared_volumes<'a>(root: &Tree, plan: &RootPlan<'a>) -> Result<BTreeMap<&'a Path, OwnedFd>, Failure> {
    let attributes = if plan.image.is_privileged { MountAttrFlags::empty() } else { MountAttrFlags::MOUNT_ATTR_NODEV };
    let mut mounts = BTreeMap::new();
    for (number, path) in plan.image.volumes.iter().enumerate() {
        // Such paths have their own mounts, and images that declare them expect the host's.
        let is_special = ["/dev", "/proc", "/sys"].iter().any(|special| path.starts_with(special));
        if is_special || path.parent().is_none() || path.components().any(|part| part == Component::ParentDir) {
            continue;
        }
        let Ok(in_image) = root.ensure(path, true) else { continue };
        if !tree::is_directory(&in_image).unwrap_or(false) {
            continue;
        }
        let source = if plan.image.kept.is_none() && step(path.display(), fill::is_empty(&in_image))? {
            filled_directory(&plan.directory.join(layout::DECLARED).join(number.to_string()), &in_image)
        } else if plan.launch.read_only_root {
            Ok(in_image)
        } else {
            continue;
        };
        let mount = source.and_then(|source| tree::copy(source, "", attributes));
        mounts.insert(path.as_path(), step(path.display(), mount)?);
    }
    Ok(mounts)
}

/// Creates a directory with the owner and mode of one in the image.
fn filled_directory(path: &Path, in_image: &OwnedFd) -> io::Result<OwnedFd> {
    fs::create_dir_all(path)?;
    let directory = fs::File::open(path)?.into();
    fill::fill(in_image, &directory).map(|()| directory)
}

/// Returns copies of the volumes whose mounts reach the host, by their targets. Call it before [`stop_propagation`],
/// while the mounts of this namespace are still peers of the host's.
fn bidirectional_volumes(launch: &Launch) -> Result<BTreeMap<&Path, OwnedFd>, Failure> {
    let mut copies = BTreeMap::new();
    for mount in launch.mounts.iter().filter(|mount| mount.propagation == MountPropagation::Bidirectional) {
        let copy = tree::copy_propagating(open_source(mount)?, MountAttrFlags::empty());
        copies.insert(mount.target.as_path(), step(mount.target.display(), copy)?);
    }
    Ok(copies)
}

/// Mounts the volumes, and returns those that must become read-only.
fn volumes(
    root: &Tree,
    plan: &RootPlan<'_>,
    mut bidirectional: BTreeMap<&Path, OwnedFd>,
) -> Result<Vec<OwnedFd>, Failure> {
    let is_privileged = plan.image.is_privileged;
    let images = image_volumes(plan)?;
    let attributes = if is_privileged { MountAttrFlags::empty() } else { MountAttrFlags::MOUNT_ATTR_NODEV };
    let mut ordered = Vec::from_iter(&plan.launch.mounts);
    let mut read_only = Vec::new();
    ordered.sort_by_key(|mount| mount.target.components().count());
    for mount in ordered {
        check_target(&mount.target)?;
        let target = mount.target.display();
        let image = images.get(mount.source.as_path());
        let volume = match (bidirectional.remove(mount.target.as_path()), image) {
            (Some(copy), _) => Ok(copy),
            (None, Some(image)) => tree::copy(open_in_image(image, mount)?, "", attributes),
            (None, None) if mount.propagation == MountPropagation::HostToContainer => {
                tree::copy_propagating(open_source(mount)?, attributes)
            }
            (None, None) => tree::copy(open_source(mount)?, "", attributes),
        };
        let volume = step(&target, volume)?;
        if let Some(options) = plan.launch.restrictions.mounts.get(&mount.target) {
            step(&target, mount_options::restrict(volume.as_fd(), options, mount.read_only))?;
        }
        step(&target, root.attach(&volume, &mount.target))?;
        if !is_privileged && image.is_none() {
            let source = mount.source.join(&mount.sub_path);
            step(&target, kernel_mounts::allow_default_devices(root, &source, &mount.target))?;
        }
        read_only.extend(mount.read_only.then_some(volume));
    }
    Ok(read_only)
}

/// Mounts the images of the volumes, and returns them by the source of their mounts.
///
/// Each gets a writable layer like the root, although the container cannot write it. Implied directories get their
/// attributes there, and it holds the mount points of volumes inside the image.
fn image_volumes<'a>(plan: &RootPlan<'a>) -> Result<BTreeMap<&'a Path, Tree>, Failure> {
    let mut images = BTreeMap::new();
    for volume in &plan.image.image_volumes {
        let directory = plan.directory.join(layout::VOLUMES).join(volume.name.as_str());
        let mounted = overlay(&volume.layers, Changes::Discarded(&directory), MountFlags::NODEV);
        images.insert(volume.source.as_path(), step(format!("the image of volume {}", volume.name), mounted)?);
    }
    Ok(images)
}

/// Opens the part of an image that a mount shows. Unlike in other volumes, a missing `subPath` is not created.
fn open_in_image(image: &Tree, mount: &MountPoint) -> Result<OwnedFd, Failure> {
    image.open(Path::new("/").join(&mount.sub_path)).map_err(|error| {
        Failure::Refused(format!(
            "cannot mount {}: the subPath {} is not in the image used by the volume: {error}",
            mount.target.display(),
            mount.sub_path.display()
        ))
    })
}

/// The directory for the writable layer of an overlay.
#[derive(Clone, Copy)]
enum Changes<'a> {
    /// It is removed when the container ends.
    Discarded(&'a Path),
    /// It may have the changes of an earlier attempt.
    Kept(&'a Path),
}

fn overlay(layers: &[PathBuf], changes: Changes<'_>, flags: MountFlags) -> io::Result<Tree> {
    let (Changes::Discarded(directory) | Changes::Kept(directory)) = changes;
    let open = |path: &Path| rustix::fs::open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    let create = |name| fs::create_dir_all(directory.join(name)).and_then(|()| Ok(open(&directory.join(name))?));
    let upper = create(layout::CHANGES)?;
    let work = create("work")?;
    let point = create("mount")?;
    let lower = layers.iter().map(|layer| open(layer)).collect::<Result<Vec<_>, _>>()?;
    let number = |fd: &OwnedFd| fd.as_raw_fd().to_string();
    let lower_numbers: Vec<_> = lower.iter().chain(lower.is_empty().then_some(&point)).map(number).collect();
    // Options end after 4096 bytes, and paths may have commas. So directories are named by descriptor.
    std::env::set_current_dir("/proc/self/fd")?;
    let mut options =
        format!("lowerdir={},upperdir={},workdir={}", lower_numbers.join(":"), number(&upper), number(&work));
    // Such changes need no sync. Without `volatile`, unmounting the overlay flushes the whole file system that holds them.
    if let Changes::Discarded(_) = changes {
        options.push_str(",volatile");
    }
    if is_in_user_namespace() {
        options.push_str(",userxattr");
    }
    let mount = directory.join("mount");
    let options = CString::new(options)?;
    let mut mounted = rustix::mount::mount("overlay", &mount, "overlay", flags, options.as_c_str());
    // After any failed write to the disk, Linux refuses `volatile` until a sync has reported that error.
    if mounted == Err(rustix::io::Errno::IO) {
        let _earlier_error = rustix::fs::syncfs(fs::File::open(directory)?);
        mounted = rustix::mount::mount("overlay", &mount, "overlay", flags, options.as_c_str());
    }
    mounted?;
    let root = Tree(open(&mount)?);
    match changes {
        Changes::Discarded(_) => implied::restore(&root, layers, &lower)?,
        // A second time, that would undo the container's own `chown` and `chmod`.
        Changes::Kept(_) if directory.join(PREPARED).exists() => {}
        Changes::Kept(_) => {
            implied::restore(&root, layers, &lower)?;
            fs::write(directory.join(PREPARED), "")?;
        }
    }
    Ok(root)
}

/// Makes a mount the root, and detaches all others.
pub(super) fn pivot(root: &OwnedFd) -> io::Result<()> {
    rustix::process::fchdir(root)?;
    // The old root ends up on top of the new one.
    rustix::process::pivot_root(".", ".")?;
    rustix::mount::unmount(".", UnmountFlags::DETACH)?;
    std::env::set_current_dir("/")
}

/// Tests the mounts that every container needs, in a mount namespace of the calling process.
pub(in crate::process::shim) fn probe_mounts(directory: &Path) -> io::Result<()> {
    let explain = |what: &'static str| move |error: io::Error| io::Error::other(format!("{what}: {error}"));
    unshare(UnshareFlags::NEWNS)
        .and_then(|()| stop_propagation())
        .map_err(explain("cannot create a mount namespace"))?;
    let mounted = overlay(&[], Changes::Discarded(directory), MountFlags::empty());
    let mounted = mounted.map_err(|error| {
        let what = match error.raw_os_error() {
            Some(libc::ENODEV) => "cannot mount overlayfs, which requires the overlay kernel module",
            Some(libc::EPERM) if is_in_user_namespace() => {
                "cannot mount overlayfs, which requires Linux 5.11 or later when running without root"
            }
            _ => "cannot mount overlayfs in the data directory, which must not be on an overlay or NFS",
        };
        explain(what)(error)
    });
    let checked = mounted.and_then(|root| {
        let changed = add_mount_attributes(root.0.as_fd(), INERT, false);
        rustix::mount::unmount(directory.join("mount"), UnmountFlags::DETACH)?;
        changed.map_err(explain("mount_setattr (Linux 5.12) is not available"))
    });
    let _collected_later = fs::remove_dir_all(directory);
    checked.and_then(|()| probe_proc())
}

/// Tests whether a new PID namespace can have its own `/proc`. The kernel denies that to a user
/// namespace if the existing one is partly covered.
fn probe_proc() -> io::Result<()> {
    unshare(UnshareFlags::NEWPID)?;
    if exec::fork()? == exec::Fork::Child {
        exec::exit_now(i32::from(tree::create("proc", &[], INERT).is_err()));
    }
    match rustix::process::wait(WaitOptions::empty())?.and_then(|(_, status)| status.exit_status()) {
        Some(0) => Ok(()),
        _ => Err(io::Error::other(
            "cannot mount /proc because parts of it are masked: if steer runs in a container, start the container \
             with --privileged",
        )),
    }
}
