//! The network of a pod with a namespace of its own. It changes nothing on the host, and so works the
//! same with and without root.
//!
//! The pod's `eth0` is a TAP `device` whose other end the shim reads:
//!
//! | Destination of a packet | Way |
//! |---|---|
//! | a container on this host | written unchanged to the device of that pod (`peers`), if its rules allow that (`filter`) |
//! | any other, by TCP | ends in a TCP stack here, and continues on a socket of the host (`tcp`) |
//! | any other, by UDP or as `ping` | continues on a socket of the host (`udp`) |
//!
//! Services have loopback addresses on the host, so they take the same way as the internet. In the
//! other direction, the host gets sockets that were created in the namespace (`socket_server`).
//!
//! A routed pod has only those sockets here: the node's router creates its `eth0`.

mod device;
mod filter;
mod namespace;
mod peers;
mod poller;
mod socket_server;
mod tcp;
mod udp;

use crate::process::ingress_rules;
use crate::process::record::Isolation;
use device::{Device, Flow, MAX_FRAME_BYTES};
use filter::Filter;
pub(super) use namespace::open_tun;
use peers::Peers;
use poller::{Poller, Source};
use smoltcp::wire::{Icmpv4DstUnreachable, IpProtocol};
use socket_server::{Offer, SocketServer};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::time::Instant;
use steersman_domain::Uid;
use steersman_domain::container_network::{
    ClusterCidr, HostLoopback, LOW_PORT_OFFSET, NODE_LOOPBACK, is_metadata_service, is_proxied_address, seen_from_host,
};
use steersman_domain::ports::SandboxSpec;
use steersman_network::dns::is_host_resolver;
use steersman_network::echo;
use steersman_network::packets::is_error;
use tcp::TcpRelay;
use udp::UdpRelay;

/// Packets per turn, after which the shim attends to its other work.
const MAX_PACKETS_PER_TURN: usize = 256;

/// The network of one pod.
pub(super) struct Network {
    pod: Uid,
    namespace: OwnedFd,
    poller: Poller,
    socket_server: SocketServer,
    /// `None` if the pod is routed.
    tap: Option<Tap>,
}

/// The device of a pod, and the ways of its packets.
struct Tap {
    device: Device,
    peers: Peers,
    filter: Filter,
    tcp: TcpRelay,
    udp: UdpRelay,
    cluster_cidr: ClusterCidr,
    host_loopback: HostLoopback,
    lowest_service_port: u16,
    /// Holds one packet. Its pages take memory only once they are used.
    buffer: Vec<u8>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl Network {
    /// Creates the namespace. `listener` has the name of the pod's address.
    pub(super) fn create(
        spec: &SandboxSpec,
        ip: Ipv4Addr,
        isolation: &Isolation,
        listener: UnixListener,
    ) -> io::Result<Self> {
        let (namespace, tap) = namespace::create(ip, &spec.options)?;
        let poller = Poller::new()?;
        let tap = tap.map(|tap| Device::new(tap, ip)).map(|device| Tap {
            peers: Peers::default(),
            filter: Filter::default(),
            tcp: TcpRelay::new(&device),
            udp: UdpRelay::default(),
            cluster_cidr: spec.options.cluster_cidr,
            host_loopback: spec.options.host_loopback,
            lowest_service_port: isolation.lowest_service_port,
            buffer: vec![0; MAX_FRAME_BYTES],
            device,
        });
        tap.iter().try_for_each(|tap| poller.add(&tap.device, Source::Device))?;
        Ok(Network {
            pod: spec.uid.clone(),
            socket_server: SocketServer::new(listener, &poller)?,
            namespace,
            poller,
            tap,
        })
    }

    pub(super) fn namespace(&self) -> BorrowedFd<'_> {
        self.namespace.as_fd()
    }

