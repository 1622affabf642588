//! Devices, addresses and routes of a network namespace.

use crate::netlink::{APPEND, Body, CREATE, Netlink, REPLACE, attribute, refused};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use steersman_domain::container_network::HOST_ALIAS;

/// Each packet has a fixed cost, and none leaves the host as it is. So they are as large as possible.
pub const MTU: u32 = 65_520;
/// The index of `lo` in every namespace.
pub const LOOPBACK: u32 = 1;
/// The table of ordinary routes.
pub(crate) const MAIN_TABLE: u8 = 254;
/// The address of both ends of a veth pair, which so needs no ARP.
const HARDWARE_ADDRESS: [u8; 6] = [0x0a, 0x58, 0, 0, 0, 1];

pub(crate) const INET: u8 = 2;
const UP: u32 = 0x1;
const NO_ARP: u32 = 0x80;
const LINK_NAME: u16 = 3;

/// The place to which a route sends its packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RouteTarget {
    /// Out of a device, with the source address for local sockets.
    Device(u32, Option<Ipv4Addr>),
    /// To the sockets of this namespace.
    Local,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) network: Ipv4Addr,
    pub(crate) prefix: u8,
    pub(crate) target: RouteTarget,
    pub(crate) table: u8,
    pub(crate) metric: u32,
}

impl Route {
    pub(crate) fn new(network: Ipv4Addr, prefix: u8, target: RouteTarget) -> Self {
        Route { network, prefix, target, table: MAIN_TABLE, metric: 0 }
    }

    fn body(&self) -> Body {
        // Scope, type, device and source.
        let (scope, kind, device, source) = match self.target {
            RouteTarget::Device(device, source) => (253, 1, Some(device), source),
            RouteTarget::Local => (254, 2, Some(LOOPBACK), None),
        };
        // `struct rtmsg`
        let body = Body(vec![INET, self.prefix, 0, 0, self.table, 3, scope, kind, 0, 0, 0, 0]);
        let body = body.bytes(1, &self.network.octets()).native(6, self.metric);
        let body = device.into_iter().fold(body, |body, device| body.native(4, device));
        source.into_iter().fold(body, |body, source| body.bytes(7, &source.octets()))
    }
}

/// Returns a `struct ifinfomsg`: family and type, index, flags, and the flags to change.
fn link(index: u32, flags: u32) -> Body {
    Body([0, index, flags, flags].map(u32::to_ne_bytes).concat())
}

impl Netlink {
    fn change(&self, kind: u16, flags: u16, body: &Body) -> io::Result<()> {
        self.call(&body.request(kind, flags)).map(drop)
    }

    /// Returns the index of a device, if it exists.
    pub fn index_of(&self, name: &str) -> Option<u32> {
        let found = self.call(&link(0, 0).text(LINK_NAME, name).request(18, 0)).ok()?;
        Some(u32::from_ne_bytes(*found.first()?.get(4..)?.first_chunk()?))
    }

    /// Returns the name of a device, if it exists.
    pub(crate) fn name_of(&self, index: u32) -> Option<String> {
        let found = self.call(&link(index, 0).request(18, 0)).ok()?;
        let name = attribute(found.first()?.get(16..)?, &[LINK_NAME])?;
        Some(String::from_utf8_lossy(name).trim_end_matches('\0').to_owned())
    }

    /// Brings a device up without ARP, and returns its index. `queue` is its length in packets.
    pub fn start_device(&self, name: &str, queue: u32, hardware_address: Option<[u8; 6]>) -> io::Result<u32> {
        let index =
            self.index_of(name).ok_or_else(|| io::Error::other(format!("there is no network device {name}")))?;
        let body = link(index, UP | NO_ARP).native(4, MTU).native(13, queue);
        let body = hardware_address.into_iter().fold(body, |body, address| body.bytes(1, &address));
        self.change(19, 0, &body).map_err(|error| refused(format!("bring up device {name}"), error, &[]))?;
        Ok(index)
    }

    /// Lets a device carry packets with any loopback address, whatever the routes to their sources.
    pub(crate) fn carry_loopback(&self, device: u32) -> io::Result<()> {
        // `rp_filter` and `route_localnet`.
        let settings = Body::default().nested(1, &Body::default().native(8, 0).native(26, 1));
        self.change(19, 0, &link(device, 0).nested(26, &Body::default().nested(INET.into(), &settings)))
            .map_err(|error| refused("enable loopback address routing on a veth device", error, &[]))
    }

