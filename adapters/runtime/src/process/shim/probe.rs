//! Tests whether binds can be rewritten on this host, with a child process.

use super::binds::{self, Binder};
use crate::process::sys::{exec, seccomp, signals};
use rustix::event::{PollFd, PollFlags, Timespec};
use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

/// Address that the test binds to.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 127, 127, 127);

/// Timeout of the test, which normally takes a millisecond.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the test. The error says what is missing.
pub(super) fn run() -> io::Result<()> {
    if !seccomp::sizes_fit().map_err(|e| explain("seccomp user notification (Linux 5.0)", &e))? {
        return Err(io::Error::other("the kernel's seccomp structures are larger than this program supports"));
    }
    // A free port at an address that nothing else uses.
    let port = TcpListener::bind((ADDRESS, 0))?.local_addr()?.port();
    let (ours, theirs) = std::os::unix::net::UnixDatagram::pair()?;
    match exec::fork()? {
        exec::Fork::Child => {
            signals::reset();
            let _killed_late = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
            exec::exit_now(child(port, &theirs.into()))
        }
        exec::Fork::Parent { child } => {
            drop(theirs);
            let result = supervise(&ours.into());
            super::tree::signal(child, rustix::process::Signal::KILL);
            result
        }
    }
}

fn explain(feature: &str, error: &io::Error) -> io::Error {
    io::Error::other(format!("{feature} is not available: {error}"))
}

/// Runs in the child: sends the listener, binds, and reports whether the address was rewritten.
fn child(port: u16, parent: &OwnedFd) -> i32 {
    let outcome = rustix::thread::set_no_new_privs(true)
        .map_err(io::Error::from)
        .and_then(|()| super::launch::send_bind_filter(parent))
        .and_then(|()| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)))
        .and_then(|socket| socket.local_addr());
    let text = match outcome {
        Ok(address) if address.ip() == IpAddr::V4(ADDRESS) => "ok".to_owned(),
        Ok(_) => "the bind bypassed the shim: pidfd_getfd (Linux 5.6) and process_vm_readv need CAP_SYS_PTRACE or \
            kernel.yama.ptrace_scope below 2"
            .to_owned(),
        Err(error) => format!("seccomp user notification: {error}"),
    };
    let sent = rustix::net::send(parent, text.as_bytes(), rustix::net::SendFlags::NOSIGNAL);
    i32::from(sent.is_err())
}

fn supervise(socket: &OwnedFd) -> io::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    let mut listener: Option<OwnedFd> = None;
    let mut binder = Binder::new(ADDRESS);
    while Instant::now() < deadline {
        let mut polled = vec![PollFd::new(socket, PollFlags::IN)];
        polled.extend(listener.iter().map(|fd| PollFd::from_borrowed_fd(fd.as_fd(), PollFlags::IN)));
        rustix::event::poll(&mut polled, Some(&Timespec { tv_sec: 1, tv_nsec: 0 }))?;
        let ready: Vec<bool> = polled.iter().map(|p| !p.revents().is_empty()).collect();
        if let Some(listener) = listener.as_ref().filter(|_| ready.get(1) == Some(&true)) {
            binds::handle(listener, &mut binder)?;
        }
        if ready.first() == Some(&true) {
            match super::reports::receive(socket)? {
                (Some(fd), _) => listener = Some(fd),
                (None, text) if text == b"ok" => return Ok(()),
                (None, text) => return Err(io::Error::other(String::from_utf8_lossy(&text).into_owned())),
            }
        }
    }
    Err(io::Error::other("the check for bind rewriting support timed out"))
}
