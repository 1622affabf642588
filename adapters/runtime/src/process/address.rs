//! Addresses of pods: hosts 1 to 254 of a /24. They are assigned in turn, so that a freed address
//! is reused as late as possible.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// The addresses in use of a /24.
#[derive(Debug)]
pub(super) struct AddressPool {
    network: [u8; 3],
    used: BTreeSet<u8>,
    last: u8,
}

impl AddressPool {
    /// Creates the pool of a /24. `last` is the last octet assigned before a restart, or 0.
    pub(super) fn new(subnet: Ipv4Addr, last: u8) -> Self {
        let [a, b, c, _] = subnet.octets();
        AddressPool { network: [a, b, c], used: BTreeSet::new(), last: last.min(254) }
    }

    /// Marks the address of an existing pod as used. Ignores addresses of other networks.
    pub(super) fn reserve(&mut self, ip: Ipv4Addr) {
        let [a, b, c, d] = ip.octets();
        if [a, b, c] == self.network {
            self.used.insert(d);
        }
    }

    /// Assigns the next free address after the last one, except those that other
    /// clusters use. Returns `None` if all 254 are in use.
    pub(super) fn allocate(&mut self, is_foreign: impl Fn(Ipv4Addr) -> bool) -> Option<Ipv4Addr> {
        let [a, b, c] = self.network;
        let after = (self.last..=253).map(|octet| octet + 1);
        let before = 1..=self.last;
        let is_free = |octet: &u8| !self.used.contains(octet) && !is_foreign(Ipv4Addr::new(a, b, c, *octet));
        let octet = after.chain(before).find(is_free)?;
        self.used.insert(octet);
        self.last = octet;
        Some(Ipv4Addr::new(a, b, c, octet))
    }

    /// Returns the last assigned octet, to be stored across restarts.
    pub(super) fn last(&self) -> u8 {
        self.last
    }

    /// Frees an address.
    pub(super) fn free(&mut self, ip: Ipv4Addr) {
        let [a, b, c, d] = ip.octets();
        if [a, b, c] == self.network {
            self.used.remove(&d);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freed_address_is_reused_last() {
        let mut pool = AddressPool::new(Ipv4Addr::new(127, 72, 3, 0), 0);
        let first = pool.allocate(|_| false).unwrap();
        assert_eq!(first, Ipv4Addr::new(127, 72, 3, 1));
        pool.free(first);
        let rest: Vec<_> = (0..253).map(|_| pool.allocate(|_| false).unwrap().octets()[3]).collect();
        assert_eq!(rest, (2..=254).collect::<Vec<_>>());
        assert_eq!(pool.allocate(|_| false), Some(first));
        assert_eq!(pool.allocate(|_| false), None, "0 and 255 are never given out");
    }

    #[test]
    fn addresses_in_use_before_a_restart_are_not_given_out() {
        let mut pool = AddressPool::new(Ipv4Addr::new(127, 72, 3, 9), 254);
        pool.reserve(Ipv4Addr::new(127, 72, 3, 1));
        pool.reserve(Ipv4Addr::new(127, 99, 3, 2));
        assert_eq!(pool.allocate(|_| false), Some(Ipv4Addr::new(127, 72, 3, 2)));
        let foreign = [Ipv4Addr::new(127, 72, 3, 3)];
        assert_eq!(pool.allocate(|ip| foreign.contains(&ip)), Some(Ipv4Addr::new(127, 72, 3, 4)));
        pool.last = 2;
        assert_eq!(pool.allocate(|_| false), Some(Ipv4Addr::new(127, 72, 3, 3)), "free again");
    }
}
