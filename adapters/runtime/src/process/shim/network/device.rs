//! The shim's end of a pod's `eth0`: IPv4 packets in Ethernet frames.

use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    Icmpv4DstUnreachable, Icmpv4Message, Icmpv4Packet, IpProtocol, Ipv4Packet, Ipv4Repr, UdpPacket, UdpRepr,
};
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Each packet costs a system call, and none leaves the host as it is. So they are as large as
/// possible.
pub(super) const MTU: u32 = 65_520;
pub(super) const MAX_FRAME_BYTES: usize = MTU as usize + FRAME_HEADER_BYTES;
const FRAME_HEADER_BYTES: usize = 14;
const IPV4_TYPE: [u8; 2] = [8, 0];

/// Returns the MAC address of a pod: a local one that contains its IP address.
pub(super) fn hardware_address(ip: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = ip.octets();
    [0x0a, 0x58, a, b, c, d]
}

/// A connection of the pod, by TCP or UDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    pub(super) port: u16,
    /// The other end, as the pod sees it.
    pub(super) remote: SocketAddrV4,
}

impl Flow {
    /// Returns the flow of a packet from the pod. Both protocols start with the ports.
    pub(super) fn of(packet: &Ipv4Packet<&[u8]>) -> Option<Self> {
        let [a, b, c, d] =
            *packet.payload().first_chunk().filter(|_| !packet.more_frags() && packet.frag_offset() == 0)?;
        let remote = SocketAddrV4::new(packet.dst_addr(), u16::from_be_bytes([c, d]));
        Some(Flow { port: u16::from_be_bytes([a, b]), remote })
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
        let length = rustix::io::read(&self.tap, &mut *buffer)?;
        let parts =
            buffer[..length].split_at_checked(FRAME_HEADER_BYTES).filter(|(header, _)| header.ends_with(&IPV4_TYPE));
        let packet = parts.and_then(|(_, packet)| Ipv4Packet::new_checked(packet).ok());
        let is_unicast = |ip: Ipv4Addr| !ip.is_multicast() && !ip.is_broadcast() && !ip.is_unspecified();
        Ok(packet.filter(|packet| packet.src_addr() == self.ip && is_unicast(packet.dst_addr())))
    }

    /// Delivers a packet to the pod. Like any network, it may lose it.
    pub(super) fn send(&self, packet: &[u8]) {
        let header = [hardware_address(self.ip), hardware_address(Ipv4Addr::UNSPECIFIED)];
        let _lost = rustix::io::writev(&self.tap, &[header.as_flattened(), &IPV4_TYPE, packet].map(IoSlice::new));
    }

    fn send_from(&self, from: Ipv4Addr, protocol: IpProtocol, payload_len: usize, fill: impl FnOnce(&mut [u8])) {
        let packet = build(from, self.ip, protocol, payload_len, fill);
        if packet.len() <= MTU as usize {
            self.send(&packet);
        }
    }

    /// Delivers a datagram from the other end of a flow.
    pub(super) fn send_datagram(&self, flow: Flow, data: &[u8]) {
        self.send_from(*flow.remote.ip(), IpProtocol::Udp, 8 + data.len(), |payload| {
            let from = (*flow.remote.ip()).into();
            let to = self.ip.into();
            let fill = |payload: &mut [u8]| payload.copy_from_slice(data);
            // Zero means that the datagram has no checksum.
            let header = UdpRepr { src_port: flow.remote.port(), dst_port: flow.port };
            let checksums = ChecksumCapabilities::ignored();
            header.emit(&mut UdpPacket::new_unchecked(payload), &from, &to, data.len(), fill, &checksums);
        });
    }

    /// Reports that the other end of a UDP flow does not listen.
    pub(super) fn reject_datagram(&self, flow: Flow) {
        let ports = [flow.port, flow.remote.port(), 8, 0].map(u16::to_be_bytes);
        let sent = build(self.ip, *flow.remote.ip(), IpProtocol::Udp, 8, |payload| {
            payload.copy_from_slice(ports.as_flattened())
        });
        self.reject(&Ipv4Packet::new_unchecked(&sent), Icmpv4DstUnreachable::PortUnreachable);
    }

    /// Responds to a packet of the pod with an ICMP error, which quotes its start.
    pub(super) fn reject(&self, packet: &Ipv4Packet<&[u8]>, reason: Icmpv4DstUnreachable) {
        let bytes: &[u8] = packet.as_ref();
        let quoted = &bytes[..bytes.len().min(usize::from(packet.header_len()) + 8)];
        self.send_from(packet.dst_addr(), IpProtocol::Icmp, 8 + quoted.len(), |payload| {
            payload[8..].copy_from_slice(quoted);
            let mut message = Icmpv4Packet::new_unchecked(payload);
            message.set_msg_type(Icmpv4Message::DstUnreachable);
            message.set_msg_code(reason.into());
            message.fill_checksum();
        });
    }
}

fn build(
    src_addr: Ipv4Addr,
    dst_addr: Ipv4Addr,
    next_header: IpProtocol,
    payload_len: usize,
    fill: impl FnOnce(&mut [u8]),
) -> Vec<u8> {
    let header = Ipv4Repr { src_addr, dst_addr, next_header, payload_len, hop_limit: 64 };
    let mut bytes = vec![0; header.buffer_len() + payload_len];
    header.emit(&mut Ipv4Packet::new_unchecked(&mut bytes), &ChecksumCapabilities::default());
    fill(&mut bytes[header.buffer_len()..]);
    bytes
}
