//! The range of service cluster IPs, and their allocation.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use steersman_domain::{AddressLedger, Cidr};

/// The first addresses of the ranges of data directories, and of their overflow.
const FIRST_BLOCK: Ipv4Addr = Ipv4Addr::new(127, 64, 0, 0);
const FIRST_OVERFLOW: Ipv4Addr = Ipv4Addr::new(127, 68, 0, 0);

/// The service CIDR: IPv4 range of cluster IPs, such as `127.64.16.0/20`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceCidr {
    base: u32,
    prefix: u8,
}

/// An invalid service CIDR.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid service CIDR {0:?}: use a range such as 127.64.0.0/20, with a prefix of 8 to 28 bits")]
pub struct InvalidCidr(pub String);

impl ServiceCidr {
    /// Creates a range from an address and a prefix length. Clears the host bits of the address.
    pub fn new(address: Ipv4Addr, prefix: u8) -> Result<Self, InvalidCidr> {
        // Wider than /8 exceeds the machine's loopback range; narrower than /28 leaves too few
        // addresses.
        if !(8..=28).contains(&prefix) {
            return Err(InvalidCidr(format!("{address}/{prefix}")));
        }
        Ok(ServiceCidr { base: u32::from(address) & (u32::MAX << (32 - prefix)), prefix })
    }

    /// Parses `a.b.c.d/n`.
    pub fn parse(text: &str) -> Result<Self, InvalidCidr> {
        if let Some(cidr) = Cidr::parse_lenient(text)
            && let IpAddr::V4(address) = cidr.address()
        {
            return ServiceCidr::new(address, cidr.prefix());
        }
        Err(InvalidCidr(text.to_owned()))
    }

    fn size(self) -> u32 {
        1 << (32 - self.prefix)
    }

    /// Returns whether a service may use the address: it is in the range, but neither the first nor
    /// the last.
    pub fn usable(self, address: Ipv4Addr) -> bool {
        let offset = u32::from(address).wrapping_sub(self.base);
        offset > 0 && offset < self.size() - 1
    }

    /// Returns the cluster IP of the `kubernetes` service: the first usable address.
    pub fn of_api(self) -> Ipv4Addr {
        Ipv4Addr::from(self.base + 1)
    }

    /// Returns the customary cluster IP of the DNS service: the tenth address.
    pub(crate) fn dns_address(self) -> Ipv4Addr {
        Ipv4Addr::from(self.base + 10)
    }

    /// Returns the range that a cluster uses once this one is full, if this one is the /20 of a data directory. It is a
    /// /18 of 127.68.0.0/14, which hosts keep for Services too. Of the 64 blocks of a host, every 16th has the same one.
    fn overflow(self) -> Option<ServiceCidr> {
        let block = self.base.checked_sub(FIRST_BLOCK.to_bits())? >> 12;
        let base = FIRST_OVERFLOW.to_bits() + ((block % 16) << 14);
        (self.prefix == 20 && block < 64).then_some(ServiceCidr { base, prefix: 18 })
    }

    /// Returns whether a service may ask for the address: it is usable in this range or in its overflow.
    pub(crate) fn is_assignable(self, address: Ipv4Addr) -> bool {
        self.usable(address) || self.overflow().is_some_and(|overflow| overflow.usable(address))
    }

    /// Returns a free address. The search starts at random, so that a released address is not
    /// reused at once. `None`: the range and its overflow are full.
    pub(crate) fn find_free(self, ledger: &AddressLedger, random: u64) -> Option<Ipv4Addr> {
        let usable = self.size() - 2;
        let taken_up_to = |last: u32| ledger.taken.partition_point(|address| *address <= last);
        if taken_up_to(self.base + usable) - taken_up_to(self.base) == usable as usize {
            return self.overflow()?.find_free(ledger, random);
        }
        let start = u32::try_from(random % u64::from(usable)).unwrap_or(0);
        (0..usable)
            .map(|step| self.base + 1 + (start + step) % usable)
            .find(|address| ledger.taken.binary_search(address).is_err())
            .map(Ipv4Addr::from)
    }
}

