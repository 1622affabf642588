//! Enforces a pod's fallback policies against the other containers on its host.
//!
//! Other shims write straight to the pod's device. Once the pod has rules, they also get its *inbox*, a socket for the
//! packets that could open a connection. This shim checks those packets, because only it knows which datagrams are
//! responses. The rest of a TCP connection bypasses the inbox, so it is as fast as without rules.

use super::device::{Device, read_packet};
use super::poller::{Poller, Source};
use smoltcp::wire::{IpProtocol, Ipv4Packet, TcpPacket};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};
use steersman_domain::Protocol;
use steersman_domain::network_policy::UnroutedIngress;
use steersman_network::packets::{Flow, is_error};

/// The first byte of the message that carries an inbox to another shim.
pub(super) const INBOX_MESSAGE: u8 = b'I';
/// Time for which a datagram can get responses. Linux tracks UDP flows for as long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum UDP flows that wait for responses. The least recently used one makes room.
const MAX_FLOWS: usize = 1024;
/// Packets per turn, after which the shim attends to its other work.
const MAX_PACKETS_PER_TURN: usize = 256;
/// The requested size of the inbox, which has to absorb bursts of datagrams. The kernel may grant less.
const INBOX_BYTES: usize = 4 << 20;

/// Returns whether a packet could open a connection, and so has to pass the recipient's rules.
pub(super) fn needs_check(packet: &Ipv4Packet<&[u8]>) -> bool {
    if packet.next_header() == IpProtocol::Tcp && Flow::of(packet).is_some() {
        return !TcpPacket::new_checked(packet.payload()).is_ok_and(|segment| !segment.syn() || segment.ack());
    }
    !is_error(packet)
}

#[derive(Debug)]
struct Inbox {
    receiver: UnixDatagram,
    sender: UnixDatagram,
}

#[derive(Debug, Default)]
pub(super) struct Filter {
    rules: UnroutedIngress,
    /// `None` until the pod has rules.
    inbox: Option<Inbox>,
    /// The UDP responses that the rules alone would block, each with the time of the pod's last datagram.
    expected: BTreeMap<Flow, Instant>,
}

impl Filter {
    /// Returns the end of the inbox that other shims write to.
    pub(super) fn inbox(&self) -> Option<BorrowedFd<'_>> {
        self.inbox.as_ref().map(|inbox| inbox.sender.as_fd())
    }

    /// Replaces the rules. Returns the inbox if it is new.
    pub(super) fn set_rules(&mut self, rules: UnroutedIngress, poller: &Poller) -> io::Result<Option<BorrowedFd<'_>>> {
        self.rules = rules;
        if self.inbox.is_some() || self.rules.fallback.is_none() {
            return Ok(None);
        }
        let (receiver, sender) = UnixDatagram::pair()?;
        receiver.set_nonblocking(true)?;
        sender.set_nonblocking(true)?;
        socket2::SockRef::from(&sender).set_send_buffer_size(INBOX_BYTES)?;
        poller.add(&receiver, Source::Inbox)?;
        self.inbox = Some(Inbox { receiver, sender });
        Ok(self.inbox())
    }

    /// Notes a packet from the pod to another container, so that the response passes.
    pub(super) fn note_outgoing(&mut self, packet: &Ipv4Packet<&[u8]>) {
        let (IpProtocol::Udp, Some(Flow { from, to })) = (packet.next_header(), Flow::of(packet)) else { return };
        if !self.rules.blocks(*to.ip(), *from.ip(), Some((Protocol::Udp, from.port()))) {
            return;
        }
        self.expected.insert(Flow { from: to, to: from }, Instant::now());
        if self.expected.len() > MAX_FLOWS
            && let Some((&oldest, _)) = self.expected.iter().min_by_key(|(_, sent)| **sent)
        {
            self.expected.remove(&oldest);
        }
    }

    /// Delivers the allowed packets in the inbox to the pod. Like a router, it drops the others silently.
    pub(super) fn deliver(&self, device: &Device, buffer: &mut [u8]) {
        let Some(inbox) = &self.inbox else { return };
        for _ in 0..MAX_PACKETS_PER_TURN {
            let Ok(received) = read_packet(inbox.receiver.as_fd(), buffer) else { return };
            if let Some(packet) = received.filter(|packet| self.admits(packet)) {
                device.send(packet.into_inner());
            }
        }
    }

    fn admits(&self, packet: &Ipv4Packet<&[u8]>) -> bool {
        let is_expected = |flow: Flow| self.expected.get(&flow).is_some_and(|sent| sent.elapsed() < RESPONSE_TIMEOUT);
        let port = match (packet.next_header(), Flow::of(packet)) {
            (IpProtocol::Udp, Some(flow)) if is_expected(flow) => return true,
            (IpProtocol::Udp, Some(flow)) => Some((Protocol::Udp, flow.to.port())),
            (IpProtocol::Tcp, Some(flow)) => Some((Protocol::Tcp, flow.to.port())),
            _ => None,
        };
        !needs_check(packet) || !self.rules.blocks(packet.src_addr(), packet.dst_addr(), port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::network_policy::{AddressSet, PortRange, Rule, parse_cidr};
    use steersman_network::packets::datagram;

    fn packet(from: &str, to: &str) -> Vec<u8> {
        datagram(Flow { from: from.parse().unwrap(), to: to.parse().unwrap() }, b"x")
    }

    #[test]
    fn a_stranger_can_only_use_open_ports_and_respond() {
        let neighbours = Rule { peers: parse_cidr("10.216.0.2/32").into_iter().collect(), ports: None };
        let ports = Some(vec![PortRange { protocol: Protocol::Udp, first: 53, last: 53 }]);
        let fallback = Some(vec![neighbours, Rule { peers: AddressSet::all(), ports }]);
        let mut filter = Filter { rules: UnroutedIngress { fallback, gateway: Vec::new() }, ..Filter::default() };
        filter.note_outgoing(&Ipv4Packet::new_unchecked(&packet("10.216.0.1:40000", "10.216.0.9:123")[..]));
        for (from, to, is_admitted) in [
            ("10.216.0.2:1", "10.216.0.1:8125", true),
            ("10.216.0.9:1", "10.216.0.1:53", true),
            ("10.216.0.9:123", "10.216.0.1:40000", true),
            ("10.216.0.9:123", "10.216.0.1:8125", false),
            ("10.216.0.9:124", "10.216.0.1:40000", false),
            ("10.216.0.8:123", "10.216.0.1:40000", false),
        ] {
            assert_eq!(filter.admits(&Ipv4Packet::new_unchecked(&packet(from, to)[..])), is_admitted, "{from} to {to}");
        }
    }
}