    /// Returns a descriptor that is readable when [`handle_events`](Self::handle_events) has work.
    pub(super) fn events(&self) -> BorrowedFd<'_> {
        self.poller.as_fd()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let tap = self.tap.as_ref()?;
        tap.tcp.next_deadline().into_iter().chain(tap.udp.next_deadline()).min()
    }

    pub(super) fn run_due_actions(&mut self, now: Instant) {
        if let Some(tap) = &mut self.tap {
            tap.tcp.run_timers(&tap.device, now);
            tap.udp.expire(now);
        }
    }

    pub(super) fn handle_events(&mut self) {
        for (source, flags) in self.poller.ready() {
            match (source, &mut self.tap) {
                (Source::Listener, _) => self.socket_server.accept(&self.poller),
                (Source::SocketClient(id), _) => {
                    if let Err(error) = self.respond(id) {
                        let _no_log = writeln!(io::stderr(), "cannot apply the pod's ingress rules: {error}");
                    }
                }
                (_, None) => {}
                (Source::Device, Some(tap)) => tap.forward_packets(&self.poller),
                (Source::Peer(ip), Some(tap)) => tap.peers.receive(ip, &tap.device),
                (Source::Tcp(id), Some(tap)) => tap.tcp.socket_ready(id, flags, &tap.device),
                (Source::Udp(id), Some(tap)) => tap.udp.socket_ready(id, &tap.device, &mut tap.buffer),
                (Source::Inbox, Some(tap)) => tap.filter.deliver(&tap.device, &mut tap.buffer),
            }
        }
    }

    /// Handles a request to the socket server, and applies any rules that it brings.
    fn respond(&mut self, id: u32) -> io::Result<()> {
        let offer = Offer {
            namespace: self.namespace.as_fd(),
            device: self.tap.as_ref().map(|tap| &tap.device),
            inbox: self.tap.as_ref().and_then(|tap| tap.filter.inbox()),
        };
        if let Some(file) = self.socket_server.respond(id, offer)
            && let Some(tap) = &mut self.tap
            && let Some(rules) = ingress_rules::read(file, &self.pod)?
            && let Some(inbox) = tap.filter.set_rules(rules, &self.poller)?
        {
            self.socket_server.announce_inbox(inbox);
        }
        Ok(())
    }
}

impl Tap {
    fn forward_packets(&mut self, poller: &Poller) {
        for _ in 0..MAX_PACKETS_PER_TURN {
            let Ok(received) = self.device.receive(&mut self.buffer) else { return };
            let Some(packet) = received else { continue };
            if self.cluster_cidr.contains(packet.dst_addr()) {
                self.filter.note_outgoing(&packet);
                self.peers.forward(&packet, &self.device, poller);
                continue;
            }
            let destination = |flow: Flow| {
                api_on_host(flow.remote, self.host_loopback)
                    .unwrap_or_else(|| destination_on_host(flow.remote, self.lowest_service_port))
            };
            let is_open = |to| !is_metadata_service(to) && !self.host_loopback.blocks(to, is_host_resolver);
            match (packet.next_header(), Flow::of(&packet).filter(|flow| is_open(flow.remote))) {
                (IpProtocol::Tcp, Some(flow)) => {
                    self.tcp.forward(flow, destination(flow), &packet, &self.device, poller)
                }
                (IpProtocol::Udp, Some(flow)) if flow.remote.port() != echo::PORT => {
                    self.udp.forward(flow, destination(flow), &packet, &self.device, poller)
                }
                _ if is_error(&packet) => {}
                _ => match echo::flow_of(&packet).filter(|ends| is_open(ends.to)) {
                    Some(ends) => self.udp.forward_echo(ends, packet.payload(), &self.device, poller),
                    None => self.device.reject(&packet, Icmpv4DstUnreachable::CommProhibited),
                },
            }
        }
    }
}

/// Returns the API's address on the host, if a pod means the API. A pod under Pod Security looks for it at
/// [`NODE_LOOPBACK`], but the API only listens there on a host that uses a router.
fn api_on_host(remote: SocketAddrV4, access: HostLoopback) -> Option<SocketAddrV4> {
    let is_api = *remote.ip() == NODE_LOOPBACK && access == HostLoopback::Closed { api_port: Some(remote.port()) };
    is_api.then(|| SocketAddrV4::new(Ipv4Addr::LOCALHOST, remote.port()))
}

/// Returns the address on the host for one that the pod connects to.
fn destination_on_host(remote: SocketAddrV4, lowest_service_port: u16) -> SocketAddrV4 {
    let is_proxied = is_proxied_address(*remote.ip());
    let offset = if is_proxied && remote.port() < lowest_service_port { LOW_PORT_OFFSET } else { 0 };
    SocketAddrV4::new(seen_from_host(*remote.ip()), remote.port().saturating_add(offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dns_passes_to_the_metadata_address() {
        let refused = ["169.254.169.254:80", "169.254.169.254:53", "169.254.1.1:80"]
            .map(|to| is_metadata_service(to.parse().unwrap()));
        assert_eq!(refused, [true, false, false]);
    }

    #[test]
    fn only_low_ports_of_the_proxy_are_moved() {
        for (inside, lowest, outside) in [
            ("127.64.0.10:53", 1024, "127.64.0.10:10053"),
            ("127.64.0.10:53", 0, "127.64.0.10:53"),
            ("127.64.0.5:8080", 1024, "127.64.0.5:8080"),
            ("127.72.0.5:80", 1024, "127.72.0.5:80"),
            ("169.254.1.1:80", 1024, "127.0.0.1:80"),
        ] {
            assert_eq!(destination_on_host(inside.parse().unwrap(), lowest).to_string(), outside);
        }
    }
}
