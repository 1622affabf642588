//! ARP frames for IPv4 over Ethernet (RFC 826), and the interfaces that carry them.

use crate::links::INET;
use crate::netlink::{Body, DUMP, Netlink, attribute};
use std::io;
use std::net::Ipv4Addr;
use steersman_domain::container_network::is_proxied_address;

/// The EtherType, the hardware and protocol types, and the lengths of their addresses.
const PREAMBLE: [u8; 8] = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4];
const REQUEST: [u8; 2] = [0, 1];
const REPLY: [u8; 2] = [0, 2];
/// Some switches drop shorter frames.
const MIN_FRAME_BYTES: usize = 60;

const GET_LINK: u16 = 18;
const GET_ADDRESS: u16 = 22;
const GET_ROUTE: u16 = 26;
const ETHERNET: u16 = 1;
/// Interface flags.
const NO_ARP: u32 = 0x80;
const HAS_CARRIER: u32 = 0x1_0000;

/// An ARP request or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArpPacket {
    /// The MAC address to which a reply goes. Requests have none, and are broadcast.
    pub reply_to: Option<[u8; 6]>,
    /// The sender's MAC address.
    pub mac: [u8; 6],
    /// The sender's IP address, or 0.0.0.0 in a probe.
    pub sender: Ipv4Addr,
    /// The address that a request asks for.
    pub target: Ipv4Addr,
}

impl ArpPacket {
    /// Reads an Ethernet frame.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let (operation, rest) = frame.get(12..)?.strip_prefix(&PREAMBLE)?.split_first_chunk::<2>()?;
        let (mac, rest) = rest.split_first_chunk::<6>()?;
        let (sender, rest) = rest.split_first_chunk::<4>()?;
        let (target_mac, rest) = rest.split_first_chunk::<6>()?;
        let reply_to = match *operation {
            REQUEST => None,
            REPLY => Some(*target_mac),
            _ => return None,
        };
        Some(ArpPacket { reply_to, mac: *mac, sender: (*sender).into(), target: (*rest.first_chunk::<4>()?).into() })
    }

    /// Returns the Ethernet frame.
    pub fn encode(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(MIN_FRAME_BYTES);
        frame.extend(self.reply_to.unwrap_or([0xff; 6]));
        frame.extend(self.mac);
        frame.extend(PREAMBLE);
        frame.extend(if self.reply_to.is_some() { REPLY } else { REQUEST });
        frame.extend(self.mac);
        frame.extend(self.sender.octets());
        frame.extend(self.reply_to.unwrap_or_default());
        frame.extend(self.target.octets());
        frame.resize(MIN_FRAME_BYTES, 0);
        frame
    }
}

/// One of the host's addresses on a connected Ethernet interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    /// The interface's index.
    pub interface: u32,
    /// The interface's MAC address.
    pub mac: [u8; 6],
    /// The host's address.
    pub address: Ipv4Addr,
    /// The prefix length.
    pub prefix: u8,
}

impl Subnet {
    /// Returns whether an address is in the subnet.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        (address.to_bits() ^ self.address.to_bits()).leading_zeros() >= u32::from(self.prefix)
    }
}

/// Lists the subnets in which this host can answer ARP requests.
///
/// # Errors
/// When the kernel does not list its addresses.
pub fn subnets() -> io::Result<Vec<Subnet>> {
    let kernel = Netlink::routing()?;
    let addresses = kernel.call(&Body(vec![INET, 0, 0, 0, 0, 0, 0, 0]).request(GET_ADDRESS, DUMP))?;
    Ok(addresses.iter().filter_map(|message| subnet(&kernel, message)).collect())
}

/// Returns the subnet in which to announce an address. If several interfaces qualify, such as `eth0` and `wlan0`, it is the
/// one that the host's routes prefer. Replies leave through that one, and strict reverse-path filtering accepts no other.
pub fn subnet_of(address: Ipv4Addr, subnets: &[Subnet]) -> Option<Subnet> {
    let containing: Vec<Subnet> = subnets.iter().filter(|subnet| subnet.contains(address)).copied().collect();
    let preferred = if containing.len() > 1 { outgoing_interface(address) } else { None };
    containing.into_iter().max_by_key(|subnet| (Some(subnet.interface) == preferred, subnet.prefix))
}

/// Asks the kernel, as `ip route get` does.
fn outgoing_interface(address: Ipv4Addr) -> Option<u32> {
    // `struct rtmsg`, then the destination.
    let request = Body(vec![INET, 32, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]).bytes(1, &address.octets());
    let routes = Netlink::routing().ok()?.call(&request.request(GET_ROUTE, 0)).ok()?;
    Some(u32::from_ne_bytes(*attribute(routes.first()?.get(12..)?, &[4])?.first_chunk()?))
}

fn subnet(kernel: &Netlink, message: &[u8]) -> Option<Subnet> {
    // `struct ifaddrmsg`
    let (&[_, prefix, _, _, index @ ..], attributes) = message.split_first_chunk::<8>()?;
    let address = Ipv4Addr::from(*attribute(attributes, &[2])?.first_chunk::<4>()?);
    if address.is_loopback() || is_proxied_address(address) {
        return None;
    }
    let links = kernel.call(&Body([[0; 4], index, [0; 4], [0; 4]].concat()).request(GET_LINK, 0)).ok()?;
    // `struct ifinfomsg`
    let (header, attributes) = links.first()?.split_first_chunk::<16>()?;
    let kind = u16::from_ne_bytes(*header[2..].first_chunk()?);
    let flags = u32::from_ne_bytes(*header[8..].first_chunk()?);
    if kind != ETHERNET || flags & (NO_ARP | HAS_CARRIER) != HAS_CARRIER {
        return None;
    }
    let mac = *attribute(attributes, &[1])?.first_chunk()?;
    Some(Subnet { interface: u32::from_ne_bytes(index), mac, address, prefix })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_survives_encoding_and_a_truncated_one_is_rejected() {
        let sender = Ipv4Addr::new(192, 0, 2, 50);
        let target = Ipv4Addr::new(192, 0, 2, 7);
        for reply_to in [None, Some([2; 6])] {
            let packet = ArpPacket { reply_to, mac: [1; 6], sender, target };
            let frame = packet.encode();
            assert_eq!(ArpPacket::decode(&frame[..42]), Some(packet));
            assert!((0..42).all(|length| ArpPacket::decode(&frame[..length]).is_none()));
        }
    }
}
