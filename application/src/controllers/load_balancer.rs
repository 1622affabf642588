//! The controller for LoadBalancer Services.
//!
//! By default, the hosts are the load balancer: the controller writes the ready nodes' addresses to the status, and each
//! host's proxy listens on its own. A host port belongs to one Service (`ports`), and the others stay pending. If the
//! administrator configures a `pool`, a Service gets its own address instead, which one host announces by ARP. An
//! administrator who runs another load balancer can turn this one off.

mod gateway_slices;
mod hosts;
mod pool;
mod ports;
mod requests;

#[cfg(test)]
mod tests;

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::gateway::{ADDRESSES, SERVICE_LABEL};
use crate::network::services::{
    ANNOUNCED, BALANCER_SETTINGS, BalancerSettings, EXTERNAL_IPS_SERVED, FURTHER_ADDRESSES, PENDING,
    annotation_problem, announced_addresses, balancer_addresses, pool_address, waiting,
};
use crate::snapshot::Snapshot;
use hosts::{Hosts, Member};
use ports::{Obstacle, Ports, enforces_pod_security};
use requests::Request;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use steersman_domain::dynamic::builtin::CLUSTER_ROLE_BINDING;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::network_policy::AddressSet;
use steersman_domain::ports::Change;
use steersman_domain::{
    Condition, ConfigMap, EndpointSlice, Key, Kind, Namespace, Node, Object, Resource, Service, Stored, Str, Time,
};

const DISABLED: &str = "the built-in load balancer is turned off, and no other controller has assigned an address: \
    check that controller, or delete the ConfigMap kube-system/steersman-load-balancer";

/// The addresses that a Service gets.
enum Assignment {
    Nodes(Vec<IpAddr>),
    Pool(Ipv4Addr),
    /// The addresses are up to another controller.
    Foreign,
}

/// The controller of services of type LoadBalancer.
#[derive(Clone, Debug, Default)]
pub struct LoadBalancers {
    /// The pool addresses at which hosts have found another device. If this is lost, a Service may try them again.
    foreign: BTreeSet<Ipv4Addr>,
}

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
            Kind::Service => {
                let [old, new] = [before, after].map(|stored| stored?.typed::<Service>());
                let request = new.and_then(|service| Request::of(service));
                if request.is_some() && request != old.and_then(|service| Request::of(service)) {
                    keys.push(key.clone());
                }
                [old, new].into_iter().flatten().any(|service| is_handled(service))
            }
            Kind::ConfigMap if (key.namespace.as_str(), key.name.as_str()) == BALANCER_SETTINGS => {
                keys.push(key.clone());
                has_work(snapshot)
            }
            Kind::Node => {
                if annotation(after).is_some() && annotation(after) != annotation(before) {
                    keys.push(key.clone());
                }
                member(before) != member(after)
            }
            Kind::EndpointSlice => {
                before.and_then(|stored| stored.typed::<EndpointSlice>()).is_some_and(|it| gateway_slices::is_own(it))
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
        if *key != all_services() {
            outcome.notes.extend(ignored_setting(snapshot, key));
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
        let settings = settings(snapshot);
        pool::update_foreign(&mut self.foreign, &settings, &services);
        let mut pooled = pool::assign(snapshot, &settings, &services, &hosts.known, &self.foreign);
        for service in services {
            let decision = match pooled.remove(&service.key()) {
                _ if !settings.is_enabled => leave_to_others(service, &hosts, &ports),
                Some(address) => ports.check_external(service).and(address).map(Assignment::Pool),
                None => decide(service, &hosts, &mut ports),
            };
            // A node intercepts its own traffic to these addresses too, so a tenant could take over any LAN address.
            let serves_external_ips =
                !settings.is_enabled && !service.spec.external_ips().is_empty() && !ports.is_of_tenant(service);
            report(service, decision, serves_external_ips, now.time, &mut outcome);
            outcome.writes.extend(gateway_slices::plan(snapshot, service, !settings.is_enabled));
        }
        outcome
    }
}

fn settings(snapshot: &Snapshot) -> BalancerSettings {
    let (namespace, name) = BALANCER_SETTINGS;
    BalancerSettings::of(snapshot.get::<ConfigMap>(namespace, name).map(Arc::as_ref))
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
    service.is_balanced_by_hosts()
        || is_pending(service)
        || condition(&service.status.conditions, ANNOUNCED).is_some()
        || condition(&service.status.conditions, EXTERNAL_IPS_SERVED).is_some()
        || !service.spec.external_ips().is_empty()
}

fn is_pending(service: &Service) -> bool {
    condition(&service.status.conditions, PENDING).is_some()
}

/// Returns a warning about a part of an object that this controller cannot honour.
fn ignored_setting(snapshot: &Snapshot, key: &Key) -> Option<Note> {
    let (reason, message) = match key.kind {
        Kind::Node => ("InvalidAddress", annotation_problem(snapshot.get::<Node>("", &key.name)?)?),
        Kind::ConfigMap => ("InvalidSettings", settings(snapshot).problem?),
        Kind::Service => {
            ("AddressIgnored", ignored_request(snapshot.get::<Service>(&key.namespace, &key.name)?, snapshot)?)
        }
        _ => return None,
    };
    let uid = snapshot.object(key)?.meta().uid.clone();
    Some(Note { about: key.clone(), uid, is_warning: true, reason, message })
}

