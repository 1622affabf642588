//! Ranges of IP addresses.

use std::net::Ipv4Addr;

/// Consecutive IPv4 addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange {
    /// The lowest address.
    pub first: Ipv4Addr,
    /// The number of addresses.
    pub count: u32,
}
