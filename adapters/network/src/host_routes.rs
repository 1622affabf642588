//! The routes that the host has of its own, as far as they lead into the range of containers.

use crate::links::{INET, MAIN_TABLE};
use crate::netlink::{Body, DUMP, Netlink, attribute};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::Ipv4Addr;
use steersman_domain::container_network::ClusterCidr;

/// The name of the host's device for a router, before the number of its address block.
pub(crate) const DEVICE_PREFIX: &str = "steer";

/// Wider routes stand for the default route: VPNs replace that by two halves, or by a few more parts.
const SHORTEST_PREFIX: u8 = 8;

const GET_ROUTE: u16 = 26;
/// The length of `struct rtmsg`.
const HEADER_BYTES: usize = 12;
/// Types of routes.
const LOCAL: u8 = 2;
const BROADCAST: u8 = 3;
/// Flag of an entry in which the kernel remembers something about one destination, such as its MTU.
const CLONED: u32 = 0x200;
/// Attributes of routes.
const DESTINATION: u16 = 1;
const DEVICE: u16 = 4;
const GATEWAY: u16 = 5;
const TABLE: u16 = 15;

/// A route of the host, or one of its addresses. It is displayed as `ip route` does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostRoute {
    prefix: u8,
    network: Ipv4Addr,
    gateway: Option<Ipv4Addr>,
    device: Option<String>,
    table: u32,
    is_local: bool,
}

impl HostRoute {
    /// Returns the route in a message of the kernel, with the index of its device.
    fn decode(message: &[u8]) -> Option<(Self, Option<u32>)> {
        let (header, attributes) = message.split_first_chunk::<HEADER_BYTES>()?;
        let [_, prefix, _, _, table, _, _, kind, flags @ ..] = *header;
        if kind == BROADCAST || u32::from_ne_bytes(flags) & CLONED != 0 {
            return None;
        }
        let field = |kind| attribute(attributes, &[kind])?.first_chunk::<4>().copied();
        let route = HostRoute {
            prefix,
            network: field(DESTINATION)?.into(),
            gateway: field(GATEWAY).map(Ipv4Addr::from),
            device: None,
            table: field(TABLE).map_or(table.into(), u32::from_ne_bytes),
            is_local: kind == LOCAL,
        };
        Some((route, field(DEVICE).map(u32::from_ne_bytes)))
    }

    /// Returns whether a route to this network would take addresses from this one.
    pub(crate) fn covers(&self, network: Ipv4Addr, prefix: u8) -> bool {
        let common_bits = (self.network.to_bits() ^ network.to_bits()).leading_zeros();
        self.prefix <= prefix && common_bits >= self.prefix.into()
    }
}

impl fmt::Display for HostRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}/{}", if self.is_local { "local " } else { "" }, self.network, self.prefix)?;
        if let Some(gateway) = self.gateway {
            write!(f, " via {gateway}")?;
        }
        if let Some(device) = &self.device {
            write!(f, " dev {device}")?;
        }
        if !self.is_local && self.table != u32::from(MAIN_TABLE) {
            write!(f, " table {}", self.table)?;
        }
        Ok(())
    }
}

fn leads_to_router(device: &str) -> bool {
    device.strip_prefix(DEVICE_PREFIX).is_some_and(|block| block.parse::<u16>().is_ok())
}

/// Returns the routes of all tables that overlap a range, the widest first. Default routes and those to the
/// router of any cluster do not count.
///
/// # Errors
/// When the kernel does not list them.
pub fn overlapping(range: ClusterCidr) -> io::Result<Vec<HostRoute>> {
    let netlink = Netlink::routing()?;
    let mut request = vec![0; HEADER_BYTES];
    request[0] = INET;
    let mut names = BTreeMap::new();
    let mut routes = Vec::new();
    for message in netlink.call(&Body(request).request(GET_ROUTE, DUMP))? {
        let Some((mut route, device)) = HostRoute::decode(&message) else { continue };
        if route.prefix < SHORTEST_PREFIX || !range.overlaps(route.network, route.prefix) {
            continue;
        }
        if let Some(index) = device {
            // A device that has gone meanwhile has taken its routes along.
            let Some(name) = names.entry(index).or_insert_with(|| netlink.name_of(index)) else { continue };
            if leads_to_router(name) {
                continue;
            }
            route.device = Some(name.clone());
        }
        routes.push(route);
    }
    routes.sort();
    let mut distinct: Vec<HostRoute> = Vec::new();
    for route in routes {
        // The host's address in a network says no more than its route to that network.
        if !route.is_local || !distinct.iter().any(|wider| wider.covers(route.network, route.prefix)) {
            distinct.push(route);
        }
    }
    Ok(distinct)
}