fn ignored_request(service: &Service, snapshot: &Snapshot) -> Option<String> {
    let request = Request::of(service)?;
    let source = request.source;
    let settings = settings(snapshot);
    if settings.has_pool() {
        let first = request.address().filter(|_| request.list.contains(','))?;
        return Some(format!("{source} lists several addresses, but a Service only gets one IPv4 address: {first}"));
    }
    let is_of_node = request.address().is_some_and(|ip| Hosts::of(snapshot).known.contains_key(&IpAddr::V4(ip)));
    if is_of_node { None } else { without_pool(&request, &settings) }
}

fn without_pool(request: &Request, settings: &BalancerSettings) -> Option<String> {
    if !settings.is_enabled || settings.has_pool() {
        return None;
    }
    Some(format!(
        "{} has no effect, because the cluster has no address pool: set addresses in the ConfigMap \
         kube-system/steersman-load-balancer",
        request.source
    ))
}

/// Returns the key of the ConfigMap that [`request_warning`] needs, if a Service requests an address.
pub fn settings_for_request(service: &Service) -> Option<Key> {
    let (namespace, name) = BALANCER_SETTINGS;
    Request::of(service).map(|_| Key::new(Kind::ConfigMap, namespace, name))
}

/// Returns the warning for a client that requests an address from a cluster without a pool.
pub fn request_warning(service: &Service, settings: Option<&ConfigMap>) -> Option<String> {
    without_pool(&Request::of(service)?, &BalancerSettings::of(settings))
}

/// Decides for a Service while this load balancer is off. Only the addresses that it assigned earlier are removed.
fn leave_to_others(service: &Service, hosts: &Hosts, ports: &Ports<'_>) -> Result<Assignment, Obstacle> {
    let has_node_addresses = announced_addresses(service).is_empty()
        && balancer_addresses(service).iter().any(|address| hosts.known.contains_key(address));
    let is_ours = has_node_addresses || pool_address(service).is_some();
    if service.is_balanced_by_hosts() && (is_ours || service.ingress_points().is_empty()) {
        return Err(Obstacle { reason: "LoadBalancerDisabled", message: DISABLED.into() });
    }
    ports.check_external(service).map(|()| Assignment::Foreign)
}

/// Decides for a Service that does not use the pool.
fn decide(service: &Service, hosts: &Hosts, ports: &mut Ports<'_>) -> Result<Assignment, Obstacle> {
    ports.check_external(service)?;
    if !service.is_balanced_by_hosts() {
        return Ok(Assignment::Foreign);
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
    ports.claim(service, addresses).map(Assignment::Nodes)
}

/// Returns the addresses of those gateways that a service of the gateway asks for.
fn requested(service: &Service, hosts: &Hosts) -> Vec<IpAddr> {
    let Some(list) = service.metadata.annotations.get(ADDRESSES) else { return hosts.gateways.clone() };
    let listed = list.split(',').filter_map(|address| address.parse::<IpAddr>().ok());
    let wanted: BTreeSet<IpAddr> = listed.filter_map(|address| hosts.known.get(&address)).flatten().copied().collect();
    hosts.gateways.iter().copied().filter(|address| wanted.contains(address)).collect()
}

fn set_addresses(service: &mut Service, assignment: &Assignment, now: Time) {
    if let Assignment::Pool(address) = *assignment
        && pool_address(service) == Some(address)
    {
        return;
    }
    service.status.conditions.retain(|condition| condition.kind != ANNOUNCED);
    match assignment {
        Assignment::Pool(address) => {
            service.set_ingress_addresses(&[IpAddr::V4(*address)], "VIP");
            service.status.conditions.push(waiting(*address, now.truncated()));
        }
        // With a `loadBalancerClass`, the addresses are those of another implementation.
        Assignment::Nodes(addresses) if service.is_balanced_by_hosts() && balancer_addresses(service) != *addresses => {
            service.set_ingress_addresses(addresses, "Proxy");
        }
        Assignment::Nodes(_) | Assignment::Foreign => {}
    }
}

/// Writes the status of a service if it changes.
fn report(
    service: &Service,
    decision: Result<Assignment, Obstacle>,
    serves_external_ips: bool,
    now: Time,
    outcome: &mut Outcome,
) {
    let mut changed = service.clone();
    set_addresses(&mut changed, decision.as_ref().unwrap_or(&Assignment::Nodes(Vec::new())), now);
    let conditions = &mut changed.status.conditions;
    if serves_external_ips {
        set_condition(
            conditions,
            Condition::new(EXTERNAL_IPS_SERVED, true, "LoadBalancerDisabled", "", now.truncated()),
        );
    } else {
        conditions.retain(|condition| condition.kind != EXTERNAL_IPS_SERVED);
    }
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
    let obstacle = match decision {
        Ok(Assignment::Pool(address)) => pool::reason_for_move(service, address),
        Ok(_) => None,
        Err(obstacle) => Some(obstacle),
    };
    match obstacle {
        None => outcome.writes.push(write),
        Some(Obstacle { reason, message }) => {
            let uid = service.metadata.uid.clone();
            outcome.write_with_event(write, Note { about: service.key(), uid, is_warning: true, reason, message });
        }
    }
}
