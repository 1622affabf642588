//! Assigns addresses from the administrator's pool. The Services' status is the only record of an assignment.

use super::hosts::KnownAddresses;
use super::ports::Obstacle;
use super::requests::{Request, is_ingress_service, sharing_key};
use crate::gateway::SERVICE_LABEL;
use crate::network::services::{BalancerSettings, Occupancy, announced_addresses, pool_address, pool_occupancy};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::{Key, Resource as _, Service};

const ADDRESS_IN_USE: &str = "AddressInUse";
const POOL_SETTING: &str = "`addresses` in the ConfigMap kube-system/steersman-load-balancer";

/// The result for each Service that uses the pool. All others use the nodes' addresses.
pub(super) type Assignments = BTreeMap<Key, Result<Ipv4Addr, Obstacle>>;

struct Pool<'a> {
    settings: &'a BalancerSettings,
    of_nodes: &'a KnownAddresses,
    foreign: &'a BTreeSet<Ipv4Addr>,
    holders: BTreeMap<Ipv4Addr, Vec<&'a Service>>,
    assignments: Assignments,
}

/// Updates the set of addresses that devices outside the cluster use.
pub(super) fn update_foreign(
    foreign: &mut BTreeSet<Ipv4Addr>,
    settings: &BalancerSettings,
    services: &[&Arc<Service>],
) {
    for (address, occupancy) in services.iter().filter_map(|service| pool_occupancy(service)) {
        match occupancy {
            Occupancy::Foreign => _ = foreign.insert(address),
            Occupancy::Free => _ = foreign.remove(&address),
            Occupancy::Unchecked => {}
        }
    }
    foreign.retain(|address| settings.pool.contains(*address));
}

/// Returns the warning for a Service that gets a new address because a device uses its current one.
pub(super) fn reason_for_move(service: &Service, new: Ipv4Addr) -> Option<Obstacle> {
    let (old, Occupancy::Foreign) = pool_occupancy(service)? else { return None };
    let message = format!("another device uses {old}, so the Service moved to {new}: remove {old} from {POOL_SETTING}");
    (old != new).then_some(Obstacle { reason: ADDRESS_IN_USE, message })
}

/// Services keep the addresses that they have. Requests come next, and the remaining Services get what is left. The
/// `foreign` addresses are the last resort, since their devices may have gone by now.
pub(super) fn assign(
    snapshot: &Snapshot,
    settings: &BalancerSettings,
    services: &[&Arc<Service>],
    of_nodes: &KnownAddresses,
    foreign: &BTreeSet<Ipv4Addr>,
) -> Assignments {
    let mut pool = Pool { settings, of_nodes, foreign, holders: BTreeMap::new(), assignments: Assignments::new() };
    let mut requested = Vec::new();
    let mut automatic = Vec::new();
    for service in services.iter().filter(|service| service.is_balanced_by_hosts()) {
        let request = Request::including_gateway(service, settings);
        let is_automatic = request.is_none() && settings.auto_assign && accepts_any_address(service);
        let should_move = is_automatic && pool_address(service).is_some_and(|address| foreign.contains(&address));
        if !should_move && pool.keep(service, request.as_ref()) || !settings.has_pool() {
            continue;
        }
        match request {
            Some(request) if request.address().is_some_and(|address| pool.is_of_node(address)) => {}
            Some(request) => requested.push((service, request)),
            None if is_automatic => automatic.push(service),
            None => {}
        }
    }
    let mut avoided = BTreeSet::from_iter(settings.ingress_address);
    for (service, request) in requested {
        avoided.extend(request.address());
        let result = pool.check_request(service, &request);
        pool.record(service, result);
    }
    if !automatic.is_empty() {
        avoided.extend(used_elsewhere(snapshot));
    }
    // Some clients refuse addresses that look like a network or broadcast address.
    let mut candidates = settings.pool.ranges().flatten().filter(|address| !matches!(address.octets()[3], 0 | 255));
    for service in automatic {
        let is_available = |address: &Ipv4Addr| !avoided.contains(address) && pool.is_free(*address);
        let address = pool
            .shared_address(service)
            .or_else(|| candidates.find(|address| is_available(address) && !foreign.contains(address)));
        let last_resort = foreign.iter().copied().find(is_available);
        if address.is_some() || !pool.keep(service, None) {
            pool.record(service, address.or(last_resort).ok_or_else(exhausted));
        }
    }
    pool.assignments
}

/// Users expect the gateway and Compose's published ports on the hosts' own addresses, so these only move on request.
fn accepts_any_address(service: &Service) -> bool {
    ![SERVICE_LABEL, PROJECT_LABEL].into_iter().any(|label| service.metadata.labels.contains_key(label))
}

/// Returns all `externalIPs`, and the addresses that other load balancers have assigned.
fn used_elsewhere(snapshot: &Snapshot) -> Vec<Ipv4Addr> {
    let mut used = Vec::new();
    for service in snapshot.all::<Service>() {
        used.extend(service.spec.external_ips().iter().filter_map(|ip| ip.parse::<Ipv4Addr>().ok()));
        if !service.is_balanced_by_hosts() {
            used.extend(announced_addresses(service));
        }
    }
    used
}

