//! TCP connections that leave a pod.
//!
//! The pod's first packet waits until a socket of the host has connected. So a `connect` in the pod
//! fails if the real one does, which scripts that wait for a port rely on. Then a socket of smoltcp
//! accepts the connection, and bytes are copied between the two. Each connection has its own socket
//! set, so a packet costs the same however many there are.

use super::device::{Device, Flow};
use super::poller::{Poller, Source};
use crate::process::sys::namespaces::defer_port;
use rustix::event::epoll::EventFlags;
use smoltcp::iface::{Config, Interface, SocketHandle, SocketSet};
use smoltcp::phy::{self, Checksum, DeviceCapabilities, Medium};
use smoltcp::socket::tcp::{Socket, SocketBuffer, State};
use smoltcp::wire::{HardwareAddress, Icmpv4DstUnreachable, IpCidr, Ipv4Packet, TcpPacket};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};
use steersman_domain::container_network::{HOST_ALIAS, is_proxied_address, source_of};
use steersman_network::liveness::{CHECK_INTERVAL, Liveness, ServerWatch};

/// Size of each of the two buffers of a connection.
const BUFFER_BYTES: usize = 64 * 1024;
/// Four segments fit into a buffer, so that both ends work at the same time.
const MAX_PACKET_BYTES: usize = BUFFER_BYTES / 4 + 40;
/// Maximum connections of a pod, which bounds their buffers at 512 MiB. More are refused.
const MAX_CONNECTIONS: usize = 4096;
/// Interval of probes on an idle connection. They find sockets that the pod's kernel has dropped.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// The device as smoltcp sees it, with at most one packet to receive.
struct Link<'a> {
    device: &'a Device,
    incoming: Option<&'a [u8]>,
    outgoing: &'a mut [u8],
}

struct Incoming<'a>(&'a [u8]);
struct Outgoing<'a>(&'a Device, &'a mut [u8]);

impl phy::RxToken for Incoming<'_> {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(self.0)
    }
}

impl phy::TxToken for Outgoing<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, fill: F) -> R {
        let result = fill(&mut self.1[..length]);
        self.0.send(&self.1[..length]);
        result
    }
}

impl phy::Device for Link<'_> {
    type RxToken<'a>
        = Incoming<'a>
    where
        Self: 'a;
    type TxToken<'a>
        = Outgoing<'a>
    where
        Self: 'a;

    fn receive(&mut self, _: smoltcp::time::Instant) -> Option<(Incoming<'_>, Outgoing<'_>)> {
        Some((Incoming(self.incoming.take()?), Outgoing(self.device, self.outgoing)))
    }

    fn transmit(&mut self, _: smoltcp::time::Instant) -> Option<Outgoing<'_>> {
        Some(Outgoing(self.device, self.outgoing))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        (capabilities.medium, capabilities.max_transmission_unit) = (Medium::Ip, MAX_PACKET_BYTES);
        // No packet from the pod has crossed a wire.
        (capabilities.checksum.ipv4, capabilities.checksum.tcp) = (Checksum::Tx, Checksum::Tx);
        capabilities
    }
}

/// The TCP stack that all connections share.
struct Stack {
    interface: Interface,
    outgoing: Vec<u8>,
    started: Instant,
}

impl Stack {
    fn now(&self) -> smoltcp::time::Instant {
        smoltcp::time::Instant::ZERO + self.started.elapsed().into()
    }

    /// Processes a packet, and sends what is due.
    fn poll(&mut self, device: &Device, incoming: Option<&[u8]>, sockets: &mut SocketSet<'_>) {
        let now = self.now();
        self.interface.poll(now, &mut Link { device, incoming, outgoing: &mut self.outgoing }, sockets);
    }

    /// Responds to a packet with a reset.
    fn refuse(&mut self, device: &Device, packet: &[u8]) {
        self.poll(device, Some(packet), &mut SocketSet::new(Vec::new()));
    }
}

