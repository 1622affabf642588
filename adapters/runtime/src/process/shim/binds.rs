//! Rewrites wildcard binds of a container to the pod's address, so that pods on one host do not
//! conflict.
//!
//! A bind to `0.0.0.0:8080` becomes `POD_IP:8080`, and one to `[::]:8080` on a dual-stack socket
//! becomes `[::ffff:POD_IP]:8080`. Port 0 and explicit addresses are left to the kernel, and so are
//! all unclear cases.
//!
//! Pods have no IPv6 address:
//!
//! - An IPv6-only socket is bound to the IPv4 address, which serves a program that has no other
//!   socket.
//! - A program with one socket per family on the same port keeps both, and the kernel gives
//!   connections to the IPv4 one.
//! - If the IPv4 socket came first and does not share its port, the other one gets a random port.
//!
//! The container gains no privilege by this: the socket is its own, and the address belongs to its
//! pod. Ports below 1024 are opened with the shim's privilege, since a pod owns its address.
//!
//! The memory of the caller is read before the call is known to be still pending, and used only
//! after that check. A thread that changes the address in the meantime has no effect, since the
//! call uses the copy.

use crate::process::sys::exec::read_memory;
use crate::process::sys::seccomp::{self, Call, Response};
use rustix::io::Errno;
use rustix::net::{SocketType, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, OwnedFd};

/// The result of a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A process is about to listen.
    Listening,
    Nothing,
}

/// The address of a pod, and the ports that its sockets share.
#[derive(Debug)]
pub(super) struct Binder {
    pod: Ipv4Addr,
    /// Ports of IPv6-only sockets.
    shared: BTreeSet<u16>,
}

impl Binder {
    pub(super) fn new(pod: Ipv4Addr) -> Self {
        Binder { pod, shared: BTreeSet::new() }
    }
}

/// Handles the next pending call.
pub(super) fn handle(listener: &OwnedFd, binder: &mut Binder) -> io::Result<Outcome> {
    let fd = listener.as_fd();
    let call = match seccomp::receive(fd) {
        Ok(call) => call,
        // The caller died before its notification was received.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::Interrupted) => {
            return Ok(Outcome::Nothing);
        }
        Err(error) => return Err(error),
    };
    let response = match call.call {
        Call::Bind => bind(listener, &call, binder).unwrap_or(Response::Continue),
        Call::Listen | Call::Other => Response::Continue,
    };
    match seccomp::respond(fd, call.id, response) {
        Ok(()) if call.call == Call::Listen => Ok(Outcome::Listening),
        // A killed caller needs no response.
        Ok(()) | Err(_) => Ok(Outcome::Nothing),
    }
}

/// Performs a bind for the caller. Returns `None` if the kernel should perform it unchanged.
fn bind(listener: &OwnedFd, call: &seccomp::Notification, binder: &mut Binder) -> Option<Response> {
    let [fd, address, length, ..] = call.args;
    let mut bytes = [0_u8; 28];
    let size = usize::try_from(length).ok()?.min(bytes.len());
    let read = read_memory(call.thread, address, &mut bytes[..size]).ok()?;
    let requested = wildcard(&bytes[..read])?;
    let process = open_process(call.thread)?;
    if !seccomp::is_pending(listener.as_fd(), call.id) {
        return Some(Response::Errno(libc::EINTR));
    }
    let fd = i32::try_from(fd & 0xffff_ffff).ok()?;
    let socket = rustix::process::pidfd_getfd(&process, fd, PidfdGetfdFlags::empty()).ok()?;
    let Target { address: target, v6_only } = target(&socket, requested, binder.pod)?;
    if v6_only {
        return Some(bind_v6_only(&socket, target, binder));
    }
    let mut bound = rustix::net::bind(&socket, &target);
    if bound == Err(Errno::ADDRINUSE) && binder.shared.contains(&target.port()) {
        let _refused = sockopt::set_socket_reuseport(&socket, true);
        bound = rustix::net::bind(&socket, &target);
    }
    Some(match bound {
        Ok(()) => Response::Done,
        // A caller that a signal interrupted after the bind repeats the call (on kernels that allow
        // it).
        Err(Errno::INVAL) if is_bound_to(&socket, target) => Response::Done,
        Err(error) => Response::Errno(error.raw_os_error()),
    })
}

/// Binds an IPv6-only socket to the pod's IPv4 address, alongside one for IPv4.
fn bind_v6_only(socket: &OwnedFd, target: SocketAddr, binder: &mut Binder) -> Response {
    let reuse_port = sockopt::socket_reuseport(socket).unwrap_or(false);
    let any_port = SocketAddr::new(target.ip(), 0);
    let bound = sockopt::set_ipv6_v6only(socket, false)
        .and_then(|()| sockopt::set_socket_reuseport(socket, true))
        .and_then(|()| match rustix::net::bind(socket, &target) {
            Ok(()) => {
                binder.shared.insert(target.port());
                Ok(())
            }
            Err(Errno::ADDRINUSE) => {
                let _ignored = sockopt::set_socket_reuseport(socket, reuse_port);
                rustix::net::bind(socket, &any_port)
            }
            Err(error) => Err(error),
        });
    match bound {
        Ok(()) => Response::Done,
        Err(error) => Response::Errno(error.raw_os_error()),
    }
}

