//! Ports of Services that the proxy lacks the privilege to bind, and serves at higher numbers.

use crate::privileges::Privileges;
use rustix::thread::CapabilitySet;
use std::net::Ipv4Addr;
use steersman_domain::container_network::{LOW_PORT_OFFSET, is_proxied_address};

/// Returns the lowest port that the proxy serves at its own number.
pub(super) fn lowest_service_port(privileges: &Privileges) -> u16 {
    if privileges.has(CapabilitySet::NET_BIND_SERVICE) {
        return 0;
    }
    let setting = std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap_or_default();
    setting.trim().parse().unwrap_or(u16::MAX).min(1024)
}

/// Points a program on the host's network to the port at which the API's Service is served.
pub(super) fn remap_api_port(env: &mut [(String, String)], lowest_port: u16) {
    let host = env.iter().find(|(name, _)| name == "KUBERNETES_SERVICE_HOST");
    if !host.and_then(|(_, host)| host.parse::<Ipv4Addr>().ok()).is_some_and(is_proxied_address) {
        return;
    }
    for (_, value) in env.iter_mut().filter(|(name, _)| name.starts_with("KUBERNETES_SERVICE_PORT")) {
        if let Some(port) = value.parse::<u16>().ok().filter(|port| *port < lowest_port) {
            *value = (port + LOW_PORT_OFFSET).to_string();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_low_port_of_the_proxy_is_remapped() {
        for (host, lowest_port, expected) in
            [("127.64.0.1", 1024, "10443"), ("127.64.0.1", 0, "443"), ("192.0.2.1", 1024, "443")]
        {
            let env = [("KUBERNETES_SERVICE_HOST", host), ("KUBERNETES_SERVICE_PORT", "443")];
            let mut env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
            remap_api_port(&mut env, lowest_port);
            assert_eq!(env[1].1, expected, "{host} {lowest_port}");
        }
    }
}
