//! The controller of services of type LoadBalancer. The hosts are the load balancer: it writes the
//! addresses of the ready nodes to the status, and each host's proxy listens on those that are its
//! own. A port of the hosts belongs to one service, the oldest that wants it. Others stay pending.

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::gateway::{ADDRESSES, NO_GATEWAY, SERVICE_LABEL};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::network_policy::{AddressSet, POD_NETWORK};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Node, Object, Protocol, Resource, Service, Stored, Time};

/// Label of nodes that do not answer for load balancers.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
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
        let address = |stored: Option<&Stored>| {
            let node = stored?.typed::<Node>()?;
            Some((address_of(node)?, filters_clients(node), serves_gateway(node)))
        };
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
        // A host is left out if one of its nodes lacks a feature.
        let hosts_that = |has: fn(&Node) -> bool| -> Vec<Ipv4Addr> {
            let of =
                |wanted| snapshot.all::<Node>().filter(move |node| has(node) == wanted).filter_map(|it| address_of(it));
            BTreeSet::from_iter(of(true)).difference(&of(false).collect()).copied().take(MAX_ADDRESSES).collect()
        };
        let [addresses, filtering, gateways] = [|_: &Node| true, filters_clients, serves_gateway].map(hosts_that);
        let mut owners = BTreeMap::new();
        for service in services {
            let wanted = service.metadata.annotations.get(ADDRESSES);
            let is_wanted = |ip: &Ipv4Addr| wanted.is_none_or(|all| all.split(',').any(|one| one.parse() == Ok(*ip)));
            let gateways: Vec<Ipv4Addr> = gateways.iter().copied().filter(is_wanted).collect();
            let decision = if !service.is_balanced_by_hosts() {
                Ok(&[][..])
            } else if service.metadata.labels.contains_key(SERVICE_LABEL) {
                claim(service, &mut owners).map(|()| &gateways[..])
            } else if service.admitted_clients() == AddressSet::all() {
                claim(service, &mut owners).map(|()| &addresses[..])
            } else if filtering.is_empty() && !addresses.is_empty() {
                let message = "no ready node enforces loadBalancerSourceRanges, so the ports stay closed: update \
                    the agents";
                Err(Obstacle { reason: "SourceRangesUnsupported", message: message.into() })
            } else {
                claim(service, &mut owners).map(|()| &filtering[..])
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

/// Returns whether a node's proxy enforces source ranges. Agents that predate them lack the condition.
fn filters_clients(node: &Node) -> bool {
    condition(&node.status.conditions, POD_NETWORK).is_some()
}

fn serves_gateway(node: &Node) -> bool {
    filters_clients(node) && !node.metadata.labels.contains_key(NO_GATEWAY)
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
    let ports = || service.spec.ports.iter().map(|port| (port.protocol, port.port));
    if let Some(((protocol, port), owner)) = ports().find_map(|port| Some((port, owners.get(&port)?))) {
        let message = format!("{protocol} port {port} of the hosts belongs to {owner}: choose another port");
        return Err(Obstacle { reason: "PortInUse", message });
    }
    owners.extend(ports().map(|port| (port, service.key())));
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::testing::TestCluster;
    use serde_json::json;

    #[test]
    fn source_ranges_get_only_the_addresses_of_nodes_that_enforce_them() {
        let mut cluster = TestCluster::default();
        let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"], "ports": [{"port": 80}]});
        cluster.create::<Service>(serde_json::from_value(json!({"metadata": {"name": "s"}, "spec": spec})).unwrap());
        let mut add_node = |address: &str, other_condition: &str| {
            let conditions = json!([{"type": "Ready", "status": "True"}, {"type": other_condition, "status": "False"}]);
            let status = json!({"addresses": [{"type": "InternalIP", "address": address}], "conditions": conditions});
            cluster.create::<Node>(
                serde_json::from_value(json!({"metadata": {"name": address}, "status": status})).unwrap(),
            );
            cluster.reconcile(&mut LoadBalancers, &all_services());
            let service = cluster.get::<Service>("s");
            (is_pending(&service), service.ingress_addresses())
        };
        assert_eq!(add_node("192.0.2.1", "DiskPressure"), (true, vec![]));
        assert_eq!(add_node("192.0.2.2", POD_NETWORK), (false, vec![Ipv4Addr::new(192, 0, 2, 2)]));
    }
}
