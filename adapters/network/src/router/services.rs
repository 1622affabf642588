//! Service ports that the kernel translates, and the pods that are withdrawn from them before their
//! EndpointSlices say so.

use super::table::header;
use super::{Router, State, rules};
use crate::netlink::{DUMP, Netlink, attribute, refused};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Protocol;
use steersman_domain::container_network::is_proxied_address;
use tokio::time::Instant;

/// Time for which a pod stays withdrawn. Its EndpointSlices have followed by then.
const HOLD: Duration = Duration::from_secs(10);
/// Minimum interval between two searches for unused routes, each of which lists all connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
const CONNTRACK: u16 = 1 << 8;
/// The port number that stands for all ports and protocols of an address. No Service can have it.
const ALL_PORTS: u16 = 0;

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedPort {
    /// False if it needs the proxy, as it does unless all endpoints are routed containers.
    pub is_translated: bool,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The cluster IP and the port.
    pub address: SocketAddrV4,
    /// The endpoints that get new connections.
    pub ready: Vec<SocketAddrV4>,
    /// Terminating endpoints that still serve. They get new connections only if no other does.
    pub terminating: Vec<SocketAddrV4>,
}

/// The reason why a pod is withdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// Its process has died.
    Down,
    /// It is about to terminate.
    Draining,
}

pub(super) type Withdrawn = BTreeMap<Ipv4Addr, (Withdrawal, Instant)>;

/// The addresses of deleted Services to which the host still has routes.
#[derive(Debug, Default)]
pub(super) struct FormerAddresses {
    addresses: BTreeSet<Ipv4Addr>,
    swept_at: Option<Instant>,
}

fn with_all_ports(address: Ipv4Addr) -> SocketAddrV4 {
    SocketAddrV4::new(address, ALL_PORTS)
}

impl RoutedPort {
    /// Returns the translation of all ports and protocols of an address to the same ports of routed containers. The
    /// `fallback` pods get new connections only if no ready one does.
    pub fn all_of(address: Ipv4Addr, ready: &[Ipv4Addr], fallback: &[Ipv4Addr]) -> Self {
        RoutedPort {
            is_translated: true,
            // The protocol only decides whether the flows to a former endpoint are deleted, which UDP needs.
            protocol: Protocol::Udp,
            address: with_all_ports(address),
            ready: ready.iter().copied().map(with_all_ports).collect(),
            terminating: fallback.iter().copied().map(with_all_ports).collect(),
        }
    }

    fn endpoints(&self, withdrawn: &Withdrawn) -> Vec<SocketAddrV4> {
        let reason = |endpoint: &SocketAddrV4| withdrawn.get(endpoint.ip()).map(|(reason, _)| *reason);
        let ready: Vec<_> = self.ready.iter().copied().filter(|endpoint| reason(endpoint).is_none()).collect();
        if !ready.is_empty() {
            return ready;
        }
        self.all().copied().filter(|endpoint| reason(endpoint) != Some(Withdrawal::Down)).collect()
    }

    fn all(&self) -> impl Iterator<Item = &SocketAddrV4> {
        self.ready.iter().chain(&self.terminating)
    }

    /// Returns whether flows may lead elsewhere than to `endpoints`, which replace those of this port.
    fn has_stale_flows(&self, endpoints: &BTreeSet<SocketAddrV4>) -> bool {
        // A flow that began while an address had no pod is not translated, and the proxy refuses it for good.
        let had_no_pod = self.address.port() == ALL_PORTS && self.all().next().is_none();
        (had_no_pod && !endpoints.is_empty()) || self.all().any(|endpoint| !endpoints.contains(endpoint))
    }

    fn lists(&self, pod: Ipv4Addr) -> bool {
        self.all().any(|endpoint| *endpoint.ip() == pod)
    }
}

impl State {
    fn translate(&mut self, service: &str) -> io::Result<()> {
        let ports = self.services.get(service).into_iter().flatten().filter(|port| port.is_translated);
        let items = ports.flat_map(|port| {
            let endpoints = port.endpoints(&self.withdrawn);
            match port.address.port() {
                ALL_PORTS => rules::all_ports(*port.address.ip(), &endpoints),
                _ => rules::service(rules::number(port.protocol), port.address, &endpoints),
            }
        });
        self.table.replace(service, items.collect())
    }

