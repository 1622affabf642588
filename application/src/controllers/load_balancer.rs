//! The controller of services of type LoadBalancer. The hosts are the load balancer: it writes the
//! addresses of the ready nodes to the status, and each host's proxy listens on those that are its
//! own. A port of the hosts belongs to one service (`ports`). Others stay pending.

mod hosts;
mod ports;

#[cfg(test)]
mod tests;

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::gateway::{ADDRESSES, SERVICE_LABEL};
use crate::network::services::{
    FURTHER_ADDRESSES, PENDING, annotation_problem, balancer_addresses, set_balancer_addresses,
};
use crate::snapshot::Snapshot;
use hosts::{Hosts, Member};
use ports::{Obstacle, Ports, enforces_pod_security};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::CLUSTER_ROLE_BINDING;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::network_policy::AddressSet;
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Namespace, Node, Object, Resource, Service, Stored, Str, Time};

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

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_deref(), Some(&**after)),
            Change::Delete { before, .. } => (Some(&**before), None),
        };
        let key = change.key();
        let mut keys = Vec::new();
        let is_relevant = match key.kind {
            Kind::Service => [before, after].into_iter().filter_map(|s| s?.typed::<Service>()).any(|s| is_handled(s)),
            Kind::Node => {
                if annotation(after).is_some() && annotation(after) != annotation(before) {
                    keys.push(key.clone());
                }
                member(before) != member(after)
            }
            Kind::Namespace => is_confined(before) != is_confined(after) && has_work(snapshot),
            _ => CLUSTER_ROLE_BINDING.contains(key) && has_work(snapshot),
        };
        keys.extend(is_relevant.then(all_services));
        keys
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        Vec::from_iter(has_work(snapshot).then(all_services))
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if key.kind == Kind::Node {
            outcome.notes.extend(snapshot.get::<Node>("", &key.name).and_then(|node| check_annotation(node)));
            return outcome;
        }
        let mut services: Vec<&Arc<Service>> = snapshot.all::<Service>().filter(|s| is_handled(s)).collect();
        if services.is_empty() {
            return outcome;
        }
        // A service that answers keeps its ports, also against an older one that changes its type. While no node is
        // ready, it has no address, and still comes before those that wait.
        services
            .sort_by_cached_key(|s| (is_pending(s), s.ingress_addresses().is_empty(), s.metadata.creation_timestamp));
        let hosts = Hosts::of(snapshot);
        let mut ports = Ports::new(snapshot, &services, &hosts.known);
        for service in services {
            report(service, decide(service, &hosts, &mut ports), now.time, &mut outcome);
        }
        outcome
    }
}

fn annotation(node: Option<&Stored>) -> Option<&Str> {
    node?.object.meta().annotations.get(FURTHER_ADDRESSES)
}

fn member(node: Option<&Stored>) -> Option<Member> {
    Member::of(node?.typed::<Node>()?)
}

fn is_confined(namespace: Option<&Stored>) -> bool {
    namespace.and_then(|stored| stored.typed::<Namespace>()).is_some_and(|found| enforces_pod_security(found))
}

fn has_work(snapshot: &Snapshot) -> bool {
    snapshot.all::<Service>().any(|service| is_handled(service))
}

fn is_handled(service: &Service) -> bool {
    service.is_balanced_by_hosts() || is_pending(service) || !service.spec.external_ips().is_empty()
}

fn is_pending(service: &Service) -> bool {
    condition(&service.status.conditions, PENDING).is_some()
}

fn check_annotation(node: &Node) -> Option<Note> {
    let message = annotation_problem(node)?;
    Some(Note {
        about: node.key(),
        uid: node.metadata.uid.clone(),
        is_warning: true,
        reason: "InvalidAddress",
        message,
    })
}

/// Returns the addresses of a service.
fn decide(service: &Service, hosts: &Hosts, ports: &mut Ports<'_>) -> Result<Vec<IpAddr>, Obstacle> {
    ports.check_external(service)?;
    if !service.is_balanced_by_hosts() {
        return Ok(Vec::new());
    }
    let addresses = if service.metadata.labels.contains_key(SERVICE_LABEL) {
        requested(service, hosts)
    } else if service.admitted_clients() == AddressSet::all() {
        hosts.answering.clone()
    } else if hosts.filtering.is_empty() && !hosts.answering.is_empty() {
        let message = "no ready node enforces loadBalancerSourceRanges, so the ports stay closed: update the agents";
        return Err(Obstacle { reason: "SourceRangesUnsupported", message: message.into() });
    } else {
        hosts.filtering.clone()
    };
    ports.claim(service, addresses)
}

/// Returns the addresses of those gateways that a service of the gateway asks for.
fn requested(service: &Service, hosts: &Hosts) -> Vec<IpAddr> {
    let Some(list) = service.metadata.annotations.get(ADDRESSES) else { return hosts.gateways.clone() };
    let listed = list.split(',').filter_map(|address| address.parse::<IpAddr>().ok());
    let wanted: BTreeSet<IpAddr> = listed.filter_map(|address| hosts.known.get(&address)).flatten().copied().collect();
    hosts.gateways.iter().copied().filter(|address| wanted.contains(address)).collect()
}

/// Writes the status of a service if it changes.
fn report(service: &Service, decision: Result<Vec<IpAddr>, Obstacle>, now: Time, outcome: &mut Outcome) {
    let mut changed = service.clone();
    let addresses = decision.as_deref().unwrap_or_default();
    // With a `loadBalancerClass`, the addresses are those of another implementation.
    if service.is_balanced_by_hosts() && balancer_addresses(service) != addresses {
        set_balancer_addresses(&mut changed, addresses);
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
