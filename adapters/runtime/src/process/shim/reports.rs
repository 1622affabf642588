//! The reports of a starting process to the shim, over a socket that exec closes. So the shim knows
//! whether the program is running, or why not.

use super::tree;
use crate::process::sys::exec;
use crate::process::wire::Failure;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::time::Duration;
use steersman_network::descriptors;

/// Time from fork to exec. A slow start is usually caused by a network file system that does not
/// respond.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a report. Longer failures lose their text.
const MAX_REPORT_BYTES: usize = 8192;

/// One message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The program runs in this other child of the shim.
    Forked(u32),
    /// Comes with the listener of the seccomp filter for binds.
    Binds,
    /// Comes with the master of a terminal in the container.
    Terminal,
    /// Comes with the PID namespace of the process.
    Namespace,
    Failed(Failure),
}

/// The reports of a process that has started.
#[derive(Debug, Default)]
pub(super) struct Started {
    pub(super) pid: u32,
    pub(super) binds: Option<OwnedFd>,
    pub(super) terminal: Option<OwnedFd>,
    pub(super) namespace: Option<OwnedFd>,
}

/// Sends a report to the shim.
pub(super) fn send(socket: &OwnedFd, report: &Report, descriptor: Option<BorrowedFd<'_>>) -> io::Result<()> {
    descriptors::send(socket.as_fd(), &serde_json::to_vec(report)?, descriptor)
}

/// Forks a child that calls `become_program`, and waits until it has closed its socket. The function
/// returns only on failure.
pub(super) fn fork(become_program: impl FnOnce(&OwnedFd) -> Failure) -> Result<Started, Failure> {
    let unavailable = |error: io::Error| Failure::Unavailable(format!("cannot start a process: {error}"));
    let pair = rustix::net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None);
    let (ours, theirs) = pair.map_err(|error| unavailable(error.into()))?;
    let exec::Fork::Parent { child } = exec::fork().map_err(unavailable)? else {
        drop(ours);
        let _parent_gone = send(&theirs, &Report::Failed(become_program(&theirs)), None);
        exec::exit_now(127)
    };
    drop(theirs);
    let mut started = Started { pid: child, ..Started::default() };
    match collect(&ours, &mut started) {
        Ok(()) => Ok(started),
        Err(failure) => {
            tree::signal(started.pid, Signal::KILL);
            Err(failure)
        }
    }
}

fn collect(socket: &OwnedFd, started: &mut Started) -> Result<(), Failure> {
    let timeout = rustix::event::Timespec { tv_sec: START_TIMEOUT.as_secs().cast_signed(), tv_nsec: 0 };
    loop {
        let mut polled = [rustix::event::PollFd::new(socket, rustix::event::PollFlags::IN)];
        if rustix::event::poll(&mut polled, Some(&timeout)) == Ok(0) {
            return Err(Failure::Unavailable(format!(
                "the program did not start within {} s: check that its file system is responding",
                START_TIMEOUT.as_secs()
            )));
        }
        let (descriptor, text) = receive(socket)
            .map_err(|error| Failure::Unavailable(format!("cannot read the status of a started program: {error}")))?;
        match serde_json::from_slice(&text) {
            _ if text.is_empty() => return Ok(()),
            Ok(Report::Forked(pid)) => started.pid = pid,
            Ok(Report::Binds) => started.binds = descriptor,
            Ok(Report::Terminal) => started.terminal = descriptor,
            Ok(Report::Namespace) => started.namespace = descriptor,
            Ok(Report::Failed(failure)) => return Err(failure),
            Err(_) => return Err(Failure::Unavailable("cannot start the program".to_owned())),
        }
    }
}

/// Receives one message of a child: an optional descriptor, and its text.
pub(super) fn receive(socket: &OwnedFd) -> io::Result<(Option<OwnedFd>, Vec<u8>)> {
    let mut bytes = [0_u8; MAX_REPORT_BYTES];
    let (length, descriptor) = descriptors::receive(socket.as_fd(), &mut bytes)?;
    Ok((descriptor, bytes[..length].to_vec()))
}
