//! The shim's end of a pod's `eth0`: IPv4 packets in Ethernet frames.

use smoltcp::wire::{Icmpv4DstUnreachable, Ipv4Packet};
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use steersman_network::links::MTU;
use steersman_network::packets;

pub(super) const MAX_FRAME_BYTES: usize = MTU as usize + FRAME_HEADER_BYTES;
const FRAME_HEADER_BYTES: usize = 14;
const IPV4_TYPE: [u8; 2] = [8, 0];

/// Returns the MAC address of a pod: a local one that contains its IP address.
pub(super) fn hardware_address(ip: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = ip.octets();
    [0x0a, 0x58, a, b, c, d]
}

/// Reads a frame. Returns `None` unless it has a valid IPv4 packet.
pub(super) fn read_packet<'a>(
    source: BorrowedFd<'_>,
    buffer: &'a mut [u8],
) -> io::Result<Option<Ipv4Packet<&'a [u8]>>> {
    let length = rustix::io::read(source, &mut *buffer)?;
    let parts =
        buffer[..length].split_at_checked(FRAME_HEADER_BYTES).filter(|(header, _)| header.ends_with(&IPV4_TYPE));
    Ok(parts.and_then(|(_, packet)| Ipv4Packet::new_checked(packet).ok()))
}

/// A connection of the pod, by TCP or UDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    pub(super) port: u16,
    /// The other end, as the pod sees it.
    pub(super) remote: SocketAddrV4,
}

impl Flow {
    /// Returns the flow of a packet from the pod.
    pub(super) fn of(packet: &Ipv4Packet<&[u8]>) -> Option<Self> {
        packets::Flow::of(packet).map(|ends| Flow { port: ends.from.port(), remote: ends.to })
    }
}

#[derive(Debug)]
pub(super) struct Device {
    tap: OwnedFd,
    pub(super) ip: Ipv4Addr,
}

impl AsFd for Device {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tap.as_fd()
    }
}

impl Device {
    pub(super) fn new(tap: OwnedFd, ip: Ipv4Addr) -> Self {
        Device { tap, ip }
    }

    /// Reads a frame. Returns `None` unless it has a valid packet from the pod's own address to a
    /// single other one.
    pub(super) fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<Option<Ipv4Packet<&'a [u8]>>> {
        let packet = read_packet(self.tap.as_fd(), buffer)?;
        let is_unicast = |ip: Ipv4Addr| !ip.is_multicast() && !ip.is_broadcast() && !ip.is_unspecified();
        Ok(packet.filter(|packet| packet.src_addr() == self.ip && is_unicast(packet.dst_addr())))
    }

    /// Delivers a packet to the pod. Like any network, it may lose it.
    pub(super) fn send(&self, packet: &[u8]) {
        let header = [hardware_address(self.ip), hardware_address(Ipv4Addr::UNSPECIFIED)];
        let _lost = rustix::io::writev(&self.tap, &[header.as_flattened(), &IPV4_TYPE, packet].map(IoSlice::new));
    }

    /// Delivers a datagram from the other end of a flow.
    pub(super) fn send_datagram(&self, flow: Flow, data: &[u8]) {
        let packet =
            packets::datagram(packets::Flow { from: flow.remote, to: SocketAddrV4::new(self.ip, flow.port) }, data);
        if packet.len() <= MTU as usize {
            self.send(&packet);
        }
    }

    /// Reports that the other end of a UDP flow does not listen.
    pub(super) fn reject_datagram(&self, flow: Flow) {
        self.send(&packets::datagram_rejection(packets::Flow {
            from: SocketAddrV4::new(self.ip, flow.port),
            to: flow.remote,
        }));
    }

    /// Responds to a packet of the pod with an ICMP error.
    pub(super) fn reject(&self, packet: &Ipv4Packet<&[u8]>, reason: Icmpv4DstUnreachable) {
        self.send(&packets::rejection(packet, reason));
    }
}
