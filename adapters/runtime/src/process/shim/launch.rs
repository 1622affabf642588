//! Starts one process with the identity, environment and mounts of a container.
//!
//! The shim forks. The child sets up the container's process step by step, and reports the first
//! failure.
#![expect(unsafe_code, reason = "the child forks again, and closes the descriptors of the shim")]

use super::isolation::{self, Entry};
use super::reports::{self, Report};
use super::stdio::{self, ChildEnds, ParentEnds, StdioKind};
use super::{mounts, restrictions};
use crate::process::oom;
use crate::process::sys::{exec, namespaces, seccomp, signals};
use crate::process::wire::{Failure, Launch};
use rustix::process::{Resource, Rlimit, Signal, WaitOptions};
use rustix::thread::CapabilitySet;
use std::convert::Infallible;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Hard limit of open files in images. Some programs allocate or close as many descriptors.
const MAX_OPEN_FILES: u64 = 1 << 20;

/// Soft limit of open files, within the host's hard limit. Containers can raise it themselves.
const SOFT_OPEN_FILES: u64 = 65_536;

/// The program to start.
#[derive(Debug)]
pub(super) struct Program<'a> {
    pub(super) launch: &'a Launch,
    /// Program and arguments: those of the container, or of a command to run beside it.
    pub(super) command: &'a [String],
    /// Default working directory.
    pub(super) work_dir: PathBuf,
    /// Empty directory for preparing mounts.
    pub(super) scratch: PathBuf,
    /// Files of the cgroups to join.
    pub(super) procs_files: Vec<File>,
    /// Existing mount namespace to enter, instead of a new one.
    pub(super) namespace: Option<File>,
    pub(super) stdio: StdioKind,
    /// Set if the process runs in an image.
    pub(super) entry: Option<Entry<'a>>,
}

/// A running process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) ends: ParentEnds,
    /// Receives notifications of its binds.
    pub(super) binds: Option<OwnedFd>,
}

/// Forks, and waits until the program is running.
pub(super) fn start(program: Program<'_>) -> Result<Process, Failure> {
    let command = Command::prepare(&program)?;
    // Programs only recognize a terminal that belongs to their own `/dev/pts`.
    let has_inner_terminal = program.entry.is_some() && program.stdio.terminal.is_some();
    let created = (!has_inner_terminal).then(|| stdio::create(program.stdio)).transpose();
    let (ends, child_ends) = step("standard streams", created)?.unzip();
    let started = reports::fork(|report| {
        // SAFETY: this is the child of a fork, which has one thread. It goes on with `run`, which uses
        // no descriptor. If that returns, `reports::fork` only writes to `report` and exits at once.
        match unsafe { prepare_process(&program, child_ends, report) } {
            Ok(()) => run(&program, &command),
            Err(failure) => failure,
        }
    })?;
    let ends = ends.map(Ok).or_else(|| started.terminal.map(ParentEnds::of_terminal));
    let ends =
        step("standard streams", ends.unwrap_or_else(|| Err(io::Error::other("the process exited unexpectedly"))))?;
    Ok(Process { pid: started.pid, ends, binds: started.binds })
}

/// Starts a process that only collects orphans, as the first of a PID namespace. Returns its ID and
/// that namespace.
pub(super) fn start_pause(program: &Program<'_>) -> Result<(u32, OwnedFd), Failure> {
    let started = reports::fork(|report| {
        // SAFETY: this is the child of a fork, which has one thread. After a failure, `reports::fork`
        // only writes to `report` and exits at once.
        let Err(failure) = unsafe { pause(program, report) };
        failure
    })?;
    Ok((started.pid, step("PID namespace", started.namespace.ok_or("the process exited unexpectedly"))?))
}

/// Turns the child into the process that collects orphans. Returns only on failure.
///
/// # Safety
///
/// The conditions of both [`enter_pod`] and [`finish_process`] must hold.
unsafe fn pause(program: &Program<'_>, report: &OwnedFd) -> Result<Infallible, Failure> {
    let (_, ends) = step("standard streams", stdio::create(StdioKind { stdin: true, terminal: None }))?;
    // SAFETY: the caller guarantees a single thread, and this function starts no other one.
    let shared_memory = unsafe { enter_pod(program, report) }?;
    let namespace = step("PID namespace", File::open("/proc/self/ns/pid"))?;
    step("PID namespace", reports::send(report, &Report::Namespace, Some(namespace.as_fd())))?;
    drop(namespace);
    // SAFETY: this function keeps no descriptor of its own, and uses only `report` from here on. The
    // caller guarantees the same.
    unsafe { finish_process(program, Some(ends), shared_memory, report) }?;
    step("signals", signals::block_all())?;
    step("report", rustix::net::shutdown(report, rustix::net::Shutdown::Both))?;
    loop {
        signals::next();
        while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
    }
}