    /// Notes that a Service has lost its address. Its route stays while connections use it, and goes at a later call.
    fn retire(&mut self, address: Ipv4Addr) -> io::Result<()> {
        let Some((host, device)) = &self.host else { return Ok(()) };
        self.former.addresses.insert(address);
        // While another process has the rules, this one does not know all Services.
        if !self.table.is_loaded() || self.former.swept_at.is_some_and(|at| at.elapsed() < SWEEP_INTERVAL) {
            return Ok(());
        }
        self.former.swept_at = Some(Instant::now());
        for port in self.services.values().flatten() {
            self.former.addresses.remove(port.address.ip());
        }
        let flows = list_flows(self.table.netlink())?;
        let destinations = flows.iter().filter_map(|flow| flow_end(flow.get(4..)?, 1, 2));
        let in_use: BTreeSet<Ipv4Addr> = destinations.map(|destination| *destination.ip()).collect();
        for unused in self.former.addresses.difference(&in_use) {
            let _already_gone = host.remove_route(&self.loopback_route(*device, *unused, 32));
        }
        self.former.addresses.retain(|address| in_use.contains(address));
        Ok(())
    }

    fn translate_for(&mut self, pod: Ipv4Addr) {
        let listing = self.services.iter().filter(|(_, ports)| ports.iter().any(|port| port.lists(pod)));
        for service in listing.map(|(service, _)| service.clone()).collect::<Vec<_>>() {
            if let Err(error) = self.translate(&service) {
                tracing::warn!(%error, service, "failed to update the rules for a Service");
            }
        }
    }
}

impl Router {
    /// Replaces the ports of a Service. Packets for those that are not translated go to the proxy.
    pub fn set_service(&self, service: &str, ports: Vec<RoutedPort>) -> io::Result<()> {
        let mut state = self.state.lock();
        let before = state.services.remove(service).unwrap_or_default();
        if !ports.is_empty() {
            state.services.insert(service.to_owned(), ports.clone());
        }
        state.translate(service)?;
        let address = |ports: &[RoutedPort]| ports.first().map(|port| *port.address.ip());
        if let Some(new) = address(&ports).filter(|new| is_proxied_address(*new) && address(&before) != Some(*new)) {
            state.route_from_host(new, 32)?;
        }
        let mut moved = BTreeMap::new();
        let is_datagram = |port: &&RoutedPort| port.is_translated && port.protocol == Protocol::Udp;
        let current: BTreeMap<_, _> = ports.iter().filter(is_datagram).map(|port| (port.address, port)).collect();
        for old in before.iter().filter(is_datagram) {
            let kept = current.get(&old.address).map(|new| new.endpoints(&state.withdrawn));
            let kept = BTreeSet::from_iter(kept.unwrap_or_default());
            if old.has_stale_flows(&kept) {
                moved.insert(old.address, kept);
            }
        }
        if !moved.is_empty() {
            forget_datagrams(state.table.netlink(), &moved)?;
        }
        match address(&before) {
            Some(old) if is_proxied_address(old) && address(&ports) != Some(old) => state.retire(old),
            Some(_) | None => Ok(()),
        }
    }

    /// Keeps new connections of this host away from a pod, until [`Router::restore`] or for ten seconds.
    pub fn withdraw(self: &Arc<Self>, pod: Ipv4Addr, reason: Withdrawal) {
        let entry = (reason, Instant::now());
        let mut state = self.state.lock();
        state.withdrawn.insert(pod, entry);
        state.translate_for(pod);
        let router = Arc::downgrade(self);
        tokio::spawn(async move {
            tokio::time::sleep(HOLD).await;
            let router = router.upgrade().filter(|router| router.state.lock().withdrawn.get(&pod) == Some(&entry));
            router.inspect(|router| router.restore(pod));
        });
    }

    /// Reverts [`Router::withdraw`].
    pub fn restore(&self, pod: Ipv4Addr) {
        let mut state = self.state.lock();
        if state.withdrawn.remove(&pod).is_some() {
            state.translate_for(pod);
        }
    }

    /// Returns whether all Service ports that list a pod have another ready endpoint. `None`: none lists it.
    pub(super) fn has_replacement(&self, pod: Ipv4Addr) -> Option<bool> {
        let state = self.state.lock();
        let listing = state.services.values().flatten().filter(|port| port.lists(pod));
        listing.map(|port| port.ready.iter().any(|endpoint| *endpoint.ip() != pod)).min()
    }
}

/// Makes the kernel load the module for connection tracking, whose settings do not exist before. `filter` is a
/// socket of netfilter.
pub fn load_connection_tracking(filter: &Netlink) -> io::Result<()> {
    // Any request does that. This one asks for the number of connections.
    filter.call(&header().request(CONNTRACK | 5, 0)).map(drop)
}