fn exhausted() -> Obstacle {
    Obstacle { reason: "PoolExhausted", message: format!("the pool has no free address: add more to {POOL_SETTING}") }
}

fn not_in_pool(message: String) -> Obstacle {
    Obstacle { reason: "AddressNotInPool", message }
}

impl<'a> Pool<'a> {
    fn is_of_node(&self, address: Ipv4Addr) -> bool {
        self.of_nodes.contains_key(&IpAddr::V4(address))
    }

    /// Returns whether neither a node nor a Service holds an address.
    fn is_free(&self, address: Ipv4Addr) -> bool {
        !self.is_of_node(address) && !self.holders.contains_key(&address)
    }

    fn record(&mut self, service: &'a Service, result: Result<Ipv4Addr, Obstacle>) {
        if let Ok(address) = result {
            self.holders.entry(address).or_default().push(service);
        }
        self.assignments.insert(service.key(), result);
    }

    /// Lets a Service keep its address if it still may have it. Returns whether it does.
    fn keep(&mut self, service: &'a Service, request: Option<&Request>) -> bool {
        let Some(address) = pool_address(service) else { return false };
        // A typo in the settings must not take addresses away.
        let has_typo = self.settings.problem.is_some();
        let is_wanted = match request {
            Some(request) => request.address() == Some(address),
            None => accepts_any_address(service) || has_typo,
        };
        let is_allowed = (self.settings.pool.contains(address) || has_typo) && !self.is_of_node(address);
        if !is_wanted || !is_allowed || self.check_sharing(service, address).is_err() {
            return false;
        }
        self.record(service, Ok(address));
        true
    }

    fn check_request(&self, service: &Service, request: &Request) -> Result<Ipv4Addr, Obstacle> {
        let Request { source, list } = request;
        let Some(address) = request.address() else {
            return Err(not_in_pool(format!("\"{list:.64}\" in {source} is not a valid IPv4 address: correct it")));
        };
        if !self.settings.pool.contains(address) {
            return Err(not_in_pool(format!(
                "{source} requests {address}, which is not in the pool: request another address, or add this one to \
                 {POOL_SETTING}"
            )));
        }
        self.check_sharing(service, address).map(|()| address)
    }

    /// Returns the address of a Service with the same sharing key, in the same namespace.
    fn shared_address(&self, service: &Service) -> Option<Ipv4Addr> {
        sharing_key(service)?;
        let shared =
            self.holders.iter().filter(|(_, holders)| holders.iter().any(|holder| are_neighbours(holder, service)));
        let mut addresses = shared.map(|(address, _)| *address);
        addresses.find(|address| !self.foreign.contains(address) && self.check_sharing(service, *address).is_ok())
    }

    fn check_sharing(&self, service: &Service, address: Ipv4Addr) -> Result<(), Obstacle> {
        if self.settings.ingress_address == Some(address) && !is_ingress_service(service) {
            let message = format!("{address} is reserved for Ingresses: request another address");
            return Err(Obstacle { reason: ADDRESS_IN_USE, message });
        }
        self.holders.get(&address).into_iter().flatten().try_for_each(|holder| check_pair(service, holder, address))
    }
}

/// Returns whether two Services are in the same namespace.
fn are_neighbours(one: &Service, other: &Service) -> bool {
    one.metadata.namespace == other.metadata.namespace
}

/// Checks that a Service can share an address with one that already has it.
fn check_pair(service: &Service, holder: &Service, address: Ipv4Addr) -> Result<(), Obstacle> {
    let owner = holder.key();
    let has_same_key = sharing_key(service).is_some() && sharing_key(service) == sharing_key(holder);
    let is_requested_by_both = Request::of(service).is_some() && Request::of(holder).is_some();
    if !(has_same_key || is_requested_by_both && service.metadata.namespace == owner.namespace) {
        let message = format!(
            "{address} belongs to {owner}: request another address, or give both Services the same \
             metallb.io/allow-shared-ip annotation"
        );
        return Err(Obstacle { reason: ADDRESS_IN_USE, message });
    }
    for port in &service.spec.ports {
        if holder.spec.ports.iter().any(|other| other.port == port.port && other.protocol == port.protocol) {
            let protocol = port.protocol;
            let number = port.port;
            let message = format!("{protocol} port {number} of {address} belongs to {owner}: choose another port");
            return Err(Obstacle { reason: "PortInUse", message });
        }
    }
    // One node gets all traffic for the address, so it must run pods of both Services.
    let has_same_pods = service.metadata.namespace == owner.namespace && service.spec.selector == holder.spec.selector;
    if (service.is_local_externally() || holder.is_local_externally()) && !has_same_pods {
        let message = format!(
            "{address} belongs to {owner}, and if externalTrafficPolicy is Local, only Services with the same selector \
             can share an address: request another address"
        );
        return Err(Obstacle { reason: ADDRESS_IN_USE, message });
    }
    Ok(())
}
