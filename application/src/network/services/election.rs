//! Elects the host that answers ARP requests for each pool address.
//!
//! The election runs over ARP itself, because an address must move even when the API is down: it may be the API's own
//! address. An owner announces one of its addresses every second, which tells the other hosts that it still has all of
//! them. When its announcements stop, the others ask whether anyone has the address, and the first one that gets no reply
//! takes over. Asking also keeps a host from taking the address of a device outside the cluster. If two owners hear each
//! other, the lower MAC address wins.
//!
//! An owner that has lost contact with the API, or is [impaired](Fitness::Impaired), keeps answering clients, but stops
//! announcing and ignores probes. Only healthy hosts with stable contact send probes, so one of them takes over. The others
//! ask with an ordinary request, so the address stays where it is while no host would do better.

mod contact;
#[cfg(test)]
mod tests;

pub use contact::Contact;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a new owner announces an address, in case a client misses the first announcement.
const INITIAL_ANNOUNCEMENTS: u8 = 3;
/// Long enough to survive one lost announcement.
const SILENCE: Duration = Duration::from_millis(2200);
/// Hosts wait for different times up to this, so that they rarely claim an address together.
const MAX_JITTER_MILLIS: u64 = 600;
const QUESTIONS: u8 = 3;
const QUESTION_INTERVAL: Duration = Duration::from_millis(200);
/// Switches with ARP inspection commonly disable a port that sends more than 15 packets a second.
const PACKET_INTERVAL: Duration = Duration::from_millis(100);

/// A MAC address.
pub type Mac = [u8; 6];

/// An ARP request that a host broadcasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broadcast {
    /// A request without a sender address (RFC 5227). An owner that sends one gives the address up.
    Probe,
    /// A request from the host's own address.
    Query,
    /// A gratuitous request, which updates the caches of clients and switches.
    Announcement,
}

/// An ARP packet that a host has received.
#[derive(Clone, Copy, Debug)]
pub struct Packet {
    /// The sender's MAC address.
    pub mac: Mac,
    /// The sender's IP address, or 0.0.0.0 in a probe.
    pub sender: Ipv4Addr,
    /// The address that a request asks for.
    pub target: Ipv4Addr,
    /// False for a reply.
    pub is_request: bool,
}

/// A host's rank in the election for an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// The host must not have the address.
    #[default]
    Ineligible,
    /// Requests would fail on this host, for example because it cannot reach the pods.
    Impaired,
    /// The host knows of no problem.
    Healthy,
}

#[derive(Clone, Copy, Debug)]
enum Holder {
    Unknown {
        since: Duration,
    },
    Other {
        mac: Mac,
        confirmed: Duration,
        /// The probes that it has answered while it announced nothing, which no host of the cluster does.
        silent_replies: u8,
    },
    Own {
        announcements: u8,
    },
}

/// A host's part in the election for one address.
#[derive(Clone, Debug)]
struct Seat {
    fitness: Fitness,
    holder: Holder,
    /// The questions that nobody has answered yet.
    questions: u8,
    last_sent: Duration,
    must_release: bool,
}

/// Another host that has announced an address.
#[derive(Clone, Copy, Debug)]
struct Peer {
    announced: Duration,
    heard: Duration,
}

/// What a seat has to send, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    Release,
    RepeatQuestion,
    FirstAnnouncement,
    FirstQuestion,
    RepeatAnnouncement,
}

impl Seat {
    fn is_own(&self) -> bool {
        matches!(self.holder, Holder::Own { .. })
    }

    /// Returns whether this host announces the address, and answers probes for it.
    fn is_defended(&self, now: Duration, contact: Contact) -> bool {
        self.is_own() && self.fitness == Fitness::Healthy && !contact.is_lost(now)
    }

    /// Returns whether this host asks with probes.
    fn is_challenger(&self, now: Duration, contact: Contact) -> bool {
        self.fitness == Fitness::Healthy && contact.is_stable(now)
    }

    fn stranger(&self) -> Option<Mac> {
        match self.holder {
            // The first reply can come from a host whose announcements this one has not heard yet.
            Holder::Other { mac, silent_replies: 2.., .. } => Some(mac),
            _ => None,
        }
    }

    /// Returns the other holder, unless it is a device outside the cluster.
    fn peer(&self) -> Option<Mac> {
        match self.holder {
            Holder::Other { mac, .. } if self.stranger().is_none() => Some(mac),
            _ => None,
        }
    }

    fn set_holder(&mut self, holder: Holder) {
        self.holder = holder;
        self.questions = 0;
    }

    fn set_fitness(&mut self, fitness: Fitness, now: Duration) {
        let before = std::mem::replace(&mut self.fitness, fitness);
        if self.is_own() && fitness != before {
            self.must_release = fitness < before;
        }
        let must_step_down = self.is_own() && fitness == Fitness::Ineligible;
        // The owner may be impaired, and waiting for a healthy host to ask.
        let has_recovered = !self.is_own() && before == Fitness::Impaired && fitness == Fitness::Healthy;
        if must_step_down || has_recovered {
            self.set_holder(Holder::Unknown { since: now });
        }
        if fitness == Fitness::Ineligible {
            self.questions = 0;
        }
    }
}