/// Returns the tracked connections, each with a header of four bytes.
fn list_flows(netlink: &Netlink) -> io::Result<Vec<Vec<u8>>> {
    let flows = netlink.call(&header().request(CONNTRACK | 1, DUMP));
    flows.map_err(|error| refused("list the tracked connections", error, &[]))
}

/// Returns the source (1) or destination (2) of the original (1) or the reply (2) direction.
fn flow_end(flow: &[u8], direction: u16, end: u16) -> Option<SocketAddrV4> {
    let ip: [u8; 4] = *attribute(flow, &[direction, 1, end])?.first_chunk()?;
    let port = attribute(flow, &[direction, 2, end + 1])?.first_chunk()?;
    Some(SocketAddrV4::new(ip.into(), u16::from_be_bytes(*port)))
}

/// Returns whether a flow to one of the `services` leads to an endpoint that this Service no longer has.
fn is_stale(
    services: &BTreeMap<SocketAddrV4, BTreeSet<SocketAddrV4>>,
    destination: SocketAddrV4,
    endpoint: SocketAddrV4,
) -> bool {
    if let Some(kept) = services.get(&destination) {
        return !kept.contains(&endpoint);
    }
    let kept = services.get(&with_all_ports(*destination.ip()));
    kept.is_some_and(|kept| !kept.contains(&with_all_ports(*endpoint.ip())))
}

/// Deletes the UDP flows to Service ports that lead elsewhere than to their endpoints. A flow has
/// no end, and would keep its endpoint for as long as the client sends.
fn forget_datagrams(netlink: &Netlink, services: &BTreeMap<SocketAddrV4, BTreeSet<SocketAddrV4>>) -> io::Result<()> {
    for flow in list_flows(netlink)? {
        let flow = flow.get(4..).unwrap_or_default();
        if attribute(flow, &[1, 2, 1]) == Some(&[17])
            && let Some(destination) = flow_end(flow, 1, 2)
            && flow_end(flow, 2, 1).is_some_and(|endpoint| is_stale(services, destination, endpoint))
            && let Some(tuple) = attribute(flow, &[1])
        {
            let tuple = crate::netlink::Body(tuple.to_vec());
            let _expired = netlink.call(&header().nested(1, &tuple).request(CONNTRACK | 2, 0));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminating_endpoints_serve_only_without_ready_ones() {
        let [a, b, c] = [1, 2, 3].map(|host| SocketAddrV4::new(Ipv4Addr::new(10, 216, 0, host), 80));
        let port = RoutedPort {
            is_translated: true,
            protocol: Protocol::Tcp,
            address: a,
            ready: vec![a, b],
            terminating: vec![c],
        };
        let mut withdrawn = Withdrawn::from([(*a.ip(), (Withdrawal::Down, Instant::now()))]);
        assert_eq!(port.endpoints(&withdrawn), [b]);
        withdrawn.insert(*b.ip(), (Withdrawal::Draining, Instant::now()));
        assert_eq!(port.endpoints(&withdrawn), [b, c]);
    }

    #[test]
    fn flows_to_any_port_of_an_address_end_with_their_pod() {
        let [stable, kept, gone] = [1, 2, 3].map(|host| Ipv4Addr::new(192, 0, 2, host));
        let port = RoutedPort::all_of(stable, &[kept], &[]);
        let services = BTreeMap::from([(port.address, BTreeSet::from_iter(port.ready))]);
        let statsd = |address| SocketAddrV4::new(address, 8125);
        assert!(is_stale(&services, statsd(stable), statsd(gone)));
        assert!(!is_stale(&services, statsd(stable), statsd(kept)));
        assert!(!is_stale(&services, statsd(gone), statsd(gone)), "a flow to another address stays");
    }

    #[test]
    fn flows_that_began_without_a_pod_end_with_the_next_one() {
        let [stable, pod] = [1, 2].map(|host| Ipv4Addr::new(192, 0, 2, host));
        let pods = BTreeSet::from([with_all_ports(pod)]);
        let empty = RoutedPort::all_of(stable, &[], &[]);
        assert!(empty.has_stale_flows(&pods) && !empty.has_stale_flows(&BTreeSet::new()));
        assert!(!RoutedPort::all_of(stable, &[pod], &[]).has_stale_flows(&pods));
        let untranslated = SocketAddrV4::new(stable, 8125);
        assert!(is_stale(&BTreeMap::from([(empty.address, pods)]), untranslated, untranslated));
    }
}