/// Arguments as C strings, allocated before the fork.
#[derive(Debug)]
struct Command {
    args: Vec<CString>,
    env: Vec<CString>,
    /// Possible paths of the program, in search order.
    candidates: Vec<CString>,
}

impl Command {
    fn prepare(program: &Program<'_>) -> Result<Self, Failure> {
        let name = program
            .command
            .first()
            .filter(|name| !name.is_empty())
            .ok_or_else(|| Failure::Refused("the container has no command: set `command`".to_owned()))?;
        let text = |bytes: &[u8]| {
            CString::new(bytes).map_err(|_| Failure::Refused("the command contains a NUL character".to_owned()))
        };
        let args = program.command.iter().map(|arg| text(arg.as_bytes())).collect::<Result<_, _>>()?;
        let texts = program.launch.env.iter().map(|(name, value)| variable(name, value.as_bytes()));
        let binary = program.launch.binary_env.iter().map(|(name, value)| variable(name, value));
        let mut env: Vec<_> = texts.chain(binary).collect::<Result<_, _>>()?;
        if program.stdio.terminal.is_some() && !program.launch.env.iter().any(|(name, _)| name == "TERM") {
            env.push(c"TERM=xterm".to_owned());
        }
        let candidates = if name.contains('/') {
            vec![text(name.as_bytes())?]
        } else {
            let path = program.launch.env.iter().rev().find(|(k, _)| k == "PATH").map_or("", |(_, v)| v.as_str());
            let split = std::env::split_paths(OsStr::new(path)).filter(|d| !d.as_os_str().is_empty());
            split.map(|dir| text(dir.join(name).as_os_str().as_bytes())).collect::<Result<_, _>>()?
        };
        Ok(Command { args, env, candidates })
    }
}

fn variable(name: &str, value: &[u8]) -> Result<CString, Failure> {
    CString::new([name.as_bytes(), b"=", value].concat())
        .map_err(|_| Failure::Refused(format!("the variable {name:?} contains a NUL character")))
}

fn step<T, E: std::fmt::Display>(context: &str, result: Result<T, E>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Unavailable(format!("cannot prepare the process: {context}: {error}")))
}

/// Turns the child into the process of a container, up to the exec.
///
/// # Safety
///
/// The conditions of both [`enter_pod`] and [`finish_process`] must hold.
unsafe fn prepare_process(program: &Program<'_>, ends: Option<ChildEnds>, report: &OwnedFd) -> Result<(), Failure> {
    // SAFETY: the caller guarantees the conditions of both functions.
    unsafe {
        let shared_memory = enter_pod(program, report)?;
        finish_process(program, ends, shared_memory, report)
    }
}

/// Joins the cgroups and, in a pod with images, the namespaces. There it returns in another process,
/// with the result of [`Entry::enter`].
///
/// # Safety
///
/// The process must have a single thread, and must start no other one afterwards.
unsafe fn enter_pod(program: &Program<'_>, report: &OwnedFd) -> Result<Option<OwnedFd>, Failure> {
    oom::set_container_score(program.launch.oom_score);
    for mut file in &program.procs_files {
        step("control group", file.write_all(b"0"))?;
    }
    let Some(entry) = &program.entry else { return Ok(None) };
    let shared_memory = step("namespaces", entry.enter())?;
    let (turn, waiting) = step("fork", rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC).map(|(r, w)| (w, r)))?;
    // SAFETY: the caller guarantees a single thread, and nothing above starts another one.
    let forked = unsafe { namespaces::fork_sibling() };
    if let exec::Fork::Parent { child } = step("fork", forked)? {
        let _parent_gone = reports::send(report, &Report::Forked(child), None);
        exec::exit_now(0)
    }
    // Waits for the first child to end: its report must come first, and it has the shim's descriptors.
    drop(turn);
    step("fork", rustix::io::read(waiting, &mut [0]))?;
    Ok(shared_memory)
}