enum Phase {
    /// With the first packet of the pod.
    Connecting(Vec<u8>),
    Open(SocketSet<'static>, SocketHandle),
}

/// The socket of the host.
struct Outside {
    socket: socket2::Socket,
    /// False after a read has found nothing, until the next event.
    is_readable: bool,
    has_pod_closed: bool,
    is_shut_down: bool,
    /// True after an error. A response that came before it is still delivered.
    is_broken: bool,
    /// The observer of a server on another machine, and the time of its next check.
    watch: Option<(ServerWatch, Instant)>,
    /// True while the server does not respond, and so the pod's probes get no response either.
    is_silent: bool,
}

impl Outside {
    /// Checks the server if that is due.
    fn check_server(&mut self, now: Instant) {
        let Some((watch, next_check)) = self.watch.as_mut().filter(|(_, next_check)| *next_check <= now) else {
            return;
        };
        *next_check = now + CHECK_INTERVAL;
        let liveness = watch.check();
        self.is_silent = liveness == Liveness::Silent;
        if liveness == Liveness::Dead {
            self.is_broken = true;
            self.is_readable = true;
        }
    }

    /// Copies what both sides accept, and passes on the end of each direction. Returns whether
    /// anything has changed.
    fn exchange(&mut self, inside: &mut Socket<'_>) -> bool {
        let has_changed = self.write(inside) | self.read(inside);
        let is_delivered = !(self.is_readable && inside.may_send()) && inside.send_queue() == 0;
        if self.is_broken && is_delivered && inside.state() != State::Closed {
            inside.abort();
            return true;
        }
        has_changed
    }

    fn write(&mut self, inside: &mut Socket<'_>) -> bool {
        let mut has_changed = false;
        while let Ok(written) = inside.recv(|bytes| {
            transfer(bytes.is_empty(), || if self.is_broken { Ok(bytes.len()) } else { (&self.socket).write(bytes) })
        }) {
            match written {
                Ok(None) => break,
                Ok(Some(_)) => has_changed = true,
                Err(_) => (self.is_broken, self.is_readable) = (true, true),
            }
        }
        self.has_pod_closed |=
            matches!(inside.state(), State::CloseWait | State::LastAck | State::Closing | State::TimeWait);
        if self.has_pod_closed && !inside.can_recv() && !self.is_shut_down {
            self.is_shut_down = true;
            // The other end may be gone, after everything was sent.
            let _not_connected = self.socket.shutdown(Shutdown::Write);
        }
        has_changed
    }

    fn read(&mut self, inside: &mut Socket<'_>) -> bool {
        let mut has_changed = false;
        while self.is_readable && inside.can_send() {
            let Ok(read) = inside.send(|space| transfer(space.is_empty(), || (&self.socket).read(space))) else {
                break;
            };
            has_changed |= !matches!(read, Ok(None));
            match read {
                Ok(Some(0)) if !self.is_broken => inside.close(),
                Ok(Some(0) | None) => self.is_readable = false,
                Ok(Some(_)) => {}
                Err(_) => (self.is_broken, self.is_readable) = (true, false),
            }
        }
        has_changed
    }
}

/// Runs a read or write for a buffer of smoltcp. The result is `None` if nothing can be moved now.
fn transfer(is_empty: bool, operation: impl FnOnce() -> io::Result<usize>) -> (usize, io::Result<Option<usize>>) {
    match if is_empty { Err(io::ErrorKind::WouldBlock.into()) } else { operation() } {
        Ok(count) => (count, Ok(Some(count))),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => (0, Ok(None)),
        Err(error) => (0, Err(error)),
    }
}

struct Connection {
    flow: Flow,
    outside: Outside,
    phase: Phase,
    timer: Option<Instant>,
}

pub(super) struct TcpRelay {
    stack: Stack,
    connections: BTreeMap<u32, Connection>,
    ids: BTreeMap<Flow, u32>,
    timers: BTreeSet<(Instant, u32)>,
    /// IDs are not reused at once, since events of a closed socket may still be pending.
    last_id: u32,
}

impl TcpRelay {
    pub(super) fn new(device: &Device) -> Self {
        let mut config = Config::new(HardwareAddress::Ip);
        config.random_seed = RandomState::new().hash_one(device.ip);
        let mut outgoing = vec![0; MAX_PACKET_BYTES];
        let mut link = Link { device, incoming: None, outgoing: &mut outgoing };
        let mut interface = Interface::new(config, &mut link, smoltcp::time::Instant::ZERO);
        interface.update_ip_addrs(|addresses| _ = addresses.push(IpCidr::new(HOST_ALIAS.into(), 0)));
        interface.set_any_ip(true);
        let stack = Stack { interface, outgoing, started: Instant::now() };
        TcpRelay { stack, connections: BTreeMap::new(), ids: BTreeMap::new(), timers: BTreeSet::new(), last_id: 0 }
    }

