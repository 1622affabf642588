//! Sends and receives the ARP packets of this host's elections.

use super::{Announcer, Candidacy, Shared};
use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::poll_fn;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll};
use std::time::Duration;
use steersman_application::network::services::election::{Broadcast, Contact, Elections, Fitness, Mac, Packet};
use steersman_application::network::services::{Standing, is_announced_by};
use steersman_network::arp::{self, ArpPacket, Subnet};
use tokio::io::unix::AsyncFd;

const TICK: Duration = Duration::from_millis(100);
const SUBNETS_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the work per tick, so that an ARP storm cannot stop the announcements.
const MAX_PACKETS_PER_TURN: usize = 1024;

/// The elections on one interface.
struct Interface {
    mac: Mac,
    socket: AsyncFd<OwnedFd>,
    elections: Elections,
}

struct Speaker<'a> {
    announcer: &'a Announcer,
    subnets: Vec<Subnet>,
    /// The subnet of each address. It is looked up again whenever `subnets` is read.
    placements: BTreeMap<Ipv4Addr, Option<Subnet>>,
    /// By index.
    interfaces: BTreeMap<u32, Interface>,
    /// True until the first tick. Later, the Services' status may be out of date, for example after a link outage.
    is_starting: bool,
}

pub(super) async fn run(announcer: &Announcer, shared: &Mutex<Shared>) {
    let clock = &announcer.clock;
    let mut speaker = Speaker {
        announcer,
        subnets: Vec::new(),
        placements: BTreeMap::new(),
        interfaces: BTreeMap::new(),
        is_starting: true,
    };
    let mut tick_due = Duration::ZERO;
    let mut subnets_due = Duration::ZERO;
    loop {
        let now = clock.monotonic();
        let contact = shared.lock().contact;
        // Packets come first. After a pause, the timers would otherwise expire with announcements still in the queue.
        speaker.interfaces.values_mut().for_each(|interface| interface.receive(now, contact));
        if now >= subnets_due {
            subnets_due = now + SUBNETS_INTERVAL;
            speaker.placements.clear();
            match arp::subnets() {
                Ok(subnets) => speaker.subnets = subnets,
                Err(error) => tracing::debug!(%error, "cannot list the host's subnets"),
            }
        }
        if now >= tick_due {
            tick_due = now + TICK;
            let standings = speaker.tick(now, contact);
            let owned = standings.iter().filter(|(_, it)| matches!(it, Standing::Owner | Standing::Firewalled(_)));
            crate::publish(&announcer.owned, owned.map(|(address, _)| *address).collect());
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
        for interface in self.interfaces.values() {
            if let Poll::Ready(Ok(mut readiness)) = interface.socket.poll_read_ready(context) {
                // `receive` reads on every turn, whatever the readiness says.
                readiness.clear_ready();
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    /// Joins and leaves elections, sends what is due, and returns this host's standing for each address.
    fn tick(&mut self, now: Duration, contact: Contact) -> BTreeMap<Ipv4Addr, Standing> {
        let announcer = self.announcer;
        let candidacies = announcer.candidacies.borrow();
        if !announcer.is_privileged {
            return candidacies.keys().map(|address| (*address, Standing::Unprivileged)).collect();
        }
        let mut wanted = BTreeMap::<(u32, Mac), BTreeMap<Ipv4Addr, Fitness>>::new();
        for (&address, candidacy) in candidacies.iter() {
            let placement = self.placements.entry(address).or_insert_with(|| arp::subnet_of(address, &self.subnets));
            if let Some(subnet) = placement {
                wanted.entry((subnet.interface, subnet.mac)).or_default().insert(address, candidacy.fitness());
            }
        }
        self.interfaces.retain(|index, interface| wanted.contains_key(&(*index, interface.mac)));
        for (&(index, mac), addresses) in &wanted {
            let interface = match self.interfaces.entry(index) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let Ok(socket) = steersman_runtime::open_arp_socket(index) else { continue };
                    entry.insert(Interface { mac, socket, elections: Elections::new(mac, announcer.entropy.random()) })
                }
            };
            interface.elections.set_addresses(addresses, now);
            if self.is_starting {
                let was_own = |address: &&Ipv4Addr| {
                    candidacies[address].services.iter().any(|service| is_announced_by(service, &announcer.node))
                };
                addresses.keys().filter(was_own).for_each(|address| interface.elections.resume(*address));
            }
            if let Some((broadcast, target)) = interface.elections.tick(now, contact)
                && let Some(Some(subnet)) = self.placements.get(&target)
            {
                interface.broadcast(broadcast, target, subnet.address);
            }
        }
        self.is_starting = false;
        candidacies.iter().map(|(address, candidacy)| (*address, self.standing(*address, candidacy))).collect()
    }

    fn standing(&self, address: Ipv4Addr, candidacy: &Candidacy) -> Standing {
        let Some(Some(subnet)) = self.placements.get(&address) else { return Standing::NoSubnet };
        let Some(Interface { elections, .. }) = self.interfaces.get(&subnet.interface) else {
            return Standing::Unprivileged;
        };
        match elections.stranger(address) {
            Some(stranger) => Standing::InUse(format_mac(stranger)),
            None if elections.is_owner(address) => {
                candidacy.firewall_obstacle.clone().map_or(Standing::Owner, Standing::Firewalled)
            }
            None => Standing::Standby,
        }
    }
}

impl Interface {
    fn receive(&mut self, now: Duration, contact: Contact) {
        let mut frame = [0; 64];
        let socket = SockRef::from(&self.socket);
        for _ in 0..MAX_PACKETS_PER_TURN {
            let Ok(length) = (&*socket).read(&mut frame) else { break };
            let Some(ArpPacket { reply_to, mac, sender, target }) = ArpPacket::decode(&frame[..length]) else {
                continue;
            };
            if self.elections.receive(Packet { mac, sender, target, is_request: reply_to.is_none() }, now, contact) {
                send(&socket, ArpPacket { reply_to: Some(mac), mac: self.mac, sender: target, target: sender });
            }
        }
    }

    /// `own` is the host's address in the target's subnet.
    fn broadcast(&self, broadcast: Broadcast, target: Ipv4Addr, own: Ipv4Addr) {
        let sender = match broadcast {
            Broadcast::Probe => Ipv4Addr::UNSPECIFIED,
            Broadcast::Query => own,
            Broadcast::Announcement => target,
        };
        send(&SockRef::from(&self.socket), ArpPacket { reply_to: None, mac: self.mac, sender, target });
    }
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
