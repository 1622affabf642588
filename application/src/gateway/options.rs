//! The settings that are stored beside an entry, under another key of its Secret.
//!
//! A gateway of an earlier release does not serve an entry with a filter that it does not know, but it ignores that
//! key. So a setting belongs here if a route is safe to serve without it.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use steersman_domain::{Cidr, Str};

/// The settings beside an entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Options {
    /// The limits for each client.
    pub rate_limits: Option<RateLimits>,
    /// The IPv6 ranges of each list of admitted clients. The filters of the entry have the IPv4 ranges.
    pub allowed_ipv6: Vec<AddressRanges>,
    /// The IPv6 ranges of the list of refused clients.
    pub denied_ipv6: AddressRanges,
    /// True if an annotation names the protocol of the backends. A canary without one uses that of its main Ingress.
    pub names_protocol: bool,
    /// The settings of all gateways, beside the entry of [their ConfigMap](super::Source::of_settings).
    pub cluster: Option<Arc<ClusterSettings>>,
    /// The HTML that answers every request while the route is in maintenance mode. Site checks ignore it, so a release
    /// can still test its pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance_page: Option<Str>,
}

impl Options {
    /// Returns whether an IPv6 client is in the lists of admitted clients, or with `false` in that of refused ones.
    pub fn lists_ipv6(&self, is_allowlist: bool, client: Ipv6Addr) -> bool {
        if is_allowlist {
            !self.allowed_ipv6.is_empty() && self.allowed_ipv6.iter().all(|list| list.contains(client.into()))
        } else {
            self.denied_ipv6.contains(client.into())
        }
    }
}

/// The limits for one client of a route on one host. The number 0 stands for no limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RateLimits {
    /// The requests per second.
    pub per_second: u32,
    /// The requests per minute.
    pub per_minute: u32,
    /// The multiple of each rate by which a client may be ahead of that rate.
    pub burst_multiplier: u32,
    /// The requests in flight.
    pub in_flight: u32,
    /// The clients without limits.
    pub exempt: AddressRanges,
}

/// The settings that apply to all listeners on all hosts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterSettings {
    /// The proxies whose statements about their clients are believed.
    pub trusted_proxies: AddressRanges,
    /// True if each connection of a trusted proxy begins with a header of the PROXY protocol.
    pub uses_proxy_protocol: bool,
    /// True if the headers of a trusted proxy give the address, the scheme, the host and the port of a request.
    pub uses_forwarded_headers: bool,
    /// The header with the address of the client, in lower case.
    pub forwarded_for_header: Str,
    /// True if backends get all addresses of that header, and that of the proxy.
    pub sends_all_addresses: bool,
    /// True if the headers of requests whose names have an underscore are removed.
    pub drops_underscores: bool,
    /// The status of a request past a rate.
    pub rate_status: u16,
    /// The status of a request past the limit of those in flight.
    pub in_flight_status: u16,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        ClusterSettings {
            trusted_proxies: AddressRanges::default(),
            uses_proxy_protocol: false,
            uses_forwarded_headers: false,
            forwarded_for_header: "x-forwarded-for".into(),
            sends_all_addresses: false,
            drops_underscores: false,
            rate_status: 503,
            in_flight_status: 503,
        }
    }
}

/// Ranges of IPv4 and IPv6 addresses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AddressRanges(pub(crate) Vec<RangeInclusive<IpAddr>>);

impl AddressRanges {
    /// Returns whether one of the ranges has an address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(&address))
    }
}

/// Parses an address, or a range in CIDR notation.
pub(crate) fn parse_range(text: &str) -> Option<RangeInclusive<IpAddr>> {
    match text.parse::<IpAddr>() {
        Ok(address) => Some(address..=address),
        Err(_) => Cidr::parse_lenient(text).map(Cidr::range),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_only_addresses_of_its_family() {
        for (range, inside, outside) in [
            ("10.0.0.1", "10.0.0.1", "10.0.0.2"),
            ("0.0.0.0/0", "255.255.255.255", "::"),
            ("::/0", "ffff::1", "10.0.0.1"),
            ("2001:db8::1/32", "2001:db8:ffff::", "2001:db9::"),
            ("::1/128", "::1", "::2"),
        ] {
            let ranges = AddressRanges(vec![parse_range(range).unwrap()]);
            assert!(ranges.contains(inside.parse().unwrap()) && !ranges.contains(outside.parse().unwrap()), "{range}");
        }
        for invalid in ["10.0.0.0/33", "::/129", "10.0.0.1:80", "proxy.example"] {
            assert_eq!(parse_range(invalid), None, "{invalid}");
        }
    }
}
