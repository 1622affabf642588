//! The ports at which clients reach a listener. A host without the privilege for low ports binds higher ones instead.

use super::Tracer;
use crate::gateway::{BROWSER_PORT, LISTENING, ServiceRef};
use crate::network::services::ANNOUNCED;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use steersman_domain::Service;
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::meta::condition;

/// Binding a port below this number needs a privilege.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Returns whether a port in a URL may lead to the port of a listener: as it is, or as its unprivileged substitute.
pub(super) fn may_stand_for(url_port: u16, listener_port: u16) -> bool {
    url_port == listener_port
        || url_port == unprivileged(listener_port)
        || (url_port == BROWSER_PORT && listener_port == 80)
}

/// Returns the port that a host without privileges binds for the port of a listener.
fn unprivileged(port: u16) -> u16 {
    if port < FIRST_UNPRIVILEGED_PORT { port + LOW_PORT_OFFSET } else { port }
}

/// Returns the ports of a Service that a host has reported as bound on 127.0.0.1.
fn listening(service: &Service) -> Option<Vec<u16>> {
    let report = condition(&service.status.conditions, "PortsBound")?;
    let list = report.message.strip_prefix(LISTENING)?.split(';').next()?;
    list.split(", ").map(|port| port.parse().ok()).collect()
}

fn is_remapped(service: &Service) -> bool {
    condition(&service.status.conditions, "PortsBound").is_some_and(|report| report.reason == "PortRemapped")
}

impl Tracer<'_> {
    /// Adds the steps that say whether the hosts have bound the port of a listener, and records their addresses.
    pub(super) fn explain_port(&mut self, at: &ServiceRef) {
        let Some(service) = self.service(at) else {
            self.step(false, "NoService", format!("service {at} does not exist yet"));
            return;
        };
        self.trace.addresses = service.ingress_addresses().iter().map(ToString::to_string).collect();
        let cluster_ip = &service.spec.cluster_ip;
        let conditions = &service.status.conditions;
        let unbound = condition(conditions, "PortsBound").filter(|bound| !bound.is_true());
        if let Some(obstacle) = condition(conditions, "LoadBalancerPending").or(unbound) {
            // A remapped port still works, at another number.
            let works = unbound.is_some_and(|bound| bound.reason == "PortRemapped");
            let message = format!("service {}/{} ({cluster_ip}): {}", at.namespace, at.name, obstacle.message);
            self.step(works, &obstacle.reason, message);
        } else if self.trace.addresses.is_empty() {
            let message = format!(
                "no host serves port {}: service {}/{} has only its cluster IP {cluster_ip}, because no ready node is \
                 a gateway",
                at.port, at.namespace, at.name
            );
            self.step(false, "NoAddress", message);
        } else {
            self.step(true, "Listener", format!("port {} of {}", at.port, self.trace.addresses.join(", ")));
        }
        if let Some(ports) = listening(service) {
            let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
            self.step(true, "Listening", format!("{LISTENING}{}", ports.join(", ")));
        } else if let Some(announced) = condition(conditions, ANNOUNCED).filter(|announced| announced.is_true()) {
            // A node only announces an address on which it listens.
            self.step(true, "Listening", announced.message.to_string());
        }
    }

    /// Records where the hosts may listen for the port of a URL.
    pub(super) fn record_entrance(&mut self, at: &ServiceRef, url_port: u16) {
        let Some(service) = self.service(at) else { return };
        let mut ports = vec![at.port, unprivileged(at.port)];
        ports.dedup();
        // The report is that of one host, and other hosts may have the privilege. Where it is true, the low port may
        // belong to another program.
        if is_remapped(service) {
            ports.reverse();
        }
        if url_port == BROWSER_PORT && at.port != BROWSER_PORT {
            self.passage.listeners.push(SocketAddrV4::new(Ipv4Addr::LOCALHOST, BROWSER_PORT));
        }
        self.passage.listeners.extend(ports.into_iter().map(|port| SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port)));
        self.passage.hosts = service.ingress_addresses();
        self.passage.port = url_port;
    }

    /// Returns the number that clients of a host name use for the port of a listener, or `None` if it is not bound.
    pub(super) fn port_for_clients(&self, at: &ServiceRef, host: &str) -> Option<u16> {
        let Some(service) = self.service(at) else { return Some(at.port) };
        let remapped = unprivileged(at.port);
        let Some(listening) = listening(service) else {
            return Some(if is_remapped(service) { remapped } else { at.port });
        };
        let for_browsers = if at.port == 80 && self.has_local_clients(host) { BROWSER_PORT } else { remapped };
        [at.port, for_browsers, remapped].into_iter().find(|port| listening.contains(port))
    }

    /// Returns the port that a local client must use instead, if the host reports that it does not listen on `port`.
    pub(super) fn substitute_for_closed_port(&self, at: &ServiceRef, host: &str, port: u16) -> Option<u16> {
        let open_ports = listening(self.service(at)?)?;
        if open_ports.contains(&port) || !self.has_local_clients(host) {
            return None;
        }
        self.port_for_clients(at, host)
    }

    /// Returns whether the clients of a host name run on the same machine as the gateway.
    fn has_local_clients(&self, host: &str) -> bool {
        host == "localhost"
            || host.ends_with(".localhost")
            || self.trace.addresses.iter().all(|address| address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()))
    }
}