/// The elections on one network interface. Times are monotonic.
#[derive(Clone, Debug)]
pub struct Elections {
    mac: Mac,
    jitter: Duration,
    seats: BTreeMap<Ipv4Addr, Seat>,
    peers: BTreeMap<Mac, Peer>,
    next_packet: Duration,
    next_announcement: Duration,
}

impl Elections {
    /// Starts without addresses.
    pub fn new(mac: Mac, random: u64) -> Self {
        Elections {
            mac,
            jitter: Duration::from_millis(random % MAX_JITTER_MILLIS),
            seats: BTreeMap::new(),
            peers: BTreeMap::new(),
            next_packet: Duration::ZERO,
            next_announcement: Duration::ZERO,
        }
    }

    /// Replaces the addresses, and this host's fitness for each.
    pub fn set_addresses(&mut self, addresses: &BTreeMap<Ipv4Addr, Fitness>, now: Duration) {
        self.seats.retain(|address, _| addresses.contains_key(address));
        for (&address, &fitness) in addresses {
            let holder = Holder::Unknown { since: now };
            let new = Seat { fitness, holder, questions: 0, last_sent: Duration::ZERO, must_release: false };
            self.seats.entry(address).or_insert(new).set_fitness(fitness, now);
        }
    }

    /// Continues as the owner of an address after a restart, without asking for it again.
    pub fn resume(&mut self, address: Ipv4Addr) {
        match self.seats.get_mut(&address) {
            Some(seat) if seat.fitness == Fitness::Ineligible => seat.must_release = true,
            Some(seat) => seat.set_holder(Holder::Own { announcements: 0 }),
            None => {}
        }
    }

    /// Returns whether this host has an address.
    pub fn is_owner(&self, address: Ipv4Addr) -> bool {
        self.seats.get(&address).is_some_and(Seat::is_own)
    }

    /// Returns the device outside the cluster that uses an address.
    pub fn stranger(&self, address: Ipv4Addr) -> Option<Mac> {
        self.seats.get(&address)?.stranger()
    }

    /// Advances the timers, and returns the packet to send. Call it ten times per second.
    pub fn tick(&mut self, now: Duration, contact: Contact) -> Option<(Broadcast, Ipv4Addr)> {
        self.claim_unanswered(now);
        let mut held = BTreeMap::new();
        for mac in self.seats.values().filter_map(Seat::peer) {
            *held.entry(mac).or_insert(0) += 1;
        }
        self.peers.retain(|mac, _| held.contains_key(mac));
        let (duty, address) = self.heartbeat(now, contact).or_else(|| self.most_urgent(&held, now, contact))?;
        let seat = self.seats.get_mut(&address)?;
        seat.last_sent = now;
        self.next_packet = now + PACKET_INTERVAL;
        let broadcast = match duty {
            Duty::Release => {
                seat.must_release = false;
                Broadcast::Probe
            }
            Duty::FirstQuestion | Duty::RepeatQuestion => {
                seat.questions += 1;
                if seat.is_challenger(now, contact) { Broadcast::Probe } else { Broadcast::Query }
            }
            Duty::FirstAnnouncement | Duty::RepeatAnnouncement => {
                if let Holder::Own { announcements } = &mut seat.holder {
                    *announcements = INITIAL_ANNOUNCEMENTS.min(*announcements + 1);
                }
                self.next_announcement = now + ANNOUNCE_INTERVAL;
                Broadcast::Announcement
            }
        };
        Some((broadcast, address))
    }

    /// Returns the announcement that shows that this host is alive. No other packet may delay it.
    fn heartbeat(&self, now: Duration, contact: Contact) -> Option<(Duty, Ipv4Addr)> {
        if now < self.next_announcement {
            return None;
        }
        let defended = self.seats.iter().filter(|(_, seat)| seat.is_defended(now, contact));
        let is_new = |seat: &Seat| matches!(seat.holder, Holder::Own { announcements: 0 });
        let (address, _) = defended.min_by_key(|(_, seat)| (Reverse(is_new(seat)), seat.last_sent))?;
        Some((Duty::RepeatAnnouncement, *address))
    }

    /// Picks the next packet to send. `held` counts each peer's addresses.
    fn most_urgent(&self, held: &BTreeMap<Mac, u32>, now: Duration, contact: Contact) -> Option<(Duty, Ipv4Addr)> {
        if now < self.next_packet {
            return None;
        }
        let duties = self.seats.iter().filter_map(|(address, seat)| {
            self.duty(seat, held, now, contact).map(|duty| (duty, seat.last_sent, *address))
        });
        duties.min().map(|(duty, _, address)| (duty, address))
    }

