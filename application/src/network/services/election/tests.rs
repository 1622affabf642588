use super::*;
use std::collections::VecDeque;

const TICK: Duration = Duration::from_millis(100);
const DEVICE: Mac = [9; 6];

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, number)
}

struct Host {
    elections: Elections,
    contact: Contact,
    fitness: BTreeMap<Ipv4Addr, Fitness>,
    reaches_api: bool,
    is_on_lan: bool,
    /// The times of its packets in the last second.
    sent: VecDeque<Duration>,
}

struct Lan {
    hosts: Vec<Host>,
    now: Duration,
    /// The addresses of a device outside the cluster.
    of_device: Vec<Ipv4Addr>,
    /// A client's ARP cache, filled by the announcements.
    cache: BTreeMap<Ipv4Addr, usize>,
    /// The most packets that one host has sent in a second.
    peak_rate: usize,
    loses_probes_of: Option<usize>,
}

impl Lan {
    fn new(seed: u64, addresses: u8) -> Self {
        let now = Duration::ZERO;
        let host = |number: u8| Host {
            elections: Elections::new([number; 6], seed * (u64::from(number) + 1) * 37),
            contact: Contact::new(now),
            fitness: (0..addresses).map(|number| (address(number), Fitness::Healthy)).collect(),
            reaches_api: true,
            is_on_lan: true,
            sent: VecDeque::new(),
        };
        let hosts = (0..3).map(host).collect();
        Lan { hosts, now, of_device: Vec::new(), cache: BTreeMap::new(), peak_rate: 0, loses_probes_of: None }
    }

    /// Runs for some seconds, and returns the owners of the first address.
    fn run(&mut self, seconds: u32) -> Vec<usize> {
        for _ in 0..seconds * 10 {
            self.now += TICK;
            let mut sent = Vec::new();
            for (number, host) in self.hosts.iter_mut().enumerate() {
                if host.reaches_api && host.is_on_lan {
                    host.contact.renew(self.now);
                }
                host.elections.set_addresses(&host.fitness, self.now);
                let broadcast = host.elections.tick(self.now, host.contact);
                if host.is_on_lan {
                    sent.extend(broadcast.map(|broadcast| (number, broadcast)));
                }
            }
            for (sender, (broadcast, target)) in sent {
                self.deliver(sender, broadcast, target);
            }
        }
        self.owners(address(0))
    }

    /// Returns the owners that clients can reach.
    fn owners(&self, address: Ipv4Addr) -> Vec<usize> {
        let is_owner =
            |number: &usize| self.hosts[*number].is_on_lan && self.hosts[*number].elections.is_owner(address);
        (0..self.hosts.len()).filter(is_owner).collect()
    }

    fn count_packet(&mut self, sender: usize) {
        let sent = &mut self.hosts[sender].sent;
        sent.push_back(self.now);
        sent.retain(|time| *time + Duration::from_secs(1) > self.now);
        self.peak_rate = self.peak_rate.max(sent.len());
    }

    fn deliver(&mut self, from: usize, broadcast: Broadcast, target: Ipv4Addr) {
        self.count_packet(from);
        let sender = match broadcast {
            Broadcast::Probe if self.loses_probes_of == Some(from) => return,
            Broadcast::Probe => Ipv4Addr::UNSPECIFIED,
            Broadcast::Query => Ipv4Addr::new(192, 0, 3, 1),
            Broadcast::Announcement => {
                self.cache.insert(target, from);
                target
            }
        };
        let request = Packet { mac: self.hosts[from].elections.mac, sender, target, is_request: true };
        let mut replies = Vec::from_iter(self.of_device.contains(&target).then_some(DEVICE));
        for number in 0..self.hosts.len() {
            let host = &mut self.hosts[number];
            if host.is_on_lan && host.elections.receive(request, self.now, host.contact) {
                replies.push(host.elections.mac);
                self.count_packet(number);
            }
        }
        let host = &mut self.hosts[from];
        for mac in replies {
            let reply = Packet { mac, sender: target, target: sender, is_request: false };
            assert!(!host.elections.receive(reply, self.now, host.contact));
        }
    }

    fn set_api(&mut self, is_up: bool) {
        self.hosts.iter_mut().for_each(|host| host.reaches_api = is_up);
    }

    fn set_fitness(&mut self, host: usize, address: Ipv4Addr, fitness: Fitness) {
        self.hosts[host].fitness.insert(address, fitness);
    }

    /// Checks that every address has one owner, and that clients know it.
    #[track_caller]
    fn assert_settled(&self) {
        for address in self.hosts[0].fitness.keys() {
            assert_eq!(self.owners(*address), [self.cache[address]], "{address}");
        }
    }

    /// Returns a LAN on which host 0 has all addresses.
    fn with_one_owner(seed: u64, addresses: u8) -> Self {
        let mut lan = Lan::new(seed, addresses);
        let healthy = lan.hosts[0].fitness.clone();
        for host in &mut lan.hosts[1..] {
            host.fitness.values_mut().for_each(|fitness| *fitness = Fitness::Ineligible);
        }
        lan.run(12 + u32::from(addresses));
        lan.hosts.iter_mut().for_each(|host| host.fitness = healthy.clone());
        lan.run(3);
        assert!(healthy.keys().all(|address| lan.owners(*address) == [0]));
        lan
    }
}

