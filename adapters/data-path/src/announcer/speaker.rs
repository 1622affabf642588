//! Sends and receives the ARP packets of this host's elections.

use super::{Announcer, Shared};
use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::poll_fn;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll};
use std::time::Duration;
use steersman_application::network::services::Standing;
use steersman_application::network::services::election::{Broadcast, Contact, Election, Mac};
use steersman_network::arp::{self, ArpPacket, Subnet};
use tokio::io::unix::AsyncFd;

const TICK: Duration = Duration::from_millis(100);
const SUBNETS_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the work per tick, so that an ARP storm cannot stop the announcements.
const MAX_PACKETS_PER_TURN: usize = 1024;

/// An election, and the subnet in which it takes place.
struct Seat {
    subnet: Subnet,
    election: Election,
}

struct Speaker<'a> {
    announcer: &'a Announcer,
    subnets: Vec<Subnet>,
    /// By interface index.
    sockets: BTreeMap<u32, AsyncFd<OwnedFd>>,
    seats: BTreeMap<Ipv4Addr, Seat>,
}

pub(super) async fn run(announcer: &Announcer, shared: &Mutex<Shared>) {
    let clock = &announcer.clock;
    let mut speaker = Speaker { announcer, subnets: Vec::new(), sockets: BTreeMap::new(), seats: BTreeMap::new() };
    let mut tick_due = Duration::ZERO;
    let mut subnets_due = Duration::ZERO;
    loop {
        let now = clock.monotonic();
        let contact = shared.lock().contact;
        // Packets come first. After a pause, the timers would otherwise expire with announcements still in the queue.
        speaker.receive(now, contact);
        if now >= subnets_due {
            subnets_due = now + SUBNETS_INTERVAL;
            match arp::subnets() {
                Ok(subnets) => speaker.subnets = subnets,
                Err(error) => tracing::debug!(%error, "cannot list the host's subnets"),
            }
        }
        if now >= tick_due {
            tick_due = now + TICK;
            let standings = speaker.tick(now, contact);
            shared.lock().standings = standings;
        }
        tokio::select! {
            () = clock.sleep(tick_due.saturating_sub(now)) => {}
            () = poll_fn(|context| speaker.poll_packets(context)) => tokio::task::yield_now().await,
        }
    }
}

impl Speaker<'_> {
    fn poll_packets(&self, context: &mut Context<'_>) -> Poll<()> {
        for socket in self.sockets.values() {
            if let Poll::Ready(Ok(mut readiness)) = socket.poll_read_ready(context) {
                // `receive` reads on every turn, whatever the readiness says.
                readiness.clear_ready();
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    fn receive(&mut self, now: Duration, contact: Contact) {
        let mut frame = [0; 64];
        for (interface, socket) in &self.sockets {
            let socket = SockRef::from(socket);
            for _ in 0..MAX_PACKETS_PER_TURN {
                let Ok(length) = (&*socket).read(&mut frame) else { break };
                let Some(packet) = ArpPacket::decode(&frame[..length]) else { continue };
                if let Some(reply) = handle(&mut self.seats, *interface, packet, now, contact) {
                    send(&socket, reply);
                }
            }
        }
    }

    /// Joins and leaves elections, sends what is due, and returns this host's standing for each address.
    fn tick(&mut self, now: Duration, contact: Contact) -> BTreeMap<Ipv4Addr, Standing> {
        let eligibility: Vec<_> =
            self.announcer.candidacies.borrow().iter().map(|(address, it)| (*address, it.is_eligible)).collect();
        let mut earlier = std::mem::take(&mut self.seats);
        let mut standings = BTreeMap::new();
        for (address, is_eligible) in eligibility {
            let subnet = self.subnets.iter().filter(|subnet| subnet.contains(address)).max_by_key(|it| it.prefix);
            let standing = match subnet.copied() {
                _ if !self.announcer.is_privileged => Standing::Unprivileged,
                None => Standing::NoSubnet,
                Some(_) if !is_eligible => Standing::Standby,
                Some(subnet) => {
                    let seat = earlier.remove(&address).filter(|seat| seat.subnet == subnet).unwrap_or_else(|| Seat {
                        subnet,
                        election: Election::new(subnet.mac, self.announcer.entropy.random(), now),
                    });
                    self.take_part(address, seat, now, contact).unwrap_or(Standing::Unprivileged)
                }
            };
            standings.insert(address, standing);
        }
        self.sockets.retain(|interface, _| self.seats.values().any(|seat| seat.subnet.interface == *interface));
        standings
    }

    fn take_part(
        &mut self,
        address: Ipv4Addr,
        mut seat: Seat,
        now: Duration,
        contact: Contact,
    ) -> io::Result<Standing> {
        let Subnet { interface, mac, .. } = seat.subnet;
        let socket = match self.sockets.entry(interface) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(steersman_runtime::open_arp_socket(interface)?),
        };
        if let Some(broadcast) = seat.election.tick(now, contact) {
            let sender = match broadcast {
                Broadcast::Probe => Ipv4Addr::UNSPECIFIED,
                Broadcast::Query => seat.subnet.address,
                Broadcast::Announcement => address,
            };
            send(&SockRef::from(socket.get_ref()), ArpPacket { reply_to: None, mac, sender, target: address });
        }
        let standing = match seat.election.stranger() {
            Some(stranger) => Standing::InUse(format_mac(stranger)),
            None if seat.election.is_owner() => Standing::Owner,
            None => Standing::Standby,
        };
        self.seats.insert(address, seat);
        Ok(standing)
    }
}

/// Passes a packet to the elections that it concerns, and returns the reply.
fn handle(
    seats: &mut BTreeMap<Ipv4Addr, Seat>,
    interface: u32,
    packet: ArpPacket,
    now: Duration,
    contact: Contact,
) -> Option<ArpPacket> {
    if let Some(seat) = seats.get_mut(&packet.sender).filter(|seat| seat.subnet.interface == interface) {
        seat.election.hear(packet.mac, packet.sender == packet.target, now, contact);
    }
    let seat = seats.get(&packet.target).filter(|seat| seat.subnet.interface == interface)?;
    let is_question = packet.reply_to.is_none() && packet.sender != packet.target;
    if !is_question || !seat.election.replies(packet.sender.is_unspecified(), now, contact) {
        return None;
    }
    Some(ArpPacket { reply_to: Some(packet.mac), mac: seat.subnet.mac, sender: packet.target, target: packet.sender })
}

/// A lost packet is harmless, since every request and announcement is repeated.
fn send(socket: &Socket, packet: ArpPacket) {
    if let Err(error) = socket.send(&packet.encode()) {
        tracing::debug!(%error, "cannot send an ARP packet");
    }
}

fn format_mac(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}
