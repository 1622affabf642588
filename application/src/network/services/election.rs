//! Elects the host that answers ARP requests for a pool address.
//!
//! The election runs over ARP itself, because the address must move even when the API is down: it may be the API's own
//! address. The owner broadcasts an announcement every second. When announcements stop, the other hosts ask whether
//! anyone has the address, and the first one that gets no reply takes it. This also keeps a host from taking the address
//! of a device outside the cluster. If two owners hear each other, the lower MAC address wins.
//!
//! An owner that has lost contact with the API may be cut off from the pods as well. It keeps answering clients, but
//! stops announcing and ignores probes, so that any host with stable contact takes over. Hosts without stable contact ask
//! with an ordinary request instead, so the address stays where it is while the API is down for everyone.

use std::time::Duration;

const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough to survive one lost announcement.
const SILENCE: Duration = Duration::from_millis(2200);
/// Hosts wait for different times up to this, so that they rarely claim an address together.
const MAX_JITTER_MILLIS: u64 = 600;
const QUESTIONS: u8 = 3;
const QUESTION_INTERVAL: Duration = Duration::from_millis(200);
/// Longer than a Raft election, so that a leader change does not count as lost contact.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(4);
/// After an API outage, this gives the owner time to reconnect before another host challenges it.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// A MAC address.
pub type Mac = [u8; 6];

/// An ARP request that a host broadcasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broadcast {
    /// A request without a sender address (RFC 5227).
    Probe,
    /// A request from the host's own address.
    Query,
    /// A gratuitous request, which updates the caches of clients and switches.
    Announcement,
}

/// A host's recent contact with the API.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    first: Duration,
    last: Duration,
}

impl Contact {
    /// Starts with a successful request.
    pub fn new(now: Duration) -> Self {
        Contact { first: now, last: now }
    }

    /// Records a successful request.
    pub fn renew(&mut self, now: Duration) {
        if self.is_lost(now) {
            self.first = now;
        }
        self.last = now;
    }

    fn is_lost(self, now: Duration) -> bool {
        now.saturating_sub(self.last) > CONTACT_TIMEOUT
    }

    fn is_stable(self, now: Duration) -> bool {
        !self.is_lost(now) && self.last.saturating_sub(self.first) >= STABLE_AFTER
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Standby,
    Asking { sent: u8 },
    Owner,
}

/// One host's part in the election for one address. Times are monotonic.
#[derive(Clone, Debug)]
pub struct Election {
    mac: Mac,
    jitter: Duration,
    state: State,
    due: Duration,
    /// The device that has replied to this host's questions without ever announcing the address, and how often.
    stranger: Option<(Mac, u8)>,
}

impl Election {
    /// Joins the election.
    pub fn new(mac: Mac, random: u64, now: Duration) -> Self {
        let jitter = Duration::from_millis(random % MAX_JITTER_MILLIS);
        Election { mac, jitter, state: State::Standby, due: now + jitter, stranger: None }
    }

    /// Returns whether this host has the address.
    pub fn is_owner(&self) -> bool {
        self.state == State::Owner
    }

    /// Returns the device outside the cluster that uses the address.
    pub fn stranger(&self) -> Option<Mac> {
        // The first reply can come from an owner whose next announcement is not due yet.
        self.stranger.filter(|(_, replies)| *replies > 1).map(|(mac, _)| mac)
    }

    /// Advances the timers, and returns what to send. Call it several times per second.
    pub fn tick(&mut self, now: Duration, contact: Contact) -> Option<Broadcast> {
        if now < self.due {
            return None;
        }
        let sent = match self.state {
            State::Standby => 0,
            State::Asking { sent } if sent < QUESTIONS => sent,
            State::Owner if contact.is_lost(now) => return None,
            State::Asking { .. } | State::Owner => {
                self.state = State::Owner;
                self.stranger = None;
                self.due = now + ANNOUNCE_INTERVAL;
                return Some(Broadcast::Announcement);
            }
        };
        self.state = State::Asking { sent: sent + 1 };
        self.due = now + QUESTION_INTERVAL;
        Some(if contact.is_stable(now) { Broadcast::Probe } else { Broadcast::Query })
    }

    /// Handles a packet in which `sender` uses the address as its own.
    pub fn hear(&mut self, sender: Mac, is_announcement: bool, now: Duration, contact: Contact) {
        if sender == self.mac {
            return;
        }
        if self.is_owner() && self.mac < sender && !contact.is_lost(now) {
            // Clients have just learned the other MAC address. The next announcement corrects that.
            return;
        }
        if is_announcement {
            self.stranger = None;
        } else if matches!(self.state, State::Asking { .. }) {
            let earlier = self.stranger.map_or(0, |(_, replies)| replies);
            self.stranger = Some((sender, earlier.saturating_add(1)));
        }
        self.state = State::Standby;
        self.due = now + SILENCE + self.jitter;
    }