/// Gives the process its root, streams, limits and credentials. In an image, it closes all descriptors
/// from 3 on but `report`.
///
/// # Safety
///
/// The process must have a single thread. Whatever the result, the caller must afterwards neither use
/// nor drop a descriptor other than `report`. That includes those in `program`.
unsafe fn finish_process(
    program: &Program<'_>,
    ends: Option<ChildEnds>,
    shared_memory: Option<OwnedFd>,
    report: &OwnedFd,
) -> Result<(), Failure> {
    let launch = program.launch;
    let parent = rustix::process::getppid();
    step("session", rustix::process::setsid())?;
    signals::reset();
    // Set before anything is created, since mount points must be open to the container's user.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    if let Some(entry) = &program.entry {
        entry.change_root(launch, shared_memory)?;
    }
    let ends = ends.map_or_else(|| inner_terminal(program, report), Ok);
    step("standard streams", ends.and_then(|ends| ends.install(launch.credentials.user)))?;
    if let Some(name) = &launch.hostname {
        step("host name", exec::new_host_name(name))?;
    }
    if let Some(namespace) = &program.namespace {
        let kind = Some(rustix::thread::LinkNameSpaceType::Mount);
        step("mount namespace", rustix::thread::move_into_link_name_space(namespace.as_fd(), kind))?;
    } else if program.entry.is_none() && (!launch.mounts.is_empty() || launch.read_only_root) {
        mounts::build(&launch.mounts, launch.read_only_root, &program.scratch)?;
    }
    set_rlimits(launch.image.is_some())?;
    if launch.credentials.no_new_privs {
        step("no_new_privs", rustix::thread::set_no_new_privs(true))?;
    }
    if launch.rewrite_binds {
        step("bind filter", send_bind_filter(report))?;
    }
    if let Some(image) = &launch.image {
        // Paths of the image could otherwise lead to the host, through `/proc/self/fd`.
        // SAFETY: `ends` and `shared_memory` were consumed above, and the steps below use no descriptor
        // of `program`. The caller guarantees the same for the rest of the process.
        step("descriptors", unsafe { namespaces::close_all_but(report.as_fd()) })?;
        if launch.restrictions.seccomp.as_ref().is_none_or(|custom| custom.keeps_default) {
            step("seccomp", isolation::confine(image, launch.credentials.capabilities))?;
        }
    }
    step("ulimits", restrictions::set_ulimits(&launch.restrictions.ulimits))?;
    enter_directory(program)?;
    set_credentials(launch)?;
    if let Some(dir) = &launch.working_dir {
        // Repeated as the container's user, who must be able to enter it.
        std::env::set_current_dir(dir).map_err(|error| directory_failure(dir, &error))?;
    }
    step("parent death signal", rustix::process::set_parent_process_death_signal(Some(Signal::KILL)))?;
    if rustix::process::getppid() != parent {
        return Err(Failure::Unavailable("the shim exited while a process was starting".to_owned()));
    }
    exec::close_from_3_on_exec();
    Ok(())
}

/// Creates a terminal in the container, and sends its master to the shim.
fn inner_terminal(program: &Program<'_>, report: &OwnedFd) -> io::Result<ChildEnds> {
    let (master, ends) = stdio::terminal("/dev/pts/ptmx", program.stdio.terminal.unwrap_or_default())?;
    reports::send(report, &Report::Terminal, Some(master.as_fd())).map(|()| ends)
}

/// Disables core files by default, and sets a limit of open files that is independent of the host
/// program's.
fn set_rlimits(is_in_image: bool) -> Result<(), Failure> {
    let mut files = rustix::process::getrlimit(Resource::Nofile);
    if is_in_image {
        files.maximum = Some(files.maximum.unwrap_or(u64::MAX).min(MAX_OPEN_FILES));
    }
    let soft = files.maximum.map_or(SOFT_OPEN_FILES, |hard| hard.min(SOFT_OPEN_FILES));
    step("open files", rustix::process::setrlimit(Resource::Nofile, Rlimit { current: Some(soft), ..files }))?;
    let core = rustix::process::getrlimit(Resource::Core);
    step("core files", rustix::process::setrlimit(Resource::Core, Rlimit { current: Some(0), ..core }))
}

/// Installs the seccomp filter for binds in the calling process, and sends its descriptor to the
/// shim.
pub(super) fn send_bind_filter(report: &OwnedFd) -> io::Result<()> {
    reports::send(report, &Report::Binds, Some(seccomp::install()?.as_fd()))
}

fn enter_directory(program: &Program<'_>) -> Result<(), Failure> {
    let dir = program.launch.working_dir.as_deref().unwrap_or(&program.work_dir);
    match std::env::set_current_dir(dir) {
        Ok(()) => Ok(()),
        // A file system that restricts root (NFS) may still admit the container's user. Tried again
        // later as that user.
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied && program.launch.working_dir.is_some() => Ok(()),
        // In a separate mount namespace the pod's directory may be hidden. `/` always exists.
        Err(_) if program.launch.working_dir.is_none() => step("working directory", std::env::set_current_dir("/")),
        Err(error) => Err(directory_failure(dir, &error)),
    }
}

fn directory_failure(dir: &Path, error: &io::Error) -> Failure {
    let reason = match error.kind() {
        io::ErrorKind::NotFound => "no such file or directory: create it, or set another workingDir".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied: the container's user cannot enter it".to_owned(),
        _ => error.to_string(),
    };
    Failure::CannotRun { message: format!("working directory {}: {reason}", dir.display()), exit_code: 128 }
}

