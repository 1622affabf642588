//! Packets to other containers of this host. They are written to the device of their pod, so both
//! ends see the true addresses, and every protocol works.

use super::device::Device;
use super::filter::{INBOX_MESSAGE, needs_check};
use super::poller::{Poller, Source};
use smoltcp::wire::{Icmpv4DstUnreachable, Ipv4Packet};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use steersman_network::descriptors;
use steersman_network::pod_sockets::{self, Wanted};

/// Bytes that wait for the device of one pod. Later packets are lost.
const MAX_WAITING_BYTES: usize = 128 * 1024;

#[derive(Debug)]
struct Peer {
    /// Closes when the pod ends. Its address may then go to another one.
    shim: UnixStream,
    device: Option<Device>,
    /// Takes the packets that the pod's rules have to check, if it has rules.
    inbox: Option<Device>,
    waiting: Vec<Vec<u8>>,
}

impl Peer {
    /// Sends a packet, or keeps it until the pod's device has arrived.
    fn send(&mut self, packet: &Ipv4Packet<&[u8]>) {
        let bytes: &[u8] = packet.as_ref();
        match (&self.device, &self.inbox) {
            (Some(_), Some(inbox)) if needs_check(packet) => inbox.send(bytes),
            (Some(device), _) => device.send(bytes),
            (None, _) if self.waiting.iter().map(Vec::len).sum::<usize>() < MAX_WAITING_BYTES => {
                self.waiting.push(bytes.to_vec())
            }
            (None, _) => {}
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<Ipv4Addr, Peer>);

impl Peers {
    pub(super) fn forward(&mut self, packet: &Ipv4Packet<&[u8]>, own: &Device, poller: &Poller) {
        let ip = packet.dst_addr();
        let peer = match self.0.entry(ip) {
            Entry::Occupied(peer) => peer.into_mut(),
            // Two shims may need each other's device at once, so neither waits for the response.
            Entry::Vacant(entry) => match pod_sockets::request(ip, Wanted::Device) {
                Ok(shim) if poller.add(&shim, Source::Peer(ip)).is_ok() => {
                    entry.insert(Peer { shim, device: None, inbox: None, waiting: Vec::new() })
                }
                Ok(_) | Err(_) => return own.reject(packet, Icmpv4DstUnreachable::HostUnreachable),
            },
        };
        peer.send(packet);
    }

    /// Handles the response of a pod's shim, or its end.
    pub(super) fn receive(&mut self, ip: Ipv4Addr, own: &Device) {
        let Some(peer) = self.0.get_mut(&ip) else { return };
        let mut message = [0];
        match descriptors::receive(peer.shim.as_fd(), &mut message) {
            Ok((_, Some(inbox))) if message == [INBOX_MESSAGE] => peer.inbox = Some(Device::new(inbox, ip)),
            Ok((_, Some(tap))) => {
                peer.device = Some(Device::new(tap, ip));
                for packet in std::mem::take(&mut peer.waiting) {
                    peer.send(&Ipv4Packet::new_unchecked(&packet[..]));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Ok((_, None)) | Err(_) => {
                for packet in self.0.remove(&ip).into_iter().flat_map(|peer| peer.waiting) {
                    own.reject(&Ipv4Packet::new_unchecked(&packet), Icmpv4DstUnreachable::HostUnreachable);
                }
            }
        }
    }
}
