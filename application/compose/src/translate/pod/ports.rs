//! The key `ports`.
//!
//! `expose` needs no field, since all ports of a pod are open to its networks. Its ports are not even declared: a
//! container without a health check is ready only when a declared port accepts connections.

use super::{Pod, push};
use crate::model::{Port, Protocol};
use crate::translate::PublishedPort;
use serde_json::{Value, json};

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
        let mut balanced = Value::Null;
        let mut node_ports = Value::Null;
        for port in &service.ports {
            let published = PublishedPort {
                service: self.name.clone(),
                target: port.target,
                protocol: protocol(port),
                host_ip: port.host_ip.filter(|address| !address.is_unspecified()),
                host_port: port.published.map(|range| range.first).filter(|first| *first != 0),
            };
            // `0.0.0.0:80:80` and `[::]:80:80` are one port.
            if self.published.contains(&published) {
                continue;
            }
            let mut declared = declared_port(port.target, published.protocol);
            match published.host_port {
                Some(host_port) if !self.has_several_replicas() => {
                    self.is_exclusive = true;
                    self.is_pinned = true;
                    declared["hostPort"] = json!(host_port);
                    if let Some(address) = published.host_ip {
                        declared["hostIP"] = json!(address.to_string());
                    }
                }
                // Publishing such a port on all addresses would expose what the file has meant to hide.
                _ if published.host_ip.is_some() => self.report.refuse(
                    &port.keys.place,
                    "a port on one address needs a number on the host, and one replica: write ADDRESS:PORT:PORT, or \
                     remove the address",
                ),
                Some(host_port) => push(&mut balanced, service_port(host_port, port)),
                None => push(&mut node_ports, service_port(port.target, port)),
            }
            push(&mut self.container["ports"], declared);
            self.open_to_all(port.target, published.protocol);
            self.published.push(published);
        }
        for (suffix, kind, ports) in [("ports", "LoadBalancer", balanced), ("node-ports", "NodePort", node_ports)] {
            if !ports.is_null() {
                let name = format!("{}-{suffix}", self.name);
                self.add_service(service.keys.of("ports"), &name, json!({"spec": {"type": kind, "ports": ports}}));
            }
        }
    }

    pub(super) fn open_to_all(&mut self, port: u16, protocol: &str) {
        let port = json!({"port": port, "protocol": protocol});
        if !self.public_ports.contains(&port) {
            self.public_ports.push(port);
        }
    }
}

fn protocol(port: &Port) -> &'static str {
    match port.protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    }
}

fn declared_port(number: u16, protocol: &str) -> Value {
    if protocol == "TCP" {
        json!({"containerPort": number})
    } else {
        json!({"containerPort": number, "protocol": protocol})
    }
}

fn service_port(number: u16, port: &Port) -> Value {
    let protocol = protocol(port);
    let name = format!("{}-{number}", protocol.to_ascii_lowercase());
    json!({"name": name, "port": number, "targetPort": port.target, "protocol": protocol})
}
