//! The routes that lead the host to the ranges of nodes. They never take an address from a route that the host has of
//! its own: a host whose LAN is in such a range would lose that LAN.

use super::Ranges;
use crate::host_routes::HostRoute;
use crate::links::{Route, RouteTarget};
use crate::netlink::Netlink;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;

/// Higher than the metrics of network managers, so that a route to the same /24 is preferred from its first moment.
const METRIC: u32 = 1 << 30;

#[derive(Debug)]
pub(super) struct HostRanges {
    /// The host's own routes into the range of the cluster.
    pub(super) avoided: Vec<HostRoute>,
    /// The metric of the route to each /24. `None`: the /24 is left to a route of the host.
    routed: BTreeMap<Ipv4Addr, Option<u32>>,
}

fn route(range: Ipv4Addr, device: u32, metric: u32) -> Route {
    Route { metric, ..Route::new(range, 24, RouteTarget::Device(device, Some(Ipv4Addr::LOCALHOST))) }
}

/// Removes all routes to a /24 by the router's device, also those of an earlier process. Metric 0 matches any.
fn withdraw(host: &Netlink, device: u32, range: Ipv4Addr) {
    while host.remove_route(&route(range, device, 0)).is_ok() {}
}

impl HostRanges {
    pub(super) fn avoiding(avoided: Vec<HostRoute>) -> Self {
        HostRanges { avoided, routed: BTreeMap::new() }
    }

    /// Makes the next update add every route again.
    pub(super) fn forget(&mut self) {
        self.routed.clear();
    }

    /// Brings the routes by the router's device in line with the ranges.
    pub(super) fn update(&mut self, host: &Netlink, device: u32, ranges: &Ranges) -> io::Result<()> {
        // Several agents on one host have a router each. That of a range is preferred.
        let others = ranges.others.keys().map(|range| (*range, METRIC + device));
        let own = ranges.own.iter().map(|range| (*range, METRIC));
        let mut wanted = BTreeMap::new();
        for (range, metric) in others.chain(own) {
            let is_free = !self.avoided.iter().any(|route| route.covers(range, 24));
            wanted.insert(range, is_free.then_some(metric));
        }
        self.routed.retain(|range, metric| {
            let is_kept = wanted.get(range) == Some(&*metric);
            if !is_kept {
                withdraw(host, device, *range);
            }
            is_kept
        });
        for (range, metric) in wanted {
            if self.routed.contains_key(&range) {
                continue;
            }
            match metric {
                Some(metric) => host.append_route(&route(range, device, metric))?,
                None => withdraw(host, device, range),
            }
            self.routed.insert(range, metric);
        }
        Ok(())
    }
}
