//! The other services of a Compose project that a pod calls.

use super::addresses::{Address, configured_addresses, evident_addresses, port_in, possible_addresses};
use crate::compose::ComposeService;
use crate::logs::lines::is_failed_lookup;
use crate::messages::mentions;
use crate::view::View;
use std::net::Ipv4Addr;
use steersman_domain::Pod;

pub(crate) const LOCALHOST: &[&str] = &["localhost", "127.0.0.1", "::1"];

/// A call to another service of the project.
#[derive(Clone, Copy)]
pub(crate) struct Peer<'a> {
    pub(crate) service: ComposeService<'a>,
    pub(crate) port: Option<u16>,
}

/// Returns the services that a line is about. If it names no host, they are those in the settings of the pod.
pub(crate) fn peers<'a>(view: &View<'a>, pod: &Pod, own: ComposeService<'a>, line: &str) -> Vec<Peer<'a>> {
    let siblings = own.siblings(view);
    view.spend(own.namespace(), siblings.len() * line.len() / 64);
    let peer = |address: Address<'_>| {
        let service = *siblings.iter().find(|other| other.answers_to(address.host))?;
        Some(Peer { service, port: address.port })
    };
    let port = port_in(line);
    let configured: Vec<Peer<'a>> = configured_addresses(view, pod).into_iter().filter_map(peer).collect();
    let evident = evident_addresses(line);
    // A service may have an ordinary word as its name, so a bare word counts only if the settings have it too.
    let is_configured = |it: &Peer<'_>| configured.iter().any(|other| other.service.name() == it.service.name());
    let mut named: Vec<Peer<'a>> = evident.iter().copied().filter_map(peer).collect();
    named.extend(possible_addresses(line).filter_map(peer).filter(is_configured));
    let is_inner = |it: &Address<'_>| it.host.parse::<Ipv4Addr>().is_ok_and(|ip| ip.is_private() || ip.is_loopback());
    if named.is_empty() && evident.iter().all(is_inner) && !mentions(line, LOCALHOST) && !is_failed_lookup(line) {
        named.extend(configured.iter().filter(|it| port.is_none() || it.port.is_none() || it.port == port));
    }
    let configured_port = |peer: &Peer<'_>| configured.iter().find(|it| it.service.name() == peer.service.name())?.port;
    named.iter().map(|peer| Peer { port: peer.port.or(port).or_else(|| configured_port(peer)), ..*peer }).collect()
}

/// Returns whether a host name is another name of a service in a pod's project, such as its `container_name`.
pub(crate) fn is_alias(view: &View<'_>, pod: &Pod, host: &str) -> bool {
    let own = ComposeService::of(view, &pod.metadata);
    own.is_some_and(|own| {
        own.siblings(view).iter().chain([&own]).any(|it| it.object_name() != host && it.answers_to(host))
    })
}
