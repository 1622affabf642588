//! Published ports and calls that lead to a port on which the pod does not listen, and programs that listen only on
//! their loopback.

use super::target_ports;
use super::target_ports::{NOT_LISTENING, only_local};
use crate::facts::listeners::{Miss, Port};
use crate::facts::{blame, ports};
use crate::finding::{Finding, named};
use crate::labels::has_labels;
use crate::view::View;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::inspection::Sockets;
use steersman_domain::{Pod, Protocol, Resource as _, Service};

/// The number of Services among which the server of a port is sought.
const MAX_SERVERS: usize = 20;

/// Checks the ports with a `hostPort`.
pub(super) fn published_ports(view: &View<'_>, pod: &Pod, sockets: &Sockets) -> Vec<Finding> {
    // In the network of the host, each declared port has a hostPort by default, and nothing forwards it.
    if pod.spec.host_network() {
        return Vec::new();
    }
    let mut has_open_port = false;
    let mut missed = Vec::new();
    for declared in ports::declared_ports(pod).filter(|declared| declared.host_port != 0) {
        let Ok(number) = declared.container_port.try_into() else { continue };
        let port = Port { number, protocol: declared.protocol };
        match Miss::of(pod, sockets, port) {
            Some(miss) => missed.push((format!("its hostPort {}", declared.host_port), port, miss)),
            None => has_open_port = true,
        }
    }
    let mut findings = Vec::new();
    for (way, port, miss) in missed {
        let cause = format!("{way} leads to port {port}, but its program {miss}");
        // Many pods publish a port for a debugger or for TLS beside the one that they use.
        let is_spare = has_open_port && !view.is_subject(&pod.key());
        if is_spare || !miss.is_settled(view, pod) {
            target_ports::mention_port(view, &view.workload(pod), &cause, is_spare);
            continue;
        }
        if matches!(miss, Miss::Local(_)) {
            findings.push(only_local(view, pod, port, &miss, &way).warning_if(has_open_port));
            continue;
        }
        let remedy = if has_open_port {
            format!("Make the program also listen on 0.0.0.0:{}, or correct containerPort.", port.number)
        } else {
            miss.remedy("containerPort", port.number)
        };
        let cause = cause + &miss.origin(view, pod, port.number);
        let finding = blame::of_pod(view, pod, NOT_LISTENING, cause).part(port).remedy(remedy);
        // A container for development may only wait for its user.
        findings.push(finding.warning_if(has_open_port || matches!(miss, Miss::Nowhere)));
    }
    findings
}

/// Records which of a pod's published TCP ports are open, so that a release can compare them with the earlier version's.
pub(super) fn record_published_ports(view: &View<'_>, pod: &Pod, sockets: &Sockets) {
    let on_host = ports::declared_ports(pod).filter(|port| port.host_port != 0 && port.protocol == Protocol::Tcp);
    let mut numbers: Vec<u16> = on_host.filter_map(|port| port.container_port.try_into().ok()).collect();
    for key in view.services_of(pod) {
        let service = view.peek(&key).and_then(Service::from_object).filter(|service| service.has_node_ports());
        let tcp = service.iter().flat_map(|it| &it.spec.ports).filter(|port| port.protocol == Protocol::Tcp);
        numbers.extend(tcp.filter_map(|port| ports::target_port(port, pod)));
    }
    for number in numbers {
        let is_open = Miss::of(pod, sockets, Port { number, protocol: Protocol::Tcp }).is_none();
        let key = (view.workload(pod), number);
        *view.published_ports.borrow_mut().entry(key).or_insert(true) &= is_open;
    }
}

/// Checks the Services of a pod that listens on its loopback, so that the pod's workload has their finding too.
pub(super) fn local_behind_services(view: &View<'_>, pod: &Pod, sockets: &Sockets) -> Vec<Finding> {
    view.spend(&pod.metadata.namespace, sockets.listeners.len().pow(2));
    if !sockets.listeners.iter().any(|listener| Miss::is_local(pod, sockets, listener)) {
        return Vec::new();
    }
    let mut services = view.all::<Service>(&pod.metadata.namespace);
    services.retain(|service| {
        let selector = &service.spec.selector;
        !selector.is_empty() && service.external_name().is_none() && has_labels(&pod.metadata.labels, selector)
    });
    let mut findings = Vec::new();
    for service in services {
        findings.extend(target_ports::check_ports(view, service, &[pod]));
    }
    findings.retain(|finding| finding.reason == NOT_LISTENING);
    findings
}

/// Checks a call of a headless Service, whose name leads directly to its pods, on any port.
pub(crate) fn closed_to_caller(view: &View<'_>, caller: &Pod, service: &Service, number: u16) -> Option<Finding> {
    let pods = view.selected(&service.metadata.namespace, &service.spec.selector);
    let ready = pods.into_iter().filter(|pod| pod.is_ready() && !pod.metadata.is_deleting());
    let pod = ready.max_by_key(|pod| pod.metadata.creation_timestamp)?;
    // A program has its own address in its configuration to tell it to others.
    if view.workload(pod) == view.workload(caller) {
        return None;
    }
    let sockets = view.sockets(pod)?;
    // An address does not tell its protocol.
    Miss::of(pod, sockets, Port { number, protocol: Protocol::Udp })?;
    let port = Port { number, protocol: Protocol::Tcp };
    let miss = Miss::of(pod, sockets, port).filter(|miss| miss.is_settled(view, pod))?;
    let name = &service.metadata.name;
    if matches!(miss, Miss::Local(_)) {
        let way = format!("the call to {name}:{number} from {}", named(&view.workload(caller)));
        return Some(only_local(view, pod, port, &miss, &way).into_warning());
    }
    let callee = view.workload(pod);
    let origin = miss.origin(view, pod, number);
    let cause = format!("the program calls {name}:{number}, but {} {miss}{origin}", named(&callee));
    let remedy = match other_server(view, caller, port) {
        Some(other) => format!("Did you mean {other}:{number}? Otherwise correct the port in the address."),
        None => miss.remedy("the port in the address", number),
    };
    Some(blame::of_pod(view, caller, "PortNotFound", cause).remedy(remedy).suspect(&callee).into_warning())
}

/// Returns the name of a headless Service near a caller whose pod listens on a port.
fn other_server<'a>(view: &View<'a>, caller: &Pod, port: Port) -> Option<&'a str> {
    let namespace = &caller.metadata.namespace;
    let project = caller.metadata.labels.get(PROJECT_LABEL);
    let mut services = view.all::<Service>(namespace);
    services.retain(|service| service.is_headless() && service.metadata.labels.get(PROJECT_LABEL) == project);
    services
        .into_iter()
        .take(MAX_SERVERS)
        .find(|service| listens(view, caller, service, port))
        .map(|service| service.metadata.name.as_str())
}

/// Returns whether a ready pod of a Service, other than the caller, listens on a port.
fn listens(view: &View<'_>, caller: &Pod, service: &Service, port: Port) -> bool {
    let ready =
        view.selected(&service.metadata.namespace, &service.spec.selector).into_iter().find(|pod| pod.is_ready());
    let other = ready.filter(|pod| pod.key() != caller.key());
    other.is_some_and(|pod| view.sockets(pod).is_some_and(|sockets| Miss::of(pod, sockets, port).is_none()))
}
