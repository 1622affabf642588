//! IP networks in CIDR notation.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// An IPv4 or IPv6 address with a prefix length, such as `10.0.0.0/8`.
///
/// The address is kept as written, so it may have host bits set. An IPv4-mapped address counts as IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr {
    address: IpAddr,
    prefix: u8,
}

impl Cidr {
    /// Parses `ADDRESS/LENGTH` like Kubernetes' validation does, rejecting a length with a sign or leading zero.
    pub fn parse_strict(text: &str) -> Option<Self> {
        Self::parse_lenient(text).filter(|cidr| text.ends_with(&format!("/{}", cidr.prefix)))
    }

    /// Parses `ADDRESS/LENGTH`, also accepting lengths such as `08` and `+8`. The caller must trim any spaces.
    pub fn parse_lenient(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/')?;
        let cidr = Cidr { address: address.parse().ok()?, prefix: prefix.parse().ok()? };
        let max_prefix = if cidr.address.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS };
        (u32::from(cidr.prefix) <= max_prefix).then_some(cidr)
    }

    /// Returns the address as it was written.
    pub fn address(self) -> IpAddr {
        self.address
    }

    /// Returns the prefix length.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Returns the network's addresses, from first to last.
    pub fn range(self) -> RangeInclusive<IpAddr> {
        match self.address {
            IpAddr::V4(address) => {
                let hosts = Ipv4Addr::from_bits(u32::MAX.unbounded_shr(self.prefix.into()));
                IpAddr::V4(address & !hosts)..=IpAddr::V4(address | hosts)
            }
            IpAddr::V6(address) => {
                let hosts = Ipv6Addr::from_bits(u128::MAX.unbounded_shr(self.prefix.into()));
                IpAddr::V6(address & !hosts)..=IpAddr::V6(address | hosts)
            }
        }
    }

    /// Returns the same network with its host bits cleared.
    #[must_use]
    pub fn masked(self) -> Self {
        Cidr { address: *self.range().start(), ..self }
    }

    /// Returns whether the address has host bits set, as in `10.0.0.1/8`.
    pub fn has_host_bits(self) -> bool {
        self != self.masked()
    }

    /// Returns whether the network contains an address. An address of the other IP version never matches.
    pub fn contains(self, address: IpAddr) -> bool {
        self.range().contains(&address)
    }

    /// Returns whether the network contains every address in another network.
    pub fn contains_network(self, other: Cidr) -> bool {
        self.prefix <= other.prefix && self.contains(other.address)
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cidr(text: &str) -> Cidr {
        Cidr::parse_strict(text).expect(text)
    }

    #[test]
    fn only_the_lenient_parser_takes_a_sign_or_a_leading_zero() {
        for text in ["10.0.0.0/08", "10.0.0.0/+8", "10.0.0.0/0008"] {
            assert_eq!(Cidr::parse_lenient(text), Some(cidr("10.0.0.0/8")), "{text}");
            assert_eq!(Cidr::parse_strict(text), None, "{text}");
        }
    }

    #[test]
    fn both_parsers_refuse_what_is_no_network() {
        for text in ["10.0.0.0", "10.0.0.0/", "10.0.0.0/33", "::/129", "010.0.0.0/8", " ::/0", "::/0 ", "::/8/8"] {
            assert_eq!([Cidr::parse_lenient(text), Cidr::parse_strict(text)], [None, None], "{text}");
        }
    }

    #[test]
    fn the_range_ignores_the_host_bits() {
        for (text, first, last) in [
            ("10.1.2.3/0", "0.0.0.0", "255.255.255.255"),
            ("10.1.2.3/15", "10.0.0.0", "10.1.255.255"),
            ("10.1.2.3/32", "10.1.2.3", "10.1.2.3"),
            ("2001:db8::7/112", "2001:db8::", "2001:db8::ffff"),
            ("::1/128", "::1", "::1"),
        ] {
            let range = cidr(text).range();
            assert_eq!([range.start().to_string(), range.end().to_string()], [first, last]);
            assert_eq!(cidr(text).has_host_bits(), first != last, "{text}");
            assert_eq!(cidr(text).to_string(), text);
        }
    }

    #[test]
    fn a_network_contains_only_networks_of_its_own_version() {
        for (outer, inner, expected) in [
            ("10.0.0.0/8", "10.0.0.0/8", true),
            ("10.0.0.0/8", "10.255.0.1/16", true),
            ("10.0.0.0/8", "10.0.0.0/7", false),
            ("10.0.0.0/8", "11.0.0.0/16", false),
            ("0.0.0.0/0", "::ffff:10.0.0.1/128", false),
            ("::/0", "10.0.0.0/8", false),
        ] {
            assert_eq!(cidr(outer).contains_network(cidr(inner)), expected, "{inner} in {outer}");
        }
    }
}
