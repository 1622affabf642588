//! Delivers packets for a load balancer's address to the proxy, although the host does not have that address.
//!
//! Adding the address, or a route in the local table, would make every node answer ARP requests for it. Instead, a policy
//! rule for each port selects a table with a local route. ARP has no port, so it never matches, and no other program on
//! the host becomes reachable at the address. One more rule per address delivers ICMP, which path MTU discovery needs. The
//! route goes away with the router's device, which disables the rules.

use super::{Router, rules};
use crate::links::INET;
use crate::netlink::{Body, CREATE, DUMP, Netlink, REPLACE, attribute, refused};
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use steersman_domain::Protocol;

/// Each router has its own table: this number plus its address block.
const FIRST_TABLE: u32 = 0x5354_0000;
/// Before the main table, and before the rules of VPNs such as Tailscale.
const PRIORITY: u32 = 1000;

const NEW_ROUTE: u16 = 24;
const NEW_RULE: u16 = 32;
const DELETE_RULE: u16 = 33;
const GET_RULE: u16 = 34;
/// The length of `struct fib_rule_hdr`.
const HEADER_BYTES: usize = 12;
/// Attributes of rules and routes.
const DESTINATION: u16 = 1;
const DEVICE: u16 = 4;
const RULE_PRIORITY: u16 = 6;
const SOURCE: u16 = 7;
const TABLE: u16 = 15;
const IP_PROTOCOL: u16 = 22;
const PORT_RANGE: u16 = 24;
/// The IP protocol number.
const ICMP: u8 = 1;

/// A port at a load balancer's LAN address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InterceptedPort {
    /// The address and the port number.
    pub address: SocketAddrV4,
    /// The protocol.
    pub protocol: Protocol,
}

/// The packets that a policy rule selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Selector {
    destination: Ipv4Addr,
    ip_protocol: u8,
    port: Option<u16>,
}

impl Selector {
    /// Returns the selectors for a port's traffic, and for errors about it, such as "fragmentation needed".
    fn all_of(port: &InterceptedPort) -> [Self; 2] {
        let destination = *port.address.ip();
        [
            Selector { destination, ip_protocol: rules::number(port.protocol), port: Some(port.address.port()) },
            Selector { destination, ip_protocol: ICMP, port: None },
        ]
    }

    fn rule(self, table: u32) -> Body {
        // Action 1 looks the packet up in a table.
        let rule = Body(vec![INET, 32, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0])
            .bytes(DESTINATION, &self.destination.octets())
            .native(RULE_PRIORITY, PRIORITY)
            .native(TABLE, table)
            .bytes(IP_PROTOCOL, &[self.ip_protocol]);
        match self.port {
            Some(port) => rule.bytes(PORT_RANGE, &port.to_ne_bytes().repeat(2)),
            None => rule,
        }
    }

    /// Reads a rule, if it selects `table`.
    fn decode(message: &[u8], table: u32) -> Option<Self> {
        let attributes = message.get(HEADER_BYTES..)?;
        let field = |kind| attribute(attributes, &[kind]);
        if field(TABLE)? != table.to_ne_bytes() {
            return None;
        }
        Some(Selector {
            destination: Ipv4Addr::from(*field(DESTINATION)?.first_chunk::<4>()?),
            ip_protocol: *field(IP_PROTOCOL)?.first()?,
            port: field(PORT_RANGE).and_then(<[u8]>::first_chunk).map(|port| u16::from_ne_bytes(*port)),
        })
    }
}

/// Returns the route that delivers everything locally. The host's own clients get the source address 127.0.0.1.
fn local_route(table: u32, device: u32) -> Body {
    // `struct rtmsg`, with the scope "host" and the type "local".
    Body(vec![INET, 0, 0, 0, 0, 3, 254, 2, 0, 0, 0, 0])
        .native(TABLE, table)
        .native(DEVICE, device)
        .bytes(SOURCE, &Ipv4Addr::LOCALHOST.octets())
}

/// Compares with the kernel's rules each time, since an earlier process may have left some, and network managers delete
/// rules that they don't know.
fn synchronize(host: &Netlink, table: u32, device: u32, ports: &BTreeSet<InterceptedPort>) -> io::Result<()> {
    let mut header = vec![0; HEADER_BYTES];
    header[0] = INET;
    let rules = host.call(&Body(header).request(GET_RULE, DUMP))?;
    let present: BTreeSet<_> = rules.iter().filter_map(|rule| Selector::decode(rule, table)).collect();
    let wanted: BTreeSet<_> = ports.iter().flat_map(Selector::all_of).collect();
    for selector in present.difference(&wanted) {
        host.call(&selector.rule(table).request(DELETE_RULE, 0))?;
    }
    for selector in wanted.difference(&present) {
        let added = host.call(&selector.rule(table).request(NEW_RULE, CREATE));
        added.map_err(|error| refused(format!("add a routing rule for {}", selector.destination), error, &[]))?;
    }
    if !wanted.is_empty() {
        let added = host.call(&local_route(table, device).request(NEW_ROUTE, CREATE | REPLACE));
        added.map_err(|error| refused("add the route for load balancer addresses", error, &[]))?;
    }
    Ok(())
}

impl Router {
    /// Returns this router's block number, which keeps its rules separate from those of other data directories on the host.
    pub fn block(&self) -> u16 {
        self.state.lock().block
    }

    /// Replaces the ports whose packets the host delivers to its own sockets. Without root, this does nothing.
    ///
    /// Returns false if another process still owns the rules, so that the call must be repeated later.
    pub fn intercept(&self, ports: &BTreeSet<InterceptedPort>) -> io::Result<bool> {
        let state = self.state.lock();
        let Some((host, device)) = &state.host else { return Ok(true) };
        if !state.table.is_loaded() {
            return Ok(false);
        }
        synchronize(host, FIRST_TABLE + u32::from(state.block), *device, ports).map(|()| true)
    }
}
