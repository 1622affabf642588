//! The isolation of containers that run in an image.
//!
//! | Namespace | Owner | Created by |
//! |---|---|---|
//! | user (only without root) | node | the `template` |
//! | IPC, UTS | pod | the shim, which enters them itself |
//! | network | pod | a thread of the shim, which stays in the host's |
//! | PID | container, pod or host | the container, or the pod's `pause` process |
//! | mount, cgroup | container | the container |
//!
//! A PID namespace applies only to the children of the process that enters it. So a start takes two
//! forks. The first child [`enter`](Entry::enter)s the namespaces, forks the container's process as
//! another child of the shim, and exits. That process builds the `root`, and is confined by the
//! seccomp `profile` and its capabilities before it runs anything of the image.

mod devices;
mod fill;
mod implied;
mod kernel_mounts;
mod mount_options;
mod profile;
mod program_file;
mod root;
mod tree;

pub(super) use program_file::restart_read_only;
pub(super) use root::probe_mounts;

use crate::layout;
use crate::process::sys::namespaces::{install_filter, unshare};
use crate::process::user_namespace::is_in_user_namespace;
use crate::process::wire::{Failure, ImageRoot, Launch};
use rustix::mount::{MountAttrFlags, MountFlags};
use rustix::thread::{CapabilitySet, UnshareFlags, move_into_link_name_space};
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::SandboxOptions;

/// Size of `/dev/shm`, as in Docker and Kubernetes.
const SHARED_MEMORY_BYTES: u64 = 64 << 20;

/// The namespaces of a pod, as its shim holds them.
#[derive(Debug)]
pub(super) struct PodNamespaces {
    /// The pod's `/dev/shm` is mounted in the shim's own mount namespace, so that it disappears with the shim.
    /// Containers start from the host's mount namespace instead, so that they see later mounts. A process in a user
    /// namespace cannot return to the host's mount namespace.
    host_mounts: Option<File>,
    shared_memory: PathBuf,
    /// The process that keeps the pod's PID namespace, and that namespace.
    pub(super) pause: Option<(u32, OwnedFd)>,
}

impl PodNamespaces {
    /// Moves the calling shim to the namespaces of its pod.
    pub(super) fn enter(dir: &Path, hostname: &str, options: &SandboxOptions) -> io::Result<Self> {
        let host_mounts = (!is_in_user_namespace()).then(|| File::open("/proc/self/ns/mnt")).transpose()?;
        let mut flags = UnshareFlags::NEWNS;
        flags.set(UnshareFlags::NEWIPC, !options.host_ipc);
        flags.set(UnshareFlags::NEWUTS, options.host_network.is_none());
        unshare(flags)?;
        root::stop_propagation()?;
        if options.host_network.is_none() {
            rustix::system::sethostname(hostname.as_bytes())?;
        }
        // The agent admits only those of the network and of the IPC namespace.
        for (name, value) in options.sysctls.iter().filter(|(name, _)| !name.starts_with("net.")) {
            set_sysctl(name, value)?;
        }
        let shared_memory = if options.host_ipc { "/dev/shm".into() } else { dir.join(layout::SHARED_MEMORY) };
        if !options.host_ipc {
            fs::create_dir_all(&shared_memory)?;
            mount_memory(&shared_memory, SHARED_MEMORY_BYTES)?;
        }
        Ok(PodNamespaces { host_mounts, shared_memory, pause: None })
    }
}

/// Sets a kernel setting in the namespaces of the calling thread.
pub(super) fn set_sysctl(name: &str, value: &str) -> io::Result<()> {
    fs::write(Path::new("/proc/sys").join(name.replace('.', "/")), value)
        .map_err(|error| io::Error::new(error.kind(), format!("sysctl {name}={value}: {error}")))
}