    fn duty(&self, seat: &Seat, held: &BTreeMap<Mac, u32>, now: Duration, contact: Contact) -> Option<Duty> {
        let (duty, is_due) = match seat.holder {
            _ if seat.must_release => (Duty::Release, true),
            _ if seat.fitness == Fitness::Ineligible => return None,
            Holder::Own { announcements: 0 } => (Duty::FirstAnnouncement, true),
            Holder::Own { announcements } => {
                let is_new = announcements < INITIAL_ANNOUNCEMENTS && seat.is_defended(now, contact);
                (Duty::RepeatAnnouncement, is_new && now >= seat.last_sent + ANNOUNCE_INTERVAL)
            }
            _ if seat.questions > 0 => (Duty::RepeatQuestion, now >= seat.last_sent + QUESTION_INTERVAL),
            Holder::Unknown { since } => (Duty::FirstQuestion, now >= since + self.jitter),
            Holder::Other { confirmed, .. } => {
                (Duty::FirstQuestion, now >= self.last_evidence(seat, confirmed, held) + SILENCE + self.jitter)
            }
        };
        is_due.then_some(duty)
    }

    /// Returns the time up to which the holder is believed to have had the address. A peer announces its addresses in turn,
    /// so any sign of life counts, until this address has missed its turn twice.
    fn last_evidence(&self, seat: &Seat, confirmed: Duration, held: &BTreeMap<Mac, u32>) -> Duration {
        let peer = seat.peer().and_then(|mac| self.peers.get(&mac).zip(held.get(&mac)));
        let Some((peer, count)) = peer else { return confirmed };
        peer.heard.min(confirmed + ANNOUNCE_INTERVAL * 2 * (count - 1))
    }

    /// Takes the addresses that nobody has answered for. If their owner has gone silent, its other addresses move too,
    /// because asking for each one would take minutes.
    fn claim_unanswered(&mut self, now: Duration) {
        let mut silent = BTreeMap::new();
        for seat in self.seats.values_mut() {
            if seat.questions < QUESTIONS || now < seat.last_sent + QUESTION_INTERVAL {
                continue;
            }
            if let Some(mac) = seat.peer()
                && self.peers.get(&mac).is_some_and(|peer| now >= peer.heard + SILENCE)
            {
                silent.insert(mac, seat.fitness);
            }
            seat.set_holder(Holder::Own { announcements: 0 });
        }
        for seat in self.seats.values_mut() {
            if seat.peer().and_then(|mac| silent.get(&mac)).is_some_and(|fitness| seat.fitness >= *fitness) {
                seat.set_holder(Holder::Own { announcements: 0 });
            }
        }
    }

    /// Handles a packet, and returns whether this host replies to it.
    pub fn receive(&mut self, packet: Packet, now: Duration, contact: Contact) -> bool {
        if packet.mac == self.mac {
            return false;
        }
        self.record_holder(packet, now, contact);
        let Some(seat) = self.seats.get_mut(&packet.target) else { return false };
        if !packet.is_request || packet.sender == packet.target {
            return false;
        }
        let is_probe = packet.sender.is_unspecified();
        if is_probe && seat.peer() == Some(packet.mac) {
            seat.set_holder(Holder::Unknown { since: now });
        }
        let replies = if is_probe { seat.is_defended(now, contact) } else { seat.is_own() };
        if replies {
            // A reply cannot wait, so it takes the place of a broadcast. The cap keeps a flood from causing a long pause.
            self.next_packet = (self.next_packet.max(now) + PACKET_INTERVAL).min(now + PACKET_INTERVAL * 3);
        }
        replies
    }

    /// Handles a packet whose sender uses a pool address as its own.
    fn record_holder(&mut self, packet: Packet, now: Duration, contact: Contact) {
        let Packet { mac, sender, target, is_request } = packet;
        let Some(seat) = self.seats.get_mut(&sender) else { return };
        if seat.is_defended(now, contact) && self.mac < mac {
            // Clients have just learned the other MAC address, so correct that soon.
            if let Holder::Own { announcements } = &mut seat.holder {
                *announcements = (INITIAL_ANNOUNCEMENTS - 1).min(*announcements);
            }
            return;
        }
        if is_request && sender == target {
            self.peers.insert(mac, Peer { announced: now, heard: now });
        }
        let mut is_announcing = false;
        if let Some(peer) = self.peers.get_mut(&mac) {
            peer.heard = now;
            is_announcing = now < peer.announced + SILENCE;
        }
        let answers_probe = seat.questions > 0 && seat.is_challenger(now, contact);
        let silent_replies = match seat.holder {
            _ if is_announcing => 0,
            Holder::Other { mac: earlier, silent_replies, .. } if earlier == mac => {
                silent_replies.saturating_add(answers_probe.into())
            }
            _ => answers_probe.into(),
        };
        seat.set_holder(Holder::Other { mac, confirmed: now, silent_replies });
    }
}