/// Runs a test on LANs that have elected an owner. With seed 0, all hosts claim the address at the same moment.
fn with_owner(test: impl Fn(&mut Lan, usize)) {
    for seed in 0..50 {
        let mut lan = Lan::new(seed, 1);
        let owners = lan.run(2);
        assert_eq!(owners.len(), 1, "seed {seed}");
        assert_eq!(lan.run(20), owners, "seed {seed}");
        assert!(lan.hosts.iter().all(|host| host.elections.stranger(address(0)).is_none()));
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
    let mut lan = Lan { of_device: vec![address(0), address(1)], ..Lan::new(1, 3) };
    assert!(lan.run(20).is_empty());
    let strangers = [0, 1, 2].map(|number| lan.hosts[0].elections.stranger(address(number)));
    assert_eq!(strangers, [Some(DEVICE), Some(DEVICE), None]);
    lan.of_device.remove(0);
    assert_eq!(lan.run(4).len(), 1);
    assert!(lan.owners(address(1)).is_empty(), "the device still has its other address");
}

#[test]
fn an_owner_that_stays_silent_in_an_api_outage_is_not_mistaken_for_another_device() {
    with_owner(|lan, _| {
        lan.set_api(false);
        lan.run(30);
        assert!(lan.hosts.iter().all(|host| host.elections.stranger(address(0)).is_none()));
    });
}

#[test]
fn an_impaired_owner_gives_only_that_address_to_a_healthy_host() {
    for seed in 0..20 {
        let mut lan = Lan::with_one_owner(seed, 5);
        lan.set_fitness(0, address(0), Fitness::Impaired);
        lan.set_fitness(1, address(0), Fitness::Impaired);
        assert_eq!(lan.run(3), [2], "seed {seed}");
        assert_eq!(lan.run(20), [2], "seed {seed}");
        assert_eq!(lan.owners(address(1)), [0]);
        lan.assert_settled();
    }
}

#[test]
fn an_address_stays_while_every_host_is_impaired_and_moves_when_one_recovers() {
    for (seed, addresses) in (0..20).zip([1, 5].into_iter().cycle()) {
        let mut lan = Lan::with_one_owner(seed, addresses);
        (0..3).for_each(|host| lan.set_fitness(host, address(0), Fitness::Impaired));
        assert_eq!(lan.run(30), [0], "seed {seed}");
        lan.set_fitness(1, address(0), Fitness::Healthy);
        assert_eq!(lan.run(2), [1], "seed {seed}");
    }
}

#[test]
fn an_address_that_its_owner_gives_up_moves_even_if_that_packet_is_lost() {
    for (loses_probes_of, seconds) in [(None, 2), (Some(0), 14)] {
        let mut lan = Lan { loses_probes_of, ..Lan::with_one_owner(7, 5) };
        lan.set_fitness(0, address(0), Fitness::Ineligible);
        assert!(matches!(lan.run(seconds)[..], [1 | 2]), "{loses_probes_of:?}");
        assert_eq!(lan.owners(address(1)), [0]);
    }
}

#[test]
fn hosts_stay_below_the_rate_limit_of_switches_with_many_addresses() {
    for (seed, addresses) in [(0, 25), (1, 25), (2, 25), (3, 250)] {
        let mut lan = Lan::with_one_owner(seed, addresses);
        assert!(lan.peak_rate <= 12, "{} while starting", lan.peak_rate);
        lan.peak_rate = 0;
        lan.run(60);
        assert_eq!(lan.peak_rate, 1, "at rest");

        lan.hosts[0].is_on_lan = false;
        lan.run(4);
        assert!((0..addresses).all(|number| !lan.owners(address(number)).is_empty()), "seed {seed}");
        lan.run(10 + u32::from(addresses) / 4);
        lan.assert_settled();
        assert!(lan.peak_rate <= 12, "{} in a failover", lan.peak_rate);
    }
}

#[test]
fn hosts_that_start_together_share_many_addresses_within_the_rate_limit() {
    for seed in 0..10 {
        let mut lan = Lan::new(seed, 25);
        lan.run(30);
        lan.assert_settled();
        assert!(lan.peak_rate < 15, "seed {seed}: {}", lan.peak_rate);
    }
}

#[test]
fn a_restarted_owner_answers_for_all_its_addresses_immediately() {
    let mut lan = Lan::with_one_owner(5, 25);
    let host = &mut lan.hosts[0];
    host.elections = Elections::new([0; 6], 1);
    host.contact = Contact::new(lan.now);
    host.fitness.insert(address(24), Fitness::Ineligible);
    host.elections.set_addresses(&host.fitness, lan.now);
    (0..25).for_each(|number| host.elections.resume(address(number)));
    assert!((0..24).all(|number| lan.owners(address(number)) == [0]));
    lan.run(5);
    lan.assert_settled();
    assert_ne!(lan.owners(address(24)), [0]);
}