    pub(super) fn forward(
        &mut self,
        flow: Flow,
        to: SocketAddrV4,
        packet: &Ipv4Packet<&[u8]>,
        device: &Device,
        poller: &Poller,
    ) {
        let bytes: &[u8] = packet.as_ref();
        if let Some(id) = self.ids.get(&flow) {
            if self.connections.get(id).is_some_and(|connection| connection.outside.is_silent) && is_empty(packet) {
                return;
            }
            return self.advance(*id, Some(bytes), device);
        }
        let is_first = TcpPacket::new_checked(packet.payload()).is_ok_and(|segment| segment.syn() && !segment.ack());
        if !is_first || self.connections.len() >= MAX_CONNECTIONS {
            return self.stack.refuse(device, bytes);
        }
        let id = std::iter::successors(Some(self.last_id), |id| Some(id.wrapping_add(1)));
        let id = id.skip(1).find(|id| !self.connections.contains_key(id)).unwrap_or_default();
        match connect(device.ip, to).and_then(|socket| poller.add(&socket, Source::Tcp(id)).map(|()| socket)) {
            Ok(socket) => {
                let watch = ServerWatch::start(&socket2::SockRef::from(&socket), to);
                let outside = Outside {
                    watch: watch.map(|watch| (watch, Instant::now() + CHECK_INTERVAL)),
                    is_silent: false,
                    socket,
                    is_readable: false,
                    has_pod_closed: false,
                    is_shut_down: false,
                    is_broken: false,
                };
                self.connections
                    .insert(id, Connection { flow, outside, phase: Phase::Connecting(bytes.to_vec()), timer: None });
                self.ids.insert(flow, id);
                self.last_id = id;
            }
            Err(error) => self.fail(bytes, &error, device),
        }
    }

    fn fail(&mut self, first_packet: &[u8], error: &io::Error, device: &Device) {
        let reason = match error.kind() {
            io::ErrorKind::NetworkUnreachable => Icmpv4DstUnreachable::NetUnreachable,
            io::ErrorKind::HostUnreachable | io::ErrorKind::TimedOut => Icmpv4DstUnreachable::HostUnreachable,
            _ => return self.stack.refuse(device, first_packet),
        };
        device.reject(&Ipv4Packet::new_unchecked(first_packet), reason);
    }

