//! The key `ports`.
//!
//! `expose` needs no field, since all ports of a pod are open to its networks. Its ports are not even declared: a
//! container without a health check is ready only when a declared port accepts connections.

use super::Pod;
use crate::model::{self, Port};
use crate::translate::{PublishedPort, names};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use steersman_domain::{ContainerPort, IntOrString, Protocol, ServicePort, ServiceSpec};

const NOT_PUBLISHED: &str = "as in Docker, the port is not published, because all of the service's networks are internal: \
                             add another network, or publish it on 127.0.0.1";

/// The ports of the host for an entry with an address and no number. They are below the node ports, and below those that
/// the kernel gives to clients.
const CHOSEN_PORTS: Range<u16> = 20_000..30_000;

/// The distinct ports of a Service, in the order of the file.
#[derive(Default)]
struct ServicePorts {
    ports: Vec<ServicePort>,
    seen: BTreeSet<(u16, u16, model::Protocol)>,
}

impl ServicePorts {
    fn add(&mut self, number: u16, port: &Port) {
        if self.seen.insert((number, port.target, port.protocol)) {
            self.ports.push(ServicePort {
                name: format!("{}-{number}", protocol_name(port.protocol).to_ascii_lowercase()).into(),
                protocol: protocol(port.protocol),
                port: number.into(),
                target_port: Some(IntOrString::Int(port.target.into())),
                ..ServicePort::default()
            });
        }
    }
}

impl Pod<'_> {
    pub(super) fn add_ports(&mut self) {
        let service = self.service;
        if self.has_host_network() {
            self.is_exclusive = true;
            self.is_pinned = true;
            if !service.ports.is_empty() {
                self.warn("ports", "ports has no effect, since the program listens on the host itself: remove it");
            }
            return;
        }
        let mut balanced = ServicePorts::default();
        let mut node_ports = ServicePorts::default();
        let mut seen = BTreeSet::new();
        let mut targets = BTreeSet::new();
        for port in &service.ports {
            let host_ip = port.host_ip.filter(|address| !address.is_unspecified());
            let host_port = self.host_port(port, host_ip);
            // `0.0.0.0:80:80` and `[::]:80:80` are one port.
            if !seen.insert((port.target, port.protocol, host_ip, host_port)) {
                continue;
            }
            let is_new = targets.insert((port.target, port.protocol));
            // A port on the loopback interface is only for programs on the host, which every policy admits.
            let is_public = !host_ip.is_some_and(|address| address.is_loopback());
            let mut declared = declared_port(port.target, port.protocol);
            if is_public && self.project.is_internal(service) {
                self.report.warn(&port.keys.place, NOT_PUBLISHED);
                self.container.ports.extend(is_new.then_some(declared));
                continue;
            }
            if is_public {
                self.public_ports.insert((port.target, port.protocol));
            }
            match host_port {
                Some(host_port) if !self.has_several_replicas() => {
                    self.is_exclusive = true;
                    self.is_pinned = true;
                    declared.host_port = host_port.into();
                    declared.host_ip = host_ip.map(|address| address.to_string()).unwrap_or_default().into();
                }
                // Publishing such a port on all addresses would expose what the file has meant to hide.
                _ if host_ip.is_some() => {
                    let message = "a port bound to a specific address requires a single replica: remove the address";
                    self.report.refuse(&port.keys.place, message);
                }
                Some(host_port) => balanced.add(host_port, port),
                None => node_ports.add(port.target, port),
            }
            if is_new || declared.host_port != 0 {
                self.container.ports.push(declared);
            }
            let protocol = protocol_name(port.protocol);
            self.published.push(PublishedPort {
                service: self.name.clone(),
                target: port.target,
                protocol,
                host_ip,
                host_port,
            });
        }
        for (suffix, kind, ServicePorts { ports, .. }) in
            [("ports", "LoadBalancer", balanced), ("node-ports", "NodePort", node_ports)]
        {
            if !ports.is_empty() {
                let spec = ServiceSpec { kind: kind.into(), ports, ..ServiceSpec::default() };
                let object = self.selecting_service(service.keys.of("ports"), &format!("{}-{suffix}", self.name), spec);
                self.objects.push(object);
            }
        }
    }

    /// Returns the port on the host. Node ports are open on all addresses, so an entry with an address gets a number that
    /// follows from its names, and stays the same with each apply.
    fn host_port(&self, port: &Port, host_ip: Option<IpAddr>) -> Option<u16> {
        let written = port.published.map(|range| range.first).filter(|first| *first != 0);
        if written.is_some() || host_ip.is_none() {
            return written;
        }
        let checksum = names::checksum(&format!("{}/{}", self.project.name, self.key));
        let start = u32::from_str_radix(&checksum[..6], 16).unwrap_or_default();
        let offset = (start + u32::from(port.target)) % u32::from(CHOSEN_PORTS.end - CHOSEN_PORTS.start);
        Some(CHOSEN_PORTS.start + u16::try_from(offset).unwrap_or_default())
    }
}

fn protocol(written: model::Protocol) -> Protocol {
    match written {
        model::Protocol::Tcp => Protocol::Tcp,
        model::Protocol::Udp => Protocol::Udp,
        model::Protocol::Sctp => Protocol::Sctp,
    }
}

/// Returns a protocol as Kubernetes writes it.
pub(in crate::translate) fn protocol_name(written: model::Protocol) -> &'static str {
    match written {
        model::Protocol::Tcp => "TCP",
        model::Protocol::Udp => "UDP",
        model::Protocol::Sctp => "SCTP",
    }
}

pub(super) fn declared_port(number: u16, written: model::Protocol) -> ContainerPort {
    ContainerPort { container_port: number.into(), protocol: protocol(written), ..ContainerPort::default() }
}