    /// Brings `lo` up without the address that the kernel gives it.
    pub fn start_loopback(&self) -> io::Result<()> {
        self.change(19, 0, &link(LOOPBACK, UP))
            .and_then(|()| self.change(21, 0, &address(LOOPBACK, Ipv4Addr::LOCALHOST, 8)))
            .map_err(|error| refused("bring up device lo", error, &[]))
    }

    /// Adds an address to a device, unless it has it.
    pub fn add_address(&self, device: u32, ip: Ipv4Addr, prefix: u8) -> io::Result<()> {
        self.change(20, CREATE | REPLACE, &address(device, ip, prefix))
            .map_err(|error| refused(format!("add the address {ip}/{prefix}"), error, &[]))
    }

    /// Gives the device of a pod its address and the default route.
    pub fn configure_pod(&self, device: u32, ip: Ipv4Addr) -> io::Result<()> {
        self.add_address(device, ip, 24)?;
        // Programs find their own address by a default route with a gateway. Flag 4 says that it is on the link.
        let route = Body([[INET, 0, 0, 0], [MAIN_TABLE, 3, 0, 1], 4_u32.to_ne_bytes()].concat());
        self.change(
            24,
            CREATE | REPLACE,
            &route.native(4, device).bytes(5, &HOST_ALIAS.octets()).bytes(7, &ip.octets()),
        )
        .map_err(|error| refused("add a pod's default route", error, &[]))
    }

    /// Creates a veth pair. The device `peer` is in another namespace.
    pub(crate) fn add_pair(&self, name: &str, peer: &str, namespace: BorrowedFd<'_>) -> io::Result<()> {
        // MTU, no queue, and one channel in each direction. Later changes cost more, as does a channel for each core.
        let settings = || link(0, NO_ARP).native(4, MTU).native(13, 0).native(31, 1).native(32, 1);
        let end = |name| settings().text(LINK_NAME, name).bytes(1, &HARDWARE_ADDRESS);
        let peer = Body::default().bytes(1, &end(peer).native(28, namespace.as_raw_fd().cast_unsigned()).0);
        let pair = end(name).nested(18, &Body::default().text(1, "veth").nested(2, &peer));
        self.change(16, CREATE, &pair).map_err(|error| {
            let modules: &[&str] = if error.raw_os_error() == Some(libc::EOPNOTSUPP) { &["veth"] } else { &[] };
            refused(format!("create the veth device {name}"), error, modules)
        })
    }

    /// Removes a device and its peer, if it exists.
    pub fn remove_device(&self, name: &str) {
        let _missing = self.change(17, 0, &link(0, 0).text(LINK_NAME, name));
    }

    /// Adds a route in the place of any other with that destination and metric. Never for the namespace of the host.
    pub(crate) fn add_route(&self, route: &Route) -> io::Result<()> {
        self.change(24, CREATE | REPLACE, &route.body())
            .map_err(|error| refused(format!("add the route to {}/{}", route.network, route.prefix), error, &[]))
    }

    /// Adds a route unless it exists. Others with that destination and metric stay, and are preferred.
    pub(crate) fn append_route(&self, route: &Route) -> io::Result<()> {
        self.append_missing_route(route).map(drop)
    }

    /// Like [`append_route`](Self::append_route), and returns whether the route was missing.
    pub(crate) fn append_missing_route(&self, route: &Route) -> io::Result<bool> {
        match self.change(24, CREATE | APPEND, &route.body()) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(refused(format!("add the route to {}/{}", route.network, route.prefix), error, &[])),
        }
    }

    /// Removes a route. The kernel compares the device too, so a route by another one stays.
    pub(crate) fn remove_route(&self, route: &Route) -> io::Result<()> {
        self.change(25, 0, &route.body())
    }

    /// Routes packets with a mark by the table of that number.
    pub(crate) fn add_rule(&self, mark: u8) -> io::Result<()> {
        // `struct fib_rule_hdr`, then the mark and the priority. Flag 0x200 refuses a duplicate.
        let rule = Body(vec![INET, 0, 0, 0, mark, 0, 0, 1, 0, 0, 0, 0]).native(10, mark.into()).native(6, mark.into());
        match self.change(32, CREATE | 0x200, &rule) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            other => other.map_err(|error| refused(format!("add the routing rule for the mark {mark}"), error, &[])),
        }
    }
}

/// Returns a `struct ifaddrmsg` with its address.
fn address(device: u32, ip: Ipv4Addr, prefix: u8) -> Body {
    let scope = if ip.is_loopback() { 254 } else { 0 };
    Body([[INET, prefix, 0, scope], device.to_ne_bytes()].concat()).bytes(2, &ip.octets()).bytes(1, &ip.octets())
}
