//! Turns a new process into the shim of a pod.

use super::{isolation, network, state};
use crate::layout;
use crate::process::claim;
use crate::process::oom;
use crate::process::record::{self, ProcessId};
use crate::process::sys::exec;
use crate::process::wire::{READY, parse_start_report};
use rustix::process::{Resource, Rlimit};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Forks a detached process, and waits until it reports that its socket is ready.
pub(super) fn detach(dir: &Path, run: fn(&Path, fs::File) -> !) -> io::Result<()> {
    let dir = fs::canonicalize(dir)?;
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    match exec::fork()? {
        exec::Fork::Parent { .. } => {
            drop(writer);
            parse_start_report(&io::read_to_string(fs::File::from(reader))?)
        }
        exec::Fork::Child => {
            drop(reader);
            run(&dir, writer.into())
        }
    }
}

/// Runs the shim in the calling process. Closes `report` once its socket is ready.
pub(super) fn run(dir: &Path, mut report: fs::File) -> ! {
    let code = match become_shim(dir) {
        Ok(mut shim) => {
            // A new agent adopts the shim if the one that asked for it has ended.
            let _agent_gone = report.write_all(READY.as_bytes());
            drop(report);
            i32::from(shim.run().is_err())
        }
        Err(error) => {
            let _agent_gone = write!(report, "{error}");
            1
        }
    };
    exec::exit_now(code)
}

fn become_shim(dir: &Path) -> io::Result<state::Shim> {
    let sandbox: record::SandboxFile = record::read_json(&dir.join(layout::SANDBOX))?.ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::NotFound,
            format!("the pod directory {} does not contain {}", dir.display(), layout::SANDBOX),
        )
    })?;
    rustix::process::setsid()?;
    oom::protect_from_oom_killer();
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    rustix::process::set_child_subreaper(rustix::process::Pid::from_raw(1))?;
    // The name in process lists. The current directory shows the pod.
    rustix::thread::set_name(c"steer-shim")?;
    // That directory also makes the socket's path short enough for its address.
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
    let mut namespaces = None;
    let mut network = None;
    if let Some(isolation) = &sandbox.isolation {
        // Each connection of the pod takes a descriptor.
        let files = rustix::process::getrlimit(Resource::Nofile);
        rustix::process::setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
        namespaces = Some(isolation::PodNamespaces::enter(dir, &sandbox.spec.hostname, &sandbox.spec.options)?);
        network = address
            .take()
            .map(|listener| network::Network::create(&sandbox.spec, sandbox.ip, isolation, listener))
            .transpose()?;
    }
    let locks = [lock.into()].into_iter().chain(address.map(Into::into)).collect();
    let mut shim = state::Shim::new(PathBuf::from(dir), sandbox, listener, locks)?;
    (shim.namespaces, shim.network) = (namespaces, network);
    record::write_json(Path::new(layout::SHIM), &ProcessId::of(std::process::id())?, false)?;
    Ok(shim)
}
