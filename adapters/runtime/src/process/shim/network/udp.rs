//! Datagrams and echo requests that leave a pod. Each flow has a connected socket on the host.

use super::device::{Device, Flow};
use super::poller::{Poller, Source};
use smoltcp::wire::{Icmpv4DstUnreachable, Ipv4Packet, UdpPacket};
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};
use steersman_domain::container_network::{is_proxied_address, source_of};
use steersman_network::echo::{self, Echo};
use steersman_network::packets;

/// Time after which a silent flow is closed, at least. Linux keeps its NAT entries as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum flows. Each DNS query is one, so the least recently used one makes room.
const MAX_FLOWS: usize = 512;
/// Datagrams of one flow per turn.
const MAX_DATAGRAMS_PER_TURN: usize = 32;

#[derive(Debug)]
struct Session {
    flow: Flow,
    socket: UdpSocket,
    /// `None` for UDP.
    echo: Option<Echo>,
    last_used: Instant,
}

#[derive(Debug, Default)]
pub(super) struct UdpRelay {
    sessions: slab::Slab<Session>,
    ids: BTreeMap<Flow, usize>,
    next_expiry: Option<Instant>,
}

fn connect(pod: Ipv4Addr, to: SocketAddrV4) -> io::Result<UdpSocket> {
    let source = if is_proxied_address(*to.ip()) {
        source_of(pod)
    } else if to.ip().is_loopback() {
        Ipv4Addr::LOCALHOST
    } else {
        Ipv4Addr::UNSPECIFIED
    };
    let socket = UdpSocket::bind((source, 0))?;
    socket.set_nonblocking(true)?;
    socket.connect(to).map(|()| socket)
}

impl UdpRelay {
    pub(super) fn forward(
        &mut self,
        flow: Flow,
        to: SocketAddrV4,
        packet: &Ipv4Packet<&[u8]>,
        device: &Device,
        poller: &Poller,
    ) {
        let Ok(datagram) = UdpPacket::new_checked(packet.payload()) else { return };
        let id =
            self.ids.get(&flow).copied().map_or_else(|| self.open(flow, connect(device.ip, to)?, None, poller), Ok);
        let sent = id.and_then(|id| {
            let session = &mut self.sessions[id];
            session.last_used = Instant::now();
            session.socket.send(datagram.payload())
        });
        if sent.is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock) {
            device.reject(packet, Icmpv4DstUnreachable::PortUnreachable);
        }
    }

    pub(super) fn forward_echo(&mut self, ends: packets::Flow, message: &[u8], device: &Device, poller: &Poller) {
        if let Err(error) = self.send_echo(ends, message, poller)
            && error.kind() != io::ErrorKind::WouldBlock
        {
            device.send(&echo::rejection(ends, message, &error));
        }
    }

    fn send_echo(&mut self, ends: packets::Flow, message: &[u8], poller: &Poller) -> io::Result<()> {
        let flow = Flow { port: ends.from.port(), remote: ends.to };
        let id = match self.ids.get(&flow) {
            Some(id) => *id,
            None => {
                let (socket, echo) = Echo::open(ends)?;
                self.open(flow, socket, Some(echo), poller)?
            }
        };
        let session = &mut self.sessions[id];
        session.last_used = Instant::now();
        let request = session.echo.as_ref().and_then(|echo| echo.request(message)).ok_or(io::ErrorKind::InvalidData)?;
        session.socket.send(&request).map(drop)
    }

    fn open(&mut self, flow: Flow, socket: UdpSocket, echo: Option<Echo>, poller: &Poller) -> io::Result<usize> {
        if self.sessions.len() >= MAX_FLOWS
            && let Some((oldest, _)) = self.sessions.iter().min_by_key(|(_, session)| session.last_used)
        {
            self.ids.remove(&self.sessions.remove(oldest).flow);
        }
        let id = self.sessions.vacant_key();
        let now = Instant::now();
        poller.add(&socket, Source::Udp(id as u32))?;
        self.ids.insert(flow, id);
        self.next_expiry.get_or_insert(now + IDLE_TIMEOUT);
        Ok(self.sessions.insert(Session { flow, socket, echo, last_used: now }))
    }

    pub(super) fn socket_ready(&mut self, id: u32, device: &Device, buffer: &mut [u8]) {
        let Some(session) = self.sessions.get_mut(id as usize) else { return };
        // A raw socket also receives the messages of other flows.
        if session.echo.is_none() {
            session.last_used = Instant::now();
        }
        for _ in 0..MAX_DATAGRAMS_PER_TURN {
            match (session.socket.recv(buffer), &session.echo) {
                (Ok(length), None) => device.send_datagram(session.flow, &buffer[..length]),
                (Ok(length), Some(echo)) => {
                    if let Some(packet) = echo.reply(&buffer[..length]) {
                        device.send(&packet);
                    }
                }
                (Err(error), None) if error.kind() != io::ErrorKind::WouldBlock => {
                    return device.reject_datagram(session.flow);
                }
                (Err(_), _) => return,
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_expiry
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if self.next_expiry.is_some_and(|at| at <= now) {
            self.sessions.retain(|_, session| now.duration_since(session.last_used) < IDLE_TIMEOUT);
            self.ids.retain(|_, id| self.sessions.contains(*id));
            self.next_expiry = (!self.ids.is_empty()).then(|| now + IDLE_TIMEOUT);
        }
    }
}
