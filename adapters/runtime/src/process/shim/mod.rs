//! The shim: one small process per pod, which outlives the agent.
//!
//! It has a single thread, so that it can fork and set up children with ordinary code. One `poll`
//! waits for everything: its socket, its children, their output, and their binds.

mod binds;
mod commands;
mod connection;
mod containers;
mod entries;
mod isolation;
mod launch;
mod lease;
mod log_writer;
mod mounts;
mod network;
mod probe;
mod reports;
mod running;
mod server;
mod session;
mod state;
mod stdio;
mod streams;
mod tasks;
mod termination;
mod tree;

use crate::process::claim;
use crate::process::layout;
use crate::process::record::{self, ProcessId};
use crate::process::sys::exec;
use rustix::process::{Resource, Rlimit};
use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// First argument that turns a host program into a shim.
const ARGUMENT: &str = "__shim";

/// Runs the shim if the program was started as one (first argument `__shim`), and does not return
/// then. Call it first in `main`, before any thread is started.
pub fn init() {
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|first| first == ARGUMENT) {
        let code = shim_main(args.collect());
        exec::exit_now(i32::from(code != ExitCode::SUCCESS));
    }
}

/// Runs the shim. `args` are the arguments that the runtime adds to [`super::ProcessConfig::shim`]:
/// `run DIRECTORY`, `task JSON` or `probe`.
///
/// The program must have a single thread. Returns in the started process once the shim runs
/// detached from it.
pub fn shim_main(args: Vec<OsString>) -> ExitCode {
    let mut args = args.into_iter();
    let result = match (args.next().as_ref().and_then(|a| a.to_str()), args.next()) {
        (Some("run"), Some(dir)) => detach(Path::new(&dir)),
        (Some("task"), Some(task)) => tasks::run(&task),
        (Some("probe"), None) => probe::run(),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "steer starts the shim itself")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _no_reader = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

/// Forks the shim as a detached process, and waits until its socket is ready.
fn detach(dir: &Path) -> io::Result<()> {
    exec::close_from_3();
    let dir = fs::canonicalize(dir)?;
    let sandbox: record::SandboxFile = record::read_json(&dir.join(layout::SANDBOX))?.ok_or_else(|| {
        io::Error::new(io::ErrorKind::NotFound, format!("{} has no {}", dir.display(), layout::SANDBOX))
    })?;
    if sandbox.isolation.is_some() {
        isolation::restart_read_only()?;
    }
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    match exec::fork()? {
        exec::Fork::Parent { .. } => {
            drop(writer);
            let mut text = String::new();
            fs::File::from(reader).read_to_string(&mut text)?;
            match text.as_str() {
                "ready" => Ok(()),
                "" => Err(io::Error::other("the shim ended before it was ready")),
                error => Err(io::Error::other(error.to_owned())),
            }
        }
        exec::Fork::Child => {
            drop(reader);
            let mut writer = fs::File::from(writer);
            let code = match become_shim(&dir, sandbox) {
                Ok(mut shim) => {
                    let written = writer.write_all(b"ready");
                    drop(writer);
                    i32::from(written.and_then(|()| shim.run()).is_err())
                }
                Err(error) => {
                    let _parent_gone = write!(writer, "{error}");
                    1
                }
            };
            exec::exit_now(code)
        }
    }
}

fn become_shim(dir: &Path, sandbox: record::SandboxFile) -> io::Result<state::Shim> {
    rustix::process::setsid()?;
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    rustix::process::set_child_subreaper(rustix::process::Pid::from_raw(1))?;
    // The name in process lists. The arguments show the rest.
    rustix::thread::set_name(c"steer-shim")?;
    // The current directory also makes the socket's path short enough for its address.
    std::env::set_current_dir(dir)?;
    let log = fs::OpenOptions::new().create(true).append(true).mode(0o600).open(layout::SHIM_LOG)?;
    let null = fs::File::open("/dev/null")?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&log)?;
    rustix::stdio::dup2_stderr(&log)?;
    let lock = fs::OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(layout::LOCK)?;
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| io::Error::other("this pod already has a shim"))?;
    match fs::remove_file(layout::SOCKET) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = std::os::unix::net::UnixListener::bind(layout::SOCKET)?;
    fs::set_permissions(layout::SOCKET, fs::Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;
    let mut address = (!sandbox.is_on_host_network()).then(|| claim::claim(sandbox.ip)).transpose()?;
    let (mut namespaces, mut network) = (None, None);
    if let Some(isolation) = &sandbox.isolation {
        // Each connection of the pod takes a descriptor.
        let files = rustix::process::getrlimit(Resource::Nofile);
        rustix::process::setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
        namespaces = Some(isolation::PodNamespaces::enter(dir, &sandbox.spec.hostname, &isolation.options)?);
        network =
            address.take().map(|listener| network::Network::create(sandbox.ip, isolation, listener)).transpose()?;
    }
    let locks = [lock.into()].into_iter().chain(address.map(Into::into)).collect();
    let mut shim = state::Shim::new(PathBuf::from(dir), sandbox, listener, locks)?;
    (shim.namespaces, shim.network) = (namespaces, network);
    record::write_json(Path::new(layout::SHIM), &ProcessId::of(std::process::id())?, false)?;
    Ok(shim)
}
