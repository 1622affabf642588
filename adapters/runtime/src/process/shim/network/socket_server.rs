//! The shim's side of [`steersman_network::pod_sockets`]: hands out sockets of the pod's namespace, and its device.

use super::device::Device;
use super::namespace::on_thread;
use super::poller::{Poller, Source};
use crate::process::user_namespace::is_in_user_namespace;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, netlink};
use rustix::process::Pid;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};
use steersman_network::descriptors;
use steersman_network::pod_sockets::{Wanted, is_same_user};

/// TCP sockets that are created at once, since entering the namespace costs more than they do.
const SOCKET_BATCH: usize = 16;
/// Time for which a process ID is taken to mean the same process.
const VERIFIED_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct SocketServer {
    listener: UnixListener,
    connections: slab::Slab<UnixStream>,
    spare_sockets: Vec<OwnedFd>,
    /// The last process that was found on the host, and when.
    verified: Option<(Pid, Instant)>,
}

impl SocketServer {
    pub(super) fn new(listener: UnixListener, poller: &Poller) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        poller.add(&listener, Source::Listener)?;
        Ok(SocketServer { listener, connections: slab::Slab::new(), spare_sockets: Vec::new(), verified: None })
    }

    /// Accepts one connection. The next is another event, so that a flood cannot occupy the shim.
    pub(super) fn accept(&mut self, poller: &Poller) {
        let Ok((connection, _)) = self.listener.accept() else { return };
        if !is_same_user(&connection) || !self.is_on_host(&connection) {
            return;
        }
        let entry = self.connections.vacant_entry();
        let source = Source::SocketClient(entry.key() as u32);
        if connection.set_nonblocking(true).and_then(|()| poller.add(&connection, source)).is_ok() {
            entry.insert(connection);
        }
    }

    /// Returns whether a client has the root directory of the host. Containers with `hostNetwork` see
    /// the abstract socket too, and their root is the same user.
    fn is_on_host(&mut self, connection: &UnixStream) -> bool {
        let Ok(peer) = rustix::net::sockopt::socket_peercred(connection) else { return false };
        if self.verified.is_some_and(|(pid, at)| pid == peer.pid && at.elapsed() < VERIFIED_PERIOD) {
            return true;
        }
        // With `hidepid`, a user namespace does not see the other processes of its user.
        let is_on_host = root_mount(&peer.pid.as_raw_pid().to_string())
            .map_or_else(|_| is_in_user_namespace(), |root| root_mount("self").is_ok_and(|own| own == root));
        self.verified = is_on_host.then(|| (peer.pid, Instant::now()));
        is_on_host
    }

    pub(super) fn respond(&mut self, id: u32, namespace: BorrowedFd<'_>, device: Option<&Device>) {
        match self.try_respond(id as usize, namespace, device) {
            Ok(Wanted::Device) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Ok(_) | Err(_) => drop(self.connections.try_remove(id as usize)),
        }
    }

    fn try_respond(&mut self, id: usize, namespace: BorrowedFd<'_>, device: Option<&Device>) -> io::Result<Wanted> {
        let connection = self.connections.get_mut(id).ok_or(io::ErrorKind::NotFound)?;
        let mut request = [0];
        connection.read_exact(&mut request)?;
        let wanted = Wanted::from_byte(request[0]).ok_or(io::ErrorKind::InvalidData)?;
        let socket = match wanted {
            Wanted::Device => None,
            Wanted::Routing if device.is_some() => return Err(io::ErrorKind::InvalidInput.into()),
            Wanted::Routing => Some(create_netlink(namespace, None)?),
            Wanted::Diagnosis => Some(create_netlink(namespace, Some(netlink::SOCK_DIAG))?),
            Wanted::TcpV6 => create_sockets(namespace, AddressFamily::INET6, SocketType::STREAM, 1)?.pop(),
            Wanted::Udp => create_sockets(namespace, AddressFamily::INET, SocketType::DGRAM, 1)?.pop(),
            Wanted::Tcp => {
                if self.spare_sockets.is_empty() {
                    self.spare_sockets =
                        create_sockets(namespace, AddressFamily::INET, SocketType::STREAM, SOCKET_BATCH)?;
                }
                self.spare_sockets.pop()
            }
        };
        let descriptor = socket.as_ref().map(OwnedFd::as_fd).or(device.map(Device::as_fd));
        descriptors::send(connection.as_fd(), &request, descriptor).map(|()| wanted)
    }
}

fn create_netlink(namespace: BorrowedFd<'_>, protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    on_thread(|| {
        rustix::thread::move_into_link_name_space(namespace, None)?;
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        Ok(rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?)
    })
}

fn create_sockets(
    namespace: BorrowedFd<'_>,
    family: AddressFamily,
    kind: SocketType,
    count: usize,
) -> io::Result<Vec<OwnedFd>> {
    on_thread(|| {
        rustix::thread::move_into_link_name_space(namespace, None)?;
        (0..count)
            .map(|_| Ok(rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?))
            .collect()
    })
}

/// Returns the device and the directory on it that are the root of a process.
fn root_mount(process: &str) -> io::Result<Option<[String; 2]>> {
    // The kernel formats only the lines that are read, and the root is among the first.
    let mounts = BufReader::with_capacity(256, File::open(format!("/proc/{process}/mountinfo"))?);
    for line in mounts.split(b'\n') {
        if let [_, _, device, directory, "/", _] =
            String::from_utf8_lossy(&line?).splitn(6, ' ').collect::<Vec<_>>()[..]
        {
            return Ok(Some([device.to_owned(), directory.to_owned()]));
        }
    }
    Ok(None)
}
