//! Starts one process with the identity, environment and mounts of a container.
//!
//! The shim forks. The child sets up the container's process step by step, and reports the first
//! failure over a socket that exec closes. So the parent knows whether the program is running, or
//! why not.

use super::mounts;
use super::stdio::{self, ChildEnds, ParentEnds, StdioKind};
use crate::process::sys::{exec, seccomp, signals};
use crate::process::wire::{Failure, Launch};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::process::{Resource, Rlimit, Signal};
use rustix::thread::CapabilitySet;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time from fork to exec. A slow start is usually caused by a network file system that does not
/// respond.
const START_TIMEOUT: Duration = Duration::from_secs(20);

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
pub(super) fn start(program: &Program<'_>) -> Result<Process, Failure> {
    let command = Command::prepare(program)?;
    let unavailable =
        |context: &str, e: io::Error| Failure::Unavailable(format!("cannot start a process: {context}: {e}"));
    let (ours, theirs) =
        rustix::net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)
            .map_err(|e| unavailable("socket pair", e.into()))?;
    let (ends, child_ends) = stdio::create(program.stdio).map_err(|e| unavailable("standard streams", e))?;
    match exec::fork().map_err(|e| unavailable("fork", e))? {
        exec::Fork::Child => {
            drop(ours);
            let failure = become_program(program, &command, child_ends, &theirs);
            let text = serde_json::to_vec(&failure).unwrap_or_default();
            let _parent_gone = rustix::net::send(&theirs, &text, SendFlags::NOSIGNAL);
            exec::exit_now(127)
        }
        exec::Fork::Parent { child } => {
            drop((theirs, child_ends));
            match await_exec(&ours) {
                Ok(binds) => Ok(Process { pid: child, ends, binds }),
                Err(failure) => {
                    kill(child);
                    Err(failure)
                }
            }
        }
    }
}

fn kill(pid: u32) {
    if let Some(pid) = rustix::process::Pid::from_raw(pid.cast_signed()) {
        let _gone = rustix::process::kill_process(pid, Signal::KILL);
    }
}

/// Reads the child's reports until exec closes the socket: at most one descriptor, or a failure.
fn await_exec(socket: &OwnedFd) -> Result<Option<OwnedFd>, Failure> {
    let mut binds = None;
    let timeout = rustix::event::Timespec { tv_sec: START_TIMEOUT.as_secs().cast_signed(), tv_nsec: 0 };
    let hung = || {
        Failure::Unavailable(format!(
            "the program did not start within {} s: check that its file system responds",
            START_TIMEOUT.as_secs()
        ))
    };
    loop {
        let mut polled = [rustix::event::PollFd::new(socket, rustix::event::PollFlags::IN)];
        match rustix::event::poll(&mut polled, Some(&timeout)) {
            Ok(0) => return Err(hung()),
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(Failure::Unavailable(format!("cannot wait for a started program: {error}"))),
        }
        let (fd, text) = receive_report(socket)
            .map_err(|e| Failure::Unavailable(format!("cannot read the status of a started program: {e}")))?;
        binds = fd.or(binds);
        match text.as_slice() {
            [] => return Ok(binds),
            [b'L'] => {}
            text => {
                return Err(serde_json::from_slice(text)
                    .unwrap_or_else(|_| Failure::Unavailable("cannot start the program".to_owned())));
            }
        }
    }
}