    /// Returns whether this host replies to a request for the address.
    pub fn replies(&self, is_probe: bool, now: Duration, contact: Contact) -> bool {
        self.is_owner() && !(is_probe && contact.is_lost(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    struct Host {
        election: Election,
        contact: Contact,
        reaches_api: bool,
        is_on_lan: bool,
    }

    struct Lan {
        hosts: Vec<Host>,
        now: Duration,
        /// A device outside the cluster that has the address.
        stranger: Option<Mac>,
    }

    impl Lan {
        fn new(seed: u64) -> Self {
            let now = Duration::ZERO;
            let host = |number: u8| Host {
                election: Election::new([number; 6], seed * (u64::from(number) + 1) * 37, now),
                contact: Contact::new(now),
                reaches_api: true,
                is_on_lan: true,
            };
            Lan { hosts: (0..3).map(host).collect(), now, stranger: None }
        }

        /// Runs for some seconds, and returns the owners that clients can reach.
        fn run(&mut self, seconds: u32) -> Vec<usize> {
            for _ in 0..seconds * 10 {
                self.now += TICK;
                let mut sent = Vec::new();
                for (number, host) in self.hosts.iter_mut().enumerate() {
                    if host.reaches_api && host.is_on_lan {
                        host.contact.renew(self.now);
                    }
                    let broadcast = host.election.tick(self.now, host.contact);
                    if host.is_on_lan {
                        sent.extend(broadcast.map(|broadcast| (number, broadcast)));
                    }
                }
                for (sender, broadcast) in sent {
                    self.deliver(sender, broadcast);
                }
            }
            let is_owner = |number: &usize| self.hosts[*number].is_on_lan && self.hosts[*number].election.is_owner();
            (0..self.hosts.len()).filter(is_owner).collect()
        }

        fn deliver(&mut self, sender: usize, broadcast: Broadcast) {
            let mac = self.hosts[sender].election.mac;
            let mut replies = Vec::from_iter(self.stranger);
            for host in self.hosts.iter_mut().filter(|host| host.is_on_lan) {
                if broadcast == Broadcast::Announcement {
                    host.election.hear(mac, true, self.now, host.contact);
                } else if host.election.replies(broadcast == Broadcast::Probe, self.now, host.contact) {
                    replies.push(host.election.mac);
                }
            }
            let host = &mut self.hosts[sender];
            for reply in replies {
                host.election.hear(reply, false, self.now, host.contact);
            }
        }

        fn set_api(&mut self, is_up: bool) {
            self.hosts.iter_mut().for_each(|host| host.reaches_api = is_up);
        }
    }

    /// Runs a test on LANs that have elected an owner. With seed 0, all hosts claim the address at the same moment.
    fn with_owner(test: impl Fn(&mut Lan, usize)) {
        for seed in 0..50 {
            let mut lan = Lan::new(seed);
            let owners = lan.run(2);
            assert_eq!(owners.len(), 1, "seed {seed}");
            assert_eq!(lan.run(20), owners, "seed {seed}");
            assert!(lan.hosts.iter().all(|host| host.election.stranger().is_none()));
            test(&mut lan, owners[0]);
        }
    }

    #[test]
    fn the_address_moves_within_four_seconds_and_stays_there_when_the_old_owner_returns() {
        with_owner(|lan, owner| {
            lan.hosts[owner].is_on_lan = false;
            let successor = lan.run(4);
            assert_eq!(successor.len(), 1);
            lan.run(10);
            lan.hosts[owner].reaches_api = false;
            lan.hosts[owner].is_on_lan = true;
            assert_eq!(lan.run(2), successor);
        });
    }

    #[test]
    fn two_owners_become_one_after_a_partition() {
        with_owner(|lan, owner| {
            lan.hosts[owner].is_on_lan = false;
            lan.run(4);
            lan.hosts[owner].is_on_lan = true;
            assert_eq!(lan.run(2).len(), 1);
        });
    }

    #[test]
    fn an_owner_that_is_cut_off_from_the_cluster_loses_the_address() {
        with_owner(|lan, owner| {
            lan.hosts[owner].reaches_api = false;
            let owners = lan.run(8);
            assert!(owners.len() == 1 && owners != [owner], "{owners:?}");
            assert_eq!(lan.run(30), owners);
        });
    }

    #[test]
    fn an_api_outage_does_not_move_the_address_even_if_the_owner_reconnects_last() {
        with_owner(|lan, owner| {
            lan.set_api(false);
            assert_eq!(lan.run(30), [owner]);
            lan.set_api(true);
            lan.hosts[owner].reaches_api = false;
            assert_eq!(lan.run(8), [owner]);
            lan.set_api(true);
            assert_eq!(lan.run(30), [owner]);
        });
    }

    #[test]
    fn the_address_moves_while_the_api_is_down() {
        with_owner(|lan, owner| {
            lan.set_api(false);
            lan.hosts[owner].is_on_lan = false;
            assert_eq!(lan.run(4).len(), 1);
        });
    }

    #[test]
    fn no_host_takes_the_address_of_another_device() {
        let mut lan = Lan { stranger: Some([9; 6]), ..Lan::new(1) };
        assert!(lan.run(20).is_empty());
        assert_eq!(lan.hosts[0].election.stranger(), Some([9; 6]));
        lan.stranger = None;
        assert_eq!(lan.run(4).len(), 1);
    }
}