/// Groups first, then the user, then capabilities: each step needs privileges that the next one
/// drops.
fn set_credentials(launch: &Launch) -> Result<(), Failure> {
    let want = &launch.credentials;
    let caps = CapabilitySet::from_bits_retain(want.capabilities);
    if want.reduce_bounding_set {
        for bit in 0..64_u32 {
            let one = CapabilitySet::from_bits_retain(1 << bit);
            if !caps.contains(one) && rustix::thread::capability_is_in_bounding_set(one).unwrap_or(false) {
                step("bounding set", rustix::thread::remove_capability_from_bounding_set(one))?;
            }
        }
    }
    if let Some(groups) = &want.groups {
        let groups: Vec<_> = groups.iter().map(|g| rustix::process::Gid::from_raw(*g)).collect();
        step("supplemental groups", rustix::thread::set_thread_groups(&groups))?;
    }
    if let Some(group) = want.group {
        let gid = rustix::process::Gid::from_raw(group);
        step("group", rustix::thread::set_thread_res_gid(gid, gid, gid))?;
    }
    // A custom seccomp filter is installed last, so that it need not allow these steps. Without no_new_privs, that takes
    // CAP_SYS_ADMIN. The program does not get it: an exec derives the capabilities from the bounding set.
    let needs_admin = launch.restrictions.seccomp.is_some() && !want.no_new_privs;
    let held = if needs_admin { caps | CapabilitySet::SYS_ADMIN } else { caps };
    step("capabilities", rustix::thread::set_keep_capabilities(!held.is_empty()))?;
    if let Some(user) = want.user {
        let uid = rustix::process::Uid::from_raw(user);
        step("user", rustix::thread::set_thread_res_uid(uid, uid, uid))?;
    }
    // In an image, only root and programs with file capabilities keep them, as in containerd.
    let inheritable = if launch.image.is_some() { CapabilitySet::empty() } else { caps };
    let sets = rustix::thread::CapabilitySets { effective: held, permitted: held, inheritable };
    step("capabilities", rustix::thread::set_capabilities(None, sets))?;
    // Only ambient capabilities survive an exec as a non-root user.
    for bit in (0..64_u32).filter(|bit| inheritable.bits() & (1 << bit) != 0) {
        let one = CapabilitySet::from_bits_retain(1 << bit);
        step("ambient capabilities", rustix::thread::configure_capability_in_ambient_set(one, true))?;
    }
    Ok(())
}

/// Tries all possible paths of the program, as a shell does. Returns only on failure.
fn run(program: &Program<'_>, command: &Command) -> Failure {
    let name = program.command.first().map_or("", String::as_str);
    let cannot =
        |reason: &str, exit_code| Failure::CannotRun { message: format!("exec: {name:?}: {reason}"), exit_code };
    let mut denied = None;
    let mut pending_filter = program.launch.restrictions.seccomp.as_ref();
    for candidate in &command.candidates {
        let exists = || Path::new(OsStr::from_bytes(candidate.as_bytes())).exists();
        // The filter may forbid the calls that look for the program.
        if pending_filter.is_some() && !exists() {
            continue;
        }
        if let Err(failure) = step("seccomp", pending_filter.take().map_or(Ok(()), restrictions::install)) {
            return failure;
        }
        let error = exec::execve(candidate, &command.args, &command.env);
        match error.raw_os_error() {
            Some(libc::ENOENT) if exists() => {
                let message = "no such file or directory: the program exists, but its `#!` interpreter or dynamic \
                               loader does not";
                return cannot(message, 127);
            }
            Some(libc::ENOENT | libc::ENOTDIR) => {}
            Some(libc::EACCES | libc::EPERM) => denied = Some(candidate),
            Some(libc::ENOEXEC) => {
                let message = "exec format error: not a program for this machine, and not a script with `#!` in its \
                    first line";
                return cannot(message, 126);
            }
            Some(libc::E2BIG) => {
                return cannot("argument list too long: arguments and environment exceed the system's limit", 126);
            }
            _ => return cannot(&error.to_string(), 126),
        }
    }
    if let Some(candidate) = denied {
        let candidate = candidate.to_string_lossy();
        return cannot(&format!("permission denied: {candidate} is not executable for the container's user"), 126);
    }
    let location = match (name.contains('/'), &program.launch.image) {
        (false, _) => "in the container's PATH",
        (true, Some(_)) => "in the image",
        (true, None) => "on this node",
    };
    cannot(&format!("no such file or directory: program not found {location}"), 127)
}
