//! The controller of services of type LoadBalancer. The hosts are the load balancer: it writes the
//! addresses of the ready nodes to the status, and each host's proxy listens on those that are its
//! own. A port of the hosts belongs to one service, the oldest that wants it. Others stay pending.

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Node, Object, Protocol, Resource, Service, Stored, Time};

/// Label of nodes that do not answer for load balancers.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// The older form of `spec.loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Condition of a service that gets no address. It is absent from all others.
const PENDING: &str = "LoadBalancerPending";
/// Maximum number of addresses of a service, so that its status stays small.
const MAX_ADDRESSES: usize = 100;

/// The controller of services of type LoadBalancer. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadBalancers;

/// The services share the ports, so one pass handles all of them.
fn all_services() -> Key {
    Key::new(Kind::Service, "", "")
}

impl Reconciler for LoadBalancers {
    fn name(&self) -> &'static str {
        "load-balancer-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_deref(), Some(&**after)),
            Change::Delete { before, .. } => (Some(&**before), None),
        };
        let address = |stored: Option<&Stored>| address_of(stored?.typed::<Node>()?);
        let is_relevant = match change.key().kind {
            Kind::Service => {
                [before, after].into_iter().filter_map(|s| s?.typed::<Service>()).any(|s| s.is_load_balancer())
            }
            Kind::Node => address(before) != address(after),
            _ => false,
        };
        Vec::from_iter(is_relevant.then(all_services))
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        Vec::from_iter(snapshot.all::<Service>().any(|service| service.is_load_balancer()).then(all_services))
    }

    fn reconcile(&mut self, snapshot: &Snapshot, _: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let is_handled = |service: &&Arc<Service>| service.is_balanced_by_hosts() || is_pending(service);
        let mut services: Vec<&Arc<Service>> = snapshot.all::<Service>().filter(is_handled).collect();
        if services.is_empty() {
            return outcome;
        }
        // A service that answers keeps its ports, also against an older one that changes its type.
        services
            .sort_by_cached_key(|s| (is_pending(s) || s.ingress_addresses().is_empty(), s.metadata.creation_timestamp));
        let addresses: BTreeSet<Ipv4Addr> = snapshot.all::<Node>().filter_map(|node| address_of(node)).collect();
        let addresses: Vec<Ipv4Addr> = addresses.into_iter().take(MAX_ADDRESSES).collect();
        let mut owners = BTreeMap::new();
        for service in services {
            let decision = if service.is_balanced_by_hosts() {
                claim(service, &mut owners).map(|()| &addresses[..])
            } else {
                Ok(&[][..])
            };
            report(service, decision, now.time, &mut outcome);
        }
        outcome
    }
}

/// Returns the address on which a node answers, if it does.
fn address_of(node: &Node) -> Option<Ipv4Addr> {
    let internal = node.status.addresses.iter().find(|address| address.kind == "InternalIP")?;
    internal.address.parse().ok().filter(|_| node.is_ready() && node.metadata.labels.get(EXCLUDED).is_none())
}

fn is_pending(service: &Service) -> bool {
    condition(&service.status.conditions, PENDING).is_some()
}

/// The cause of a pending service.
struct Obstacle {
    reason: &'static str,
    message: String,
}

/// Takes all ports of a service, or none.
fn claim(service: &Service, owners: &mut BTreeMap<(Protocol, i32), Key>) -> Result<(), Obstacle> {
    if restricts_clients(service) {
        let message = "loadBalancerSourceRanges is not enforced, so the ports stay closed: remove it, and filter \
            clients with the hosts' firewall";
        return Err(Obstacle { reason: "SourceRangesUnsupported", message: message.into() });
    }
    let ports = || service.spec.ports.iter().map(|port| (port.protocol, port.port));
    if let Some(((protocol, port), owner)) = ports().find_map(|port| Some((port, owners.get(&port)?))) {
        let message = format!("{protocol} port {port} of the hosts belongs to {owner}: choose another port");
        return Err(Obstacle { reason: "PortInUse", message });
    }
    owners.extend(ports().map(|port| (port, service.key())));
    Ok(())
}

fn restricts_clients(service: &Service) -> bool {
    let field = service.spec.load_balancer_source_ranges();
    let ranges: Vec<&str> = match service.metadata.annotations.get(SOURCE_RANGES) {
        _ if !field.is_empty() => field.iter().map(|range| range.as_str()).collect(),
        Some(ranges) if !ranges.trim().is_empty() => ranges.split(',').collect(),
        _ => return false,
    };
    !ranges.iter().any(|range| range.trim() == "0.0.0.0/0")
}

/// Writes the status of a service if it changes.
fn report(service: &Service, decision: Result<&[Ipv4Addr], Obstacle>, now: Time, outcome: &mut Outcome) {
    let mut changed = service.clone();
    let addresses = decision.as_ref().copied().unwrap_or_default();
    if service.ingress_addresses() != addresses {
        changed.set_ingress_addresses(addresses);
    }
    let conditions = &mut changed.status.conditions;
    match &decision {
        Ok(_) => conditions.retain(|condition| condition.kind != PENDING),
        Err(Obstacle { reason, message }) => {
            set_condition(conditions, Condition::new(PENDING, true, reason, message.as_str(), now.truncated()));
        }
    }
    if changed.status == service.status {
        return;
    }
    let write = Write::Update(Object::Service(Arc::new(changed)), Part::Status);
    match decision {
        Ok(_) => outcome.writes.push(write),
        Err(Obstacle { reason, message }) => {
            let uid = service.metadata.uid.clone();
            outcome.write_with_event(write, Note { about: service.key(), uid, is_warning: true, reason, message });
        }
    }
}