    pub(super) fn socket_ready(&mut self, id: u32, flags: EventFlags, device: &Device) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.outside.is_readable |= flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR);
        let Phase::Connecting(first_packet) = &mut connection.phase else { return self.advance(id, None, device) };
        let first_packet = std::mem::take(first_packet);
        let connected = connection.outside.socket.take_error().and_then(|error| error.map_or(Ok(()), Err));
        match connected.and_then(|()| listen(connection.flow)) {
            Ok(phase) => {
                connection.phase = phase;
                self.advance(id, Some(&first_packet), device);
            }
            Err(error) => {
                self.remove(id);
                self.fail(&first_packet, &error, device);
            }
        }
    }

    /// Processes a packet of a connection, if any, and moves as many bytes as possible.
    fn advance(&mut self, id: u32, packet: Option<&[u8]>, device: &Device) {
        let Some(Connection { outside, phase: Phase::Open(sockets, handle), timer, .. }) =
            self.connections.get_mut(&id)
        else {
            return;
        };
        outside.check_server(Instant::now());
        // A reset during the handshake makes the socket listen again.
        let has_ended = |sockets: &SocketSet<'_>| {
            matches!(sockets.get::<Socket<'_>>(*handle).state(), State::Closed | State::TimeWait | State::Listen)
        };
        // smoltcp would soon drop the bytes of an ended connection that the other end has yet to take.
        let is_draining = has_ended(sockets) && outside.has_pod_closed;
        if !is_draining {
            self.stack.poll(device, packet, sockets);
        }
        while outside.exchange(sockets.get_mut(*handle)) {
            if !is_draining {
                self.stack.poll(device, None, sockets);
            }
        }
        if has_ended(sockets) && !sockets.get::<Socket<'_>>(*handle).can_recv() {
            return self.remove(id);
        }
        let delay = self.stack.interface.poll_delay(self.stack.now(), sockets).filter(|_| !has_ended(sockets));
        let next_poll = delay.map(|delay| Instant::now() + Duration::from(delay));
        let next = next_poll.into_iter().chain(outside.watch.as_ref().map(|(_, next_check)| *next_check)).min();
        std::mem::replace(timer, next).into_iter().for_each(|at| _ = self.timers.remove(&(at, id)));
        self.timers.extend(next.map(|at| (at, id)));
    }

    fn remove(&mut self, id: u32) {
        let Some(Connection { flow, outside, timer, .. }) = self.connections.remove(&id) else { return };
        self.ids.remove(&flow);
        timer.into_iter().for_each(|at| _ = self.timers.remove(&(at, id)));
        if !outside.is_shut_down {
            // The pod has not closed the connection, so the other end must see a reset.
            let _closed_anyway = outside.socket.set_linger(Some(Duration::ZERO));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) fn run_timers(&mut self, device: &Device, now: Instant) {
        let due: Vec<u32> = self.timers.iter().take_while(|(at, _)| *at <= now).map(|(_, id)| *id).collect();
        due.into_iter().for_each(|id| self.advance(id, None, device));
    }
}

/// Returns whether a segment has neither bytes nor a flag that changes its connection, as a keep-alive probe.
fn is_empty(packet: &Ipv4Packet<&[u8]>) -> bool {
    TcpPacket::new_checked(packet.payload()).is_ok_and(|segment| segment.segment_len() == 0 && !segment.rst())
}

fn connect(pod: Ipv4Addr, to: SocketAddrV4) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM.nonblocking(), None)?;
    socket.set_tcp_nodelay(true)?;
    if is_proxied_address(*to.ip()) {
        defer_port(socket.as_fd())?;
        socket.bind(&SocketAddrV4::new(source_of(pod), 0).into())?;
    }
    match socket.connect(&to.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        Ok(()) | Err(_) => Ok(socket),
    }
}

fn listen(flow: Flow) -> io::Result<Phase> {
    let mut socket = Socket::new(SocketBuffer::new(vec![0; BUFFER_BYTES]), SocketBuffer::new(vec![0; BUFFER_BYTES]));
    socket.set_nagle_enabled(false);
    socket.set_ack_delay(None);
    socket.set_keep_alive(Some(KEEP_ALIVE_INTERVAL.into()));
    socket.listen(flow.remote).map_err(io::Error::other)?;
    let mut sockets = SocketSet::new(Vec::new());
    let handle = sockets.add(socket);
    Ok(Phase::Open(sockets, handle))
}
