//! The clients that an address of a Service admits.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use steersman_domain::Cidr;
use steersman_domain::network_policy::{AddressSet, parse_cidr};

/// A set of addresses of both IP versions. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Clients {
    v4: AddressSet,
    v6: Arc<[RangeInclusive<u128>]>,
}

impl Clients {
    /// Returns the set of all addresses.
    pub fn all() -> Self {
        Clients { v4: AddressSet::all(), v6: Arc::new([0..=u128::MAX]) }
    }

    /// Returns the addresses of these CIDRs. A range of one IP version admits no client of the other.
    pub fn within(cidrs: &[&str]) -> Self {
        Clients {
            v4: cidrs.iter().copied().filter_map(parse_cidr).collect(),
            v6: cidrs.iter().copied().filter_map(parse_ipv6_cidr).collect(),
        }
    }

    pub(super) fn contains(&self, client: IpAddr) -> bool {
        match client {
            IpAddr::V4(ip) => self.v4.contains(ip),
            IpAddr::V6(ip) => self.v6.iter().any(|range| range.contains(&ip.to_bits())),
        }
    }
}

fn parse_ipv6_cidr(text: &str) -> Option<RangeInclusive<u128>> {
    match Cidr::parse_lenient(text.trim())?.range().into_inner() {
        (IpAddr::V6(first), IpAddr::V6(last)) => Some(first.to_bits()..=last.to_bits()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_admits_only_clients_of_its_own_version() {
        let clients = ["192.0.2.1", "2001:db8::1", "2001:db8:1::1"].map(|ip| ip.parse::<IpAddr>().unwrap());
        assert!(clients.iter().all(|client| Clients::all().contains(*client)));
        for (cidr, expected) in [
            ("0.0.0.0/0", [true, false, false]),
            ("::/0", [false, true, true]),
            (" 2001:db8::7/48", [false, true, false]),
            ("2001:db8:1::1/128", [false, false, true]),
            ("2001:db8::1/129", [false, false, false]),
        ] {
            assert_eq!(clients.map(|client| Clients::within(&[cidr]).contains(client)), expected, "{cidr}");
        }
    }
}
