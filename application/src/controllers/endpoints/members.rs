//! Selects the pods of a service and resolves their ports.

use crate::network::policy::container_ports;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::rc::Rc;
use steersman_domain::meta::condition;
use steersman_domain::{EndpointPort, IntOrString, Kind, ObjectReference, Pod, Protocol, Service, ServicePort, Str};

/// A resolved port; ordered, so that pods can be grouped by their ports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Port {
    pub(super) name: Str,
    pub(super) protocol: Protocol,
    pub(super) number: i32,
    pub(super) app_protocol: Option<Str>,
}

/// The ports in all lists of one service. Pods can resolve a name to different numbers, and each list takes an
/// EndpointSlice with all ports. The largest Service still has five lists, which is enough for a rollout.
pub(super) const MAX_LISTED_PORTS: usize = 100_000;

/// The numbers that one pod has for the named target ports of a service.
type Numbers<'a> = BTreeMap<(&'a str, Protocol), i32>;

/// The lists of ports that the pods of one service have. Pods with equal ports share a list.
pub(super) struct PortLists<'a> {
    ports: &'a [ServicePort],
    /// The named target ports, in whose numbers alone pods can differ.
    names: BTreeSet<(&'a str, Protocol)>,
    by_numbers: BTreeMap<Numbers<'a>, Rc<[Port]>>,
    /// The number of pods that have got no list, because of [`MAX_LISTED_PORTS`].
    pub(super) left_out: usize,
}

impl<'a> PortLists<'a> {
    pub(super) fn new(service: &'a Service) -> Self {
        let ports = &service.spec.ports;
        let names = ports.iter().filter_map(|port| Some((target_name(port)?, port.protocol))).collect();
        PortLists { ports, names, by_numbers: BTreeMap::new(), left_out: 0 }
    }

    fn of(&mut self, pod: &'a Pod) -> Option<Rc<[Port]>> {
        let mut numbers = Numbers::new();
        for port in container_ports(pod) {
            let name = (port.name.as_str(), port.protocol);
            if self.names.contains(&name) {
                numbers.entry(name).or_insert(port.container_port);
            }
        }
        if let Some(list) = self.by_numbers.get(&numbers) {
            return Some(list.clone());
        }
        if (self.by_numbers.len() + 1) * self.ports.len() > MAX_LISTED_PORTS {
            self.left_out += 1;
            return None;
        }
        let list: Rc<[Port]> = self.ports.iter().filter_map(|port| resolve(port, &numbers)).collect();
        self.by_numbers.insert(numbers, list.clone());
        Some(list)
    }
}

/// A pod of a service.
pub(super) struct PodEndpoint<'a> {
    pub(super) pod: &'a Pod,
    /// In the order of the service, without named ports that the pod lacks.
    pub(super) ports: Rc<[Port]>,
    /// True if the pod's `Ready` condition is true.
    pub(super) serving: bool,
    pub(super) terminating: bool,
    /// True if it receives new connections.
    pub(super) ready: bool,
    /// Host name of the pod in the service's DNS domain.
    pub(super) hostname: Option<Str>,
}

impl<'a> PodEndpoint<'a> {
    /// Returns the endpoint of a pod; `None` if it has terminated, has no IPv4 address, or gets no list of ports.
    pub(super) fn new(service: &Service, pod: &'a Pod, lists: &mut PortLists<'a>) -> Option<Self> {
        if pod.is_terminal() || pod.status.pod_ip.parse::<Ipv4Addr>().is_err() {
            return None;
        }
        let serving = pod.is_ready() && !has_only_ended_containers(pod);
        let terminating = pod.metadata.is_deleting();
        Some(PodEndpoint {
            pod,
            ports: lists.of(pod)?,
            serving,
            terminating,
            ready: service.spec.publish_not_ready_addresses || (serving && !terminating),
            hostname: hostname(service, pod),
        })
    }

    pub(super) fn target(&self) -> ObjectReference {
        let meta = &self.pod.metadata;
        ObjectReference {
            kind: Kind::Pod.info().kind.into(),
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            ..ObjectReference::default()
        }
    }

    pub(super) fn node_name(&self) -> Option<Str> {
        Some(self.pod.spec.node_name.clone()).filter(|n| !n.is_empty())
    }
}

/// Returns whether all containers of a pod have ended. With `steersman.io/restart`, such a pod can count as ready.
fn has_only_ended_containers(pod: &Pod) -> bool {
    let containers = &pod.status.container_statuses;
    !containers.is_empty() && containers.iter().all(|container| container.state.terminated.is_some())
}

/// Returns a port in API format. EndpointSlices name every port, possibly with an empty name; the
/// legacy object omits it.
pub(super) fn endpoint_port(port: &Port, named: bool) -> EndpointPort {
    EndpointPort {
        name: Some(port.name.clone()).filter(|n| named || !n.is_empty()),
        protocol: port.protocol,
        port: Some(port.number),
        app_protocol: port.app_protocol.clone(),
        ..EndpointPort::default()
    }
}

fn target_name(port: &ServicePort) -> Option<&str> {
    match &port.target_port {
        Some(IntOrString::Text(name)) if !name.is_empty() => Some(name.as_str()),
        _ => None,
    }
}

fn resolve<'a>(port: &'a ServicePort, numbers: &Numbers<'a>) -> Option<Port> {
    let number = match &port.target_port {
        None | Some(IntOrString::Int(0)) => port.port,
        Some(IntOrString::Int(number)) => *number,
        Some(IntOrString::Text(name)) if name.is_empty() => port.port,
        Some(IntOrString::Text(name)) => *numbers.get(&(name.as_str(), port.protocol))?,
    };
    let name = port.name.clone();
    let app_protocol = port.app_protocol.clone();
    Some(Port { name, protocol: port.protocol, number, app_protocol })
}

/// Returns the host name of a pod if the service is its `subdomain`.
fn hostname(service: &Service, pod: &Pod) -> Option<Str> {
    let named = !pod.spec.hostname.is_empty() && service.metadata.name == pod.spec.subdomain;
    named.then(|| pod.spec.hostname.clone())
}

/// Returns whether two states of a pod give the same endpoints for every service.
pub(super) fn has_same_endpoints(a: &Pod, b: &Pod) -> bool {
    let ready = |p: &Pod| condition(&p.status.conditions, "Ready").map(|c| c.is_true()).unwrap_or(false);
    a.metadata.uid == b.metadata.uid
        && a.metadata.labels == b.metadata.labels
        && a.metadata.is_deleting() == b.metadata.is_deleting()
        && a.is_terminal() == b.is_terminal()
        && a.status.pod_ip == b.status.pod_ip
        && a.spec.node_name == b.spec.node_name
        && ready(a) == ready(b)
        && has_only_ended_containers(a) == has_only_ended_containers(b)
}