/// Receives one message of a child: its text, and an optional descriptor.
pub(super) fn receive_report(socket: &OwnedFd) -> io::Result<(Option<OwnedFd>, Vec<u8>)> {
    let mut bytes = [0_u8; 8192];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = rustix::net::RecvAncillaryBuffer::new(&mut space);
    let received =
        rustix::net::recvmsg(socket, &mut [IoSliceMut::new(&mut bytes)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let fd = control.drain().find_map(|message| match message {
        rustix::net::RecvAncillaryMessage::ScmRights(mut fds) => fds.next(),
        _ => None,
    });
    Ok((fd, bytes[..received.bytes].to_vec()))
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
            CString::new(bytes)
                .map_err(|_| Failure::Refused("the command or environment contains a NUL character".to_owned()))
        };
        let args = program.command.iter().map(|arg| text(arg.as_bytes())).collect::<Result<_, _>>()?;
        let mut env: Vec<_> =
            program.launch.env.iter().map(|(k, v)| text(format!("{k}={v}").as_bytes())).collect::<Result<_, _>>()?;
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

/// Runs in the child. Returns only on failure.
fn become_program(program: &Program<'_>, command: &Command, ends: ChildEnds, report: &OwnedFd) -> Failure {
    let result = prepare_process(program, ends, report);
    match result {
        Err(failure) => failure,
        Ok(()) => run(program, command),
    }
}

fn step<T, E: std::fmt::Display>(context: &str, result: Result<T, E>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Unavailable(format!("cannot prepare the process: {context}: {error}")))
}

fn prepare_process(program: &Program<'_>, ends: ChildEnds, report: &OwnedFd) -> Result<(), Failure> {
    let launch = program.launch;
    let parent = rustix::process::getppid();
    step("session", rustix::process::setsid())?;
    signals::reset();
    // Set before anything is created, since mount points must be open to the container's user.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    step("standard streams", ends.install(launch.credentials.user))?;
    for mut file in &program.procs_files {
        step("control group", file.write_all(b"0"))?;
    }
    if let Some(name) = &launch.hostname {
        step("host name", exec::new_host_name(name))?;
    }
    if let Some(namespace) = &program.namespace {
        let kind = Some(rustix::thread::LinkNameSpaceType::Mount);
        step("mount namespace", rustix::thread::move_into_link_name_space(namespace.as_fd(), kind))?;
    } else if !launch.mounts.is_empty() || launch.read_only_root {
        mounts::build(&launch.mounts, launch.read_only_root, &program.scratch)?;
    }
    set_rlimits()?;
    if launch.credentials.no_new_privs {
        step("no_new_privs", rustix::thread::set_no_new_privs(true))?;
    }
    if launch.rewrite_binds {
        step("bind filter", send_bind_filter(report))?;
    }
    enter_directory(program)?;
    set_credentials(launch)?;
    if let Some(dir) = &launch.working_dir {
        // Repeated as the container's user, who must be able to enter it.
        std::env::set_current_dir(dir).map_err(|error| directory_failure(dir, &error))?;
    }
    step("parent death signal", rustix::process::set_parent_process_death_signal(Some(Signal::KILL)))?;
    if rustix::process::getppid() != parent {
        return Err(Failure::Unavailable("the shim ended while a process was starting".to_owned()));
    }
    exec::close_from_3_on_exec();
    Ok(())
}

/// Disables core files by default, and sets a limit of open files that is independent of the host
/// program's.
fn set_rlimits() -> Result<(), Failure> {
    let files = rustix::process::getrlimit(Resource::Nofile);
    let soft = files.maximum.map_or(SOFT_OPEN_FILES, |hard| hard.min(SOFT_OPEN_FILES));
    step("open files", rustix::process::setrlimit(Resource::Nofile, Rlimit { current: Some(soft), ..files }))?;
    let core = rustix::process::getrlimit(Resource::Core);
    step("core files", rustix::process::setrlimit(Resource::Core, Rlimit { current: Some(0), ..core }))
}

/// Installs the seccomp filter for binds in the calling process, and sends its descriptor to the
/// shim.
pub(super) fn send_bind_filter(report: &OwnedFd) -> io::Result<()> {
    let listener = seccomp::install()?;
    let fds = [listener.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = rustix::net::SendAncillaryBuffer::new(&mut space);
    control.push(rustix::net::SendAncillaryMessage::ScmRights(&fds));
    rustix::net::sendmsg(report, &[IoSlice::new(b"L")], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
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
    step("capabilities", rustix::thread::set_keep_capabilities(!caps.is_empty()))?;
    if let Some(user) = want.user {
        let uid = rustix::process::Uid::from_raw(user);
        step("user", rustix::thread::set_thread_res_uid(uid, uid, uid))?;
    }
    let sets = rustix::thread::CapabilitySets { effective: caps, permitted: caps, inheritable: caps };
    step("capabilities", rustix::thread::set_capabilities(None, sets))?;
    // Only ambient capabilities survive an exec as a non-root user.
    for bit in (0..64_u32).filter(|bit| caps.bits() & (1 << bit) != 0) {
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
    for candidate in &command.candidates {
        let error = exec::execve(candidate, &command.args, &command.env);
        match error.raw_os_error() {
            Some(libc::ENOENT) if Path::new(OsStr::from_bytes(candidate.as_bytes())).exists() => {
                let message = "no such file or directory: its interpreter (in the first line, or its loader) does not \
                    exist";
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
    let location = if name.contains('/') { "on this node" } else { "in the container's PATH" };
    cannot(&format!("no such file or directory: program not found {location}"), 127)
}