/// Mounts a tmpfs that all users can write, unless one is there. A size of 0 is the kernel's default.
pub(super) fn mount_memory(directory: &Path, bytes: u64) -> io::Result<()> {
    if fs::metadata(directory)?.dev() != fs::metadata(directory.join(".."))?.dev() {
        return Ok(());
    }
    let size = if bytes > 0 { format!(",size={bytes}") } else { String::new() };
    let options = CString::new(format!("mode=1777{size}"))?;
    Ok(rustix::mount::mount("shm", directory, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, options.as_c_str())?)
}

/// The PID namespace of a new process.
#[derive(Debug)]
pub(super) enum Pids {
    New,
    Existing(OwnedFd),
    Host,
}

/// The root of a new process.
#[derive(Debug)]
pub(super) enum Root {
    /// The root of an image, with the container's changes in this directory.
    Image(PathBuf),
    /// The root of a running container: its cgroup namespace and its mount namespace.
    Existing([File; 2]),
    /// An empty root, mounted at this directory.
    Empty(PathBuf),
}

/// The way of a new process into a pod.
#[derive(Debug)]
pub(super) struct Entry<'a> {
    pub(super) pod: &'a PodNamespaces,
    pub(super) network: Option<BorrowedFd<'a>>,
    pub(super) pids: Pids,
    pub(super) root: Root,
}

impl Entry<'_> {
    /// Runs in the first child. Returns the unattached mount of `/dev/shm` for a new root.
    pub(super) fn enter(&self) -> io::Result<Option<OwnedFd>> {
        // Processes in the container must not reach the host through the entries of this process in `/proc`.
        rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
        let join = |namespace: BorrowedFd<'_>| move_into_link_name_space(namespace, None);
        self.network.map(join).transpose()?;
        match &self.pids {
            Pids::New => unshare(UnshareFlags::NEWPID)?,
            Pids::Existing(namespace) => join(namespace.as_fd())?,
            Pids::Host => {}
        }
        if let Root::Existing(namespaces) = &self.root {
            namespaces.iter().try_for_each(|namespace| join(namespace.as_fd()))?;
            return Ok(None);
        }
        let shared_memory = tree::copy_of_host(&self.pod.shared_memory, tree::INERT)?;
        self.pod.host_mounts.as_ref().map(|namespace| join(namespace.as_fd())).transpose()?;
        unshare(UnshareFlags::NEWNS | UnshareFlags::NEWCGROUP)?;
        Ok(Some(shared_memory))
    }

    /// Runs in the second child, with the result of [`enter`](Self::enter).
    pub(super) fn change_root(&self, launch: &Launch, shared_memory: Option<OwnedFd>) -> Result<(), Failure> {
        match (&self.root, &launch.image, &shared_memory) {
            (Root::Image(directory), Some(image), Some(shared_memory)) => {
                let has_own_pids = !matches!(self.pids, Pids::Host);
                root::enter(&root::RootPlan { launch, image, directory, shared_memory, has_own_pids })
            }
            (Root::Empty(point), ..) => enter_empty_root(point)
                .map_err(|error| Failure::Unavailable(format!("cannot mount the container's root directory: {error}"))),
            (Root::Existing(_), ..) => Ok(()),
            (Root::Image(_), ..) => Err(Failure::Refused("the container has no image".into())),
        }
    }
}

fn enter_empty_root(point: &Path) -> io::Result<()> {
    root::stop_propagation()?;
    let empty = tree::create("tmpfs", &[], tree::INERT | MountAttrFlags::MOUNT_ATTR_RDONLY)?;
    tree::attach_to(&empty, File::open(point)?)?;
    root::pivot(&empty)
}

/// Installs the seccomp filter of a container. Call it before the capabilities are dropped.
pub(super) fn confine(image: &ImageRoot, capabilities: u64) -> io::Result<()> {
    if image.is_unconfined || image.is_privileged {
        return Ok(());
    }
    install_filter(&mut profile::filter(CapabilitySet::from_bits_retain(capabilities)))
}