/// A bind to all addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wildcard {
    V4 { port: u16 },
    V6 { port: u16 },
}

/// Parses a `sockaddr`. Returns `Some` for a wildcard address with a port.
fn wildcard(bytes: &[u8]) -> Option<Wildcard> {
    let family = u16::from_ne_bytes(*bytes.first_chunk()?);
    let port = u16::from_be_bytes([*bytes.get(2)?, *bytes.get(3)?]);
    let zero = |range: std::ops::Range<usize>| bytes.get(range).is_some_and(|part| part.iter().all(|b| *b == 0));
    match i32::from(family) {
        _ if port == 0 => None,
        // The kernel requires at least 16 bytes for this family, and 24 for the other. Leave the
        // error to it.
        libc::AF_INET if bytes.len() >= 16 && zero(4..8) => Some(Wildcard::V4 { port }),
        libc::AF_INET6 if bytes.len() >= 24 && zero(8..24) => Some(Wildcard::V6 { port }),
        _ => None,
    }
}

/// The replacement address of a bind.
struct Target {
    address: SocketAddr,
    /// The socket is IPv6-only.
    v6_only: bool,
}

/// Returns the pod's address in the family of the socket, or `None` if the bind is to stay
/// unchanged.
fn target(socket: &OwnedFd, requested: Wildcard, pod: Ipv4Addr) -> Option<Target> {
    let kind = sockopt::socket_type(socket).ok()?;
    if kind != SocketType::STREAM && kind != SocketType::DGRAM {
        return None;
    }
    let domain = sockopt::socket_domain(socket).ok()?;
    match requested {
        Wildcard::V4 { port } if domain == rustix::net::AddressFamily::INET => {
            Some(Target { address: SocketAddr::V4(SocketAddrV4::new(pod, port)), v6_only: false })
        }
        Wildcard::V6 { port } if domain == rustix::net::AddressFamily::INET6 => {
            let address = SocketAddr::V6(SocketAddrV6::new(pod.to_ipv6_mapped(), port, 0, 0));
            Some(Target { address, v6_only: sockopt::ipv6_v6only(socket).ok()? })
        }
        Wildcard::V4 { .. } | Wildcard::V6 { .. } => None,
    }
}

fn is_bound_to(socket: &OwnedFd, target: SocketAddr) -> bool {
    rustix::net::getsockname(socket)
        .ok()
        .and_then(|name| SocketAddr::try_from(name).ok())
        .is_some_and(|name| name.port() == target.port() && canonical(name.ip()) == canonical(target.ip()))
}

fn canonical(ip: IpAddr) -> IpAddr {
    ip.to_canonical()
}

/// Opens the process of a thread. Older kernels accept only the main thread.
fn open_process(thread: u32) -> Option<OwnedFd> {
    let open = |id: u32| rustix::process::pidfd_open(Pid::from_raw(id.cast_signed())?, PidfdFlags::empty()).ok();
    open(thread).or_else(|| {
        let status = std::fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
        open(status.lines().find_map(|line| line.strip_prefix("Tgid:"))?.trim().parse().ok()?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v4(ip: [u8; 4], port: u16) -> Vec<u8> {
        let mut bytes = (libc::AF_INET as u16).to_ne_bytes().to_vec();
        bytes.extend(port.to_be_bytes());
        bytes.extend(ip);
        bytes.extend([0; 8]);
        bytes
    }

    fn v6(last: u8, port: u16) -> Vec<u8> {
        let mut bytes = (libc::AF_INET6 as u16).to_ne_bytes().to_vec();
        bytes.extend(port.to_be_bytes());
        bytes.extend([9, 9, 9, 9]);
        bytes.extend([0; 15]);
        bytes.push(last);
        bytes.extend([0; 4]);
        bytes
    }

    #[test]
    fn only_wildcards_with_a_port_are_rewritten() {
        assert_eq!(wildcard(&v4([0; 4], 80)), Some(Wildcard::V4 { port: 80 }));
        assert_eq!(wildcard(&v4([0; 4], 0)), None);
        assert_eq!(wildcard(&v4([127, 0, 0, 1], 80)), None);
        assert_eq!(wildcard(&v4([0; 4], 80)[..15]), None);
        assert_eq!(wildcard(&v6(0, 80)), Some(Wildcard::V6 { port: 80 }));
        assert_eq!(wildcard(&v6(0, 80)[..24]), Some(Wildcard::V6 { port: 80 }));
        assert_eq!(wildcard(&v6(1, 80)), None);
        assert_eq!(wildcard(&v6(0, 0)), None);
        assert_eq!(wildcard(&[]), None);
        assert_eq!(wildcard(&[1, 0, 47, 116, 109, 112]), None);
    }
}
