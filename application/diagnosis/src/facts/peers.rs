//! The other services of a Compose project that a pod calls, and their ports.

use super::addresses::{Address, configured_addresses, evident_addresses, port_in, possible_addresses};
use super::observed::container_statuses;
use crate::compose::ComposeService;
use crate::logs::lines::is_failed_lookup;
use crate::messages::mentions;
use crate::view::View;
use std::net::Ipv4Addr;
use steersman_domain::{ContainerPort, Pod};

pub(crate) const LOCALHOST: &[&str] = &["localhost", "127.0.0.1", "::1"];

/// A call to another service of the project.
#[derive(Clone, Copy)]
pub(crate) struct Peer<'a> {
    pub(crate) service: ComposeService<'a>,
    pub(crate) port: Option<u16>,
}

impl Peer<'_> {
    fn find_in<'p, 'a>(self, others: &'p [Peer<'a>]) -> Option<&'p Peer<'a>> {
        others.iter().find(|other| other.service.name() == self.service.name())
    }
}

/// Returns the services that a line is about. If it names no host, they are those in the settings of the pod.
pub(crate) fn peers<'a>(view: &View<'a>, pod: &Pod, own: ComposeService<'a>, line: &str) -> Vec<Peer<'a>> {
    let siblings = own.siblings(view);
    view.spend(own.namespace(), siblings.len() * line.len() / 64);
    let port = port_in(line);
    let configured = among(&siblings, configured_addresses(view, pod));
    let evident = evident_addresses(line);
    let mut named = among(&siblings, evident.iter().copied());
    // A service may have an ordinary word as its name, so a bare word counts only if the settings have it too.
    named.extend(among(&siblings, possible_addresses(line)).into_iter().filter(|it| it.find_in(&configured).is_some()));
    if named.is_empty() && evident.iter().all(is_internal) && !mentions(line, LOCALHOST) && !is_failed_lookup(line) {
        named.extend(configured.iter().filter(|it| port.is_none() || it.port.is_none() || it.port == port));
    }
    named.iter().map(|it| Peer { port: it.port.or(port).or_else(|| it.find_in(&configured)?.port), ..*it }).collect()
}

/// Returns the services that some addresses lead to.
fn among<'a, 't>(services: &[ComposeService<'a>], addresses: impl IntoIterator<Item = Address<'t>>) -> Vec<Peer<'a>> {
    let found = addresses.into_iter().filter_map(|Address { host, port }| {
        Some(Peer { service: *services.iter().find(|service| service.answers_to(host))?, port })
    });
    found.collect()
}

fn is_internal(address: &Address<'_>) -> bool {
    address.host.parse::<Ipv4Addr>().is_ok_and(|ip| ip.is_private() || ip.is_loopback())
}

/// Returns whether a host name is another name of a service in a pod's project, such as its `container_name`.
pub(crate) fn is_alias(view: &View<'_>, pod: &Pod, host: &str) -> bool {
    let own = ComposeService::of(view, &pod.metadata);
    own.is_some_and(|own| {
        own.siblings(view).iter().chain([&own]).any(|it| it.object_name() != host && it.answers_to(host))
    })
}

pub(crate) fn declared_ports<'a>(service: ComposeService<'a>) -> impl Iterator<Item = &'a ContainerPort> {
    service.template.spec.containers.iter().flat_map(|container| &container.ports)
}

/// Returns the port of a container that its host publishes under a number.
pub(crate) fn behind_published(service: ComposeService<'_>, number: u16) -> Option<u16> {
    declared_ports(service).find(|port| port.host_port == i32::from(number))?.container_port.try_into().ok()
}

pub(crate) fn is_listening<'a>(view: &View<'a>, service: ComposeService<'a>, port: u16) -> Option<bool> {
    let pod = service.pod(view).filter(|pod| container_statuses(pod).any(|status| status.state.running.is_some()))?;
    match view.sockets(pod) {
        Some(sockets) => Some(sockets.listeners.iter().any(|listener| listener.address.port() == port)),
        None if view.lacks_sockets(pod) => view.is_listening(pod, port),
        None => None,
    }
}

pub(crate) fn serves<'a>(view: &View<'a>, service: ComposeService<'a>, port: u16) -> bool {
    declared_ports(service).any(|declared| declared.container_port == i32::from(port))
        || is_listening(view, service, port) == Some(true)
}
