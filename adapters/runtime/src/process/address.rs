//! Addresses of pods: hosts 1 to 254 of a /24. They are assigned in turn, so that a freed address
//! is reused as late as possible. The exception is a pod that asks for the address of its predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The addresses in use. Adopted pods may have them from another /24 than new ones.
#[derive(Debug)]
pub(super) struct AddressPool {
    used: BTreeSet<Ipv4Addr>,
    last: u8,
    /// The free addresses that a pod has left to the next one of its name, until their turn comes.
    left: BTreeMap<Ipv4Addr, String>,
}

impl AddressPool {
    /// Creates an empty pool. `last` is the last octet assigned before a restart, or 0.
    pub(super) fn new(last: u8) -> Self {
        AddressPool { used: BTreeSet::new(), last: last.min(254), left: BTreeMap::new() }
    }

    /// Marks the address of an existing pod as used.
    pub(super) fn reserve(&mut self, ip: Ipv4Addr) {
        self.used.insert(ip);
        self.left.remove(&ip);
    }

    /// Assigns the next free address of a /24 after the last one, except those that other
    /// clusters use. Returns `None` if all 254 are in use.
    pub(super) fn allocate(&mut self, subnet: Ipv4Addr, is_foreign: impl Fn(Ipv4Addr) -> bool) -> Option<Ipv4Addr> {
        let [a, b, c, _] = subnet.octets();
        let after = (self.last..=253).map(|octet| octet + 1);
        let mut candidates = after.chain(1..=self.last).map(|octet| Ipv4Addr::new(a, b, c, octet));
        let ip = candidates.find(|ip| !self.used.contains(ip) && !is_foreign(*ip))?;
        self.reserve(ip);
        self.last = ip.octets()[3];
        Some(ip)
    }

    /// Returns the last assigned octet, to be stored across restarts.
    pub(super) fn last(&self) -> u8 {
        self.last
    }

    /// Frees an address.
    pub(super) fn free(&mut self, ip: Ipv4Addr) {
        self.used.remove(&ip);
    }

    /// Frees an address, and remembers it for the next pod of a name.
    pub(super) fn leave_to(&mut self, name: String, ip: Ipv4Addr) {
        if self.used.remove(&ip) {
            self.left.retain(|_, earlier| *earlier != name);
            self.left.insert(ip, name);
        }
    }

    /// Assigns the address that was left to a name, if it is still usable.
    pub(super) fn inherit(&mut self, name: &str, is_usable: impl Fn(Ipv4Addr) -> bool) -> Option<Ipv4Addr> {
        let (&ip, _) = self.left.iter().find(|(ip, heir)| *heir == name && is_usable(**ip))?;
        self.reserve(ip);
        Some(ip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBNET: Ipv4Addr = Ipv4Addr::new(127, 72, 3, 9);

    #[test]
    fn a_freed_address_is_reused_last() {
        let mut pool = AddressPool::new(0);
        let first = pool.allocate(SUBNET, |_| false).unwrap();
        assert_eq!(first, Ipv4Addr::new(127, 72, 3, 1));
        pool.free(first);
        let rest: Vec<_> = (0..253).map(|_| pool.allocate(SUBNET, |_| false).unwrap().octets()[3]).collect();
        assert_eq!(rest, (2..=254).collect::<Vec<_>>());
        assert_eq!(pool.allocate(SUBNET, |_| false), Some(first));
        assert_eq!(pool.allocate(SUBNET, |_| false), None, "0 and 255 are never given out");
    }

    #[test]
    fn an_address_goes_to_its_heir_until_another_pod_gets_it() {
        let mut pool = AddressPool::new(0);
        let first = pool.allocate(SUBNET, |_| false).unwrap();
        pool.leave_to("shop/db-0".to_owned(), first);
        assert_eq!(pool.inherit("other/db-0", |_| true), None);
        assert_eq!(pool.inherit("shop/db-0", |_| true), Some(first));
        assert_eq!(pool.inherit("shop/db-0", |_| true), None, "it is in use");

        pool.leave_to("shop/db-0".to_owned(), first);
        while pool.allocate(SUBNET, |_| false).is_some() {}
        assert_eq!(pool.inherit("shop/db-0", |_| true), None);
    }

    #[test]
    fn addresses_in_use_before_a_restart_are_not_given_out() {
        let mut pool = AddressPool::new(254);
        pool.reserve(Ipv4Addr::new(127, 72, 3, 1));
        pool.reserve(Ipv4Addr::new(127, 99, 3, 2));
        assert_eq!(pool.allocate(SUBNET, |_| false), Some(Ipv4Addr::new(127, 72, 3, 2)));
        let foreign = [Ipv4Addr::new(127, 72, 3, 3)];
        assert_eq!(pool.allocate(SUBNET, |ip| foreign.contains(&ip)), Some(Ipv4Addr::new(127, 72, 3, 4)));
        pool.last = 2;
        assert_eq!(pool.allocate(SUBNET, |_| false), Some(Ipv4Addr::new(127, 72, 3, 3)), "free again");
    }
}