impl fmt::Display for ServiceCidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from(self.base), self.prefix)
    }
}

/// Returns whether the address is allocated.
pub(crate) fn is_allocated(ledger: &AddressLedger, address: Ipv4Addr) -> bool {
    ledger.taken.binary_search(&u32::from(address)).is_ok()
}

/// Allocates an address. Returns `false` if it was allocated before.
pub(crate) fn allocate(ledger: &mut AddressLedger, address: Ipv4Addr) -> bool {
    match ledger.taken.binary_search(&u32::from(address)) {
        Ok(_) => false,
        Err(at) => {
            ledger.taken.insert(at, u32::from(address));
            true
        }
    }
}

/// Releases an address.
pub(crate) fn release(ledger: &mut AddressLedger, address: Ipv4Addr) {
    if let Ok(at) = ledger.taken.binary_search(&u32::from(address)) {
        ledger.taken.remove(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_of_the_range_stay_free() {
        let cidr = ServiceCidr::parse("127.64.16.9/28").expect("a range");
        assert_eq!(cidr.to_string(), "127.64.16.0/28");
        for (address, usable) in
            [("127.64.16.0", false), ("127.64.16.1", true), ("127.64.16.14", true), ("127.64.16.15", false)]
        {
            assert_eq!(cidr.usable(address.parse().expect("an address")), usable, "{address}");
        }
        assert!(!cidr.usable(Ipv4Addr::new(127, 64, 15, 255)) && !cidr.usable(Ipv4Addr::new(10, 0, 0, 1)));
    }

    #[test]
    fn allocates_every_address_once() {
        let cidr = ServiceCidr::parse("127.64.0.0/28").expect("a range");
        let mut ledger = AddressLedger::default();
        for random in 0..14 {
            let address = cidr.find_free(&ledger, random * 7).expect("one is free");
            assert!(cidr.usable(address) && allocate(&mut ledger, address), "{address}");
        }
        assert_eq!(cidr.find_free(&ledger, 3), None);
        release(&mut ledger, Ipv4Addr::new(127, 64, 0, 5));
        assert_eq!(cidr.find_free(&ledger, 3), Some(Ipv4Addr::new(127, 64, 0, 5)));
    }

    #[test]
    fn only_the_block_of_a_data_directory_has_an_overflow() {
        let overflow = |text| ServiceCidr::parse(text).expect("a range").overflow().map(|range| range.to_string());
        assert_eq!(overflow("127.64.0.0/20").as_deref(), Some("127.68.0.0/18"));
        assert_eq!(overflow("127.64.16.0/20").as_deref(), Some("127.68.64.0/18"));
        assert_eq!(overflow("127.67.240.0/20").as_deref(), Some("127.71.192.0/18"));
        for text in ["10.96.0.0/20", "127.64.0.0/28", "127.68.0.0/20", "192.168.0.0/20"] {
            assert_eq!(overflow(text), None, "{text}");
        }
    }

    #[test]
    fn a_full_block_continues_in_its_overflow() {
        let cidr = ServiceCidr::parse("127.64.0.0/20").expect("a range");
        let mut ledger =
            AddressLedger { taken: (cidr.base + 1..cidr.base + 4095).collect(), ..AddressLedger::default() };
        assert_eq!(cidr.find_free(&ledger, 6), Some(Ipv4Addr::new(127, 68, 0, 7)));
        assert!(cidr.is_assignable(Ipv4Addr::new(127, 68, 0, 7)) && !cidr.is_assignable(Ipv4Addr::new(127, 68, 64, 7)));
        allocate(&mut ledger, Ipv4Addr::new(127, 68, 0, 7));
        release(&mut ledger, Ipv4Addr::new(127, 64, 3, 3));
        assert_eq!(cidr.find_free(&ledger, 6), Some(Ipv4Addr::new(127, 64, 3, 3)));
    }

    #[test]
    fn rejects_invalid_cidrs() {
        for text in ["127.64.0.0", "127.64.0.0/33", "127.64.0.0/4", "x/20", "127.64.0.0/"] {
            assert!(ServiceCidr::parse(text).is_err(), "{text}");
        }
    }
}
