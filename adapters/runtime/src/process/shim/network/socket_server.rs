//! The shim's side of [`steersman_network::pod_sockets`]: hands out sockets of the pod's namespace, and its device.

use super::device::Device;
use super::filter::INBOX_MESSAGE;
use super::namespace::on_thread;
use super::poller::{Poller, Source};
use crate::process::user_namespace::is_in_user_namespace;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, netlink};
use rustix::process::Pid;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};
use steersman_network::descriptors;
use steersman_network::pod_sockets::{Wanted, is_same_user};

/// TCP sockets that are created at once, since entering the namespace costs more than they do.
const SOCKET_BATCH: usize = 16;
/// Time for which a process ID is taken to mean the same process.
const VERIFIED_PERIOD: Duration = Duration::from_secs(1);

/// What a pod has for its clients.
#[derive(Clone, Copy)]
pub(super) struct Offer<'a> {
    pub(super) namespace: BorrowedFd<'a>,
    /// `None` if the pod is routed.
    pub(super) device: Option<&'a Device>,
    /// `None` unless the shim filters the pod's incoming packets.
    pub(super) inbox: Option<BorrowedFd<'a>>,
}

#[derive(Debug)]
struct Client {
    stream: UnixStream,
    /// True for the shim of another pod that has received the device.
    has_device: bool,
}

impl Client {
    fn send_inbox(&self, inbox: BorrowedFd<'_>) -> io::Result<()> {
        descriptors::send(self.stream.as_fd(), &[INBOX_MESSAGE], Some(inbox))
    }
}

#[derive(Debug)]
pub(super) struct SocketServer {
    listener: UnixListener,
    connections: slab::Slab<Client>,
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
            entry.insert(Client { stream: connection, has_device: false });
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

    /// Handles a request. Returns the file with the pod's new ingress rules, if the request has one.
    pub(super) fn respond(&mut self, id: u32, offer: Offer<'_>) -> Option<OwnedFd> {
        let id = id as usize;
        let mut request = [0];
        let (length, file) = match descriptors::receive(self.connections.get(id)?.stream.as_fd(), &mut request) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
            received => received.unwrap_or_default(),
        };
        let wanted = if length == 0 { None } else { Wanted::from_byte(request[0]) };
        let is_served = wanted.is_some_and(|wanted| self.send(id, wanted, offer).is_ok());
        if is_served && wanted == Some(Wanted::Device) {
            self.connections[id].has_device = true;
        } else {
            self.connections.remove(id);
        }
        if wanted == Some(Wanted::Filtering) { file } else { None }
    }

    /// Passes a new inbox to the shims that already have the device. One that does not get it loses the device.
    pub(super) fn announce_inbox(&mut self, inbox: BorrowedFd<'_>) {
        self.connections.retain(|_, client| !client.has_device || client.send_inbox(inbox).is_ok());
    }

    fn send(&mut self, id: usize, wanted: Wanted, offer: Offer<'_>) -> io::Result<()> {
        let Offer { namespace, device, inbox } = offer;
        let client = &self.connections[id];
        let socket = match wanted {
            Wanted::Filtering => return Ok(()),
            Wanted::Device => {
                // The inbox goes first, so that no packet skips it.
                inbox.into_iter().try_for_each(|inbox| client.send_inbox(inbox))?;
                None
            }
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
        descriptors::send(client.stream.as_fd(), &[wanted as u8], descriptor)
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
